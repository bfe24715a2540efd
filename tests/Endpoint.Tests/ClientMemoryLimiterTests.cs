using GrainKeeper.Grains.Limits;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests which client's connection is closed when too much memory is held for clients.</summary>
public sealed class ClientMemoryLimiterTests : IDisposable
{
    private const long Limit = 8_000_000;
    private readonly FakeLogger<ClientMemoryLimiter> _log = new();
    private readonly ClientMemoryLimiter _memory;

    public ClientMemoryLimiterTests() => _memory = new ClientMemoryLimiter(new ServerLimits { ClientMemory = Limit, LargestRequest = 1_000_000 }, _log);

    public void Dispose() => _memory.Dispose();

    [Fact]
    public void Client_with_largest_memory_use_is_closed_and_logged_when_limit_is_exceeded()
    {
        var (small, large) = (new FakeMemoryConsumer("small"), new FakeMemoryConsumer("large"));
        var (few, many) = (new ClientMemoryLimiter.Client(_memory, small), new ClientMemoryLimiter.Client(_memory, large));

        // The duration for which the memory is held also counts. The large client is added first, so that a pause between the two lines
        // cannot reverse the order.
        many.Change(Limit - 1_000_000);
        few.Change(1_000_000);
        _memory.EnforceLimit();
        Assert.Null(large.ClosedFor);

        few.Change(100_000);
        _memory.EnforceLimit();
        Assert.Null(small.ClosedFor);
        Assert.NotNull(large.ClosedFor);
        Assert.Equal(1_100_000, _memory.Held);
        var line = Assert.Single(_log.Collector.GetSnapshot()).Message;
        Assert.Contains("client large: 7000000 bytes", line, StringComparison.Ordinal);
        Assert.Contains("clientMemory", line, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Memory_limiter_closes_stalled_client_but_not_active_one_for_large_request()
    {
        var (stuck, moving) = (new FakeMemoryConsumer("stuck"), new FakeMemoryConsumer("moving") { IsWaitingForServer = true });
        new ClientMemoryLimiter.Client(_memory, stuck).Change(3_000_000);
        new ClientMemoryLimiter.Client(_memory, moving).Change(3_000_000);
        var next = new ClientMemoryLimiter.Client(_memory, new FakeMemoryConsumer("next"));
        using var timeout = new CancellationTokenSource(30_000);
        while (!next.TryReserve(1_000_000, known: true))
        {
            await _memory.WaitForCapacityAsync().WaitAsync(timeout.Token);
        }

        Assert.NotNull(stuck.ClosedFor);
        Assert.Null(moving.ClosedFor);
        Assert.Equal(4_000_000, _memory.Held);
    }

    [Fact]
    public void Ended_connection_releases_all_its_reserved_memory()
    {
        var use = new ClientMemoryLimiter.Client(_memory, new FakeMemoryConsumer("one"));
        use.Change(5_000_000);
        use.End();
        use.Change(1_000_000);
        Assert.Equal(0, _memory.Held);
    }

    [Theory]
    [InlineData(512, 0, 128)]
    [InlineData(512, 256, 64)]
    [InlineData(512, 600, 32)]
    [InlineData(64 * 1024, 0, 1024)]
    public void Default_client_memory_limit_depends_on_available_memory_and_tree_size(long available, long trees, long limit) =>
        Assert.Equal(limit << 20, new ServerLimits { Heap = available << 20 }.GetClientMemory(trees << 20));

    private sealed class FakeMemoryConsumer(string name) : IMemoryConsumer
    {
        public string Name => name;

        public bool IsWaitingForServer { get; init; }

        public string? ClosedFor { get; private set; }

        public void ReleaseAndClose(string reason) => ClosedFor = reason;
    }
}
