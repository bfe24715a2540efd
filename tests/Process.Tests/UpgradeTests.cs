using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>
/// Tests a rolling upgrade from an earlier release and the rolling downgrade back to it, under continuous writes.
/// GRAINKEEPER_EARLIER is the path of the earlier program (<c>./check --long</c> builds version 0.3.0). Without it, the
/// test only restarts the leader.
/// </summary>
public sealed class UpgradeTests(ITestOutputHelper output)
{
    private const string OtherTree = "other";
    private const int MaxAttempts = 100;

    /// <summary>The digest of super:secret.</summary>
    private const string Digest = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(60);
    private static readonly CommitProtocol[] Protocols = Enum.GetValues<CommitProtocol>();

    [Fact]
    public async Task Rolling_upgrade_and_downgrade_lose_no_acknowledged_write()
    {
        var earlier = Environment.GetEnvironmentVariable("GRAINKEEPER_EARLIER");
        var programs = Enumerable.Repeat(earlier ?? ServerProgram.Executable, 4).ToArray();
        await using var ensemble = new Ensemble(3, "DigestAuthenticationProvider.superDigest=" + Digest) { ProgramOf = n => programs[n] };
        await ensemble.StartAllAsync();
        await using (var administrator = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll() with { Credentials = [ClientCredentials.Parse("digest:super:secret")] }))
        {
            await new TreeDirectory(administrator).CreateAsync(OtherTree);
        }

        await using var continuousWriters = await ContinuousWriters.StartAsync(ensemble, 4);
        var transactions = 0;
        foreach (var next in earlier is null ? [ServerProgram.Executable] : new[] { ServerProgram.Executable, earlier })
        {
            // Followers are restarted first, so that a leader of each release has a follower of the other release.
            foreach (var server in ensemble.Ids.OrderBy(n => n == ensemble.Leader()).Skip(earlier is null ? 2 : 0).ToArray())
            {
                await ensemble[server].StopAsync(Signals.Terminate, Timeout);
                programs[server] = next;
                ensemble.Start(server);
                var leader = await ensemble.AllServeAsync();
                await continuousWriters.WaitForWritesAsync(300, 60);
                await CommitAsync(ensemble, $"/t{transactions++}");
                foreach (var n in ensemble.Ids)
                {
                    await DeleteSubtreeAsync(ensemble, n);
                }

                await AssertKeeperFeaturesAsync(ensemble);
                output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"server {server} is now {next}, {leader} leads; {continuousWriters.Acknowledged} writes, failures: {continuousWriters.Failures}"));
            }
        }

        await continuousWriters.StopAsync();
        await continuousWriters.AssertAllWritesOnAsync(ensemble.Ids);
        Assert.Equal(0, continuousWriters.Expired);
        await using var other = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll() with { Tree = OtherTree });
        await other.SyncAsync();
        await Eventually.Is(async () => (await other.GetChildrenAsync("/")).Names.Count(c => c.StartsWith('t')) == transactions * Protocols.Length, "the other tree has applied its part of all transactions");
    }

    /// <summary>GRAINKEEPER_FIRST is the path of the program of version 0.1.0 (<c>./check --long</c> builds it). Without it, the servers open their own data.</summary>
    [Fact]
    public async Task Data_of_the_first_release_is_opened_without_loss()
    {
        var programs = Enumerable.Repeat(Environment.GetEnvironmentVariable("GRAINKEEPER_FIRST") ?? ServerProgram.Executable, 4).ToArray();
        await using var ensemble = new Ensemble(3, "DigestAuthenticationProvider.superDigest=" + Digest) { ProgramOf = n => programs[n] };
        await ensemble.StartAllAsync();
        await using (var administrator = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll() with { Credentials = [ClientCredentials.Parse("digest:super:secret")] }))
        {
            await new TreeDirectory(administrator).CreateAsync(OtherTree);
        }

        await using var continuousWriters = await ContinuousWriters.StartAsync(ensemble, 4);
        await continuousWriters.WaitForWritesAsync(1_000, 60);
        await CommitAsync(ensemble, "/t");
        await continuousWriters.StopAsync();
        foreach (var server in ensemble.Ids)
        {
            await ensemble[server].StopAsync(Signals.Terminate, Timeout);
            programs[server] = ServerProgram.Executable;
        }

        await ensemble.StartAllAsync();
        await continuousWriters.AssertAllWritesOnAsync(ensemble.Ids);
        await using var other = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll() with { Tree = OtherTree });
        await Eventually.Is(
            async () => (await other.GetChildrenAsync("/")).Names.Count(c => c.StartsWith('t')) == Protocols.Length, "the other tree has applied its part of all transactions");
    }

    /// <summary>Deletes a subtree with one request. All servers must be able to apply the deletion.</summary>
    private static async Task DeleteSubtreeAsync(Ensemble ensemble, int server)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(server));
        await client.CreateIfMissingAsync("/subtree");
        await client.CreateIfMissingAsync("/subtree/child");
        await client.DeleteSubtreeAsync("/subtree");
        Assert.Null(await client.ExistsAsync("/subtree"));
    }

    /// <summary>Asserts that every server offers ClickHouse the features of ClickHouse Keeper.</summary>
    private static async Task AssertKeeperFeaturesAsync(Ensemble ensemble)
    {
        foreach (var server in ensemble.Ids)
        {
            await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(server));
            var flags = new TreeRead.Data("/keeper/feature_flags");
            await Eventually.Is(
                async () => (await client.ReadManyAsync([flags]))[0].Error == ErrorCode.Ok,
                $"server {server} offers the features");
        }
    }

    /// <summary>Creates a node in two trees atomically, with each protocol.</summary>
    private static async Task CommitAsync(Ensemble ensemble, string path)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll());
        foreach (var protocol in Protocols)
        {
            var create = new TreeOperation.Create(path + protocol, ContinuousWriters.ValueOf(path));
            TransactionOutcome? outcome = null;
            for (var tries = 0; outcome is not TransactionOutcome.Committed; tries++)
            {
                Assert.True(tries < MaxAttempts, $"{path}{protocol}: {outcome}");
                var transaction = (await client.Transactions.BeginAsync(new TransactionSettings { Protocol = protocol })).Tree("root", create).Tree(OtherTree, create);
                do
                {
                    outcome = await transaction.CommitAsync();
                }
                while (outcome is TransactionOutcome.InDoubt);
            }
        }
    }
}
