using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;

namespace GrainKeeper.Simulation.Transactions;

/// <summary>
/// The I/O of one incarnation of the product's transaction roles, in virtual time. Its members and those of
/// <see cref="Roles"/> must be called within <see cref="VirtualServer.Deliver"/>.
/// </summary>
internal abstract class VirtualRoleEnvironment : IRoleEnvironment
{
    private readonly EventLoop _loop;
    private readonly Action<Action> _deliver;
    private readonly VirtualClock _clock;
    private readonly VirtualTimer _timer;
    private long _wakesAt = long.MaxValue;

    /// <summary>Creates an environment without roles.</summary>
    protected VirtualRoleEnvironment(EventLoop loop, VirtualServer server, VirtualClock clock)
        : this(loop, action => server.Deliver(action), clock)
    {
    }

    /// <summary>Creates an environment whose actions run through <paramref name="deliver"/>.</summary>
    protected VirtualRoleEnvironment(EventLoop loop, Action<Action> deliver, VirtualClock clock)
    {
        (_loop, _deliver, _clock) = (loop, deliver, clock);
        _timer = new VirtualTimer(loop, clock, null, () => Deliver(Tick));
    }

    /// <summary>The product's roles.</summary>
    public HostIncarnation Roles { get; private set; } = null!;

    /// <inheritdoc/>
    public Now Now => _clock.Now;

    /// <inheritdoc/>
    public long Time => _clock.Now.Monotonic;

    /// <inheritdoc/>
    public virtual bool IsPaired => false;

    /// <inheritdoc/>
    public virtual bool ChecksEarlyVotes => false;

    /// <summary>Runs an action in the server, unless the incarnation has ended.</summary>
    public void Deliver(Action action) => _deliver(() =>
    {
        if (!Roles.HasEnded)
        {
            action();
        }
    });

    /// <inheritdoc/>
    public void WakeAt(long deadline)
    {
        if (deadline < _wakesAt)
        {
            _wakesAt = deadline;
            _timer.Set(Math.Max(deadline, Time + 1));
        }
    }

    /// <inheritdoc/>
    public void After(int pause, Action action) => Later(pause * EventLoop.Millisecond, action);

    /// <inheritdoc/>
    public bool Owns(TransactionDelivery delivery) => true;

    /// <inheritdoc/>
    public abstract void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor);

    /// <inheritdoc/>
    public virtual void Write(KeyedTransactionRecord entry, int timeout, Action<bool> done) =>
        Write(entry, Limit(timeout, false, done));

    /// <inheritdoc/>
    public void Append(KeyedTransactionRecord entry) => Write(entry, _ => { });

    /// <inheritdoc/>
    public virtual void Read(TransactionRoleKey key, int timeout, Action<IReadOnlyList<TransactionRecord>?> done) =>
        Read(key, Limit(timeout, null, done));

    /// <inheritdoc/>
    public void Forget(TransactionRoleKey key) => Forget(key, _ => { });

    /// <inheritdoc/>
    public virtual void Forget(IReadOnlyList<TransactionRoleKey> keys, Action<bool[]> done)
    {
        var (results, left) = (new bool[keys.Count], keys.Count);
        foreach (var (index, key) in keys.Index())
        {
            Forget(key, isForgotten =>
            {
                results[index] = isForgotten;
                if (--left == 0)
                {
                    done(results);
                }
            });
        }
    }

    /// <inheritdoc/>
    public virtual ReadOnlyMemory<byte> CreateMark(HostedTransactionRole role) => default;

    /// <inheritdoc/>
    public virtual void Prepare(
        HostedTransactionRole role,
        TransactionEffect.Prepare prepare,
        Action<TransactionInput.ResourcePrepared, bool> done) =>
        throw new InvalidOperationException($"{role.Key} has no resource");

    /// <inheritdoc/>
    public virtual void Finish(
        HostedTransactionRole role, Decision decision, ReadOnlyMemory<byte> data, Action<bool> done) =>
        throw new InvalidOperationException($"{role.Key} has no resource");

    /// <inheritdoc/>
    public virtual void Release(HostedTransactionRole role, Action<bool>? done) =>
        Finish(role, Decision.Abort, default, done ?? (_ => { }));

    /// <inheritdoc/>
    public virtual void ReleaseBarriers(TransactionId id)
    {
    }

    /// <inheritdoc/>
    public void FindRemovalReason(HostedTransactionRole role, ParticipantId participant, Action<string?> done) =>
        Later(0, () => done(null));

    /// <inheritdoc/>
    public bool IsFull(TransactionStage stage) => false;

    /// <inheritdoc/>
    public string? FindShortage(CommitProtocol protocol, bool isNew) => null;

    /// <inheritdoc/>
    public void CountMemory(long bytes, long paxosBytes)
    {
    }

    /// <inheritdoc/>
    public virtual void Trace(TransactionId id, TimelineEntry entry)
    {
    }

    /// <inheritdoc/>
    public virtual bool OnEffect(HostedTransactionRole role, TransactionEffect effect) => true;

    /// <inheritdoc/>
    public void OnParticipantRemoved(HostedTransactionRole role, ParticipantId participant, string reason)
    {
    }

    /// <summary>Starts the roles of a log.</summary>
    /// <param name="records">The content of the log.</param>
    /// <param name="create">Creates the incarnation from the records of the settled roles.</param>
    protected void Start(TransactionRecordTable records, Func<TransactionRecordTable, HostIncarnation> create)
    {
        var unsettled = StoredTransactionRole.TakeUnsettled(records);
        Roles = create(records);
        Roles.Start(unsettled);
    }

    /// <summary>Calls <see cref="Deliver"/> after a delay in virtual time.</summary>
    protected void Later(long delay, Action action) => _loop.After(delay, () => Deliver(action));

    /// <summary>Writes a record durably. The callback receives false if the outcome is unknown.</summary>
    protected abstract void Write(KeyedTransactionRecord entry, Action<bool> done);

    /// <summary>Reads the records of a role behind a barrier. The callback receives null after a failure.</summary>
    protected abstract void Read(TransactionRoleKey key, Action<IReadOnlyList<TransactionRecord>?> done);

    /// <summary>Removes the records of a role. The callback receives false if they may still exist.</summary>
    protected abstract void Forget(TransactionRoleKey key, Action<bool> done);

    private void Tick()
    {
        _wakesAt = long.MaxValue;
        WakeAt(Roles.Tick() ?? long.MaxValue);
    }

    /// <summary>Returns a callback that passes on the result, unless the timeout has come first.</summary>
    private Action<T> Limit<T>(int timeout, T failure, Action<T> done)
    {
        var answers = 0;
        if (timeout != IRoleEnvironment.NoTimeout)
        {
            After(timeout, () => Answer(failure));
        }

        return Answer;

        void Answer(T result)
        {
            if (++answers == 1)
            {
                done(result);
            }
        }
    }
}
