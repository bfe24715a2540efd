using GrainKeeper.Orleans.Enlistment;
using Orleans.CodeGeneration;
using Orleans.Runtime;
using Orleans.Serialization.Invocation;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// A grain with one transactional state, as its caller sees it. It models Orleans' lock: readers share it, an abort
/// drops all accesses of a transaction, and the state votes No unless the caller has the same counts of accesses.
/// </summary>
/// <remarks>It answers outside of any context, so that code with <c>ConfigureAwait(false)</c> stays virtual.</remarks>
internal sealed class LockedState(int key, EventLoop loop, SimRandom random)
    : GrainReference(Shared, IdSpan.Create($"{key}")), IEnlistedGrain
{
    private const long Millisecond = EventLoop.Millisecond;
    private const long LockWait = 4 * EventLoop.Second;
    private const long LockTimeout = 6 * EventLoop.Second;

    private static readonly GrainReferenceShared Shared =
        new(GrainType.Create("state"), default, 0, new Caster(), default, null!, null!, null!);

    private readonly List<Holder> _holders = [];
    private readonly List<Access> _waiting = [];

    /// <summary>The names of the committed changes. Each version is another object.</summary>
    public List<string> Committed { get; private set; } = [];

    /// <summary>Whether aborts may be late.</summary>
    public bool IsFaulty { get; set; }

    /// <summary>The time until which a caller may wait for the answer to an abort.</summary>
    public long AbortsEndAt { get; private set; }

    private ParticipantId Participant => new("state", this, ParticipantId.Role.Resource);

    /// <summary>Reads or changes the state in the transaction of the flow.</summary>
    /// <param name="change">The name of the change; null for a read.</param>
    /// <param name="isExclusive">Whether a read is exclusive.</param>
    /// <param name="isReported">False if the response is lost, so that the caller does not learn of the access.</param>
    /// <returns>What it has seen, and the committed version on which that rests.</returns>
    public Task<(List<string> Seen, List<string> Base)> UseAsync(string? change, bool isExclusive, bool isReported)
    {
        var call = TransactionContext.GetRequiredTransactionInfo();
        return EnqueueAsync(new(call.TransactionId, isExclusive || change is not null, "other work"), () =>
        {
            var holder = Find(call.TransactionId) ?? new Holder(call.TransactionId);
            _holders.Remove(holder);
            _holders.Add(holder);
            holder.IsExclusive |= isExclusive || change is not null;
            holder.Count += change is null ? new AccessCounter { Reads = 1 } : new AccessCounter { Writes = 1 };
            loop.After(LockTimeout, () => Drop(holder.IsPrepared ? null : holder));
            if (change is not null)
            {
                (holder.Copy ??= [.. Committed]).Add(change);
                (isReported ? call : null)?.RecordWrite(Participant, default);
            }
            else
            {
                call.RecordRead(Participant, default);
                var version = ReadReport.VersionOf(holder.Copy ?? Committed);
                new ReadReport(Participant, isExclusive || holder.Copy is not null, version).AddTo(call);
            }

            return ((holder.Copy ?? Committed).ToList(), Committed);
        });
    }

    /// <summary>Commits a change in a transaction of its own.</summary>
    /// <param name="change">Its name.</param>
    /// <param name="work">The transaction whose work has marked the call; null if none has.</param>
    public Task ChangeAsync(string change, string? work) =>
        EnqueueAsync(new(Guid.Empty, IsExclusive: true, work), () => Committed = [.. Committed, change]);

    public Task ReadAsync(string state) => UseAsync(null, isExclusive: false, isReported: true);

    public Task<Waiter> FindWaiterAsync(string state, Guid id, string record, string transaction) => CallAsync(() =>
        Find(id)?.IsExclusive == true ? Waiter.None
        : _waiting.Exists(each => each.Work == transaction) ? Waiter.OwnWriter
        : _waiting.Exists(each => each.Work is null) ? Waiter.Unmarked
        : Waiter.None);

    public Task<long> PrepareAsync(
        string state, Guid id, DateTime time, AccessCounter access, string record, string service, bool isNamed) =>
        CallAsync(() =>
        {
            if (Find(id) is not { } holder
                || (holder.Count.Reads, holder.Count.Writes) != (access.Reads, access.Writes))
            {
                throw new OrleansBrokenTransactionLockException($"{id}", "when it prepares");
            }

            holder.IsPrepared = true;
            Drop(holder.Copy is null ? holder : null);
            return holder.Copy is null ? 0L : 1L;
        });

    public Task<string?> CommitAsync(string state, Guid id, DateTime time, long sequence, bool isApplied) =>
        CallAsync(() =>
        {
            Committed = Find(id)?.Copy ?? Committed;
            Drop(Find(id));
            return (string?)null;
        });

    public Task AbortAsync(string state, Guid id, bool isNamed)
    {
        var delay = IsFaulty && random.Chance(0.05) ? 2_500 * Millisecond : 0;
        AbortsEndAt = Math.Max(AbortsEndAt, loop.Now + delay + (10 * Millisecond));
        return CallAsync(() => Drop(Find(id)), delay);
    }

    public Task Release(string state, Guid id) => Task.CompletedTask;

    private Holder? Find(Guid id) => _holders.Find(holder => holder.Id == id);

    private bool Drop(Holder? holder)
    {
        var wasHolder = holder is not null && _holders.Remove(holder);
        Admit();
        return wasHolder;
    }

    /// <summary>Runs the first waiting accesses, and those of the holders, unless they conflict with one.</summary>
    private void Admit()
    {
        while (_waiting.Find(MayRun) is { } next)
        {
            _waiting.Remove(next);
            next.Run();
        }

        bool MayRun(Access access) => (ReferenceEquals(access, _waiting[0]) || Find(access.Id) is not null)
            && _holders.TrueForAll(holder => holder.Id == access.Id || !(holder.IsExclusive || access.IsExclusive));
    }

    private Task<T> EnqueueAsync<T>(Access access, Func<T> run)
    {
        var answer = new TaskCompletionSource<T>();
        access.Run = () => Answer(answer, run);
        Travel(() =>
        {
            _waiting.Add(access);
            Admit();
        });
        loop.After(LockWait, () =>
        {
            if (_waiting.RemoveAll(each => ReferenceEquals(each, access)) > 0)
            {
                answer.SetException(new TimeoutException($"state {key} is locked"));
                Admit();
            }
        });
        return answer.Task;
    }

    private Task<T> CallAsync<T>(Func<T> run, long delay = 0)
    {
        var answer = new TaskCompletionSource<T>();
        loop.After(delay, () => Travel(() => Answer(answer, run)));
        return answer.Task;
    }

    private void Answer<T>(TaskCompletionSource<T> answer, Func<T> run)
    {
        try
        {
            var result = run();
            Travel(() => answer.SetResult(result));
        }
        catch (OrleansBrokenTransactionLockException e)
        {
            Travel(() => answer.SetException(e));
        }
    }

    private void Travel(Action arrive) => loop.After(random.Between(1, 3 * Millisecond), arrive);

    private sealed record Access(Guid Id, bool IsExclusive, string? Work)
    {
        public Action Run { get; set; } = null!;
    }

    private sealed class Holder(Guid id)
    {
        public Guid Id => id;

        public AccessCounter Count { get; set; }

        public bool IsExclusive { get; set; }

        public bool IsPrepared { get; set; }

        /// <summary>Its version; null while it has only read.</summary>
        public List<string>? Copy { get; set; }
    }

    /// <summary>Lets <c>AsReference</c> return the state itself.</summary>
    private sealed class Caster : IGrainReferenceRuntime
    {
        public object Cast(IAddressable grain, Type interfaceType) => grain;

        public ValueTask<T?> InvokeMethodAsync<T>(
            GrainReference reference, IInvokable request, InvokeMethodOptions options) =>
            throw new NotSupportedException();

        public ValueTask InvokeMethodAsync(GrainReference reference, IInvokable request, InvokeMethodOptions options) =>
            throw new NotSupportedException();

        public void InvokeMethod(GrainReference reference, IInvokable request, InvokeMethodOptions options) =>
            throw new NotSupportedException();
    }
}
