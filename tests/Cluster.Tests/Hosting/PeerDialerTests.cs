using System.Net;
using System.Net.Sockets;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Cluster.Tests.Hosting;

public sealed class PeerDialerTests
{
    [Fact]
    public async Task Next_address_of_a_host_is_tried_if_the_first_refuses()
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var port = ((IPEndPoint)listener.LocalEndpoint).Port;

        // Bound without listening, so that it refuses connections.
        using var refusing = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        refusing.Bind(new IPEndPoint(IPAddress.Parse("127.0.0.2"), port));

        using var socket = await PeerDialer.ConnectToAnyAsync([IPAddress.Parse("127.0.0.2"), IPAddress.Loopback], port, CancellationToken.None);

        Assert.Equal(IPAddress.Loopback, ((IPEndPoint)socket.RemoteEndPoint!).Address.MapToIPv4());
    }
}
