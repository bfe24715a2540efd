using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.TwoPhase;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Hosts the coordinators and participants whose records are in a tree, while the server leads it.</summary>
/// <param name="server">The server's replica of the tree.</param>
/// <param name="world">The simulation.</param>
public sealed class TreeRoleHost(PairServer server, PairSimulation world) : RoleHost(server, world)
{
    private readonly Dictionary<long, Action<TransactionLogEvent>> _asked = [];
    private TransactionIdSequence? _ids;
    private StandbyRecord? _pair;
    private long _ticket;

    private Epoch Epoch => new((int)Incarnation);

    /// <summary>Allocates an id. The server must lead.</summary>
    public TransactionId AllocateId() => _ids!.Next();

    /// <summary>Handles an event of the replica.</summary>
    public void OnLogEvent(TransactionLogEvent logEvent)
    {
        switch (logEvent)
        {
            case TransactionLogEvent.LeadershipStarted started:
                (Lineage, _pair) = (started.Lineage, started.Pair);
                _ids = new TransactionIdSequence(Server.Home.Options.Tree, started.Epoch.Value);
                Lead(started.Epoch.Value, started.Records.Select(r => (r.Key, Of(r))));
                break;
            case TransactionLogEvent.LeadershipEnded:
                Resign();
                break;
            case TransactionLogEvent.RequestCompleted completed:
                Answered(completed.Ticket, logEvent);
                break;
            case TransactionLogEvent.RecordsRead read:
                Answered(read.Ticket, logEvent);
                break;
            case TransactionLogEvent.Prepared prepared:
                Answered(prepared.Ticket, logEvent);
                break;
            default:
                throw new InvalidOperationException($"unknown event {logEvent}");
        }
    }

    /// <summary>Passes a transaction to its coordinator.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="request">The caller's request.</param>
    /// <param name="isNew">Whether the id was just allocated here.</param>
    public void Submit(TransactionId id, TransactionRequest request, bool isNew)
    {
        var key = new TransactionRoleKey(id, TransactionRole.Coordinator);
        var role = Find(key);
        if (id.Incarnation > Incarnation || (id.Incarnation == Incarnation && role is null && !isNew))
        {
            return;
        }

        if (Server.RootState.Record is not null || (role is not null && Lineage.Id != 0))
        {
            request = SubmissionRules.AdaptToPair(id, request, role?.Protocol, isNew, _pair);
        }

        if (role is null && SubmissionRules.MayLackVotes(id, request, Lineage))
        {
            World.Transfers.OnOutcome(Server, id, new SubmissionOutcome.InDoubt(id, TwoPhaseCoordinator.LostDecision));
            return;
        }

        role ??= Add(key, request.Descriptor.Protocol, readsFirst: !isNew, isNew);
        if (role.Protocol == request.Descriptor.Protocol)
        {
            Step(role, new TransactionInput.Submit(request));
        }
    }

    /// <inheritdoc/>
    public override void Resign()
    {
        base.Resign();
        _asked.Clear();
    }

    /// <inheritdoc/>
    protected override void Write(KeyedTransactionRecord entry, Action<bool> done) =>
        Ask(new TransactionLogRequest.Write(Epoch, ++_ticket, entry), answer => done(IsDone(answer)));

    /// <inheritdoc/>
    protected override void Read(TransactionRoleKey key, Action<IReadOnlyList<TransactionRecord>?> done) => Ask(
        new TransactionLogRequest.Read(Epoch, ++_ticket, key, Barrier: true),
        answer => done(answer is TransactionLogEvent.RecordsRead read ? Of(read.Found) : null));

    /// <inheritdoc/>
    protected override void Forget(TransactionRoleKey key) =>
        Ask(new TransactionLogRequest.Forget(Epoch, ++_ticket, key), _ => { });

    /// <inheritdoc/>
    protected override void Prepare(
        TransactionRoleKey key, TransactionEffect.Prepare prepare, Action<TransactionInput> done)
    {
        if (PairTransfers.DatabaseOf(key.Role.Participant) is { } database)
        {
            CallDatabase(() =>
            {
                var isPrepared = World.Transfers.Find(key.Id).Prepare(database);
                var vote = isPrepared ? TransactionVote.Yes : TransactionVote.No("it was rolled back");
                return () => done(new TransactionInput.ResourcePrepared(vote, prepare.Mark, prepare.Mark));
            });
            return;
        }

        Ask(
            new TransactionLogRequest.Prepare(Epoch, ++_ticket, key.Id, prepare.Payload, prepare.LockWait),
            answer => done(answer is TransactionLogEvent.Prepared prepared
                ? new TransactionInput.ResourcePrepared(prepared.Vote, prepared.Redo, default)
                : new TransactionInput.ResourcePrepared(TransactionVote.No("the tree refuses"), default, default)));
    }

    /// <inheritdoc/>
    protected override void Finish(TransactionRoleKey key, bool commit, Action<bool> done)
    {
        if (PairTransfers.DatabaseOf(key.Role.Participant) is { } database)
        {
            CallDatabase(() =>
            {
                World.Transfers.Find(key.Id).Finish(database, commit, Server.Name);
                return () => done(true);
            });
            return;
        }

        Ask(new TransactionLogRequest.Finish(Epoch, ++_ticket, key.Id, commit), answer => done(IsDone(answer)));
    }

    private static IReadOnlyList<TransactionRecord> Of(TransactionRecordSet? found) => found?.Records() ?? [];

    private static bool IsDone(TransactionLogEvent answer) =>
        answer is TransactionLogEvent.RequestCompleted { Result: TransactionLogResult.Done };

    /// <summary>Executes a command in a database, and later passes its answer on. Some commands wait long.</summary>
    private void CallDatabase(Func<Action> execute) => After(
        World.Random.Between(0, World.Random.Chance(0.2) ? EventLoop.Second : 2 * EventLoop.Millisecond),
        () => After(EventLoop.Millisecond, execute()));

    private void Ask(TransactionLogRequest request, Action<TransactionLogEvent> answered)
    {
        _asked.Add(request.Ticket, answered);
        Server.Post(new ReplicaInput.TransactionLogCall(request));
    }

    private void Answered(long ticket, TransactionLogEvent logEvent)
    {
        if (_asked.Remove(ticket, out var answered))
        {
            answered(logEvent);
        }
    }
}
