using System.Net;
using System.Net.Sockets;
using GrainKeeper.Silo.Transport;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Silo.Tests;

public sealed class ListenAddressTests
{
    [Theory]
    [InlineData("::1", "127.0.0.1")]
    [InlineData("10.0.0.1", "::1 127.0.0.1 fd00::1")]
    [InlineData("2001:db8::1", "::1 127.0.0.1 10.0.0.1 fd00::1 192.0.2.1")]
    public void Name_means_all_its_addresses_that_are_on_no_wider_network_than_the_first(string first, string further)
    {
        var all = "::1 127.0.0.1 10.0.0.1 fd00::1 192.0.2.1 2001:db8::1".Split(' ').Select(IPAddress.Parse);

        Assert.Equal(further, string.Join(' ', ListenAddress.Beside(all, IPAddress.Parse(first))));
    }

    [Fact]
    public async Task Listener_accepts_at_each_address_of_its_name_until_it_is_unbound()
    {
        var first = new IPEndPoint(IPAddress.Parse("127.0.0.2"), LoopbackPorts.Take());
        var logger = NullLogger<DirectListenerFactory>.Instance;
        await using var listener =
            await new DirectListenerFactory(false, false, logger) { HostOf = _ => "localhost" }.BindAsync(first);

        foreach (var address in new[] { IPAddress.Loopback, first.Address, IPAddress.Loopback })
        {
            using var client = new TcpClient();
            await client.ConnectAsync(address, first.Port);
            await using var accepted = await listener.AcceptAsync();
            Assert.Equal(new IPEndPoint(address, first.Port), accepted!.LocalEndPoint);
        }

        await listener.UnbindAsync();
        Assert.Null(await listener.AcceptAsync());
    }
}
