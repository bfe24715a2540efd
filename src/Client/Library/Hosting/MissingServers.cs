using GrainKeeper.Client.Connections;

namespace GrainKeeper.Client.Hosting;

/// <summary>Stands for the servers of a service whose settings name none. It never opens a connection.</summary>
/// <param name="reason">The error of each attempt.</param>
internal sealed class MissingServers(string reason) : IServerDialer
{
    /// <summary>The connect string of the client, which needs one.</summary>
    public const string Placeholder = "none.invalid:3888";

    public Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) =>
        Task.FromException<IServerConnection>(new ServerConnectionException(reason));

    public Task<IServerRpcClient> OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) =>
        Task.FromException<IServerRpcClient>(new ServerConnectionException(reason));
}
