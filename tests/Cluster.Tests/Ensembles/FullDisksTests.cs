using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Grains.Limits;
using CreateMode = GrainKeeper.Core.Jute.CreateMode;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests servers that run out of disk space because of other programs.</summary>
[Trait("Tier", "Full")]
public sealed class FullDisksTests
{
    private const long Megabyte = 1 << 20;

    [Fact]
    public async Task Only_reads_and_deletes_succeed_while_a_majority_of_disks_is_full()
    {
        var free = new long[] { 0, 1_000, 1_000, 1_000 };
        await using var cluster = new MiniCluster(3, null, withGrains: true, silo => silo.ConfigureServer(o => o with { ReadDisk = (_, _) => new DiskUsage(Volatile.Read(ref free[o.Self.Value]) * Megabyte, 500 * Megabyte) }));
        await cluster.StartAsync([.. cluster.Ids]);
        var leader = await cluster.WaitForLeaderAsync();
        await using var client = await cluster.ConnectAsync(cluster.Ids);
        await client.CreateAsync("/a", "1");
        await client.CreateAsync("/b", "1");

        Volatile.Write(ref free[leader], 0);
        Volatile.Write(ref free[cluster.Ids.First(n => n != leader)], 0);
        await Eventually.Is(async () => await ErrorAsync(client.SetDataAsync("/a", "2")) == ErrorCode.SystemError, () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        Assert.Equal(ErrorCode.SystemError, await ErrorAsync(client.CreateAsync("/lock-", string.Empty, CreateMode.EphemeralSequential)));
        Assert.Equal("1"u8.ToArray(), (await client.GetDataAsync("/b")).Data.ToArray());
        await client.DeleteAsync("/b");
        await using (await cluster.ConnectAsync(cluster.Ids))
        {
            // Sessions are still opened and closed.
        }

        // Now only the leader's disk is full.
        Volatile.Write(ref free[cluster.Ids.First(n => n != leader)], 1_000);
        await Eventually.Is(async () => await ErrorAsync(client.SetDataAsync("/a", "3")) == ErrorCode.Ok, () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
        await client.CreateAsync("/lock-", string.Empty, CreateMode.EphemeralSequential);
        Assert.Equal(leader, await cluster.WaitForLeaderAsync());
    }

    [Fact]
    public async Task Server_survives_a_failed_measurement_and_repeats_it()
    {
        var measurements = 0;
        await using var cluster = new MiniCluster(1, null, withGrains: true, silo => silo.ConfigureServer(o => o with
        {
            ReadDisk = (_, _) => throw new FormatException($"measurement {Interlocked.Increment(ref measurements)}"),
        }));
        await cluster.StartAsync([.. cluster.Ids]);
        await Eventually.Is(() => Volatile.Read(ref measurements) > 1, "a second measurement");
        await using var client = await cluster.ConnectAsync(cluster.Ids);
        Assert.Equal(ErrorCode.Ok, await ErrorAsync(client.CreateAsync("/a", "1")));
    }

    private static async Task<ErrorCode> ErrorAsync(Task task)
    {
        try
        {
            await task;
            return ErrorCode.Ok;
        }
        catch (GrainKeeperException e)
        {
            return e.Code;
        }
    }
}
