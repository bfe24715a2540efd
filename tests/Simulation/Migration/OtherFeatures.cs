using System.Net;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Pairs;

namespace GrainKeeper.Simulation.Migration;

/// <summary>
/// Operators and programs that use other features while a migration runs. The product must refuse each command before
/// anything changes. The simulation's comparison with ZooKeeper's tree shows a change that a refusal hides.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="servers">The new servers.</param>
internal sealed class OtherFeatures(MigrationSimulation world, List<MigratingServer> servers)
{
    private const string Property = "other features are refused during a migration";

    private static readonly StandbyEnsemble _other = new("other", [new StandbyServer(new ServerId(1), "other1")]);

    private static readonly PairView _otherView =
        new([new(1, "other1", IsVoter: true) { Leads = true, Serves = true }]);

    private long _last;

    /// <summary>The features that have met the running migration.</summary>
    public Features Met { get; private set; }

    private StandbyEnsemble Own => new("own", [.. servers.Select(s => new StandbyServer(s.Id, $"own{s.Id}"))]);

    private PairView View => new(servers.ConvertAll(s => new PairServerView(s.Id.Value, $"own{s.Id}", IsVoter: true)
    {
        Role = s.Record.IsActive ? PairRole.Migrating : PairRole.Alone,
        Serves = s.Status.Serving,
        HighestEpoch = s.Status.AcceptedEpoch.Value,
    }));

    /// <summary>Makes one attempt at a server, unless that knows the end of the migration.</summary>
    public void Try(MigratingServer server)
    {
        if (!server.Record.IsActive)
        {
            return;
        }

        var (feature, attempt) = world.Random.Pick<(Features, Action)>(
        [
            (Features.Pair, () => Run(new FollowProcedure(Own, _other, true, Bytes), PairSide.Own)),
            (Features.Pair, () => Run(new FollowProcedure(_other, Own, true, Bytes), PairSide.Other)),
            (Features.Pair, () => Run(new DetachProcedure(staysClosed: world.Random.Chance(0.5)), PairSide.Own)),

            // A command that has read the servers before the migration began.
            (Features.Pair, () => Command(server, new StandbyCommand.SetRecord(NewPair()))),
            (Features.Switch, () => Command(server, new StandbyCommand.Switch(1))),
            (Features.Promotion, () => Run(new PromoteProcedure(1, isStated: true), PairSide.Own)),
            (Features.Promotion, () => Command(server, new StandbyCommand.GiveTicket(1))),
            (Features.Promotion, () => Command(server, new StandbyCommand.Promote(1, 2, IsStated: true))),
            (Features.Reconfiguration, () => Request(server, Reconfigure(MemberRole.Observer))),
            (Features.Witness, () => Request(server, Reconfigure(MemberRole.Witness))),
            (Features.Trees, () => Request(server, new() { Type = OpCode.Create, Path = "/zookeeper/trees/t" })),
            (Features.Programs, () => Request(server, new() { Type = OpCode.Create, Path = "/grainkeeper" })),
            (Features.TwoPhase, () => WriteRecord(server, CommitProtocol.TwoPhase)),
            (Features.ThreePhase, () => WriteRecord(server, CommitProtocol.ThreePhase)),
            (Features.PaxosCommit, () => WriteRecord(server, CommitProtocol.PaxosCommit)),
        ]);
        world.Trace($"server {server.Id} meets {feature}");
        attempt();
        Met |= feature;
    }

    /// <summary>Empties a server's disk, unless ZooKeeper may rely on it.</summary>
    public void EmptyDisk(MigratingServer server)
    {
        if (servers.TrueForAll(s => s.Record is { IsActive: true, HasJoined: false }))
        {
            world.Trace($"server {server.Id} gets an empty disk");
            server.Crash(survivors: 0, losesDisk: true);
            Met |= Features.EmptiedDisk;
        }
    }

    private static byte[] Bytes(int count) => new byte[count];

    private ClientRequest Reconfigure(MemberRole last) => PairReconfigurer.Request(servers.Select(s =>
        new ServerEntry(s.Id, $"own{s.Id}", 1, 2, s == servers[^1] ? last : MemberRole.Participant)));

    private StandbyRecord NewPair() => new()
    {
        Pair = 1,
        Generation = 1,
        IsSecond = world.Random.Chance(0.5),
        Base = servers.Max(s => s.Status.AcceptedEpoch),
        First = Own,
        Second = Own,
        Key = Bytes(32),
    };

    /// <summary>Runs a procedure of <c>gk standby</c>, in which one side is the migrating ensemble.</summary>
    private void Run(PairProcedure procedure, PairSide migrating)
    {
        var step = procedure.Next();
        while (step is PairStep.Read read)
        {
            step = procedure.Next(view: read.Side == migrating ? View : _otherView);
        }

        if (step is not PairStep.End { Failure: not null })
        {
            throw new PropertyViolatedException(Property, $"{procedure.GetType().Name} continues with {step}");
        }
    }

    private void Command(MigratingServer server, StandbyCommand command)
    {
        var answers = server.StepReplica(new ReplicaInput.StandbyCommanded(++_last, command))
            .OfType<ReplicaEffect.StandbyCommandCompleted>();
        if (answers.ToList() is not [{ Problem: not null }])
        {
            throw new PropertyViolatedException(Property, $"server {server.Id} does not refuse {command}");
        }
    }

    private void WriteRecord(MigratingServer server, CommitProtocol protocol)
    {
        var (epoch, participant) = (server.Status.CurrentEpoch, new ParticipantId("tree.root"));
        var record = new TransactionRecord.Decided(Decision.Commit, new(protocol, [participant], 0), string.Empty);
        var entry = new KeyedTransactionRecord(new("root", 1, ++_last), TransactionRole.Of(participant), record);
        var answers = server
            .StepReplica(new ReplicaInput.TransactionLogCall(new TransactionLogRequest.Write(epoch, _last, entry)))
            .OfType<ReplicaEffect.TransactionLogNotification>().Select(notification => notification.Event);
        if (answers.ToList() is not [TransactionLogEvent.RequestCompleted { Result: TransactionLogResult.Refused }])
        {
            throw new PropertyViolatedException(Property, $"server {server.Id} does not refuse a record of {protocol}");
        }
    }

    /// <summary>Sends a change in an ordinary session, or in the read-only one that a copy admits.</summary>
    private void Request(MigratingServer server, ClientRequest request)
    {
        var (connection, isReadOnly) = (new ConnectionId(++_last), world.Random.Chance(0.7));
        var connect = Frames.Connect(Zxid.Zero, 10_000, 0, StandbySession.Password).ToArray();
        (connect[^1], request.Xid) = (isReadOnly ? (byte)1 : (byte)0, 1);
        server.StepReplica(new ReplicaInput.ConnectionOpened(connection, IPAddress.Loopback));
        var error = default(ErrorCode?);
        var isClosed = server.StepReplica(new ReplicaInput.ClientFrames(connection, [connect]))
            .Exists(effect => effect is ReplicaEffect.CloseConnection);
        if (!isClosed)
        {
            server.StepReplica(new ReplicaInput.ClientFrames(connection, [Frames.Request(request)]));
            var reply = new JuteReader(server.LastReply.Span[sizeof(int)..]);
            error = ReplyHeader.Read(ref reply) is { Xid: 1 } header ? header.Error : null;
        }

        server.StepReplica(new ReplicaInput.ConnectionClosed(connection));
        if (!isClosed && (!isReadOnly || error != ErrorCode.NotReadOnly))
        {
            throw new PropertyViolatedException(Property, $"server {server.Id} answers {request.Type} with {error}");
        }
    }
}
