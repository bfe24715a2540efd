using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.RealClients.Tests;

/// <summary>Locks for which clients of Curator and of this product wait in the same queue.</summary>
[Collection(EnsembleCollection.Name)]
[Trait("Tier", "Full")]
public sealed class SharedLockTests(Ensemble ensemble, CuratorPrograms programs)
{
    private const int Turns = 40;

    [Theory]
    [InlineData("mutex")]
    [InlineData("write")]
    public async Task Curator_and_native_locks_exclude_each_other_and_alternate(string kind)
    {
        var (path, inside, lastHolder) = ($"/shared-{kind}", $"/inside-{kind}", $"/last-{kind}");
        await using var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions { Servers = ConnectString.Parse(ensemble.Servers.Gateways) });
        await client.CreateAsync(lastHolder, "nobody"u8.ToArray());
        var curator = programs.RunAsync("SharedLock", ensemble.Servers.Hosts, kind, path, inside, lastHolder, $"{Turns}");

        // Clients acquire the lock in the order of their requests: while both want it, they alternate.
        Task<Holding> StandInQueueAsync() => kind == "mutex" ? new DistributedLock(client, path).AcquireAsync() : new DistributedReadWriteLock(client, path).AcquireWriteAsync();
        var (turns, afterCurator) = (0, 0);
        var last = 0L;
        var next = StandInQueueAsync();
        while (!curator.IsCompleted)
        {
            await using var held = await next;

            // Queues the next request before the release. Otherwise Curator would get all turns while this process is delayed.
            next = StandInQueueAsync();

            // Fails with NodeExists if the other client is in its critical section too.
            await client.CreateAsync(inside, mode: CreateMode.Ephemeral);
            afterCurator += (await client.GetDataAsync(lastHolder)).Data.Span.SequenceEqual("curator"u8) ? 1 : 0;
            await client.SetDataAsync(lastHolder, "ours"u8.ToArray());
            await client.DeleteAsync(inside);
            Assert.True(held.FencingToken > last, $"token 0x{held.FencingToken:x} after 0x{last:x}");
            last = held.FencingToken;
            turns++;
        }

        await (await next).DisposeAsync();
        Assert.Contains("ok", (await curator).Split('\n'));
        Assert.True(afterCurator >= Turns / 2, $"only {afterCurator} of {turns} turns came after one of Curator's {Turns}");
    }
}
