using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests;

/// <summary>The client permits requests of 4 MiB, and its server has the default limit of 1 MiB.</summary>
public sealed class ServerFrameLimitTests : IAsyncLifetime
{
    private readonly LoopbackReplica _replica = new();
    private GrainKeeperClient _client = null!;

    public async Task InitializeAsync()
    {
        _client = await _replica.ConnectAsync(
            LoopbackReplica.Options() with { MaxFrame = 4 << 20, SessionTimeout = TimeSpan.FromSeconds(40) });
        await _client.CreateAsync("/n", mode: CreateMode.Ephemeral);
    }

    public async Task DisposeAsync()
    {
        await _client.DisposeAsync();
        await _replica.StopAsync();
    }

    [Fact]
    public async Task Write_above_the_limit_of_the_server_fails_alone_and_keeps_the_connection()
    {
        var before = _client.SetDataAsync("/n", new byte[1]);
        var large = _client.SetDataAsync("/n", new byte[2_000_000]);
        var after = _client.SetDataAsync("/n", new byte[2_000]);

        var error = await Assert.ThrowsAsync<BadArgumentsException>(() => large);

        Assert.Equal(
            "the request of 2000022 bytes for /n exceeds the limit of 1048575: store less in one node, or raise "
                + "jute.maxbuffer on all servers",
            error.Message);
        Assert.Equal((1, 2, 1), ((await before).Version, (await after).Version, _replica.Dialled.Count));
    }

    [Fact]
    public async Task Limit_is_read_once_on_each_connection_that_has_a_large_request()
    {
        Assert.Equal((1, 2, 1), (await CountAsync(100), await CountAsync(2_000), await CountAsync(2_000)));

        _replica.BreakAll();
        await _client.SyncAsync();

        Assert.Equal((2, 1), (await CountAsync(2_000), await CountAsync(2_000)));
    }

    [Fact]
    public async Task Large_write_follows_although_the_read_of_the_limit_is_lost_with_its_connection()
    {
        var losses = 2;
        _replica.OnFrames = batch => batch.AsSpan().IndexOf("/zookeeper/settings"u8) < 0 || losses-- <= 0;

        var written = await _client.SetDataAsync("/n", new byte[2_000]);

        Assert.Equal((1, 2_000, 3), (written.Version, written.DataLength, _replica.Dialled.Count));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Write_in_flight_gets_its_true_outcome_from_a_server_with_a_lower_limit(bool isApplied)
    {
        var (session, isLowered) = (_client.SessionId, false);
        _replica.OnFrames = batch => batch.Length < 5_000 || (!isLowered && (isApplied ? DropReply() : Lower()));
        _replica.OnProcessed = batch => batch.Length < 5_000 || Lower();

        var large = _client.SetDataAsync("/n", new byte[5_000]);
        var after = _client.SetDataAsync("/n", new byte[1]);
        var error = await Record.ExceptionAsync(() => large);

        const string Refusal = "the request of 5022 bytes for /n exceeds the limit of 2000: store less in one node, or "
            + "raise jute.maxbuffer on all servers";
        Assert.Equal(isApplied ? null : Refusal, error?.Message);
        Assert.True(isApplied ? (await large).DataLength == 5_000 : error is BadArgumentsException);
        Assert.Equal(isApplied ? 2 : 1, (await after).Version);
        Assert.Equal((session, 2), (_client.SessionId, _replica.Dialled.Count));

        bool DropReply() => _replica.DropsReplies = true;

        bool Lower()
        {
            (isLowered, _replica.DropsReplies) = (true, false);
            _replica.OnReplies = batch =>
            {
                if (batch.AsSpan().IndexOf("maxbuffer=1048575"u8) is >= 0 and var at)
                {
                    "maxbuffer=0002000"u8.CopyTo(batch.AsSpan(at));
                }
            };
            return false;
        }
    }

    [Fact]
    public async Task Watches_are_set_again_in_requests_that_every_server_accepts()
    {
        string[] paths = [.. Enumerable.Range(0, 500).Select(i => $"/watched-{i}")];
        var (events, largest) = (0, 0);
        await Task.WhenAll(paths.Select(path => _client.ExistsAsync(path, _ => Interlocked.Increment(ref events))));
        _replica.OnFrames = batch =>
        {
            for (ReadOnlyMemory<byte> rest = batch; FrameWriter.TryRead(ref rest, out var frame);)
            {
                largest = Math.Max(largest, frame.Length);
            }

            return true;
        };

        _replica.BreakAll();
        await Task.WhenAll(paths.Select(path => _client.CreateAsync(path)));

        await Eventually.Is(() => Volatile.Read(ref events) == paths.Length, () => $"{events} events");
        Assert.InRange(largest, 1_000, 1_024);
    }

    private async Task<int> CountAsync(int bytes)
    {
        var before = _replica.Requests;
        await _client.SetDataAsync("/n", new byte[bytes]);
        return _replica.Requests - before;
    }
}
