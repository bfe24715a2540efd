using System.Collections.Concurrent;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Tests;

/// <summary>Renewed sessions, event streams, and credentials in the client's options.</summary>
public sealed class SessionRenewalTests : IAsyncLifetime
{
    private readonly LoopbackReplica _replica = new();

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _replica.StopAsync();

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Renewed_session_keeps_its_watches_and_loses_its_ephemeral_nodes()
    {
        var states = new ConcurrentQueue<ClientState>();
        await using var client = await _replica.ConnectAsync(
            LoopbackReplica.Options("one:1") with { RenewSession = true, StateChanged = states.Enqueue });
        await using var other = await _replica.ConnectAsync(LoopbackReplica.Options("two:2") with { SessionTimeout = TimeSpan.FromSeconds(60) });
        var session = client.SessionId;
        await client.CreateAsync("/e", mode: CreateMode.Ephemeral);
        await client.CreateAsync("/watched");
        var notified = new TaskCompletionSource<WatchEvent>();
        await client.GetDataAsync("/watched", notified.SetResult);
        _replica.SwitchOff(1);
        var waiting = client.SyncAsync();
        _replica.Clock.Advance(client.SessionTimeout + TimeSpan.FromSeconds(1));
        await Eventually.Is(() => _replica.Status.Sessions == 1, "the end of the session");
        await other.SetDataAsync("/watched", new byte[1]);
        _replica.SwitchOn(1);

        await Assert.ThrowsAsync<SessionExpiredException>(() => waiting.WaitAsync(TimeSpan.FromSeconds(30)));
        Assert.Null(await client.ExistsAsync("/e"));
        Assert.NotEqual(session, client.SessionId);
        Assert.Equal(WatchEventType.NodeDataChanged, (await notified.Task.WaitAsync(TimeSpan.FromSeconds(30))).Type);
        await client.CreateAsync("/e", mode: CreateMode.Ephemeral);
        await Eventually.Is(() => states.ToArray() is var now && now.IndexOf(ClientState.Expired) is >= 0 and var end && now.Length >= end + 3, "the changes of state");
        Assert.Equal([ClientState.Expired, ClientState.Connecting, ClientState.Connected], states.SkipWhile(s => s != ClientState.Expired).Take(3));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Watch_stream_returns_events_in_order_and_ends_with_the_session()
    {
        var client = await _replica.ConnectAsync();
        await client.CreateAsync("/s");
        var read = new List<string>();
        var reading = Task.Run(async () =>
        {
            await foreach (var change in client.WatchAsync("/s", WatchMode.PersistentRecursive))
            {
                lock (read)
                {
                    read.Add($"{change.Type} {change.Path}");
                }
            }
        });
        await Eventually.Is(() => _replica.Status.Watches == 1, "the watch");
        for (var i = 0; i < 20; i++)
        {
            await client.CreateAsync($"/s/{i}");
        }

        await Eventually.Is(() => Count(read) == 20, "all events");
        Assert.Equal(Enumerable.Range(0, 20).Select(i => $"NodeCreated /s/{i}"), read);
        await client.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(() => reading.WaitAsync(TimeSpan.FromSeconds(30)));
    }

    [Fact]
    public async Task Watch_stream_fails_for_slow_readers_and_removes_its_watch_on_disposal()
    {
        await using var client = await _replica.ConnectAsync();
        await client.CreateAsync("/s");
        await using (var events = client.WatchAsync("/s", WatchMode.Persistent, capacity: 2).GetAsyncEnumerator())
        {
            var next = events.MoveNextAsync().AsTask();
            await Eventually.Is(() => _replica.Status.Watches == 1, "the watch");

            // This second watch is called after each event was added to the stream. When it has counted all events, the
            // stream has certainly overflowed, however slowly they were delivered.
            var reported = 0;
            var counting = await client.AddWatchAsync("/s", WatchMode.Persistent, _ => Interlocked.Increment(ref reported));
            for (var i = 0; i < 10; i++)
            {
                await client.SetDataAsync("/s", new byte[i]);
            }

            await Eventually.Is(() => Volatile.Read(ref reported) == 10, "all events");
            await counting.DisposeAsync();

            Assert.True(await next);
            var error = await Assert.ThrowsAsync<ThrottledException>(async () =>
            {
                while (await events.MoveNextAsync())
                {
                }
            });
            Assert.Contains("2 watch events of /s wait to be read", error.Message, StringComparison.Ordinal);
        }

        Assert.Equal(0, _replica.Status.Watches);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Configured_credentials_authenticate_the_session_and_never_appear_in_text()
    {
        var options = LoopbackReplica.Options() with { Credentials = [ClientCredentials.Parse("digest:alice:secret")] };
        Assert.DoesNotContain("secret", options.ToString(), StringComparison.Ordinal);
        Assert.DoesNotContain("secret", options.Credentials[0].ToString(), StringComparison.Ordinal);
        await using var client = await _replica.ConnectAsync(options);
        Assert.Contains(await client.WhoAmIAsync(), i => i.Scheme == "digest");
        Assert.DoesNotContain("scheme-less", Assert.Throws<FormatException>(() => ClientCredentials.Parse("scheme-less")).Message, StringComparison.Ordinal);
    }

    private static int Count(List<string> read)
    {
        lock (read)
        {
            return read.Count;
        }
    }
}
