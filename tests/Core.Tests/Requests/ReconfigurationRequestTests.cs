using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Tree;
using static GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Core.Tests.Requests;

public sealed class ReconfigurationRequestTests
{
    private const string Two = "server.1=a:1:2;3\nserver.2=b:1:2;3";
    private const string Fourth = "server.4=d:1:2;3";

    private readonly TestLeader _leader = new()
    {
        Who = Credentials.Server,
        Current = MembershipListFormat.Parse($"{Two}\nserver.3=c:1:2;3\nversion=7"),
    };

    [Theory]
    [InlineData("", "")]
    [InlineData("", "x")]
    [InlineData("", "2,3")]
    [InlineData("server.3=c:1:2:observer;3", "2")]
    [InlineData("server.4", "")]
    [InlineData("server.4=d:1:2", "")]
    [InlineData(Fourth + "," + Fourth, "")]
    [InlineData("server.3=d:1:2;3", "")]
    [InlineData("server.3=c:4:2;3", "")]
    [InlineData("server.3=c:1:4;3", "")]
    [InlineData("server.4=c:1:5;6", "")]
    [InlineData("server.4=0.0.0.0:1:2;3", "")]
    [InlineData("server.3=c:1:2:witness", "")]
    public void Impossible_list_is_refused(string joining, string leaving) =>
        AssertRefused(BadArguments, Change(joining, leaving));

    [Fact]
    public void Change_needs_each_condition_and_reports_the_first_that_is_missing()
    {
        var change = Change(Fourth, "1", version: 7);
        (_leader.IsReconfigurationPending, _leader.HasQuorum, _leader.AcceptsRoles) = (true, false, false);
        (_leader.Who, _leader.Dependents) = (Credentials.None, OperationTimeout);

        AssertRefused(ReconfigInProgress, change);
        _leader.IsReconfigurationPending = false;
        AssertRefused(BadVersion, Change(Fourth, "1", version: 6));
        AssertRefused(NewConfigNoQuorum, change);
        _leader.HasQuorum = true;
        AssertRefused(NoAuth, change);
        _leader.Who = Credentials.Server;
        AssertRefused(BadArguments, change);
        _leader.AcceptsRoles = true;
        AssertRefused(OperationTimeout, change);
        _leader.Dependents = Ok;
        _leader.Expect(Ok, change);

        Assert.Equal(["b", "c", "d"], Published().Servers.Select(server => server.Host));
        Assert.Equal(_leader.Tree.LastApplied, Published().Version);
        Assert.Equal(_leader.Tree.LastApplied, _leader.Preparer.Reconfigured!.Version);
        AssertRefused(BadArguments, Change("", ""));
    }

    [Fact]
    public void Witness_joins_without_a_client_port_and_cannot_become_a_participant()
    {
        _leader.Expect(Ok, Change("server.4=d:1:2:witness", "3"));
        _leader.Current = Published();

        AssertRefused(BadArguments, Change(Fourth, ""));
    }

    [Fact]
    public void Server_that_joins_again_keeps_its_group_and_weight_and_a_new_one_needs_a_group()
    {
        _leader.Current = MembershipListFormat.Parse($"{Two}\ngroup.1=1:2\nweight.1=3\nweight.2=1");

        AssertRefused(BadArguments, Change(Fourth, ""));
        _leader.Expect(Ok, Change("server.1=a:1:2;9", ""));

        Assert.True(Published().Servers[0] is { ClientPort: 9, Weight: 3, Group: 1 });
    }

    [Fact]
    public void Wildcard_is_replaced_by_the_listed_address_or_else_by_that_of_the_connection()
    {
        _leader.Address = "seen";

        _leader.Expect(Ok, Change("server.3=0.0.0.0:1:2;3,server.4=0.0.0.0:1:2;3,server.5=e:1:2;3", ""));

        Assert.Equal(["a", "b", "c", "seen", "e"], Published().Servers.Select(server => server.Host));
    }

    [Fact]
    public void Only_the_servers_themselves_publish_a_list_without_checks()
    {
        var list = new Write(OpCode.Reconfig, Encoding.UTF8.GetBytes($"{Two}\nversion=7"));
        AssertRefused(MarshallingError, list);

        _leader.Session = 0;
        _leader.Expect(Ok, list);

        Assert.Equal($"{Two}\nversion=7", _leader.DataOf("/zookeeper/config"));
    }

    [Fact]
    public void List_that_the_servers_could_not_read_again_is_refused() =>
        AssertRefused(BadArguments, Change($"server.4={new string('d', MembershipListFormat.MaxBytes)}:1:2;3", ""));

    private static Write Change(string joining, string leaving, long version = -1) => new(
        OpCode.Reconfig,
        Frames.Bytes(w => new ReconfigRequest(TreeText.Utf8(joining), TreeText.Utf8(leaving), [], version).Write(w)));

    private MembershipList Published() => MembershipListFormat.Parse(_leader.DataOf("/zookeeper/config"));

    private void AssertRefused(ErrorCode error, Write change)
    {
        _leader.Expect(error, change);
        Assert.Null(_leader.Preparer.Reconfigured);
    }
}
