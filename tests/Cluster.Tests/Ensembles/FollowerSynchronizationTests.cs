using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests how a returning server is synchronized with its leader. The server's own counters show which method was used.</summary>
[Trait("Tier", "Full")]
public sealed class FollowerSynchronizationTests
{
    [Fact]
    public async Task Follower_with_a_stale_log_is_synchronized_by_DIFF()
    {
        await using var cluster = await Ensemble.StartAsync(3);
        var leader = await cluster.WaitForLeaderAsync();
        var follower = cluster.Ids.First(id => id != leader);
        await using var client = await cluster.ConnectAsync(leader);
        await client.CreateAsync("/before");
        await cluster.WaitUntilSynchronizedAsync();
        await cluster.KillAsync(follower);
        await CreateAsync(client, "/missed", 50, 16);

        await cluster.StartAsync(follower);
        Assert.Equal(leader, await cluster.WaitForLeaderAsync());
        AssertSynced(await cluster[follower].StatusAsync(), diffs: 1);
        await cluster.WaitUntilSynchronizedAsync();
        Assert.Equal(50, (await cluster.ChildrenAsync(follower, "/missed")).Length);
    }

    [Fact]
    public async Task Follower_that_is_too_far_behind_is_synchronized_by_snapshot()
    {
        await using var cluster = await Ensemble.StartAsync(3, c => c with
        {
            SegmentBytes = 64 * 1024,
            Replica = c.Replica with { SnapshotEvery = 50, Zab = c.Replica.Zab with { RecentTxns = 10 } },
        });
        var leader = await cluster.WaitForLeaderAsync();
        var follower = cluster.Ids.First(id => id != leader);
        await using var client = await cluster.ConnectAsync(leader);
        await client.CreateAsync("/before");
        await cluster.WaitUntilSynchronizedAsync();
        await cluster.KillAsync(follower);
        var first = FirstSegmentOf(cluster, leader);
        for (var i = 0; i < 20 || FirstSegmentOf(cluster, leader) == first; i++)
        {
            // Written in batches, so that a snapshot follows each of them and the log before the last snapshots is purged.
            Assert.True(i < 500, $"the log still begins with {first}");
            await CreateAsync(client, $"/missed-{i}", 60, 2048);
        }

        await cluster.StartAsync(follower);
        Assert.Equal(leader, await cluster.WaitForLeaderAsync());
        AssertSynced(await cluster[follower].StatusAsync(), snapshots: 1);
        await cluster.WaitUntilSynchronizedAsync();
        Assert.Equal(60, (await cluster.ChildrenAsync(follower, "/missed-0")).Length);

        // The received snapshot must also be on its disk.
        await cluster.KillAsync(follower);
        await cluster.StartAsync(follower);
        await cluster.WaitForLeaderAsync();
        AssertSynced(await cluster[follower].StatusAsync(), diffs: 1);
        Assert.Equal(60, (await cluster.ChildrenAsync(follower, "/missed-19")).Length);
    }

    [Theory]
    [LongData(false)]
    [InlineData(true)]
    public async Task Isolated_leader_steps_down_and_its_uncommitted_transactions_are_truncated(bool restarted)
    {
        // The timeout must be long enough for the lost writes to reach the leader's log before it steps down.
        await using var cluster = await Ensemble.StartAsync(3, c => c with { Replica = c.Replica with { Zab = c.Replica.Zab with { SyncTimeout = 4_000 } } });
        var old = await cluster.WaitForLeaderAsync();
        var others = cluster.Ids.Where(id => id != old).ToArray();

        // This client does not resend lost writes.
        await using var client = await cluster.ConnectAsync([old], writesInFlight: 0);
        await client.CreateAsync("/kept");
        await cluster.WaitUntilSynchronizedAsync();
        var committed = (await cluster[old].StatusAsync()).LastCommitted;

        foreach (var other in others)
        {
            cluster.Network.Pause(old, other);
        }

        var lost = Enumerable.Range(0, 5).Select(i => client.CreateAsync($"/lost-{i}")).ToArray();
        await Eventually.Is(async () => (await cluster[old].StatusAsync()).LastZxid >= committed + lost.Length, () => cluster.Describe());
        var successor = await cluster.WaitForLeaderAsync(among: others);
        await Eventually.Is(
            async () => await cluster[old].StatusAsync() is { Role: not ServerRole.Leading, Phase: not ServerPhase.Broadcast }, () => cluster.Describe(), Ensemble.TimeoutMilliseconds);

        // The client reports an unknown outcome for its writes, and gets no session until the server is connected again.
        Assert.All(await Task.WhenAll(lost.Select(FailureOf)), e => Assert.IsType<ConnectionLossException>(e));
        await Eventually.Is(() => client.State == ClientState.Connecting, () => $"{client.State}");
        await Assert.ThrowsAsync<ConnectionLossException>(() => cluster.ConnectAsync([old], timeout: 1_000));
        await using (var other = await cluster.ConnectAsync(successor))
        {
            await other.CreateAsync("/elsewhere");
        }

        var alone = await cluster[old].StatusAsync();
        Assert.Equal((committed, committed + lost.Length), (alone.LastCommitted, alone.LastZxid));
        if (restarted)
        {
            await cluster.KillAsync(old);
        }

        cluster.Network.ResumeAll();
        if (restarted)
        {
            await cluster.StartAsync(old);
        }

        Assert.Equal(successor, await cluster.WaitForLeaderAsync());
        await cluster.WaitUntilSynchronizedAsync();
        var back = await cluster[old].StatusAsync();
        Assert.True(back.SyncedByTruncation >= 1, back.ToString());
        Assert.Equal((0, restarted ? 1 : 0), (back.SyncedBySnapshot, back.Reloads));
        foreach (var id in cluster.Ids)
        {
            Assert.Equal(["elsewhere", "kept", "zookeeper"], await cluster.ChildrenAsync(id, "/"));
        }

        await Eventually.Is(() => client.State == ClientState.Connected, () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        Assert.Null(await client.ExistsAsync("/lost-0"));
    }

    private static async Task CreateAsync(GrainKeeperClient client, string parent, int children, int bytes)
    {
        await client.CreateAsync(parent);
        await Task.WhenAll(Enumerable.Range(0, children).Select(i => client.CreateAsync($"{parent}/{i:D4}", new byte[bytes])));
    }

    private static string? FirstSegmentOf(MiniCluster cluster, int server) =>
        Directory.GetFiles(Path.Combine(cluster.ConfigurationOf(server).LogDirectory, "trees", TreeName.Root), "log.*").Min(StringComparer.Ordinal);

    private static void AssertSynced(ServerStatus status, long diffs = 0, long truncations = 0, long snapshots = 0) => Assert.Equal(
        (diffs, truncations, snapshots), (status.SyncedByDiff, status.SyncedByTruncation, status.SyncedBySnapshot));

    private static async Task<Exception?> FailureOf(Task task)
    {
        try
        {
            await task.WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds));
            return null;
        }
        catch (Exception e)
        {
            return e;
        }
    }
}
