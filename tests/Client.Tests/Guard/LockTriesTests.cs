using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Tests.Recipes.Contract;
using Microsoft.Data.Sqlite;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Tests how <c>RunAsync</c> acquires several locks.</summary>
public sealed class LockTriesTests : RecipeTest
{
    private static readonly string[] Locks = ["/l-a", "/l-b", "/l-c", "/l-d"];

    [Fact]
    public async Task Call_waits_in_the_queue_of_a_busy_lock_and_keeps_only_the_earlier_ones()
    {
        var client = await ConnectAsync();
        var holder = await client.GetLock(Locks[1]).AcquireAsync();
        var earlier = client.GetLock(Locks[1]).AcquireAsync();
        await EntriesAreAsync(client, "0200");

        var run = RunAsync(client, new());

        await EntriesAreAsync(client, "1300");
        await holder.DisposeAsync();
        await using (await SoonAsync(earlier))
        {
            Assert.Equal(("1200", false), (await EntriesAsync(client), run.IsCompleted));
        }

        Assert.Equal(("1111", "0000"), (await run, await EntriesAsync(client)));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Tries_whose_answers_are_lost_leave_no_entry(bool isCancelled)
    {
        var (client, observer) = (await ConnectAsync(), await ConnectAsync());
        using var stop = new CancellationTokenSource();
        var hasSentAll = NoteRequestFor(Locks[^1]);
        Replica.DropsReplies = true;
        var run = RunAsync(client, new() { MaxAttempts = 1 }, stop.Token);
        await SoonAsync(hasSentAll);

        await (isCancelled ? stop.CancelAsync() : Task.CompletedTask);
        Reconnect(Replica);

        await Record.ExceptionAsync(() => run);
        Assert.Equal(isCancelled ? null : "1111", run.IsCanceled ? null : await run);
        await EntriesAreAsync(observer, "0000");
    }

    [Fact]
    public async Task Refusal_of_one_lock_is_reported_and_releases_the_others()
    {
        var client = await ConnectAsync();
        await client.CreateAsync(Locks[1], mode: CreateModes.Ephemeral);

        var error = await Assert.ThrowsAnyAsync<GrainKeeperException>(() => RunAsync(client, new()));

        Assert.Equal((ErrorCode.NoChildrenForEphemerals, "0000"), (error.Code, await EntriesAsync(client)));
    }

    [Fact]
    public async Task Call_that_cannot_wait_takes_no_later_lock_from_the_holder_of_the_first()
    {
        var client = await ConnectAsync();
        await using var holder = await client.GetLock(Locks[0]).AcquireAsync();
        var hasTried = NoteRequestFor(Locks[1]);

        await Assert.ThrowsAsync<OperationTimeoutException>(() => RunAsync(client, new() { LockTimeout = default }));

        Assert.False(hasTried.IsCompleted);
    }

    [Fact]
    public async Task Tries_of_many_calls_do_not_fill_the_request_queue()
    {
        var client = await ConnectAsync(LoopbackReplica.Options() with { MaxOutstanding = 200 });
        Replica.DropsReplies = true;

        var runs = Enumerable.Range(0, 20).Select(caller => RunBehindOneLockAsync(client, caller, 7)).ToList();

        Assert.InRange(client.Session.Outstanding, 20, 100);
        Reconnect(Replica);
        await SoonAsync(Task.WhenAll(runs));
    }

    [Fact]
    public async Task Calls_that_take_turns_fit_into_the_reserve_of_a_full_quota()
    {
        await using var w = await ContractWorld.StartAsync();
        await w.LimitAsync(1);
        w.Replica.DropsReplies = true;

        var runs = Task.WhenAll(Enumerable.Range(0, 8).Select(caller => RunBehindOneLockAsync(w.Client, caller, 5)));

        Reconnect(w.Replica);
        Assert.Null(await Record.ExceptionAsync(() => SoonAsync(runs)));
    }

    [Fact]
    public async Task Client_makes_no_tries_after_a_quota_has_refused_one()
    {
        await using var w = await ContractWorld.StartAsync();
        await w.LimitAsync(1);

        await Assert.ThrowsAsync<QuotaExceededException>(() => RunBehindOneLockAsync(w.Client, 0, 16));

        Assert.Empty(LockTries.Of(w.Client).Start(Locks, default));
    }

    private static void Reconnect(LoopbackReplica replica)
    {
        replica.SwitchOff(1, 2, 3);
        replica.DropsReplies = false;
        replica.SwitchOn(1, 2, 3);
    }

    private static async Task RunBehindOneLockAsync(GrainKeeperClient client, int caller, int ownLocks)
    {
        await using var connection = new SqliteConnection("Data Source=:memory:");
        await connection.OpenAsync();
        await connection.CreateLockTableAsync();
        var locks = Enumerable.Range(0, ownLocks).Select(i => $"/own{caller}-{i}").Append("/all");
        await client.RunAsync(locks, connection, (_, _) => Task.CompletedTask);
    }

    /// <returns>The entries during the work.</returns>
    private static async Task<string> RunAsync(
        GrainKeeperClient client, GuardOptions options, CancellationToken token = default)
    {
        await using var connection = new SqliteConnection("Data Source=:memory:");
        await connection.OpenAsync(token);
        await connection.CreateLockTableAsync(token);
        return await SoonAsync(client.RunAsync(Locks, connection, (_, _) => EntriesAsync(client), options, token));
    }

    /// <summary>Returns the number of holders and waiters of each lock.</summary>
    private static async Task<string> EntriesAsync(GrainKeeperClient client) => string.Concat(
        await Task.WhenAll(Locks.Select(async path => (await client.ExistsAsync(path))?.NumChildren ?? 0)));

    private static Task EntriesAreAsync(GrainKeeperClient client, string entries) =>
        Eventually.Is(async () => await EntriesAsync(client) == entries, $"the entries {entries}");

    private Task NoteRequestFor(string path)
    {
        var seen = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        Replica.OnProcessed = batch =>
        {
            _ = batch.AsSpan().IndexOf(Encoding.UTF8.GetBytes($"{path}/")) >= 0 && seen.TrySetResult();
            return true;
        };
        return seen.Task;
    }
}
