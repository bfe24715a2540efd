using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests clients that write more data than fits into the servers' memory.</summary>
[Trait("Tier", "Full")]
public sealed class MemoryFullTests(ITestOutputHelper output)
{
    private const int ValueSize = 60_000;
    private const int AtOnce = 20;

    /// <summary>The heap limit of a server in bytes.</summary>
    private const long Heap = 200 << 20;

    [Fact]
    public async Task Servers_at_memory_limit_reject_new_data_but_keep_running_and_accept_locks()
    {
        await using var ensemble = new Ensemble(3) { Variables = [("DOTNET_GCHeapHardLimit", $"0x{Heap:X}")] };
        await ensemble.StartAllAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll());
        await client.CreateAsync("/n", string.Empty);
        var created = await FillUpAsync(client);
        Assert.InRange((long)created * ValueSize, Heap / 4, Heap);
        await client.CreateAsync("/n/lock-", string.Empty, CreateMode.EphemeralSequential);
        await client.SetDataAsync("/n", new byte[1_000]);

        // A restarted follower must also have enough memory to load all existing data.
        var follower = ensemble.Ids.First(n => n != ensemble.Leader());
        await ensemble.KillAsync(follower);
        ensemble.Start(follower);
        await ensemble.AllServeAsync();
        Assert.Equal(created + 1, (await client.GetChildrenAsync("/n")).Names.Count);

        var filled = (await client.GetChildrenAsync("/n")).Names;
        var deleted = created / 2;
        foreach (var batch in filled.Where(n => n.StartsWith("f-", StringComparison.Ordinal)).Take(deleted).Chunk(AtOnce))
        {
            await Task.WhenAll(batch.Select(n => client.DeleteAsync("/n/" + n)));
        }

        // The deleted data can be replaced by the same amount of new data.
        Assert.InRange(await FillUpAsync(client), deleted / 2, created);
        Assert.Equal(ensemble.Ids, ensemble.Running);
    }

    [Fact]
    public async Task Finished_transactions_do_not_retain_written_data_in_memory()
    {
        const int size = 900_000;
        const int heap = 128 << 20;
        await using var ensemble = new Ensemble(1) { Variables = [("DOTNET_GCHeapHardLimit", $"0x{heap:X}")] };
        await ensemble.StartAllAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll());
        await client.CreateAsync("/n", string.Empty);

        // Each protocol writes half of the heap. Both the coordinator and the tree hold the data during a transaction.
        foreach (var protocol in new[] { CommitProtocol.TwoPhase, CommitProtocol.ThreePhase, CommitProtocol.PaxosCommit })
        {
            for (var written = 0; written < heap / 2; written += size)
            {
                var transaction = await client.Transactions.BeginAsync(new TransactionSettings { Protocol = protocol });
                Assert.IsType<TransactionOutcome.Committed>(
                    await transaction.Tree("root", new TreeOperation.SetData("/n", new byte[size])).TryCommitAsync());
            }
        }
    }

    /// <summary>Creates nodes until further ones are permanently rejected.</summary>
    /// <returns>The number of created nodes.</returns>
    private async Task<int> FillUpAsync(GrainKeeperClient client)
    {
        var (created, refused) = (0, 0);
        while (refused < 10 * AtOnce)
        {
            var errors = await Task.WhenAll(Enumerable.Range(0, AtOnce).Select(_ => FillAsync(client)));
            created += errors.Count(e => e is null);
            refused += errors.Count(e => e is not null);
            Assert.All(errors.OfType<GrainKeeperException>(), e => Assert.Equal(ErrorCode.SystemError, e.Code));
            Assert.InRange((long)created * ValueSize, 0, Heap);
        }

        output.WriteLine($"{created} nodes of {ValueSize} bytes are created, {refused} refused");
        return created;
    }

    private static async Task<GrainKeeperException?> FillAsync(GrainKeeperClient client)
    {
        try
        {
            await client.CreateAsync("/n/f-", new byte[ValueSize], CreateMode.PersistentSequential);
            return null;
        }
        catch (GrainKeeperException e)
        {
            return e;
        }
    }
}
