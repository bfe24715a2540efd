using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Brings a <see cref="ZabProbe"/> into the states in which tests begin.</summary>
internal static class ZabSteps
{
    public const string Looking = "Looking/Election";
    public const string Discovering = "Leading/Discovery";
    public const string Synchronizing = "Leading/Synchronization";
    public const string Leading = "Leading/Broadcast";
    public const string Following = "Following/Broadcast";

    /// <summary>The identity of the tested server's history.</summary>
    public static HistoryId Own => TestOptions.Shipped.NewHistoryId;

    public static HistoryId Other => new(99);

    /// <summary>Servers from id 1: p is a participant, o an observer, w a witness, and 0 has no weight.</summary>
    public static QuorumConfiguration Servers(string roles, Zxid version = default) => new(
        version,
        roles.Select((role, i) => new Member(
            new(i + 1),
            role switch { 'o' => MemberRole.Observer, 'w' => MemberRole.Witness, _ => MemberRole.Participant },
            role == '0' ? 0 : 1)));

    /// <summary>Starts server 1 in epoch 1, with the transactions 1.1 to 1.3.</summary>
    public static ZabProbe Started(string roles = "ppp", ZabOptions? options = null, Action<DiskImage>? disk = null)
    {
        var server = new ZabProbe(1, Servers(roles), options).Seed(1, Ts(1, 1, 3));
        disk?.Invoke(server.Disk.Image);
        return server.Start();
    }

    /// <summary>Starts server 1 with a new disk.</summary>
    public static ZabProbe Emptied(string roles = "ppp", ZabOptions? options = null)
    {
        var server = new ZabProbe(1, Servers(roles), options);
        (server.Disk.Image.HistoryId, server.Disk.Image.EmptyReason) = (default, default);
        return server.Start();
    }

    /// <summary>The report of a server with the data of <see cref="Started"/>.</summary>
    public static ReplicaSummary Report(int server, ReplicaCondition condition = ReplicaCondition.Complete) =>
        new(new(server), condition)
        {
            History = Own,
            AcceptedEpoch = new(1),
            CurrentEpoch = new(1),
            LastZxid = Z(1, 3),
            Configuration = Servers("ppp"),
            IsLoaded = condition != ReplicaCondition.Damaged,
            Clock = LossEpoch.TimeOf(new(500)),
        };

    public static ReplicaSummary EmptyReport(int server) =>
        Report(server, ReplicaCondition.Empty) with { History = default, CurrentEpoch = default, LastZxid = default };

    public static ZabProbe Survey(this ZabProbe server, ReplicaSummary report, bool isElsewhere = false) =>
        server.Step(new ZabInput.PeerSurveyed(report.Server, report) { IsElsewhere = isElsewhere });

    /// <summary>Discards the messages that were sent so far.</summary>
    public static ZabProbe Drain(this ZabProbe server)
    {
        server.TakeSent();
        return server;
    }

    /// <summary>Delivers a message, and returns what the server sends because of it.</summary>
    public static string[] Answer(this ZabProbe server, int from, ZabMessage message) =>
        server.Drain().Receive(from, message).TakeSent();

    /// <summary>Elects the server, and lets it send its next epoch to some learners.</summary>
    public static ZabProbe Discover(this ZabProbe server, params int[] learners)
    {
        var (accepted, list) = (server.Peer.AcceptedEpoch.Value, server.Peer.Configuration);
        server.Elect(server.Self.Value);
        foreach (var id in learners)
        {
            server.Join(id, accepted, list.Observers.Contains(new(id)), list.IsWitness(new(id)));
        }

        return server.FlushAll().Drain();
    }

    /// <summary>Delivers a new promise of a learner that has entered the epoch of its last transaction.</summary>
    public static ZabProbe Promise(this ZabProbe leader, int learner, Zxid last, Zxid oldest = default) =>
        leader.Drain().Receive(learner, new AckEpoch(last.Epoch, last, oldest, NewlyAccepted: true));

    /// <summary>Makes the server the established leader of learners that have its log.</summary>
    public static ZabProbe Establish(this ZabProbe server, params int[] learners)
    {
        var last = server.Discover(learners).Peer.LastLogged;
        Array.ForEach(learners, id => server.Promise(id, last).FlushAll());
        Array.ForEach(learners, id => server.Receive(id, new AckNewLeader(last)));
        Assert.Equal(Leading, server.State);
        return server.Drain();
    }

    /// <summary>Makes the server follow server 3 in the next epoch, with its own log.</summary>
    public static ZabProbe Follow(this ZabProbe server, params ZabMessage[] first)
    {
        var (epoch, last) = (server.Peer.AcceptedEpoch.Next(), server.Peer.LastLogged);
        server.Elect(3).Receive(3, [.. first, new LeaderInfo(epoch)]).FlushAll();
        server.Receive(3, new SyncDiff(last), new NewLeader(epoch, last)).FlushAll().Receive(3, new UpToDate(last));
        Assert.Equal(ZabPhase.Broadcast, server.Peer.Phase);
        return server.Drain();
    }

    /// <summary>Advances the time, while some peers send or answer the heartbeats.</summary>
    public static ZabProbe WaitWith(this ZabProbe server, int ms, params int[] peers)
    {
        for (var passed = 0; passed < ms; passed += 250)
        {
            ZabMessage heartbeat = server.Wait(250).Peer.Leader == server.Self ? new Pong() : new Ping(default);
            Array.ForEach(peers, id => server.Receive(id, heartbeat));
        }

        return server;
    }

    public static ZabProbe Reconfigure(this ZabProbe leader, string roles)
    {
        leader.Peer.Propose(TxnKind.Reconfiguration, Bytes(Servers(roles)));
        return leader.Propose();
    }

    /// <summary>Asserts that the server has ended its role, for a reason that contains a text.</summary>
    public static void AssertLeft(this ZabProbe server, string reason)
    {
        Assert.Equal(Looking, server.State);
        Assert.Contains(reason, server.LastReason, StringComparison.Ordinal);
    }
}
