using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Testing.Members;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Follows the manual's procedure for a copy of a server's data, while transactions run.</summary>
[Trait("Tier", "Full")]
public sealed class DataCopyTests
{
    private const int Copied = 2;
    private static readonly string[] Branches = [TreeBankCluster.Left, TreeBankCluster.Right];
    private int _begun;
    private int _committed;

    [Fact]
    public async Task Restored_copy_has_each_transaction_in_all_trees_or_in_none()
    {
        using var directory = new TestFolder();
        var copy = Path.Combine(directory.Path, "copy");
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        var cluster = bank.Cluster;
        var data = cluster.ConfigurationOf(Copied).DataDirectory;
        int before;

        // A server process holds this file.
        await using (File.Open(Path.Combine(data, "server.lock"), FileMode.Create, FileAccess.Write, FileShare.None))
        await using (var client = await cluster.ConnectAsync(cluster.Ids))
        {
            using var enough = new CancellationTokenSource();
            var load = Task.WhenAll(Enum.GetValues<CommitProtocol>().Select(p => CommitAsync(client, p, enough.Token)));
            await WaitAsync(() => Task.FromResult(Volatile.Read(ref _committed) >= TestDepth.Of(10, 500)));

            // The changes of each loop's last transaction may not be applied yet.
            before = Volatile.Read(ref _committed) - 3;

            // A busy machine may exceed the pause, and the command then asks to be repeated.
            await WaitAsync(async () =>
            {
                var (code, _, error) = await RunAsPrintedAsync(cluster, data, copy);
                Assert.Matches(code == 0 ? string.Empty : "could not be paused", error);
                return code == 0;
            });
            await enough.CancelAsync();
            await load;
        }

        Assert.Matches("copy exists: remove it", (await RunAsPrintedAsync(cluster, data, copy)).Error);
        foreach (var id in cluster.Ids)
        {
            await cluster.KillAsync(id);
            Directory.Move(cluster.ConfigurationOf(id).DataDirectory, Path.Combine(directory.Path, $"old-{id}"));
        }

        Directory.Move(copy, data);
        await cluster.StartAsync(Copied);
        await cluster.StartAsync(1);
        await cluster.StartAsync(3);
        await ReplacedDataTests.RecoverAsync(cluster);
        await WaitAsync(async () =>
        {
            var nodes = await Task.WhenAll(Branches.Select(branch => ReadAsync(cluster, branch)));
            return nodes[0].SetEquals(nodes[1]) && nodes[0].Count >= before;
        });

        Task WaitAsync(Func<Task<bool>> holds) =>
            Eventually.Is(holds, () => cluster.Describe(), Ensemble.TimeoutMilliseconds);
    }

    [Fact]
    [Trait("Needs", "Linux")]
    public async Task Copy_survives_a_power_failure()
    {
        using var directory = new TemporaryDirectory();
        using var disk = new FlushedFiles(directory.Path);
        await using var bank = await TreeBankCluster.OpenWithLongTimeoutsAsync();
        var (data, copy) = (bank.Cluster.ConfigurationOf(Copied).DataDirectory, directory.Below("new", "copy"));

        await Eventually.Is(async () => (await RunAsPrintedAsync(bank.Cluster, data, copy)).Code == 0, "the copy");

        Assert.Empty(disk.FindLosses());
    }

    private static async Task<(int Code, string Output, string Error)> RunAsPrintedAsync(
        MiniCluster cluster, string data, string copy)
    {
        var page = await File.ReadAllLinesAsync(Path.Combine(Repository.Root, "docs/use/backup.md"));
        var words = page.Single(line => line.Contains(" gk copy-data ", StringComparison.Ordinal))
            .Split(' ', StringSplitOptions.RemoveEmptyEntries);
        Assert.Equal(["$", "GK_AUTH=digest:super:PASSWORD", "gk"], words[..^3]);
        return await Gk.RunAsync(cluster.Address("--auth", "digest:" + TreeBankCluster.Super, words[^3], data, copy));
    }

    private static async Task<HashSet<string>> ReadAsync(MiniCluster cluster, string tree)
    {
        await using var client = await cluster.ConnectAsync(cluster.Ids, tree: tree);
        return [.. (await client.GetChildrenAsync("/")).Names.Where(name => name != "zookeeper")];
    }

    private async Task CommitAsync(GrainKeeperClient client, CommitProtocol protocol, CancellationToken enough)
    {
        while (!enough.IsCancellationRequested)
        {
            var create = new TreeOperation.Create($"/{Interlocked.Increment(ref _begun)}", default);
            var transaction = await client.Transactions.BeginAsync(new() { Protocol = protocol }, default);
            var outcome = await transaction.Tree(Branches[0], create).Tree(Branches[1], create).TryCommitAsync(default);
            Interlocked.Add(ref _committed, outcome is TransactionOutcome.Committed ? 1 : 0);
        }
    }
}
