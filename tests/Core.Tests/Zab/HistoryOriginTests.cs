using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests ensembles in which some disks are empty, or have the history of another ensemble.</summary>
public sealed class HistoryOriginTests
{
    private static readonly HistoryId Foreign = new(0xf0);

    [Fact]
    public void Majority_of_new_servers_forms_an_ensemble_and_later_servers_get_its_identity()
    {
        var net = Start(5);
        net.Lead(3, 1, 2, 3);
        Assert.Equal([3, 3, 3, 0, 0], Identities(net));
        net.Lead(3, 4, 5);
        Assert.Equal([3, 3, 3, 3, 3], Identities(net));
        Assert.All(net.Nodes.Values, n => Assert.Equal(ZabPhase.Broadcast, n.Peer.Phase));
    }

    [Fact]
    public void Majority_of_new_servers_forms_an_ensemble_after_an_interrupted_attempt()
    {
        var net = Start(3);
        net.Crash(2);
        net[2].Disk.Image.AcceptedEpoch = net[2].Disk.Image.CurrentEpoch = new Epoch(1);
        net[2].Start();
        net.Lead(2, 1, 2);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void Emptied_server_and_lagging_server_wait_for_the_third(int elected)
    {
        var net = WithEmptiedServer();
        net.Elect(elected, 1, 2);
        net.Settle();
        net.Advance(1_000);
        Assert.All([net[1], net[2]], n => Assert.NotEqual(ZabPhase.Broadcast, n.Peer.Phase));
        net.Advance(30_000);

        net[3].Start();
        net.Lead(3);
        Assert.All(net.Nodes.Values, n => Assert.Equal(["acknowledged"], n.Application.Applied.Select(Text)));
    }

    [Fact]
    public void Waiting_leader_names_the_servers_and_needs_an_order_even_when_all_have_promised()
    {
        var net = Start(3);
        net.Lead(1).Propose("in the copy");
        net.Settle();
        Empty(net, 2);
        Empty(net, 3);
        net.Elect(1, 1, 2);
        net.Settle();
        net.Advance(1_000);
        Assert.StartsWith(
            "server 2 has no data and may have lost writes that only server 3 has: start all voting servers",
            net[1].Peer.LeadershipObstacle,
            StringComparison.Ordinal);

        net.Elect(1, 3);
        net.Settle();
        net.Advance(1_000);
        Assert.Equal(
            "server 2, 3 has no data and may have lost writes: mount its volume, or run 'gk recover' "
                + "(docs/use/recovery.md)",
            net[1].Peer.LeadershipObstacle);

        net[1].Step(new ZabInput.RecoveryOrdered(net[1].Id));
        net.Settle();
        Assert.Null(net[1].Peer.LeadershipObstacle);
        Assert.All(net.Nodes.Values, n => Assert.Equal(["in the copy"], n.Application.Applied.Select(Text)));
    }

    [Fact]
    public void Empty_server_that_has_nothing_to_recover_completes_a_quorum()
    {
        var net = Start(3);
        net.Lead(3, 2, 3).Propose("kept");
        net.Settle();
        net.Crash(3);
        Empty(net, 1, EmptyReason.NothingToRecover);
        net.Lead(2, 1, 2);
        Assert.Equal(["kept"], net[1].Application.Applied.Select(Text));
    }

    [Fact]
    public void Empty_servers_that_know_of_an_older_tree_do_not_start_it_again()
    {
        var net = Start(3);
        Empty(net, 1, EmptyReason.JoinedLater);
        net.Elect(2, 1, 2);
        net.Settle();
        Assert.Equal(ZabPhase.Discovery, net[2].Peer.Phase);
    }

    [Fact]
    public void Emptied_server_does_not_give_a_replaced_leader_its_quorum_back()
    {
        var net = Start(3);
        net.Lead(3);
        net.Isolate(3);
        net[1].Step(new ZabInput.PeerLost(net[3].Id));
        net[2].Step(new ZabInput.PeerLost(net[3].Id));
        net.Lead(2, 1, 2);
        Empty(net, 1);
        net.Heal();

        net.Lead(3, 1).Propose("of the replaced leader");
        net.Settle();
        Assert.Equal((Epoch.None, Zxid.Zero), (net[1].Peer.CurrentEpoch, net[3].Peer.LastCommitted));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(7)]
    public void Server_of_another_origin_keeps_its_disk_and_does_not_disturb_the_leader(int epoch)
    {
        var net = WithForeignServer(epoch);
        net.Lead(3, 1);
        AssertExcluded(net[1], epoch);
    }

    [Fact]
    public void Elected_server_of_another_origin_yields_to_the_majority()
    {
        var net = WithForeignServer(7);
        net.Break(2, 3);
        net.Elect(1);
        net.Settle();
        net.Advance(500);
        AssertExcluded(net[1], 7);
        Assert.Equal(["new"], net.Lead(3).Application.Applied.Select(Text));
    }

    [Fact]
    public void Data_without_an_identity_is_kept_when_empty_servers_have_formed_an_ensemble()
    {
        var net = WithForeignServer(1, HistoryId.None, isOriginal: true);
        net.Lead(3, 1);
        AssertExcluded(net[1], 1, HistoryId.None);
    }

    [Fact]
    public void Elected_server_without_an_identity_does_not_replace_the_data_of_a_new_ensemble()
    {
        var net = WithForeignServer(7, HistoryId.None, isOriginal: true);
        net.Break(2, 3);
        net.Elect(1);
        net.Settle();
        net.Advance(500);
        AssertExcluded(net[1], 7, HistoryId.None);
        Assert.Equal(["new"], net.Lead(3).Application.Applied.Select(Text));
    }

    [Fact]
    public void Crash_during_the_first_write_excludes_no_server()
    {
        var net = Start(3, isOriginal: true);
        Empty(net, 2, EmptyReason.NothingToRecover);
        net.Elect(3, 1, 3);

        // The follower receives nothing that the leader sends after it has established the epoch.
        net.Settle(except: (_, _) => net[3].Peer.Phase == ZabPhase.Broadcast);
        net[3].Propose("first");
        net[3].FlushDisk();
        net.Crash(3);
        net.Lead(1, 1, 2).Propose("second");
        net.Settle();
        net[3].Start();

        net.Lead(1, 3);

        Assert.All(net.Nodes.Values, n => Assert.Equal(["second"], n.Application.Applied.Select(Text)));
        Assert.All(Identities(net), id => Assert.Equal(net[3].NewHistoryId.Value, id));
    }

    [Fact]
    public void Disks_without_an_identity_get_one_when_the_last_voter_has_joined()
    {
        var net = Start(3);
        net.Lead(3).Propose("old");
        net.Settle();
        foreach (var (id, node) in net.Nodes)
        {
            net.Crash(id);
            node.Disk.Image.HistoryId = HistoryId.None;
        }

        net.StartAll().Lead(1, 1, 2);
        net.Advance(1_000);
        Assert.Equal([0, 0, 0], Identities(net));

        net.Lead(1, 3);
        net.Advance(1_000);
        Assert.Equal([1, 1, 1], Identities(net));
    }

    [Fact]
    public void Leader_without_identity_adopts_that_of_its_learners()
    {
        var net = Start(3);
        net.Lead(3).Propose("old");
        net.Settle();
        net.Crash(1);
        net.Crash(3);
        net[1].Disk.Image.HistoryId = HistoryId.None;
        net[1].Start();
        net.Lead(1, 1, 2);
        Assert.Equal([3, 3, 3], Identities(net));
    }

    [Fact]
    public void Origin_keeps_its_bytes()
    {
        var plain = new ZabMessage.FollowerInfo(new Epoch(4), Observer: false, default);
        var info = plain with { Origin = new HistoryOrigin(new HistoryId(-1), true, EmptyReason.JoinedLater) };
        var bytes = Encode(info);
        Assert.Equal(Encode(plain)[..^8], bytes[..^8]);
        Assert.Equal(0x7f06_ffff_ffff_ffff, BitConverter.ToInt64(bytes.AsSpan(^8)));
        Assert.Equal(info, ZabEnvelopeCodec.Decode(bytes).Message);

        bytes[^2] = 8;
        Assert.Throws<FormatException>(() => ZabEnvelopeCodec.Decode(bytes));
    }

    private static byte[] Encode(ZabMessage message)
    {
        var output = new ArrayBufferWriter<byte>();
        ZabEnvelopeCodec.Encode(output, new ZabEnvelope(1, 0, message));
        return output.WrittenSpan.ToArray();
    }

    private static ZabNetwork Start(int servers, bool isOriginal = false)
    {
        var net = new ZabNetwork(servers);
        foreach (var (id, node) in net.Nodes)
        {
            node.NewHistoryId = new HistoryId(id).WithOriginal(isOriginal);
        }

        return net.StartAll();
    }

    private static long[] Identities(ZabNetwork net) => [.. net.Nodes.Values.Select(n => n.Disk.Image.HistoryId.Value)];

    private static void Empty(ZabNetwork net, int id, EmptyReason reason = EmptyReason.Unknown)
    {
        net.Crash(id);
        net[id].Disk.Image.Replace();
        net[id].Disk.Image.EmptyReason = reason;
        net[id].Start();
    }

    /// <summary>Servers 1 and 3 have committed a transaction. Then 3 has stopped, and 1 has lost its disk.</summary>
    private static ZabNetwork WithEmptiedServer()
    {
        var net = Start(3);
        net.Lead(3);
        net.Crash(2);
        net[3].Propose("acknowledged");
        net.Settle();
        net.Crash(3);
        Empty(net, 1);
        net[2].Start();
        return net;
    }

    private static ZabNetwork WithForeignServer(int epoch, HistoryId? id = null, bool isOriginal = false)
    {
        var net = Start(3, isOriginal);
        net.Crash(1);
        net.Lead(3, 2, 3).Propose("new");
        net.Settle();
        var disk = net[1].Disk.Image;
        disk.AcceptedEpoch = disk.CurrentEpoch = new Epoch(epoch);
        disk.HistoryId = id ?? Foreign;
        disk.Append(Ts(epoch, 1, 1)[0]);
        net[1].Start();
        return net;
    }

    private static void AssertExcluded(ZabNode node, int epoch, HistoryId? id = null)
    {
        var change = node.Effects.OfType<ZabEffect.RoleChanged>().Last();
        Assert.True(change.Condition == ReplicaCondition.Foreign, change.Reason);
        var disk = node.Disk.Image;
        Assert.Equal((id ?? Foreign, new Epoch(epoch), Z(epoch, 1)), (disk.HistoryId, disk.AcceptedEpoch, disk.Last));
    }
}
