using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests servers with the id 0, with ids above 255, and with ids that have equal low bytes.</summary>
public sealed class ZabServerIdTests
{
    private static readonly int[] Ids = [0, 1, 2, 255, 256, 257, 512, 1001, 1257, 65279, 65534, 65535];

    [Fact]
    public void Two_servers_never_open_channels_with_the_same_number()
    {
        foreach (var (a, b) in Ids.SelectMany(a => Ids.Where(b => b != a).Select(b => (new ServerId(a), new ServerId(b)))))
        {
            var number = ZabChannel.NumberOf(a, b, 7);
            Assert.True(ZabChannel.IsOpenedBy(number, a, b));
            Assert.False(ZabChannel.IsOpenedBy(number, b, a));
        }

        Assert.Equal((7L << 8) | 255, ZabChannel.NumberOf(new ServerId(255), new ServerId(1), 7));
    }

    [Fact]
    public void Servers_with_ids_0_and_above_255_lead_in_turn_and_commit()
    {
        var members = new[] { 0, 256, 1001 }.Select(id => new Member(new ServerId(id), MemberRole.Participant));
        var network = new ZabNetwork(new QuorumConfiguration(Zxid.Zero, [.. members, new Member(new ServerId(65535), MemberRole.Observer)])).StartAll();
        foreach (var leader in new[] { 0, 256, 1001, 0 })
        {
            network.Lead(leader).Propose($"by {leader}");
            network.Settle();
            network.AssertAgreement(0, 256, 1001, 65535);
            network.Crash(leader);
            foreach (var node in network.Nodes.Values.Where(n => n.IsUp))
            {
                node.Step(new ZabInput.StepDown("the next one leads"));
            }

            network.Settle();
            network[leader].Start();
        }

        Assert.Equal(["by 0", "by 256", "by 1001", "by 0"], network.Committed.Select(TxnText.Text));
    }
}
