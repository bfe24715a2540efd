using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Tests.Quorum;

public sealed class MembershipListFormatTests
{
    private const string Weighted =
        "server.1=a:1:2:participant;0.0.0.0:3\nserver.2=[::1]:1:2:participant\nserver.3=c:1:2:observer;127.0.0.1:4\ngroup.1=1:2:3\nweight.2=3";

    [Fact]
    public void Server_list_with_groups_and_weights_round_trips()
    {
        var list = MembershipListFormat.Parse(Weighted + "\nversion=1f");
        Assert.Equal((new Zxid(0x1f), Weighted), (list.Version, MembershipListFormat.Format(list.Servers)));
        Assert.Equal(Weighted + "\nversion=1f", MembershipListFormat.Format(list.Servers, list.Version));
        Assert.Equal([1, 3, 1], list.Servers.Select(s => s.Weight));
        Assert.True(list.ToQuorum().IsQuorum([new ServerId(2)]));
    }

    [Fact]
    public void Parse_keeps_known_groups_and_weights_that_the_text_omits()
    {
        var known = MembershipListFormat.Parse(Weighted).Servers;
        var list = MembershipListFormat.Parse("server.2=[::1]:1:2\nserver.9=d:1:2", known);
        Assert.Equal([(2, 3, (int?)1), (9, 1, null)], list.Servers.Select(s => (s.Id.Value, s.Weight, s.Group)));
    }

    [Fact]
    public void Server_list_accepts_id_0_and_ids_above_255()
    {
        const string Text = "server.0=a:1:2:participant\nserver.1001=b:1:2:participant\ngroup.0=0\ngroup.1000=1001\nweight.0=2";
        var list = MembershipListFormat.Parse(Text);
        Assert.Equal([(0, 2, 0), (1001, 1, 1000)], list.Servers.Select(s => (s.Id.Value, s.Weight, s.Group!.Value)));
        Assert.Equal(Text, MembershipListFormat.Format(list.Servers));
    }

    [Fact]
    public void Witness_is_a_participant_without_client_port_to_the_clients_of_ZooKeeper()
    {
        const string Text = "server.1=a:1:2:participant;0.0.0.0:3\nserver.2=b:1:2:participant;0.0.0.0:3\nserver.3=c:1:2:participant\nwitness=3";
        var list = MembershipListFormat.Parse("server.1=a:1:2;3\nserver.2=b:1:2;3\nserver.3=c:1:2:witness;3");
        Assert.Equal(Text, MembershipListFormat.Format(list.Servers));
        Assert.Equal(list.Servers, MembershipListFormat.Parse(Text).Servers.Select(s => s with { ClientAddress = s.ClientPort is null ? null : list.Find(s.Id)!.ClientAddress }));
        Assert.True(list.ToQuorum().IsWitness(new ServerId(3)));
    }

    [Theory]
    [InlineData("server.1")]
    [InlineData("server.1=a:1:2\nwitness=2")]
    [InlineData("server.1=a:1:2:observer\nwitness=1")]
    [InlineData("server.65536=a:1:2")]
    [InlineData("server.1=a:1")]
    [InlineData("server.1=a:1:2\nserver.1=a:1:2")]
    [InlineData("server.1=a:1:2\nversion=x")]
    [InlineData("server.1=a:1:2\nversion=-1")]
    [InlineData("server.1=a:1:2\nweight.2=1")]
    [InlineData("server.1=a:1:2\nweight.1=2147483648")]
    [InlineData("server.1=a:1:2\ngroup.1=1:2")]
    [InlineData("server.1=a:1:2\ngroup.1=1\ngroup.2=1")]
    [InlineData("tickTime=2000")]
    public void Parse_rejects_malformed_server_lists(string text) => Assert.Throws<FormatException>(() => MembershipListFormat.Parse(text));
}
