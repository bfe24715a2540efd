using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Simulation.Transactions;

/// <summary>The I/O of roles whose log is a tree. The tree is also the resource of its own participant.</summary>
/// <param name="loop">Virtual time.</param>
/// <param name="clock">The server's clocks.</param>
/// <param name="log">The server's replica of the tree.</param>
/// <param name="epoch">The leadership.</param>
internal abstract class TreeRoleEnvironment(EventLoop loop, VirtualClock clock, TreeLogCalls log, Epoch epoch)
    : VirtualRoleEnvironment(loop, log.Server, clock)
{
    /// <inheritdoc/>
    public override void Prepare(
        HostedTransactionRole role,
        TransactionEffect.Prepare prepare,
        Action<TransactionInput.ResourcePrepared, bool> done) => log.Ask(
        ticket => new TransactionLogRequest.Prepare(epoch, ticket, role.Key.Id, prepare.Payload, prepare.LockWait),
        answer => done(
            answer is TransactionLogEvent.Prepared prepared
                ? new(prepared.Vote, prepared.Redo, default)
                : new(TransactionVote.No("the tree refuses"), default, default),
            false));

    /// <inheritdoc/>
    public override void Finish(
        HostedTransactionRole role, Decision decision, ReadOnlyMemory<byte> data, Action<bool> done) => log.Ask(
        ticket => new TransactionLogRequest.Finish(epoch, ticket, role.Key.Id, decision == Decision.Commit),
        answer => done(IsDone(answer)));

    /// <inheritdoc/>
    public override void ReleaseBarriers(TransactionId id) =>
        log.Server.Post(new ReplicaInput.TransactionLogCall(new TransactionLogRequest.ReleaseBarriers(epoch, id)));

    /// <inheritdoc/>
    protected override void Write(KeyedTransactionRecord entry, Action<bool> done) =>
        log.Ask(ticket => new TransactionLogRequest.Write(epoch, ticket, entry), answer => done(IsDone(answer)));

    /// <inheritdoc/>
    protected override void Read(TransactionRoleKey key, Action<IReadOnlyList<TransactionRecord>?> done) => log.Ask(
        ticket => new TransactionLogRequest.Read(epoch, ticket, key, Barrier: true),
        answer => done(answer is TransactionLogEvent.RecordsRead read ? read.Found?.Records() ?? [] : null));

    /// <inheritdoc/>
    protected override void Forget(TransactionRoleKey key, Action<bool> done) =>
        log.Ask(ticket => new TransactionLogRequest.Forget(epoch, ticket, key), answer => done(IsDone(answer)));

    private static bool IsDone(TransactionLogEvent answer) =>
        answer is TransactionLogEvent.RequestCompleted { Result: TransactionLogResult.Done };
}

/// <summary>Passes requests of atomic commit to a server's replica, and checks that each has one answer.</summary>
/// <param name="server">The replica.</param>
internal sealed class TreeLogCalls(VirtualServer server)
{
    private readonly Dictionary<long, Action<TransactionLogEvent>> _asked = [];
    private long _ticket;
    private long _lastAbandoned;

    /// <summary>The replica.</summary>
    public VirtualServer Server => server;

    /// <summary>The number of unanswered calls.</summary>
    public int Unanswered => _asked.Count;

    /// <summary>Sends a request.</summary>
    /// <param name="make">Creates the request from its ticket.</param>
    /// <param name="answered">Receives the answer.</param>
    public void Ask(Func<long, TransactionLogRequest> make, Action<TransactionLogEvent> answered)
    {
        _asked.Add(++_ticket, answered);
        server.Post(new ReplicaInput.TransactionLogCall(make(_ticket)));
    }

    /// <summary>Handles an answer of the replica.</summary>
    public void Answer(TransactionLogEvent answer)
    {
        var ticket = answer switch
        {
            TransactionLogEvent.RequestCompleted completed => completed.Ticket,
            TransactionLogEvent.RecordsRead read => read.Ticket,
            TransactionLogEvent.Prepared prepared => prepared.Ticket,
            _ => throw new InvalidOperationException($"unknown event {answer}"),
        };
        if (_asked.Remove(ticket, out var answered))
        {
            answered(answer);
        }
        else if (ticket > _lastAbandoned)
        {
            throw new PropertyViolatedException("every call is answered once", $"{answer} belongs to no open call");
        }
    }

    /// <summary>Abandons the open calls, because the replica is discarded. Queued ones may reach the next.</summary>
    public void Abandon()
    {
        _asked.Clear();
        _lastAbandoned = _ticket;
    }
}
