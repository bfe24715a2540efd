using GrainKeeper.Client.Connections;

namespace GrainKeeper.Client.Tests;

/// <summary>Connects to a replica through a link that can hold back its answers.</summary>
internal sealed class LateDialer(LoopbackReplica replica) : IServerDialer
{
    /// <summary>Returns the task for which the next answers from a port wait.</summary>
    internal Func<int, Task> Delay { get; set; } = _ => Task.CompletedTask;

    /// <summary>The bytes of all answers.</summary>
    internal int Received { get; set; }

    public async Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) =>
        new Connection(this, await replica.DialAsync(endpoint, cancellationToken));

    public Task<IServerRpcClient> OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) =>
        replica.OpenRpcClientAsync(endpoint, cancellationToken);

    private sealed class Connection(LateDialer link, IServerConnection inner) : IServerConnection
    {
        public int Server => inner.Server;

        public ValueTask SendAsync(ReadOnlyMemory<byte> frames, CancellationToken cancellationToken) =>
            inner.SendAsync(frames, cancellationToken);

        public async ValueTask<ReadOnlyMemory<byte>> ReceiveAsync(CancellationToken cancellationToken)
        {
            var frames = await inner.ReceiveAsync(cancellationToken);
            link.Received += frames.Length;
            await link.Delay(Server).WaitAsync(cancellationToken);
            return frames;
        }

        public ValueTask DisposeAsync() => inner.DisposeAsync();
    }
}
