using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Client.Connections;

/// <summary>
/// Opens virtual connections over the program's own connection to the cluster, to one server after another. It ignores
/// which host an endpoint names.
/// </summary>
internal sealed class ClusterClientDialer(GrainKeeperClientOptions options, IGrainFactory grains) : IServerDialer
{
    private int _dialed = -1;

    public async Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        await GrainConnection.LeaveSessionThread();
        var info = await GrainRpcClient.GetInfoAsync(grains, cancellationToken).ConfigureAwait(false);

        // Start the rotation at the server that answered GetInfo, because it is nearby, perhaps in the same process.
        var servers = info.Servers.Select(s => s.Id).Order().ToList();
        var turn = (uint)Interlocked.Increment(ref _dialed) + (uint)Math.Max(servers.IndexOf(info.Server), 0);
        var server = servers.Count > 0 ? servers[(int)(turn % (uint)servers.Count)] : info.Server;
        return await OpenAsync(server, cancellationToken).ConfigureAwait(false);
    }

    public async Task<IServerRpcClient> OpenRpcClientAsync(
        ServerEndpoint endpoint, CancellationToken cancellationToken) =>
        await GrainRpcClient.OpenAsync(grains, cancellationToken).ConfigureAwait(false);

    /// <summary>Opens a virtual connection to a server's replica.</summary>
    /// <exception cref="ServerConnectionException">The server does not answer, or does not serve the tree.</exception>
    private async Task<IServerConnection> OpenAsync(int server, CancellationToken cancellationToken)
    {
        var replica = grains.GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(options.Tree, new ServerId(server)));
        var name = ProcessName.Of(options);
        var description = new VirtualConnectionOptions(name.Application!, options.MaxWritesInFlight)
        {
            Host = name.Host, ProcessId = name.ProcessId ?? 0, Version = name.Version,
        };
        var number = await GrainInvoker.InvokeAsync(
            grains, _ => replica.OpenConnection(description), cancellationToken).ConfigureAwait(false);
        return number >= 0
            ? new GrainConnection(grains, replica, server, number)
            : throw new ServerConnectionException($"tree '{options.Tree}' is not running on server {server} (yet)");
    }
}
