using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Silo.Endpoint;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the configuration that a server reports (<c>conf</c>), and its listen addresses.</summary>
public sealed class ServerStatisticsFormatterTests
{
    [Fact]
    public void Configuration_text_ends_with_server_list_and_its_version()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("clientPort=2181\n");
        Assert.EndsWith(
            "\npeerType=0\nmembership: \nserver.1=a:11:12:participant\nserver.2=b:11:12:participant\nserver.3=c:11:12:participant\nversion=0", ServerStatisticsFormatter.Configuration(temporaryConfiguration.Load(), Zxid.Zero), StringComparison.Ordinal);
        Assert.EndsWith("\nversion=100000002", ServerStatisticsFormatter.Configuration(temporaryConfiguration.Load(), new Zxid(0x100000002)), StringComparison.Ordinal);
    }

    [Fact]
    public void Configuration_text_of_standalone_server_has_version_but_no_server_list()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("dataDir=/data\nclientPort=2181\n");
        var text = ServerStatisticsFormatter.Configuration(temporaryConfiguration.Load(), Zxid.Zero);
        Assert.StartsWith("clientPort=2181\n", text, StringComparison.Ordinal);
        Assert.EndsWith("\npeerType=0\nversion=0", text, StringComparison.Ordinal);
    }

    [Fact]
    public void Wildcard_listen_address_covers_IPv4_and_IPv6()
    {
        Assert.Equal(ListenAddress.All, ListenAddress.Of(IPAddress.Any));
        Assert.Equal(ListenAddress.All, ListenAddress.Of(IPAddress.IPv6Any));
        Assert.Equal(IPAddress.Loopback, ListenAddress.Of(IPAddress.Loopback));
        Assert.Equal(ListenAddress.All, new ClientEndpointOptions().Address);
    }

    [Fact]
    public void IPv4_mapped_client_address_is_normalized_to_IPv4()
    {
        Assert.Equal(new IPEndPoint(IPAddress.Parse("10.0.0.1"), 7), ListenAddress.MapToIPv4(new IPEndPoint(IPAddress.Parse("::ffff:10.0.0.1"), 7)));
        Assert.Equal(new IPEndPoint(IPAddress.IPv6Loopback, 7), ListenAddress.MapToIPv4(new IPEndPoint(IPAddress.IPv6Loopback, 7)));
    }
}
