using System.Net;
using System.Net.NetworkInformation;
using System.Net.Sockets;
using System.Text;
using GrainKeeper.Client.Recipes;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Hosting;

/// <summary>Keeps a host in a <see cref="ServiceDirectory"/>. Its node has one URL in each line.</summary>
internal sealed class InstanceRegistration(IServiceProvider services, string path, string service, Uri[]? addresses)
    : BackgroundService, IHostedLifecycleService
{
    private readonly GrainKeeperClient _client = GrainKeeperClient.Of(services.GetClient());
    private readonly TaskCompletionSource<Uri[]> _urls = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public Task StartingAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    // The web server knows its ports only now.
    public async Task StartedAsync(CancellationToken cancellationToken) =>
        _urls.SetResult(addresses ?? await FindUrlsAsync(cancellationToken).ConfigureAwait(false));

    // The instance is removed before the web server refuses connections.
    public Task StoppingAsync(CancellationToken cancellationToken) => StopAsync(cancellationToken);

    public Task StoppedAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        var urls = await _urls.Task.WaitAsync(stoppingToken).ConfigureAwait(false);
        var data = Encoding.UTF8.GetBytes(string.Join('\n', urls.Select(url => url.AbsoluteUri)));
        var instance = new ServiceInstance($"{RecipeName.Of(Environment.MachineName)}-{Guid.NewGuid():N}", data);
        await new ServiceDirectory(_client, path).RunAsync(service, instance, stoppingToken).ConfigureAwait(false);
    }

    private async Task<Uri[]> FindUrlsAsync(CancellationToken cancellationToken)
    {
        var server = services.GetService<IServer>() ?? throw new InvalidOperationException(
            $"service {service} has no web server: pass its addresses to AddGrainKeeperServiceInstance");
        var urls = new List<Uri>();
        var bindings = (server.Features.Get<IServerAddressesFeature>()?.Addresses ?? []).Select(BindingAddress.Parse);
        foreach (var binding in bindings.Where(b => !b.IsUnixPipe && !b.IsNamedPipe))
        {
            var host = binding.Host is "*" or "+" or "[::]" or "0.0.0.0"
                ? $"{await FindOwnAddressAsync(binding.Host == "0.0.0.0", cancellationToken).ConfigureAwait(false)}"
                : binding.Host;
            urls.Add(new UriBuilder(binding.Scheme, host, binding.Port, binding.PathBase).Uri);
        }

        return [.. urls];
    }

    private async Task<IPAddress> FindOwnAddressAsync(bool needsIPv4, CancellationToken cancellationToken)
    {
        var family = needsIPv4 ? AddressFamily.InterNetwork : AddressFamily.Unspecified;
        foreach (var server in _client.Session.Options.Servers.Servers)
        {
            try
            {
                var found = await Dns.GetHostAddressesAsync(server.Host, family, cancellationToken)
                    .ConfigureAwait(false);
                if (Array.Find(found, a => !IPAddress.IsLoopback(a)) is { } target)
                {
                    // Connecting a UDP socket sends nothing. It only selects a route.
                    using var socket = new Socket(target.AddressFamily, SocketType.Dgram, ProtocolType.Udp);
                    await socket.ConnectAsync(target, server.Port, cancellationToken).ConfigureAwait(false);
                    return ((IPEndPoint)socket.LocalEndPoint!).Address;
                }
            }
            catch (SocketException)
            {
                // The next server may have an address and a route.
            }
        }

        // The servers are on this machine, but their other clients may not be.
        return NetworkInterface.GetAllNetworkInterfaces()
            .Where(i => i.OperationalStatus == OperationalStatus.Up)
            .Select(i => i.GetIPProperties())
            .OrderBy(i => i.GatewayAddresses.Count == 0)
            .SelectMany(i => i.UnicastAddresses, (_, unicast) => unicast.Address)
            .FirstOrDefault(a => a.AddressFamily == AddressFamily.InterNetwork && !IPAddress.IsLoopback(a))
            ?? IPAddress.Loopback;
    }
}
