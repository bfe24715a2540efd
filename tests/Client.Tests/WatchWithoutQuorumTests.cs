using System.Buffers.Binary;
using System.Collections.Concurrent;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Tests;

/// <summary>One-time watches that a client sets on a server without a quorum. That server is behind the changes that the client has already seen.</summary>
[Trait("Tier", "Full")]
public sealed class WatchWithoutQuorumTests : IAsyncLifetime, IServerDialer
{
    private const int CurrentPort = 1;
    private const int BehindPort = 2;
    private readonly LoopbackReplica _current = new();
    private readonly LoopbackReplica _behind = new(readOnlyMode: true);
    private volatile bool _breaksNextRestoration;

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => Task.WhenAll(_current.StopAsync(), _behind.StopAsync());

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Only_the_watch_of_an_outdated_read_fires_when_the_session_is_attached_again(bool breaksDuringRestoration)
    {
        await using var writer = await _behind.ConnectAsync();
        await CreateNodesAsync(writer);
        _behind.LoseQuorum();
        _behind.SwitchOff(BehindPort);
        var options = LoopbackReplica.Options("current:1,behind:2") with { TimeProvider = _current.Clock };
        await using var client = await GrainKeeperClient.ConnectAsync(options, this, new Random(1), CancellationToken.None);
        await CreateNodesAsync(client);
        await client.SetDataAsync("/outdated", "new");
        await client.SetDataAsync("/current", "new");
        var events = new ConcurrentQueue<(WatchEventType, string)>();
        await client.GetDataAsync("/current", Record);

        _current.SwitchOff(CurrentPort);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss of the server");
        var reads = Task.WhenAll(client.GetDataAsync("/outdated", Record, ReadConsistency.Eventual), client.GetDataAsync("/unchanged", Record, ReadConsistency.Eventual));
        _behind.SwitchOn(BehindPort);
        Assert.All(await reads, node => Assert.Equal((0, true), (node.Stat.Version, node.Source.WithoutQuorum)));
        _behind.SwitchOff(BehindPort);
        _breaksNextRestoration = breaksDuringRestoration;
        _current.SwitchOn(CurrentPort);
        await client.SyncAsync();
        await client.DrainCallbacksAsync();

        Assert.Equal([(WatchEventType.NodeDataChanged, "/outdated")], events);
        Assert.False(_breaksNextRestoration);

        // The other watches are still set, and a later connection no longer restores any watch from the old zxid.
        events.Clear();
        await client.GetDataAsync("/outdated", Record);
        _current.BreakAll();
        await client.SetDataAsync("/unchanged", "new");
        await client.DeleteAsync("/current");
        await client.DrainCallbacksAsync();

        Assert.Equal([(WatchEventType.NodeDataChanged, "/unchanged"), (WatchEventType.NodeDeleted, "/current")], events);

        void Record(WatchEvent change) => events.Enqueue((change.Type, change.Path));
    }

    async Task<IServerConnection> IServerDialer.DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) =>
        new BreakingConnection(this, await (endpoint.Port == CurrentPort ? _current : _behind).DialAsync(endpoint, cancellationToken));

    Task<IServerRpcClient> IServerDialer.OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) => throw new NotSupportedException("this fake supports only sessions");

    /// <summary>Writes the part of the history that both servers have, with the same zxids.</summary>
    private static async Task CreateNodesAsync(GrainKeeperClient client)
    {
        await client.CreateAsync("/outdated");
        await client.CreateAsync("/current");
        await client.CreateAsync("/unchanged");
    }

    /// <summary>A connection that, if the test requests it, breaks after the reply to the first request that restores watches.</summary>
    private sealed class BreakingConnection(WatchWithoutQuorumTests test, IServerConnection inner) : IServerConnection
    {
        public int Server => inner.Server;

        public async ValueTask SendAsync(ReadOnlyMemory<byte> frames, CancellationToken cancellationToken)
        {
            var rest = frames;
            if (test._breaksNextRestoration && FrameWriter.TryRead(ref rest, out var first) && BinaryPrimitives.ReadInt32BigEndian(first.Span) == ReservedXid.SetWatches)
            {
                test._breaksNextRestoration = false;
                await inner.SendAsync(frames[..^rest.Length], cancellationToken);
                test._current.BreakAll();
                return;
            }

            await inner.SendAsync(frames, cancellationToken);
        }

        public ValueTask<ReadOnlyMemory<byte>> ReceiveAsync(CancellationToken cancellationToken) => inner.ReceiveAsync(cancellationToken);

        public ValueTask DisposeAsync() => inner.DisposeAsync();
    }
}
