using System.Collections.Concurrent;
using System.Net;
using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Connections;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests endpoints that do not always lead to the same server.</summary>
public sealed class ReplacedServerTests : IAsyncLifetime, IServerDialer
{
    private readonly LoopbackReplica _old = new();
    private readonly LoopbackReplica _empty = new(requiredSchemes: "digest");
    private volatile int _emptiedPorts;

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => Task.WhenAll(_old.StopAsync(), _empty.StopAsync());

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Client_begins_again_when_most_servers_are_empty_but_not_for_one()
    {
        var options = LoopbackReplica.Options() with
        {
            RenewSession = true, TimeProvider = _old.Clock, Credentials = [ClientCredentials.Parse("digest:a:b")],
        };
        await using var client = await GrainKeeperClient.ConnectAsync(options, this, new Random(1), default);
        await Task.WhenAll(Enumerable.Range(0, 50).Select(i => client.CreateAsync($"/{i}")));
        var events = new ConcurrentQueue<WatchEventType>();
        await client.AddWatchAsync("/1", WatchMode.Persistent, change => events.Enqueue(change.Type));
        await using var cache = new SubtreeCache(client, "/2");
        Assert.Single((await cache.GetAsync()).Nodes);

        _emptiedPorts = 1;
        _old.SwitchOff(1, 2, 3);
        await Eventually.Is(() => !_empty.Dialled.IsEmpty, "the first attempt");
        _old.Clock.Advance(options.SessionTimeout);
        var attempts = _empty.Dialled.Count;
        await Eventually.Is(() => _empty.Dialled.Count > attempts + 1, "two further rounds");
        Assert.Equal(ClientState.Connecting, client.State);
        _emptiedPorts = 3;
        await Eventually.Is(() => _empty.Dialled.Distinct().Count() == 3, "attempts at all servers");
        _old.Clock.Advance(options.SessionTimeout);

        await Eventually.Is(() => cache.Current is { IsStale: false, Nodes.Count: 0 }, "the empty tree", 60_000);
        await client.CreateAsync("/1");
        await client.DrainCallbacksAsync();
        Assert.Equal([WatchEventType.EventsLost, WatchEventType.NodeCreated], events);
    }

    [Fact]
    public void Attempts_begin_with_each_address_of_a_name_in_turn()
    {
        var (rotation, name) = (new AddressRotation(), new ServerEndpoint("keeper", 1));
        IPEndPoint[] addresses = [.. Enumerable.Range(1, 3).Select(i => IPEndPoint.Parse($"127.0.1.{i}:1"))];
        var first = new HashSet<IPEndPoint>();

        for (var attempt = 0; attempt < 3; attempt++)
        {
            var order = rotation.Order(name, [.. addresses[attempt..], .. addresses[..attempt]]);
            Assert.Equal(3, order.Distinct().Count());
            rotation.Tried(name, order[0]);
            Assert.True(first.Add(order[0]));
        }
    }

    Task<IServerConnection> IServerDialer.DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) =>
        (endpoint.Port <= _emptiedPorts ? _empty : _old).DialAsync(endpoint, cancellationToken);

    Task<IServerRpcClient> IServerDialer.OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken token) =>
        _old.OpenRpcClientAsync(endpoint, token);
}
