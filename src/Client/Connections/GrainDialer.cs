using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Client.Connections;

/// <summary>Opens virtual connections to a server's replica through that server's own gateway.</summary>
internal sealed class GrainDialer(GrainKeeperClientOptions options) : IServerDialer
{
    public async Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        await GrainConnection.LeaveSessionThread();
        var gateway = await GatewayPool.Shared.RentAsync(options.ClusterId, endpoint, cancellationToken).ConfigureAwait(false);
        try
        {
            var info = await GrainInvoker.InvokeAsync(gateway, g => g.GetGrain<IServerInfoGrain>(0).GetInfo(), cancellationToken).ConfigureAwait(false);
            return await OpenAsync(gateway, options, info, cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            gateway.Dispose();
            throw;
        }
    }

    public async Task<IServerRpcClient> OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        var gateway = await GatewayPool.Shared.RentAsync(options.ClusterId, endpoint, cancellationToken).ConfigureAwait(false);
        try
        {
            return await GrainRpcClient.OpenAsync(gateway, cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            gateway.Discard();
            gateway.Dispose();
            throw;
        }
    }

    /// <summary>Opens a virtual connection to a server's replica.</summary>
    /// <exception cref="ServerConnectionException">The server does not answer, or does not serve the tree.</exception>
    internal static async Task<IServerConnection> OpenAsync(
        IClusterConnection clusterConnection,
        GrainKeeperClientOptions options,
        ServerInfo info,
        CancellationToken cancellationToken)
    {
        var server = info.Server;
        var key = ServerGrainKey.Format(options.Tree, new ServerId(server));
        var name = ProcessName.Of(options);
        var description = new VirtualConnectionOptions(name.Application!, options.MaxWritesInFlight)
        {
            Host = name.Host, ProcessId = name.ProcessId ?? 0, Version = name.Version,
        };
        var number = await GrainInvoker.InvokeAsync(clusterConnection, g => g.GetGrain<IZNodeTreeGrain>(key).OpenConnection(description), cancellationToken).ConfigureAwait(false);
        return number >= 0
            ? new GrainConnection(clusterConnection, clusterConnection.Grains.GetGrain<IZNodeTreeGrain>(key), server, number)
            {
                HasLinearizableReads = !info.Version.StartsWith("0.1.0", StringComparison.Ordinal),
            }
            : throw new ServerConnectionException($"tree '{options.Tree}' is not running on server {server} (yet)");
    }
}

/// <summary>Opens virtual connections over the program's own connection to the cluster, to one server after another. It ignores which host an endpoint names.</summary>
internal sealed class ClusterClientDialer(GrainKeeperClientOptions options, IGrainFactory grains) : IServerDialer
{
    private int _dialed = -1;

    public async Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        await GrainConnection.LeaveSessionThread();
        var gateway = new ClusterClientConnection(grains);
        var info = await GrainInvoker.InvokeAsync(gateway, g => g.GetGrain<IServerInfoGrain>(0).GetInfo(), cancellationToken).ConfigureAwait(false);

        // Start the rotation at the server that answered GetInfo, because it is nearby, perhaps in the same process.
        var servers = info.Servers.Select(s => s.Id).Order().ToList();
        var turn = (uint)Interlocked.Increment(ref _dialed) + (uint)Math.Max(servers.IndexOf(info.Server), 0);
        info = servers.Count > 0 ? info with { Server = servers[(int)(turn % (uint)servers.Count)] } : info;
        return await GrainDialer.OpenAsync(gateway, options, info, cancellationToken).ConfigureAwait(false);
    }

    public async Task<IServerRpcClient> OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) => await GrainRpcClient.OpenAsync(new ClusterClientConnection(grains), cancellationToken).ConfigureAwait(false);
}

/// <summary>The program's own connection to the cluster. Orleans maintains it, and selects another gateway when one fails.</summary>
internal sealed class ClusterClientConnection(IGrainFactory grains) : IClusterConnection
{
    public string Name => "of the program's own Orleans client";

    public IGrainFactory Grains => grains;

    public CancellationToken Lost => CancellationToken.None;

    public void Discard()
    {
        // No other connection exists.
    }

    public void Dispose()
    {
        // The program owns the connection.
    }
}
