using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Tree;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>
/// Tests a rolling upgrade from an earlier release and the rolling downgrade back to it, under continuous writes.
/// GRAINKEEPER_EARLIER is the path of the earlier program (<c>./test --long</c> builds the last one). Without it, the
/// test only restarts the leader, and has no other layouts.
/// </summary>
[Trait("Tier", "Full")]
public sealed class UpgradeTests(ITestOutputHelper output)
{
    private const string OtherTree = "other";
    private const int MaxAttempts = 100;

    /// <summary>The digest of super:secret.</summary>
    private const string Digest = "super:lK75jTNcA+U9vtVEw5vB51mj/w4=";

    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(60);
    private static readonly CommitProtocol[] Protocols = Enum.GetValues<CommitProtocol>();
    private static readonly string? Earlier = Environment.GetEnvironmentVariable("GRAINKEEPER_EARLIER");

    public static TheoryData<string> Layouts =>
        Earlier is null ? ["servers"] : ["servers", "no secret", "witness", "pair"];

    [Theory]
    [MemberData(nameof(Layouts))]
    public Task Rolling_upgrade_and_downgrade_lose_no_acknowledged_write(string layout) =>
        layout == "pair" ? UpgradePairAsync(Earlier!) : UpgradeAsync(Earlier, layout);

