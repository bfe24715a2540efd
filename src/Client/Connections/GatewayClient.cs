using System.Net;
using System.Net.Sockets;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;

namespace GrainKeeper.Client.Connections;

/// <summary>An Orleans client that is connected to exactly one gateway, so that its user knows which server handles the calls.</summary>
internal sealed class GatewayClient : IAsyncDisposable
{
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(1);

    private readonly IHost _host;
    private readonly CancellationTokenSource _lost;

    private GatewayClient(ServerEndpoint endpoint, IHost host, CancellationTokenSource lost)
    {
        Endpoint = endpoint;
        _host = host;
        _lost = lost;
        Lost = lost.Token;
        Grains = host.Services.GetRequiredService<IClusterClient>();
    }

    internal ServerEndpoint Endpoint { get; }

    internal IGrainFactory Grains { get; }

    internal CancellationToken Lost { get; }

    /// <summary>Connects to the endpoint's gateway. Resolves the host name each time, because a server may move to another address.</summary>
    /// <exception cref="ServerConnectionException">No server answers, or the gateway does not belong to this ensemble.</exception>
    internal static async Task<GatewayClient> ConnectAsync(string cluster, ServerEndpoint endpoint)
    {
        await Task.Yield();
        string? last = null;
        foreach (var address in await EndpointResolver.FindAsync(endpoint, CancellationToken.None).ConfigureAwait(false))
        {
            if (await TryReachAsync(address).ConfigureAwait(false) is { } failure)
            {
                last = failure;
                continue;
            }

            return await ConnectAsync(cluster, endpoint, address).ConfigureAwait(false);
        }

        throw new ServerConnectionException(last!);
    }

    public async ValueTask DisposeAsync()
    {
        using var limit = new CancellationTokenSource(StopTimeout);
        try
        {
            await _host.StopAsync(limit.Token).WaitAsync(StopTimeout * 2).ConfigureAwait(false);
        }
        catch (Exception e) when (e is OperationCanceledException or TimeoutException or OrleansException)
        {
            // Disposing of the host releases the remaining resources.
            _ = e;
        }

        await ((IAsyncDisposable)_host).DisposeAsync().ConfigureAwait(false);
        _lost.Dispose();
    }

    /// <summary>Probes the port first: a refused connection fails at once, while the Orleans client would retry for seconds.</summary>
    private static async Task<string?> TryReachAsync(IPEndPoint address)
    {
        using var socket = new Socket(address.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        using var limit = new CancellationTokenSource(ConnectTimeout);
        try
        {
            await socket.ConnectAsync(address, limit.Token).ConfigureAwait(false);
            return null;
        }
        catch (SocketException e)
        {
            return ServerConnectionException.OneLine(e.Message);
        }
        catch (OperationCanceledException)
        {
            return $"no connection within {ConnectTimeout.TotalSeconds:0} s";
        }
    }

    private static async Task<GatewayClient> ConnectAsync(string cluster, ServerEndpoint endpoint, IPEndPoint address)
    {
        var lost = new CancellationTokenSource();
        var host = new HostBuilder()
            .UseOrleansClient(client =>
            {
                client.UseStaticClustering(address);
                client.Configure<ClusterOptions>(o => (o.ClusterId, o.ServiceId) = (cluster, cluster));
                client.Configure<ConnectionOptions>(o => (o.OpenConnectionTimeout, o.ConnectionRetryDelay) = (ConnectTimeout, TimeSpan.FromMilliseconds(100)));
                client.AddClusterConnectionLostHandler((_, _) => Cancel(lost));
            })
            .Build();
        try
        {
            using var limit = new CancellationTokenSource(ConnectTimeout);
            await host.StartAsync(limit.Token).WaitAsync(ConnectTimeout).ConfigureAwait(false);
            return new GatewayClient(endpoint, host, lost);
        }
        catch (Exception e)
        {
            await ((IAsyncDisposable)host).DisposeAsync().ConfigureAwait(false);
            lost.Dispose();

            // Orleans has its own exception for a timeout that elapses between two stages of its start.
            var cause = e is OrleansLifecycleCanceledException ? new TimeoutException("The Orleans client did not start in time.", e) : e;
            var problem = cause is TimeoutException or OperationCanceledException
                ? $"no gateway of ensemble '{cluster}' answered within {ConnectTimeout.TotalSeconds:0} s: the port is of another kind, or a machine is overloaded"
                : $"the port is not a gateway port of ensemble '{cluster}', nor another plaintext port of that ensemble ({ServerConnectionException.OneLine(cause.Message)})";
            throw new ServerConnectionException(problem, cause);
        }
    }

    private static void Cancel(CancellationTokenSource source)
    {
        try
        {
            source.Cancel();
        }
        catch (ObjectDisposedException)
        {
            // The gateway was closed on purpose.
            return;
        }
    }
}
