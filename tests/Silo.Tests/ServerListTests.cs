using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the settings <c>server.N</c>, <c>weight.N</c> and <c>group.N</c>, and the selection of the server's own id.</summary>
public sealed class ServerListTests
{
    [Theory]
    [InlineData("zoo1.example:2888:3888", "zoo1.example", 2888, 3888, MemberRole.Participant, null, null)]
    [InlineData("zoo1:2888:3888:participant;2181", "zoo1", 2888, 3888, MemberRole.Participant, null, 2181)]
    [InlineData("10.0.0.1:2888:3888:observer;10.0.0.2:2181", "10.0.0.1", 2888, 3888, MemberRole.Observer, "10.0.0.2", 2181)]
    [InlineData("[2001:db8::1]:2888:3888;[::1]:2181", "2001:db8::1", 2888, 3888, MemberRole.Participant, "::1", 2181)]
    [InlineData("0.0.0.0:1:65535", "0.0.0.0", 1, 65535, MemberRole.Participant, null, null)]
    public void Server_line_is_parsed_into_addresses_ports_and_role(string line, string host, int silo, int gateway, MemberRole role, string? clientAddress, int? clientPort)
    {
        using var temporaryConfiguration = new TemporaryConfiguration($"dataDir=/data\nid=2\nserver.1=x:5:6\nserver.2=y:5:6\nserver.3=z:5:6\nserver.9={line}\n");
        var server = temporaryConfiguration.Load().Servers.Single(s => s.Id.Value == 9);
        Assert.Equal((host, silo, gateway, role, clientAddress, clientPort), (server.Host, server.SiloPort, server.GatewayPort, server.Role, server.ClientAddress, server.ClientPort));
        Assert.Equal(line.Replace(":participant", string.Empty, StringComparison.Ordinal), server.ToString());
    }

