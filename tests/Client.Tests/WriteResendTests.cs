using System.Buffers.Binary;
using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests;

/// <summary>Writes without an answer: they are resent, applied once, and return the first answer, or fail with an unknown outcome if the session has ended.</summary>
public sealed class WriteResendTests : IAsyncLifetime
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(60);
    private readonly LoopbackReplica _replica = new();

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _replica.StopAsync();

    [Fact]
    public async Task Unanswered_writes_are_resent_and_return_their_original_reply()
    {
        await using var client = await _replica.ConnectAsync();
        await client.CreateAsync("/n");

        // The replica accepts the connections and processes the requests, but does not answer.
        _replica.OnFrames = batch =>
        {
            _replica.DropsReplies = XidOf(batch) > 0;
            return true;
        };
        var before = _replica.Requests;
        var node = client.CreateAsync("/s-", mode: CreateMode.EphemeralSequential);
        var set = client.SetDataAsync("/n", new byte[1]);
        var conditional = client.SetDataAsync("/n", new byte[2], version: 1);
        var failed = client.DeleteAsync("/n", version: 1);
        var multi = client.TryMultiAsync(
            [new TreeOperation.SetData("/n", new byte[3]), new TreeOperation.Delete("/none")]);
        var read = client.GetDataAsync("/n");
        await Eventually.Is(() => _replica.Requests >= before + 6, "all requests at the server");
        _replica.BreakAll();
        await Eventually.Is(() => _replica.Requests >= before + 13, "the session and all requests at the server again");
        _replica.OnFrames = null;
        _replica.DropsReplies = false;
        _replica.BreakAll();

        Assert.Equal("/s-0000000001", (await node.WaitAsync(Limit)).Path);
        Assert.Equal((1, 2), ((await set).Version, (await conditional).Version));
        await Assert.ThrowsAsync<BadVersionException>(() => failed);
        Assert.False((await multi).Succeeded);
        Assert.Equal((2, 2), ((await read).Stat.Version, (await read).Data.Length));
        Assert.Equal(["n", "s-0000000001", "zookeeper"], (await client.GetChildrenAsync("/")).Names.Order(StringComparer.Ordinal));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Sent_write_has_an_unknown_outcome_only_after_session_expiry()
    {
        await using var client = await _replica.ConnectAsync();
        await client.CreateAsync("/n");
        var seen = client.LastZxid;
        _replica.DropsReplies = true;
        var before = _replica.Requests;
        var sent = client.SetDataAsync("/n", new byte[1]);
        await Eventually.Is(() => _replica.Requests > before, "the request at the server");
        _replica.SwitchOff(1, 2, 3);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss");
        var notSent = client.SetDataAsync("/n", new byte[2]);
        var read = client.ExistsAsync("/n");
        _replica.Clock.Advance(client.SessionTimeout + TimeSpan.FromSeconds(1));
        await Eventually.Is(() => _replica.Status.Sessions == 0, "the end of the session");
        _replica.DropsReplies = false;
        _replica.SwitchOn(1, 2, 3);

        var unknown = await Assert.ThrowsAsync<OutcomeUnknownException>(() => sent.WaitAsync(Limit));
        Assert.Equal((client.SessionId, 2, OpCode.SetData, "/n", seen), (unknown.SessionId, unknown.RequestNumber, unknown.Operation, unknown.Path, unknown.LastZxid));
        Assert.True(unknown is { IsNotApplied: false, IsTransient: false, IsOutcomeUnknown: true });
        Assert.IsType<SessionExpiredException>(unknown.InnerException);
        var expired = await Assert.ThrowsAsync<SessionExpiredException>(() => notSent);
        Assert.True(expired is { IsNotApplied: true, IsTransient: false, IsOutcomeUnknown: false });
        await Assert.ThrowsAsync<SessionExpiredException>(() => read);

        // The exception allows the caller to find out that the write was applied.
        await using var next = await _replica.ConnectAsync();
        Assert.True((await next.ExistsAsync("/n"))!.Value.Mzxid > unknown.LastZxid);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Client_sends_at_most_MaxWritesInFlight_unanswered_writes()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { MaxWritesInFlight = 3 });
        await client.CreateAsync("/n");
        _replica.DropsReplies = true;
        var before = _replica.Requests;
        var writes = Enumerable.Range(0, 10).Select(_ => client.SetDataAsync("/n", default)).ToList();
        await Eventually.Is(() => _replica.Requests >= before + 3, "three writes at the server");
        var pings = _replica.Pings;
        _replica.Clock.Advance(client.SessionTimeout / 4);
        await Eventually.Is(() => _replica.Pings > pings, "a ping after them");
        Assert.Equal(before + 3, _replica.Requests);
        _replica.DropsReplies = false;
        _replica.BreakAll();
        Assert.Equal(Enumerable.Range(1, 10), (await Task.WhenAll(writes).WaitAsync(Limit)).Select(s => s.Version));
    }

    [Fact]
    public async Task Servers_keep_a_thousand_lost_answers_and_discard_them_after_they_have_arrived()
    {
        _replica.ReplyCacheSize = 1_024;
        await using var client = await _replica.ConnectAsync();
        await client.CreateAsync("/n");
        for (var round = 0; round < 2; round++)
        {
            _replica.DropsReplies = true;
            var before = _replica.Requests;
            var writes = Enumerable.Range(0, 1_000).Select(_ => client.SetDataAsync("/n", default)).ToList();
            await Eventually.Is(() => _replica.Requests >= before + 1_000, "all writes at the server");
            _replica.DropsReplies = false;
            _replica.BreakAll();
            var versions = (await Task.WhenAll(writes).WaitAsync(Limit)).Select(s => s.Version);
            Assert.Equal(Enumerable.Range((1_000 * round) + 1, 1_000), versions);
        }

        await client.DeleteAsync("/n");

        // Those of the receipt and the deletion.
        Assert.Equal(2, _replica.CountCachedReplies(client.SessionId));
    }

    [Fact]
    public async Task Cancelled_write_is_resent_only_if_it_was_already_sent()
    {
        await using var client = await _replica.ConnectAsync();
        using var cancel = new CancellationTokenSource();
        _replica.DropsReplies = true;
        var before = _replica.Requests;
        var sent = client.CreateAsync("/sent", cancellationToken: cancel.Token);
        await Eventually.Is(() => _replica.Requests > before, "the request at the server");
        _replica.SwitchOff(1, 2, 3);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss");
        var notSent = client.CreateAsync("/not-sent", cancellationToken: cancel.Token);
        var last = client.CreateAsync("/last");
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => sent);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => notSent);
        _replica.DropsReplies = false;
        _replica.SwitchOn(1, 2, 3);
        await last.WaitAsync(Limit);
        Assert.Equal(["last", "sent", "zookeeper"], (await client.GetChildrenAsync("/")).Names.Order(StringComparer.Ordinal));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Write_times_out_after_QueueTimeout_but_is_still_resent()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { QueueTimeout = TimeSpan.FromMilliseconds(300), SessionTimeout = TimeSpan.FromSeconds(20) });
        await client.CreateAsync("/n");

        // The request never arrives.
        _replica.OnFrames = _ =>
        {
            _replica.OnFrames = null;
            _replica.SwitchOff(1, 2, 3);
            return false;
        };
        var write = client.SetDataAsync("/n", default);
        var error = await Assert.ThrowsAsync<OperationTimeoutException>(() => write.WaitAsync(Limit));
        Assert.True(error is { IsNotApplied: false, IsTransient: true, IsOutcomeUnknown: true });
        Assert.Contains("is sent again once a server accepts the session", error.Message, StringComparison.Ordinal);
        _replica.SwitchOn(1, 2, 3);
        await Eventually.Is(() => client.State == ClientState.Connected, "another connection");
        Assert.Equal(1, (await client.GetDataAsync("/n")).Stat.Version);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Client_closes_the_session_when_every_connection_breaks()
    {
        await using var client = await _replica.ConnectAsync(LoopbackReplica.Options() with { QueueTimeout = TimeSpan.FromMilliseconds(500), SessionTimeout = TimeSpan.FromSeconds(20) });
        await client.CreateAsync("/n");
        _replica.OnFrames = batch => batch.Length < 5_000;
        var from = Stopwatch.GetTimestamp();
        using var running = new StallMeter();
        await Assert.ThrowsAsync<OperationTimeoutException>(() => client.SetDataAsync("/n", new byte[10_000]).WaitAsync(Limit));
        await Eventually.Is(() => client.State == ClientState.Closed, "the end of the session");
        var error = await Assert.ThrowsAsync<ConnectionLossException>(() => client.SyncAsync());
        Assert.Contains("jute.maxbuffer", error.Message, StringComparison.Ordinal);
        Assert.InRange(_replica.Dialled.Count, 10, 20);
        Assert.True(Stopwatch.GetElapsedTime(from).TotalSeconds >= 1);
        Assert.InRange(running.Elapsed.TotalSeconds, 0, 10);
    }

    // Of ten batches with requests, one is lost together with its connection, and one loses its answers.
    [Theory]
    [InlineData(7)]
    [LongData(8)]
    [Trait("Tier", "Full")]
    public async Task Writes_are_applied_once_and_in_order_despite_500_connection_losses(int seed)
    {
        const int Losses = 500;
        var random = new Random(seed);
        await using var client = await _replica.ConnectAsync();
        await client.CreateAsync("/list");
        var (lost, unanswered) = (0, 0);
        _replica.OnFrames = batch =>
        {
            var fate = XidOf(batch) > 0 ? random.Next(10) : 10;
            lost += fate == 0 ? 1 : 0;
            unanswered += fate == 1 ? 1 : 0;
            _replica.DropsReplies = fate == 1;
            return fate != 0;
        };
        _replica.OnProcessed = _ =>
        {
            var arrives = !_replica.DropsReplies;
            _replica.DropsReplies = false;
            return arrives;
        };
        var calls = new List<Task<CreatedNode>>();
        while (Volatile.Read(ref lost) + Volatile.Read(ref unanswered) < Losses)
        {
            var name = string.Create(CultureInfo.InvariantCulture, $"/list/{calls.Count}-");
            calls.Add(client.CreateAsync(name, mode: CreateMode.PersistentSequential));
            if (calls.Count % 20 == 0)
            {
                await Task.WhenAll(calls.TakeLast(40).Take(20)).WaitAsync(Limit);
            }
        }

        await Task.WhenAll(calls).WaitAsync(Limit);
        _replica.OnFrames = _replica.OnProcessed = null;
        Assert.InRange(unanswered, Losses / 3, Losses);
        for (var i = 0; i < calls.Count; i++)
        {
            Assert.Equal(string.Create(CultureInfo.InvariantCulture, $"/list/{i}-{i:d10}"), (await calls[i]).Path);
        }

        Assert.Equal(calls.Count, (await client.GetChildrenAsync("/list")).Names.Count);
    }

    // The first frame's xid follows its length. Handshakes and connect requests have none that is positive.
    private static int XidOf(byte[] batch) => batch.Length > 12 ? BinaryPrimitives.ReadInt32BigEndian(batch.AsSpan(4)) : 0;
}