    private async Task UpgradeAsync(string? earlier, string layout)
    {
        var programs = Enumerable.Repeat(earlier ?? ServerProgram.Executable, 4).ToArray();
        await using var ensemble = CreateEnsemble(programs, layout == "no secret" ? ["secret="] : []);
        var hasWitness = layout == "witness";
        int[] full = hasWitness ? [1, 2] : [1, 2, 3];
        if (hasWitness)
        {
            await WitnessProcessTests.MakeWitnessAsync(ensemble);
        }

        var options = ensemble.ClientOf(full);
        await ensemble.StartAllAsync();
        await CreateTreeAsync(options);
        await using var continuousWriters = await ContinuousWriters.StartAsync(ensemble, 4, options);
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
                await CommitAsync(options, $"/t{transactions++}");
                foreach (var n in full)
                {
                    await DeleteSubtreeAsync(ensemble, n);
                }

                await AssertKeeperFeaturesAsync(ensemble, full);
                output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"server {server} is now {next}, {leader} leads; {continuousWriters.Acknowledged} writes, failures: {continuousWriters.Failures}"));
            }
        }

        await continuousWriters.StopAsync();
        await continuousWriters.AssertAllWritesOnAsync(full);
        Assert.Equal(0, continuousWriters.Expired);
        await AssertTransactionsAsync(options, transactions);
    }

    /// <summary>
    /// Changes the standby, switches to it and back, and changes the active ensemble. So each release copies the other.
    /// </summary>
    private async Task UpgradePairAsync(string earlier)
    {
        string[][] programs = [[.. Enumerable.Repeat(earlier, 4)], [.. Enumerable.Repeat(earlier, 4)]];
        await using var first = CreateEnsemble(programs[0], "explicitFounding=true");
        await using var second = CreateEnsemble(programs[1], "explicitFounding=true");
        await Task.WhenAll(FoundAsync(first), FoundAsync(second));
        await CreateTreeAsync(first.ClientOfAll());
        await RunAsync(second, "standby", "follow", ServersOf(first));
        var options = first.ClientOfAll() with
        {
            Servers = ConnectString.Parse($"{ServersOf(first)},{ServersOf(second)}"),
        };
        await using var writers = await ContinuousWriters.StartAsync(first, 4, options);
        var (pair, active, transactions) = (new[] { first, second }, 0, 0);
        foreach (var next in new[] { ServerProgram.Executable, earlier })
        {
            await ChangeAsync(1 - active, next);
            await SwitchAsync();
            await SwitchAsync();
            await ChangeAsync(active, next);
        }

        await SwitchAsync();
        await writers.StopAsync();
        await writers.AssertAllWritesOnAsync(second.Ids, second);
        Assert.Equal(0, writers.Expired);
        await AssertTransactionsAsync(second.ClientOfAll(), transactions);

        async Task ChangeAsync(int side, string next)
        {
            var ensemble = pair[side];
            foreach (var server in ensemble.Ids.OrderBy(n => n == ensemble.Leader()).ToArray())
            {
                await ensemble[server].StopAsync(Signals.Terminate, Timeout);
                programs[side][server] = next;
                ensemble.Start(server);
                await ensemble.AllServeAsync();
                await WriteAsync($"server {server} of ensemble {side + 1} is now {next}");
            }
        }

        async Task SwitchAsync()
        {
            await RunAsync(pair[active], "standby", "switch", "--yes");
            active = 1 - active;
            await WriteAsync($"ensemble {active + 1} is active");
        }

        async Task WriteAsync(string step)
        {
            await writers.WaitForWritesAsync(100, 60);
            await CommitAsync(pair[active].ClientOfAll(), $"/t{transactions++}");
            output.WriteLine($"{step}; {writers.Acknowledged} writes, failures: {writers.Failures}");
        }
    }

    // The clients are newer than the servers, whose leader may not know their default ACL.
    private static Ensemble CreateEnsemble(string[] programs, params string[] settings) =>
        new(3, ["DigestAuthenticationProvider.superDigest=" + Digest, .. settings])
        {
            ProgramOf = n => programs[n], DefaultAcl = AclList.Open,
        };

    private static async Task FoundAsync(Ensemble ensemble)
    {
        foreach (var server in ensemble.Ids)
        {
            ensemble.Start(server);
        }

        await RunAsync(ensemble, "init");
        await ensemble.AllServeAsync();
    }

    private static string ServersOf(Ensemble ensemble) =>
        string.Join(',', ensemble.Ids.Select(n => $"127.0.0.1:{ensemble.GatewayPort(n)}"));

    /// <summary>Repeats a command until it succeeds. A switch is refused while the standby is behind.</summary>
    private static async Task RunAsync(Ensemble ensemble, params string[] command)
    {
        string[] line =
        [
            "--server", ServersOf(ensemble), "--cluster", "process-tests", "--auth", "digest:super:secret",
            .. command,
        ];
        var result = (Code: 0, Output: string.Empty, Error: string.Empty);
        await Eventually.Is(async () => (result = await Gk.RunAsync(line)).Code == 0, () => result.Error, 120_000);
    }

    private static async Task CreateTreeAsync(GrainKeeperClientOptions options)
    {
        await using var administrator = await GrainKeeperClient.ConnectAsync(
            options with { Credentials = [ClientCredentials.Parse("digest:super:secret")] });
        await new TreeDirectory(administrator).CreateAsync(OtherTree);
    }

    private static async Task AssertTransactionsAsync(GrainKeeperClientOptions options, int transactions)
    {
        await using var other = await GrainKeeperClient.ConnectAsync(options with { Tree = OtherTree });
        await other.SyncAsync();
        await Eventually.Is(async () => (await other.GetChildrenAsync("/")).Names.Count(c => c.StartsWith('t')) == transactions * Protocols.Length, "the other tree has applied its part of all transactions");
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
    private static async Task AssertKeeperFeaturesAsync(Ensemble ensemble, int[] servers)
    {
        foreach (var server in servers)
        {
            await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(server));
            var flags = new TreeRead.Data("/keeper/feature_flags");
            await Eventually.Is(
                async () => (await client.ReadManyAsync([flags]))[0].Error == ErrorCode.Ok,
                $"server {server} offers the features");
        }
    }

    /// <summary>Creates a node in two trees atomically, with each protocol.</summary>
    private static async Task CommitAsync(GrainKeeperClientOptions options, string path)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(options);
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
                    outcome = await transaction.TryCommitAsync();
                }
                while (outcome is TransactionOutcome.InDoubt);
            }
        }
    }
}