    [Theory]
    [InlineData("zoo1", "the host is missing, or a '[' of an IPv6 address has no ']'")]
    [InlineData(":2888:3888", "the host is missing, or a '[' of an IPv6 address has no ']'")]
    [InlineData("[2001:db8::1:2888:3888", "the host is missing, or a '[' of an IPv6 address has no ']'")]
    [InlineData("zoo1:2888", "after the host two ports and at most a role are expected, not 1 fields")]
    [InlineData("2001:db8::1:2888:3888", "after the host two ports and at most a role are expected, not 5 fields")]
    [InlineData("zoo1:2888:70000", "port '70000' is not a number of 1 to 65535")]
    [InlineData("zoo1:x:3888", "port 'x' is not a number of 1 to 65535")]
    [InlineData("zoo1:2888:3888:leader", "role 'leader' is neither participant, observer nor witness")]
    [InlineData("zoo1:2888:3888;", "'' after the ';' is not [host:]clientPort with a port of 1 to 65535")]
    [InlineData("zoo1:2888:3888;1;2", "more than one ';'")]
    [InlineData("zoo1:2888:3888|zoo2:2888:3888", "several addresses for one server (|) are not supported")]
    public void Invalid_server_line_is_reported_with_reason_and_syntax(string line, string what)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"server.9={line}\n");
        Assert.Equal(
            $"{temporaryConfiguration.File}:6: server.9 = '{line}': {what}; write server.N=host:siloPort:gatewayPort[:participant|observer|witness][;[clientHost:]clientPort]",
            Assert.Single(temporaryConfiguration.Errors()).ToString());
    }

    [Fact]
    public void Client_port_is_taken_from_servers_own_line()
    {
        using var temporaryConfiguration = new TemporaryConfiguration(
            "dataDir=/data\nserver.1=a:1:2;127.0.0.1:2181\nserver.2=b:1:2;2182\nserver.3=c:1:2\n"
            + "gateway.portUnification=true\n");
        Assert.Equal((2181, "127.0.0.1"), (temporaryConfiguration.Load(id: 1).Clients.ClientPort, temporaryConfiguration.Load(id: 1).Clients.ClientAddress));
        Assert.Equal((2182, null), (temporaryConfiguration.Load(id: 2).Clients.ClientPort, temporaryConfiguration.Load(id: 2).Clients.ClientAddress));
        Assert.Null(temporaryConfiguration.Load(id: 3).Clients.ClientPort);
        Assert.Contains("the line server.1 has 2181", Assert.Single(temporaryConfiguration.Errors(["clientPort=9"], id: 1)).What, StringComparison.Ordinal);
    }

    [Fact]
    public void Two_servers_cannot_share_a_port_of_a_host()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("server.4=A:12:13\n");
        Assert.Equal("the silo port of server 4, A:12, is also the gateway port of server 1", Assert.Single(temporaryConfiguration.Errors()).What);
    }

    [Fact]
    public void A_servers_own_ports_must_differ()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("clientPort=7\nlisten.siloPort=7\n");
        Assert.Equal("port 7 is also the silo port of this server", Assert.Single(temporaryConfiguration.Errors()).What);
    }

    [Fact]
    public void Weights_and_groups_define_quorum()
    {
        using var temporaryConfiguration = new TemporaryConfiguration(
            "dataDir=/data\nid=1\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\nserver.4=d:1:2:observer\nweight.1=3\nweight.2=1\ngroup.1=1:2:3\n");
        var servers = temporaryConfiguration.Load().Servers;
        Assert.Equal([3, 1, 1, 1], servers.Select(s => s.Weight));
        Assert.Equal([1, 1, 1, null], servers.Select(s => s.Group));
        var quorum = temporaryConfiguration.Load().Quorum;
        Assert.Equal(3, quorum.Participants.Count);
    }

    [Fact]
    public void Server_in_several_groups_is_an_error()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("group.1=1:2\ngroup.2=2:3\n");
        Assert.Contains(temporaryConfiguration.Errors(), e => e.What == "server 2 already belongs to group 1");
    }

    [Fact]
    public void Ensemble_of_only_observers_is_an_error()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("dataDir=/data\nid=1\nserver.1=a:1:2:observer\n");
        Assert.Equal("server.N", Assert.Single(temporaryConfiguration.Errors()).Key);
    }

    [Fact]
    public void Two_voting_servers_cause_a_warning()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("dataDir=/data\nid=1\nserver.1=a:1:2\nserver.2=b:1:2\n");
        Assert.Contains(temporaryConfiguration.Load().Warnings, w => w.What == "two voting servers tolerate no failure: a quorum needs both");
    }

    [Fact]
    public void Configuration_without_server_lines_defines_standalone_server()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("dataDir=/data\nclientPort=2181\n");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal("127.0.0.1:2888:3888", Assert.Single(configuration.Servers).ToString());
        Assert.Equal(1, configuration.Self.Value);
        Assert.Contains(configuration.Warnings, w => w.Key == "server.N");
    }

    [Theory]
    [InlineData("0")]
    [InlineData("5")]
    public void Standalone_server_uses_id_from_myid_file(string myid)
    {
        using var temporaryConfiguration = new TemporaryConfiguration(string.Empty);
        File.WriteAllText(temporaryConfiguration.File, $"dataDir={temporaryConfiguration.Directory}\nclientPort=2181\n");
        File.WriteAllText(Path.Combine(temporaryConfiguration.Directory, "myid"), myid);
        Assert.Equal(myid, temporaryConfiguration.Load().Self.ToString());
    }

    [Fact]
    public void Server_ids_range_from_0_to_65535()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("dataDir=/data\nserver.0=a:1:2\nserver.256=b:1:2\nserver.65535=c:1:2:observer\n");
        Assert.Equal([0, 256, 65535], new[] { 0, 256, 65535 }.Select(id => temporaryConfiguration.Load(id: id).Self.Value));
        using var beyond = TemporaryConfiguration.With("server.65536=d:1:2\n");
        Assert.Equal("'65536' is not a number from 0 to 65535; write server.N with such a number", Assert.Single(beyond.Errors()) is var e ? $"{e.What}; {e.Remedy}" : null);
    }

    [Fact]
    public void Server_id_is_read_from_myid_unless_set_explicitly()
    {
        using var temporaryConfiguration = new TemporaryConfiguration(string.Empty);
        File.WriteAllText(temporaryConfiguration.File, $"dataDir={temporaryConfiguration.Directory}\n{TemporaryConfiguration.Servers}");
        var myid = Path.Combine(temporaryConfiguration.Directory, "myid");
        File.WriteAllText(myid, " 2\n");
        Assert.Equal(2, temporaryConfiguration.Load().Self.Value);
        Assert.Equal(3, temporaryConfiguration.Load(id: 3).Self.Value);
        File.WriteAllText(myid, "two");
        Assert.Equal($"{myid}: myid = 'two': must be an integer from 0 to 65535; use one of 1, 2, 3", Assert.Single(temporaryConfiguration.Errors()).ToString());
    }

    [Fact]
    public void Server_lines_can_be_in_dynamic_configuration_file()
    {
        using var dynamic = new TemporaryConfiguration("server.1=a:1:2:participant;2181\nserver.2=b:1:2:participant;2181\nserver.3=c:1:2:participant;2181\nversion=100000000\n", "zoo.cfg.dynamic");
        using var temporaryConfiguration = new TemporaryConfiguration($"dataDir=/data\nid=2\ndynamicConfigFile={dynamic.File}\n");
        Assert.Equal(["a:1:2;2181", "b:1:2;2181", "c:1:2;2181"], temporaryConfiguration.Load().Servers.Select(s => s.ToString()));
    }
}
