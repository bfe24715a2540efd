using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// A database of <see cref="Carts"/> without prepared transactions. All have one name, so a second one is a copy at
/// another address. The statements of probes and workers are slow, or lose their answers.
/// </summary>
internal sealed class CartLastDatabase : CartDatabase, ILastDatabase, IMarkerStore
{
    private readonly SortedDictionary<string, (Marker Marker, bool Commits)> _committed = new(StringComparer.Ordinal);
    private readonly Dictionary<CartSession, Marker> _held = [];
    private readonly EventLoop _loop;
    private readonly SimRandom _random;

    public CartLastDatabase(string name, EventLoop loop, SimRandom random)
        : base(name, loop) => (_loop, _random, Identity) = (loop, random, new(name, Guid.AllBitsSet));

    public DecidingDatabase Identity { get; }

    public bool? Prepares => false;

    public IMarkerStore Markers => this;

    /// <summary>The keys of all markers, also those in open transactions.</summary>
    public IEnumerable<string> Keys => _committed.Keys.Concat(_held.Values.Select(marker => marker.Key));

    /// <summary>The number of probes that have found a marker.</summary>
    public int Probes { get; private set; }

    /// <summary>Inserts a marker. Its transaction ends after a time, as an idle one does in PostgreSQL.</summary>
    public void Hold(CartSession session, Marker marker, TimeSpan limit)
    {
        _held.Add(session, _committed.ContainsKey(marker.Key) ? throw new IOException("the key exists") : marker);
        _loop.After((long)limit.TotalMicroseconds, () => RollBack(session));
    }

    /// <summary>Returns false if the transaction has ended.</summary>
    public bool TryCommit(CartSession session)
    {
        if (!_held.Remove(session, out var marker))
        {
            return false;
        }

        _committed.Add(marker.Key, (marker, true));
        session.Rows.ForEach(session.Cart.Commit);
        return true;
    }

    /// <summary>Follows a broken connection. The database may still execute its COMMIT.</summary>
    public void MayCommitLate(CartSession session) => _loop.After(
        _random.Between(0, 3 * EventLoop.Second), () => _ = _random.Chance(0.5) && TryCommit(session));

    public void RollBack(CartSession session) => _held.Remove(session);

    public Task<DecidingDatabase?> IdentifyAsync(CancellationToken token) =>
        RunAsync<DecidingDatabase?>(() => Identity);

    public Task<bool?> ReadAsync(Delegation delegation, CancellationToken token) => RunAsync<bool?>(() =>
    {
        var exists = _committed.TryGetValue(delegation.Marker.Key, out var found);
        Probes += exists ? 1 : 0;
        return exists ? found.Commits : null;
    });

    public Task InsertAbortAsync(Delegation delegation, CancellationToken token) => RunAsync(
        () => Keys.Contains(delegation.Marker.Key)
            ? throw new IOException("the key exists, or is locked")
            : _committed[delegation.Marker.Key] = (delegation.Marker, false));

    public Task<IReadOnlyList<Marker>> ListAsync(CancellationToken token) =>
        RunAsync<IReadOnlyList<Marker>>(() => [.. _committed.Values.Select(each => each.Marker)]);

    public Task DeleteAsync(IReadOnlyList<string> keys, CancellationToken token) =>
        RunAsync(() => keys.Count(_committed.Remove));

    private async Task<T> RunAsync<T>(Func<T> statement)
    {
        await TravelAsync();
        var result = statement();
        await TravelAsync();
        return result;
    }

    private async Task TravelAsync()
    {
        await ProgramContext.DelayAsync(_random.Below(_random.Chance(0.05) ? 3_000 : 4), default);
        _ = _random.Chance(0.02) ? throw new IOException("the connection broke") : 0;
    }
}

/// <content>The members of <see cref="ILastResource"/>, for a session in a <see cref="CartLastDatabase"/>.</content>
internal partial class CartSession
{
    public bool IsLast => Last is not null;

    private CartLastDatabase? Last => database as CartLastDatabase;

    public async Task<HeldMarker> MarkAsync(Marker marker, ProgramCommitHost commit, CancellationToken token)
    {
        await RunAsync(() => Last!.Hold(
            this, _hasFailed || _hasEnded ? throw new IOException("it has ended") : marker, 2 * commit.Timeout));
        return new(Last!.Identity, Last);
    }

    public async Task<bool> CommitAloneAsync(CancellationToken token)
    {
        cart.IsCommittingLast = true;
        try
        {
            await RunAsync(() => _hasEnded = Last!.TryCommit(this) ? true : throw new IOException("it was idle"));
            return true;
        }
        catch (IOException) when (IsBroken)
        {
            Last!.MayCommitLate(this);
            throw;
        }
        finally
        {
            cart.IsCommittingLast = false;
        }
    }

    public Task<string?> CheckAsync(CancellationToken token) =>
        throw new NotSupportedException($"each cart has more participants than {Name}");

    public bool IsRefusal(Exception failure) => !IsBroken;

    // The database notices that only after a while.
    public Task CloseAsync() => Task.FromResult(IsBroken = true);
}

/// <summary>A session in a <see cref="CartLastDatabase"/> that the caller enlists by hand.</summary>
internal sealed class LastCartSession(CartDatabase database, Cart cart, Func<Task> travel)
    : CartSession(database, cart, travel), ILastResource;
