using GrainKeeper.Client.Recipes;
using Medallion.Threading;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests the contract of DistributedLock's interfaces.</summary>
public sealed class LockProviderTests : RecipeTest
{
    private static readonly TimeSpan Short = TimeSpan.FromMilliseconds(30);

    [Fact]
    public async Task Any_text_names_its_own_lock()
    {
        var locks = await ProviderAsync();
        var huge = new string('x', 2_000_000);
        string[] names = ["", ".", "..", "/", "a", "A", "a/b", "a_b", "\0", "\ud800", "\ud801", "ü", huge, huge + "y"];

        Assert.All(names, name => Assert.NotNull(locks.TryAcquireLock(name)));
        Assert.All(names, name => Assert.Null(locks.TryAcquireLock(name)));
        Assert.Equal(names, names.Select(name => locks.CreateLock(name).Name));
        Assert.Throws<ArgumentNullException>(() => locks.CreateLock(null!));
    }

    [Fact]
    public async Task Busy_lock_times_out_is_cancelled_or_passes_to_a_waiter()
    {
        var named = (await ProviderAsync()).CreateLock("a");
        var held = await named.AcquireAsync(TimeSpan.Zero);
        var lost = held.HandleLostToken;
        using var cancel = new CancellationTokenSource(Short);

        Assert.Null(await named.TryAcquireAsync(Short));
        Assert.Throws<TimeoutException>(() => named.Acquire(TimeSpan.Zero));
        Assert.Throws<ArgumentOutOfRangeException>(() => named.Acquire(-Short));
        await Assert.ThrowsAsync<TimeoutException>(() => named.AcquireAsync(Short).AsTask());
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => named.AcquireAsync(null, cancel.Token).AsTask());
        var waiting = named.TryAcquireAsync(Timeout.InfiniteTimeSpan).AsTask();
        await Task.Run(held.Dispose);
        await held.DisposeAsync();

        Assert.NotNull(await SoonAsync(waiting));
        Assert.False(lost.IsCancellationRequested);
        Assert.Throws<ObjectDisposedException>(() => held.HandleLostToken);
    }

    [Theory]
    [InlineData(false, "stays held")]
    [InlineData(true, "is released")]
    [Trait("Tier", "Full")]
    public async Task Collected_handle_is_logged_and_released_only_on_request(bool releases, string result)
    {
        using var log = new RecordingLoggerProvider();
        var client = await ConnectAsync(LoopbackReplica.Options() with { Logger = log.CreateLogger("client") });
        var locks = new GrainKeeperLockProvider(client, "/l") { ReleaseAbandonedHandles = releases };
        await Task.Run(() => GC.KeepAlive(locks.AcquireLock("a")));

        await Eventually.Is(
            () =>
            {
                GC.Collect();
                return log.Contains($"/l/exclusive/a was collected, but not disposed of. The lock {result}");
            },
            "the warning");

        await using var next = await locks.TryAcquireLockAsync("a", releases ? TimeSpan.FromMinutes(1) : Short);
        Assert.Equal(releases, next is not null);
    }

    [Fact]
    public async Task Handle_reports_the_loss_of_its_node()
    {
        var held = await (await ProviderAsync()).AcquireLockAsync("a");

        await (await ConnectAsync()).DeleteAsync(((GrainKeeperLockHandle)held).Holding.Path);

        await Eventually.Is(() => held.HandleLostToken.IsCancellationRequested, "the loss");
    }

    [Fact]
    public async Task Readers_share_a_lock_and_do_not_overtake_a_writer()
    {
        var named = (await ProviderAsync()).CreateReaderWriterLock("a");
        var (one, two) = (await named.AcquireReadLockAsync(), await named.TryAcquireReadLockAsync());
        Assert.Null(await named.TryAcquireWriteLockAsync(Short));
        var writing = named.AcquireWriteLockAsync().AsTask();
        Assert.Null(await named.TryAcquireReadLockAsync());

        await one.DisposeAsync();
        await two!.DisposeAsync();

        await SoonAsync(writing);
        Assert.Throws<TimeoutException>(() => named.AcquireReadLock(Short));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(30)]
    public async Task Concurrent_attempts_get_exactly_the_permits_of_a_semaphore(int milliseconds)
    {
        var semaphore = (await ProviderAsync()).CreateSemaphore("a", 3);

        var attempts = await Task.WhenAll(Enumerable.Range(0, 8)
            .Select(_ => semaphore.TryAcquireAsync(TimeSpan.FromMilliseconds(milliseconds)).AsTask()));

        Assert.Equal(3, attempts.Count(handle => handle is not null));
        var waiting = semaphore.AcquireAsync().AsTask();
        await attempts.First(handle => handle is not null)!.DisposeAsync();
        await SoonAsync(waiting);
        Assert.Null(await semaphore.TryAcquireAsync());
    }

    private async Task<GrainKeeperLockProvider> ProviderAsync() =>
        new(await ConnectAsync(LoopbackReplica.Options() with { AttemptTimeout = TimeSpan.FromSeconds(30) }));
}
