using System.Collections.Concurrent;
using System.Diagnostics;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Tests;

/// <summary>Lost connections, failed servers and expired sessions.</summary>
public sealed class ReconnectionTests : IAsyncLifetime
{
    private readonly LoopbackReplica _replica = new();

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _replica.StopAsync();

    [Fact]
    public async Task Client_tries_each_server_once_until_one_answers()
    {
        _replica.SwitchOff(1, 3);
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { AttemptTimeout = TimeSpan.FromSeconds(20) });
        Assert.Equal(2, client.Server);
        Assert.Equal(_replica.Dialled.Count, _replica.Dialled.Distinct().Count());
    }

    /// <summary>The server closes the connection after the session has ended. The client may notice this before it has stopped.</summary>
    [Fact]
    public async Task Closing_the_client_reports_no_connection_loss()
    {
        var states = new ConcurrentQueue<ClientState>();
        var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { StateChanged = states.Enqueue });
        var closingThread = Environment.CurrentManagedThreadId;

        // The client creates a timer after it has queued the close request. Stall it there, so that the connection ends before the client stops.
        _replica.Clock.CreatingTimer = () => SpinWait.SpinUntil(() => Environment.CurrentManagedThreadId != closingThread || states.Count > 1, 200);
        var closed = client.DisposeAsync();
        _replica.Clock.CreatingTimer = null;
        await closed;
        await Eventually.Is(() => states.Contains(ClientState.Closed), "the last change of state");
        Assert.Equal([ClientState.Connected, ClientState.Closed], states);
    }

    [Fact]
    public async Task Connect_fails_after_ConnectTimeout_with_the_reason_for_each_server()
    {
        _replica.SwitchOff(1, 2, 3);
        var connecting = _replica.ConnectAsync();
        await Eventually.Is(() => _replica.Dialled.Count > 3, "each server tried in vain");
        _replica.Clock.Advance(LoopbackReplica.Options().ConnectTimeout);
        var error = await Assert.ThrowsAsync<ConnectionLossException>(() => connecting);
        Assert.Contains("one:1: switched off; three:3: switched off; two:2: switched off", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Session_survives_unexpected_exceptions_of_the_dialer()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options("one:1"));
        var session = client.SessionId;
        _replica.DialFailure = () => new ArgumentException("a gateway that is just stopping lists no grains");
        _replica.BreakAll();
        var dialled = _replica.Dialled.Count;
        await Eventually.Is(() => _replica.Dialled.Count >= dialled + 2, "two failed attempts");
        _replica.DialFailure = null;
        await client.SyncAsync();
        Assert.Equal(session, client.SessionId);
    }

    /// <summary>The server rejects the credentials and closes the connection before the client sends the waiting request, so that send fails.</summary>
    [Fact]
    public async Task Rejection_that_arrived_before_a_failed_send_ends_the_session()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options("one:1"));
        _replica.SwitchOff(1);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss of the connection");
        var authentication = client.AddAuthAsync("nonsense", new byte[3]);
        var read = client.GetDataAsync("/");
        _replica.SwitchOn(1);

        await Assert.ThrowsAsync<AuthFailedException>(() => read.WaitAsync(TimeSpan.FromSeconds(30)));
        await Assert.ThrowsAsync<AuthFailedException>(() => authentication);
        Assert.Equal(ClientState.AuthFailed, client.State);
    }

    [Fact]
    public async Task Client_reconnects_after_a_failed_send_even_if_receiving_does_not_fail()
    {
        // The client would detect a silent server only after 40 s.
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options("one:1") with { SessionTimeout = TimeSpan.FromSeconds(60) });
        _replica.OnFrames = _ => _replica.Dialled.Count == 1 ? throw new ServerConnectionException("sending has failed") : true;

        Assert.Equal("/written", (await client.CreateAsync("/written").WaitAsync(TimeSpan.FromSeconds(30))).Path);
        Assert.Equal([1, 1], _replica.Dialled);
    }

    [Fact]
    public async Task Client_abandons_servers_that_accept_a_connection_but_do_not_answer()
    {
        _replica.DropsReplies = true;
        var options = LoopbackReplica.Options("one:1,two:2") with { ConnectTimeout = TimeSpan.FromMinutes(10) };
        var connecting = _replica.ConnectAsync(options);
        for (var attempt = 1; attempt <= 3; attempt++)
        {
            await Eventually.Is(() => _replica.Requests >= attempt, "the next attempt");
            _replica.DropsReplies = attempt < 3;
            _replica.Clock.Advance(options.AttemptTimeout);
        }

        await using var client = await connecting;
        Assert.Equal(ClientState.Connected, client.State);
    }

    [Fact]
    public async Task Session_continues_at_another_server_after_connection_loss()
    {
        var states = new ConcurrentQueue<ClientState>();
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { StateChanged = states.Enqueue });
        var (session, server) = (client.SessionId, client.Server);
        await client.CreateAsync("/e", mode: CreateMode.Ephemeral);

        _replica.SwitchOff(server);

        Assert.Equal(session, (await client.GetDataAsync("/e")).Stat.EphemeralOwner);
        Assert.Equal(session, client.SessionId);
        Assert.NotEqual(server, client.Server);
        await Eventually.Is(() => states.Count == 3, "three changes of state");
        Assert.Equal([ClientState.Connected, ClientState.Connecting, ClientState.Connected], states);
    }

    [Fact]
    public async Task Without_reply_cache_unanswered_writes_fail_and_reads_are_resent()
    {
        _replica.ReplyCacheSize = 0;
        await using var client = await _replica.ConnectAsync();
        await client.CreateAsync("/n");
        _replica.DropsReplies = true;
        var before = _replica.Requests;
        var write = client.SetDataAsync("/n", new byte[1]);
        var read = client.ExistsAsync("/n");
        await Eventually.Is(() => _replica.Requests >= before + 2, "both requests at the server");
        _replica.DropsReplies = false;

        _replica.BreakAll();

        var error = await Assert.ThrowsAsync<ConnectionLossException>(() => write);
        Assert.True(error is { IsNotApplied: false, IsTransient: true, IsOutcomeUnknown: true });
        Assert.Contains("may or may not", error.Message, StringComparison.Ordinal);
        Assert.Equal(1, (await read)!.Value.Version);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Unsent_write_waits_for_the_next_connection()
    {
        await using var client = await _replica.ConnectAsync();
        _replica.SwitchOff(1, 2, 3);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss");
        var write = client.CreateAsync("/later");
        var dialled = _replica.Dialled.Count;
        await Eventually.Is(() => _replica.Dialled.Count >= dialled + 4, "each server tried in vain once more");
        Assert.False(write.IsCompleted);
        _replica.SwitchOn(2);
        Assert.Equal("/later", (await write).Path);
    }

    [Fact]
    public async Task Recipe_has_an_unknown_outcome_although_its_last_attempt_was_not_sent()
    {
        _replica.ReplyCacheSize = 0;
        await using var client = await _replica.ConnectAsync(
            LoopbackReplica.Options() with { QueueTimeout = TimeSpan.FromSeconds(1) });
        _replica.DropsReplies = true;
        var before = _replica.Requests;
        var raising = new Client.Recipes.DistributedBarrier(client, "/gate").CloseAsync();
        await Eventually.Is(() => _replica.Requests > before, "the request at the server");

        _replica.SwitchOff(1, 2, 3);

        Assert.False((await Assert.ThrowsAsync<ConnectionLossException>(() => raising)).IsNotApplied);
    }

    [Fact]
    public async Task Unsent_request_fails_after_QueueTimeout()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { QueueTimeout = TimeSpan.FromMilliseconds(300) });
        _replica.SwitchOff(1, 2, 3);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss");
        var error = await Assert.ThrowsAsync<ConnectionLossException>(() => client.CreateAsync("/never").WaitAsync(TimeSpan.FromSeconds(30)));
        Assert.True(error is { IsNotApplied: true, IsTransient: true, IsOutcomeUnknown: true });
        Assert.Contains("was not sent", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Requests_above_MaxOutstanding_are_rejected()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { MaxOutstanding = 3 });
        _replica.SwitchOff(1, 2, 3);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss");
        var waiting = Enumerable.Range(0, 3).Select(_ => client.SyncAsync()).ToList();
        await Assert.ThrowsAsync<ThrottledException>(() => client.SyncAsync());
        _replica.SwitchOn(1);
        await Task.WhenAll(waiting);
        await client.SyncAsync();
    }

    [Fact]
    public async Task Reconnect_restores_watches_and_credentials_and_delivers_missed_events()
    {
        await using var client = await _replica.ConnectAsync();
        await using var other = await _replica.ConnectAsync();
        await client.AddAuthAsync("digest", "anna:secret"u8.ToArray());
        await client.CreateAsync("/a");
        await client.CreateAsync("/b");
        var changed = new TaskCompletionSource<WatchEvent>();
        var created = new TaskCompletionSource<WatchEvent>();
        var children = new TaskCompletionSource<WatchEvent>();
        var persistent = new TaskCompletionSource<WatchEvent>();
        await client.GetDataAsync("/a", changed.SetResult);
        await client.ExistsAsync("/c", created.SetResult);
        await client.GetChildrenAsync("/b", children.SetResult);
        await client.AddWatchAsync("/later", WatchMode.Persistent, e => persistent.TrySetResult(e));

        _replica.SwitchOff(client.Server);
        _replica.SwitchOff(1, 2, 3);
        await Eventually.Is(() => client.State == ClientState.Connecting && other.State == ClientState.Connecting, "the loss");
        _replica.SwitchOn(1, 2, 3);
        await other.SetDataAsync("/a", default);
        await other.CreateAsync("/c");
        await other.CreateAsync("/b/x");
        await client.SyncAsync();
        await other.CreateAsync("/later");

        var limit = TimeSpan.FromSeconds(30);
        Assert.Equal(WatchEventType.NodeDataChanged, (await changed.Task.WaitAsync(limit)).Type);
        Assert.Equal(WatchEventType.NodeCreated, (await created.Task.WaitAsync(limit)).Type);
        Assert.Equal(WatchEventType.NodeChildrenChanged, (await children.Task.WaitAsync(limit)).Type);
        Assert.Equal(WatchEventType.NodeCreated, (await persistent.Task.WaitAsync(limit)).Type);
        Assert.Contains(new ClientIdentity("digest", "anna"), await client.WhoAmIAsync());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Reconnect_restores_thousands_of_watches()
    {
        await using var client = await _replica.ConnectAsync();
        var fired = 0;
        var path = new string('p', 200);
        for (var i = 0; i < 2_000; i++)
        {
            await client.ExistsAsync($"/{path}{i}", _ => Interlocked.Increment(ref fired));
        }

        _replica.BreakAll();
        await client.SyncAsync();
        await Task.WhenAll(Enumerable.Range(0, 2_000).Select(i => client.CreateAsync($"/{path}{i}")));
        await Eventually.Is(() => Volatile.Read(ref fired) == 2_000, "2,000 events");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Silent_connection_is_replaced_before_the_session_expires()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { SessionTimeout = TimeSpan.FromSeconds(60), AttemptTimeout = TimeSpan.FromSeconds(1) });
        var session = client.SessionId;
        await client.SyncAsync();
        _replica.DropsReplies = true;
        _replica.Clock.Advance(client.SessionTimeout * 2 / 3);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss");
        _replica.DropsReplies = false;
        await Eventually.Is(() => client.State == ClientState.Connected, "another connection");
        Assert.Equal(session, client.SessionId);
    }

    [Fact]
    public async Task Pings_keep_an_idle_session_alive()
    {
        var options = LoopbackReplica.Options() with { SessionTimeout = TimeSpan.FromSeconds(60) };
        await using var client = await _replica.ConnectAsync(options);
        await using var other = await _replica.ConnectAsync(options);
        await client.CreateAsync("/e", mode: CreateMode.Ephemeral);
        var dialled = _replica.Dialled.Count;

        // The client sends a ping after a quarter of the timeout, so ten pings take longer than the session would last without them. Only their answers contain the current zxid.
        for (var i = 0; i < 10; i++)
        {
            await other.CreateAsync($"/{i}");
            _replica.Clock.Advance(client.SessionTimeout / 4);
            await Eventually.Is(() => client.LastZxid == other.LastZxid, "the answer to a ping");
        }

        Assert.Equal(client.SessionId, (await client.GetDataAsync("/e")).Stat.EphemeralOwner);
        Assert.Equal(dialled, _replica.Dialled.Count);
    }

    [Fact]
    public async Task Expired_session_fails_pending_and_new_requests()
    {
        await using var client = await _replica.ConnectAsync();
        await client.CreateAsync("/e", mode: CreateMode.Ephemeral);
        _replica.SwitchOff(1, 2, 3);
        var waiting = client.SyncAsync();
        _replica.Clock.Advance(client.SessionTimeout + TimeSpan.FromSeconds(1));
        await Eventually.Is(() => _replica.Status.Sessions == 0, "the end of the session");
        _replica.SwitchOn(1, 2, 3);

        await Assert.ThrowsAsync<SessionExpiredException>(() => waiting.WaitAsync(TimeSpan.FromSeconds(30)));
        Assert.Equal(ClientState.Expired, client.State);
        await Assert.ThrowsAsync<SessionExpiredException>(() => client.SyncAsync());
        await using var next = await _replica.ConnectAsync();
        Assert.Null(await next.ExistsAsync("/e"));
    }

    [Fact]
    public async Task Dispose_closes_the_session_and_deletes_its_ephemeral_nodes()
    {
        var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { AttemptTimeout = TimeSpan.FromSeconds(20) });
        await client.CreateAsync("/e", mode: CreateMode.Ephemeral);
        await client.DisposeAsync();
        await client.DisposeAsync();
        Assert.Equal(ClientState.Closed, client.State);
        await Assert.ThrowsAsync<ObjectDisposedException>(() => client.SyncAsync());
        await using var next = await _replica.ConnectAsync();
        Assert.Null(await next.ExistsAsync("/e"));
    }

    [Fact]
    public async Task Cancelled_request_does_not_mix_up_later_replies()
    {
        await using var client = await _replica.ConnectAsync();
        using var cancel = new CancellationTokenSource();
        _replica.DropsReplies = true;
        var before = _replica.Requests;
        var cancelled = client.CreateAsync("/one", cancellationToken: cancel.Token);
        await Eventually.Is(() => _replica.Requests > before, "the request at the server");
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => cancelled);
        _replica.DropsReplies = false;
        _replica.BreakAll();
        Assert.NotNull(await client.ExistsAsync("/one"));
        Assert.Equal("/two", (await client.CreateAsync("/two")).Path);
    }

    [Fact]
    public async Task Callbacks_that_throw_or_block_do_not_affect_the_session()
    {
        var faults = new ConcurrentQueue<Exception>();
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { CallbackFailed = faults.Enqueue });
        using var gate = new ManualResetEventSlim();
        await client.CreateAsync("/a");
        await client.ExistsAsync("/a", _ => throw new InvalidOperationException("mine"));
        await client.GetChildrenAsync("/", _ => gate.Wait());
        await client.SetDataAsync("/a", default);
        await client.CreateAsync("/b");
        Assert.Equal(0, (await client.GetDataAsync("/b")).Data.Length);
        gate.Set();
        await Eventually.Is(() => !faults.IsEmpty, "the fault");
        Assert.Equal("mine", Assert.Single(faults).Message);
    }

    [Fact]
    public async Task Client_reconnects_when_more_than_MaxPendingEvents_events_wait()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { MaxPendingEvents = 10 });
        await using var writer = await _replica.ConnectAsync();
        using var gate = new ManualResetEventSlim();
        await client.AddWatchAsync("/n", WatchMode.Persistent, _ => gate.Wait());
        var session = client.SessionId;
        var dialled = _replica.Dialled.Count;
        await writer.CreateAsync("/n");
        for (var i = 0; i < 30; i++)
        {
            await writer.SetDataAsync("/n", default);
        }

        await Eventually.Is(() => _replica.Dialled.Count > dialled, "another connection");
        gate.Set();
        await client.SyncAsync();
        Assert.Equal(session, client.SessionId);
    }

    [Fact]
    public async Task Expiry_is_reported_although_watch_events_fill_the_queue()
    {
        var states = new ConcurrentQueue<ClientState>();
        using var gate = new ManualResetEventSlim();
        var blocked = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { MaxPendingEvents = 1, StateChanged = states.Enqueue });
        await Eventually.Is(() => !states.IsEmpty, "the first change of state");
        await client.AddWatchAsync("/n", WatchMode.Persistent, _ =>
        {
            blocked.TrySetResult();
            gate.Wait();
        });
        await client.CreateAsync("/n");
        await blocked.Task.WaitAsync(TimeSpan.FromSeconds(30));
        await client.SetDataAsync("/n", default);

        _replica.SwitchOff(1, 2, 3);
        _replica.Clock.Advance(client.SessionTimeout + TimeSpan.FromSeconds(1));
        await Eventually.Is(() => _replica.Status.Sessions == 0, "the end of the session");
        _replica.SwitchOn(1, 2, 3);
        await Eventually.Is(() => client.State == ClientState.Expired, "the expiry");
        gate.Set();

        await Eventually.Is(() => states.Contains(ClientState.Expired), "the report of the expiry");
        Assert.Equal([ClientState.Connected, ClientState.Connecting, ClientState.Expired], states);
    }

    [Fact]
    public async Task One_time_watch_fires_without_a_reconnection_while_other_events_fill_the_queue()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { MaxPendingEvents = 1 });
        using var gate = new ManualResetEventSlim();
        var (blocked, fired) = (new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously), new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
        await client.AddWatchAsync("/n", WatchMode.Persistent, _ =>
        {
            blocked.TrySetResult();
            gate.Wait();
        });
        await client.ExistsAsync("/once", _ => fired.SetResult());
        await client.CreateAsync("/n");
        await blocked.Task.WaitAsync(TimeSpan.FromSeconds(30));
        await client.SetDataAsync("/n", default);
        var dialled = _replica.Dialled.Count;

        await client.CreateAsync("/once").WaitAsync(TimeSpan.FromSeconds(30));
        gate.Set();

        await fired.Task.WaitAsync(TimeSpan.FromSeconds(30));
        Assert.Equal(dialled, _replica.Dialled.Count);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Without_reply_cache_each_write_is_applied_or_reported_as_lost()
    {
        _replica.ReplyCacheSize = 0;
        var random = new Random(5);
        await using var client = await _replica.ConnectAsync();
        await client.CreateAsync("/list");
        using var stop = new CancellationTokenSource();
        var breaker = Task.Run(async () =>
        {
            while (!stop.IsCancellationRequested)
            {
                // Breaks the connection after a random number of frames, including those of the reconnection.
                var next = _replica.Requests + random.Next(3, 12);
                await Eventually.Is(() => _replica.Requests >= next || stop.IsCancellationRequested, "more requests");
                _replica.BreakAll();
            }
        });
        var (done, lost) = (new HashSet<string>(), 0);
        for (var i = 0; i < 400; i++)
        {
            try
            {
                done.Add((await client.CreateAsync($"/list/{i}").WaitAsync(TimeSpan.FromSeconds(30))).Path[6..]);
            }
            catch (ConnectionLossException)
            {
                lost++;
            }
        }

        await stop.CancelAsync();
        await breaker;
        var there = (await client.GetChildrenAsync("/list")).Names;
        Assert.Empty(done.Except(there));
        Assert.InRange(there.Count, done.Count, done.Count + lost);
    }
}
