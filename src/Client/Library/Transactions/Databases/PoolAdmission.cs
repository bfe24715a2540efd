using System.Collections.Concurrent;
using System.Data.Common;
using System.Runtime.CompilerServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Admits the contexts of works to a driver's pool, so that the works cannot all hold one connection and wait for
/// another. Thread-safe.
/// </summary>
/// <remarks>
/// This is the banker's algorithm with one demand for all works: the work with the most places must be able to reach
/// it. The demand is the most types of contexts that a present work has named, or the most places that one has ever
/// asked for. So only the first works that name a context late can block each other. Then one of them fails at once,
/// and temporarily. Other users of the pool are not counted.
/// </remarks>
/// <param name="size">The most connections of the pool.</param>
internal sealed class PoolAdmission(int size)
{
    private static readonly ConcurrentDictionary<string, PoolAdmission?> _ofText = new(StringComparer.Ordinal);
    private static readonly ConditionalWeakTable<object, PoolAdmission?> _ofSource = [];
    private readonly Lock _lock = new();
    private readonly Dictionary<object, (int Places, int Named)> _holders = [];
    private readonly List<Place> _waiting = [];
    private int _taken;
    private int _mostAsked;

    /// <summary>Returns the admission to the pool of a connection; null if it has no pool.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="settings">See <see cref="LentConnection.Settings"/>.</param>
    public static PoolAdmission? Of(DbConnection connection, (string Text, object? Source) settings)
    {
        var (text, source) = settings;
        return source is null ? _ofText.GetOrAdd(text, Create) : _ofSource.GetValue(source, Create);

        PoolAdmission? Create(object key) => DriverEnlistment.PoolSizeOf(connection) is { } most ? new(most) : null;
    }

    /// <summary>Waits for a place. Dispose of it after its connection has returned to the pool.</summary>
    /// <param name="work">Stands for the work, and for those around and within it.</param>
    /// <param name="named">How many types of contexts they have named.</param>
    /// <param name="limit">The longest wait.</param>
    /// <param name="token">Cancels the wait.</param>
    /// <exception cref="GrainKeeperException">No place has become free. Another attempt may get one.</exception>
    /// <exception cref="InvalidOperationException">The work itself has all places.</exception>
    public async Task<IDisposable> EnterAsync(object work, int named, TimeSpan limit, CancellationToken token)
    {
        var place = new Place(this, work, named);
        lock (_lock)
        {
            _waiting.Add(PlacesOf(work) < size ? place : throw new InvalidOperationException(
                $"the contexts of one work need more connections than their Maximum Pool Size of {size}: raise that, "
                + "or give a context its own pool, for example by another Application Name"));
            _mostAsked = Math.Max(_mostAsked, PlacesOf(work) + 1);
            Admit();
        }

        try
        {
            return await place.Answer.Task.WaitAsync(limit, ProgramContext.Time, token).OnPool()
                ? place
                : throw Exhausted("all belong to works that wait for a further one");
        }
        catch (Exception e) when (e is TimeoutException or OperationCanceledException)
        {
            place.Dispose();
            token.ThrowIfCancellationRequested();
            throw Exhausted($"other works have kept them for longer than the connection's timeout of {limit}");
        }
    }

    private GrainKeeperException Exhausted(string reason)
    {
        var message = $"a context has got none of the {size} connections of its pool, because {reason}: try again, or "
            + "raise Maximum Pool Size";
        return new(ErrorCode.OperationTimeout, message, null, null) { IsNotApplied = true };
    }

    private int PlacesOf(object work) => _holders.GetValueOrDefault(work).Places;

    private void Admit()
    {
        while (FindNext() is { } next)
        {
            var (places, named) = _holders.GetValueOrDefault(next.Work);
            _holders[next.Work] = (places + 1, Math.Max(named, next.Named));
            _mostAsked = Math.Max(_mostAsked, places + 1);
            (next.IsTaken, _taken) = (true, _taken + 1);
            Answer(next, isAdmitted: true);
        }

        if (_taken == size && _holders.Keys.All(work => _waiting.Exists(each => each.Work == work)))
        {
            Answer(_waiting.FindLast(each => _holders.ContainsKey(each.Work))!, isAdmitted: false);
        }

        void Answer(Place place, bool isAdmitted)
        {
            _waiting.Remove(place);
            place.Answer.SetResult(isAdmitted);
        }
    }

    // Works with a place come first, because each of them frees several.
    private Place? FindNext()
    {
        if (_waiting is [] || _taken == size)
        {
            return null;
        }

        var (most, demand) = (0, _mostAsked);
        foreach (var (places, named) in _holders.Values)
        {
            (most, demand) = (Math.Max(most, places), Math.Max(demand, named));
        }

        return _waiting.Find(each => _holders.ContainsKey(each.Work) && IsSafe(each))
            ?? (IsSafe(_waiting[0]) ? _waiting[0] : null);

        bool IsSafe(Place place) =>
            PlacesOf(place.Work) == most || size - _taken - 1 + most >= Math.Max(demand, place.Named);
    }

    private void Leave(Place place)
    {
        lock (_lock)
        {
            if (place.IsTaken)
            {
                (place.IsTaken, _taken) = (false, _taken - 1);
                _holders.Remove(place.Work, out var held);
                if (held.Places > 1)
                {
                    _holders.Add(place.Work, (held.Places - 1, held.Named));
                }
            }
            else if (!_waiting.Remove(place))
            {
                return;
            }

            Admit();
        }
    }

    private sealed class Place(PoolAdmission pool, object work, int named) : IDisposable
    {
        public object Work => work;

        public int Named => named;

        public bool IsTaken { get; set; }

        public TaskCompletionSource<bool> Answer { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public void Dispose() => pool.Leave(this);
    }
}
