using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Transactions;

/// <summary>
/// Runs transactions in which the tree takes part, during one leadership. The product's code runs the participants.
/// This class is their coordinator, which decides at random and often late.
/// </summary>
internal sealed class ParticipantWorkload : TreeRoleEnvironment
{
    private const int HeaderSize = 8;
    private static readonly HostOptions _options = new(new CommitOptions(), int.MaxValue, LogTimeout: 3_000);
    private static readonly TransactionDescriptor _descriptor =
        new(CommitProtocol.TwoPhase, [TreeTransactionChecker.Tree.Participant], 0);

    private readonly SimEnsemble _world;
    private readonly SimRandom _random;
    private readonly TreeTransactionChecker _transactions;

    /// <summary>Continues from the records of the tree's participants.</summary>
    public ParticipantWorkload(
        SimEnsemble world,
        VirtualClock clock,
        TreeLogCalls log,
        TransactionLogEvent.LeadershipStarted started,
        SimRandom random,
        TreeTransactionChecker transactions)
        : base(world.Loop, clock, log, started.Epoch)
    {
        (_world, _random, _transactions) = (world, random, transactions);
        Start(started.Table, settled => new(this, _options, started.Epoch.Value, settled));
    }

    /// <summary>Begins a transaction. Some are aborted while the tree may still be preparing.</summary>
    public void Begin()
    {
        var parts = Enumerable.Range(0, _random.Between(1, 3)).Select(_ => Operation());
        var operations = new ClientRequest { Type = OpCode.Multi, Parts = [.. parts] };
        var id = _transactions.Begin(operations);
        var payload = TreeOperations.Encode(Credentials.None, Frames.Request(operations).Span[HeaderSize..]);
        Tell(id, 0, new TransactionMessage.Prepare(_descriptor, payload) { LockWait = _random.Between(1, 2_000) });
        if (_random.Chance(0.15))
        {
            _transactions.Abort(id);
            Tell(id, _random.Between(0, 200), new TransactionMessage.Decide(Decision.Abort));
        }
    }

    /// <inheritdoc/>
    public override void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor)
    {
        var (id, message) = (delivery.Envelope.Id, delivery.Envelope.Message);
        if (message is TransactionMessage.Voted { Vote.Kind: VoteKind.Yes } or TransactionMessage.Inquiry)
        {
            Tell(id, _random.Between(0, 3_000), new TransactionMessage.Decide(_transactions.Decide(id, _random)));
        }
    }

    /// <inheritdoc/>
    public override void Finish(
        HostedTransactionRole role, Decision decision, ReadOnlyMemory<byte> data, Action<bool> done)
    {
        if (_random.Chance(0.2))
        {
            base.Finish(role, decision, data, Check);
        }

        base.Finish(role, decision, data, isFinished =>
        {
            Check(isFinished);
            done(isFinished);
        });

        // When a leadership ends, waiting calls are rejected before the host is notified of the end. So a rejection is
        // a violation only if the leadership still exists in a later event.
        void Check(bool isFinished)
        {
            if (!isFinished)
            {
                Later(0, () => throw new PropertyViolatedException(
                    "decided transactions are completed", $"{role.Key.Id} cannot be finished with {decision}"));
            }
        }
    }

    private void Tell(TransactionId id, int delay, TransactionMessage message) => After(delay, () => Roles.Receive(
        new(CommitProtocol.TwoPhase, new(id, TransactionRole.Coordinator, TreeTransactionChecker.Tree, message))));

    private ClientRequest Operation()
    {
        var key = Workload.Key(_random.Below(_world.Profile.Keys));
        return _random.Below(100) switch
        {
            < 40 => new() { Type = OpCode.SetData, Path = key, Value = _world.NextValue() },
            < 55 => new() { Type = OpCode.Create, Path = key, Value = _world.NextValue() },
            < 70 => new() { Type = OpCode.Delete, Path = key },
            < 80 => new() { Type = OpCode.Create2, Path = "/seq/t-", Value = _world.NextValue(), Flags = 2 },
            < 90 => new()
            {
                Type = OpCode.SetData,
                Path = $"/eph/e{_random.Below(_world.Profile.Clients)}",
                Value = _world.NextValue(),
            },
            _ => new() { Type = OpCode.Check, Path = key },
        };
    }
}
