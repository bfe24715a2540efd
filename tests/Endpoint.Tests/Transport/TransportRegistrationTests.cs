using System.Net;
using System.Net.Sockets;
using GrainKeeper.Endpoint.Tests.Hosting;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Hosting;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests which transport the connections of a server use.</summary>
public sealed class TransportRegistrationTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public async Task Client_port_uses_direct_listener_factory()
    {
        await using var server = await EndpointServer.StartAsync();
        Assert.IsType<DirectListenerFactory>(Assert.Single(server.Services.GetServices<IConnectionListenerFactory>()));
    }

    [Fact]
    public async Task Kernel_probes_idle_connections_of_a_client_port()
    {
        const string KeepAliveTimer = "02";
        await using var services = new ServiceCollection().AddLogging().AddDirectEndpoint((_, _) => null).BuildServiceProvider();
        await using var listener = await services.GetRequiredService<IConnectionListenerFactory>().BindAsync(new IPEndPoint(IPAddress.Loopback, 0));
        using var client = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await client.ConnectAsync(listener.EndPoint);
        await using var accepted = await listener.AcceptAsync();
        var (local, remote) = ($":{((IPEndPoint)listener.EndPoint).Port:X4}", $":{((IPEndPoint)client.LocalEndPoint!).Port:X4}");

        // A row has a number, both addresses, the state, the queues and the active timer. A read can miss a row while other sockets are opened or closed.
        string[]? row = null;
        await Eventually.Is(
            () => (row = File.ReadLines("/proc/net/tcp")
                .Select(line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries))
                .FirstOrDefault(r => r[1].EndsWith(local, StringComparison.Ordinal) && r[2].EndsWith(remote, StringComparison.Ordinal))) is not null,
            "the server's socket in the kernel's table");

        Assert.Equal(KeepAliveTimer, row![5].Split(':')[0]);
    }

    [Fact]
    public void Silo_and_gateway_connections_use_direct_listener_factory()
    {
        var builder = Host.CreateEmptyApplicationBuilder(new HostApplicationBuilderSettings());
        builder.UseOrleans(silo => silo.UseLocalhostClustering().UseDirectConnections());
        using var host = builder.Build();
        var transports = builder.Services.Where(s => s.IsKeyedService && (s.ServiceType == typeof(IConnectionFactory) || s.ServiceType == typeof(IConnectionListenerFactory))).ToArray();
        Assert.Equal(3, transports.Length);
        Assert.All(transports, t => Assert.IsType<DirectListenerFactory>(host.Services.GetRequiredKeyedService(t.ServiceType, t.ServiceKey)));
    }

    [Fact]
    public void Transport_registered_by_host_is_not_replaced()
    {
        var builder = Host.CreateEmptyApplicationBuilder(new HostApplicationBuilderSettings());
        var own = new CustomTransport();
        builder.Services.AddKeyedSingleton<IConnectionListenerFactory>("own", (_, _) => own);
        builder.UseOrleans(silo => silo.UseLocalhostClustering().UseDirectConnections());
        using var host = builder.Build();
        Assert.Same(own, host.Services.GetRequiredKeyedService<IConnectionListenerFactory>("own"));
    }

    private sealed class CustomTransport : IConnectionListenerFactory
    {
        public ValueTask<IConnectionListener> BindAsync(EndPoint endpoint, CancellationToken cancellationToken = default) => throw new NotSupportedException();
    }
}
