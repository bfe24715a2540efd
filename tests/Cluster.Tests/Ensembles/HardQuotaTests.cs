using GrainKeeper.Cluster.Tests.Hosting;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests that <c>gk setquota</c> sets no hard limit that a leader would ignore.</summary>
[Trait("Tier", "Full")]
public sealed class HardQuotaTests
{
    [Fact]
    public async Task Hard_limit_is_refused_while_a_voter_would_ignore_it()
    {
        await using var cluster = await Ensemble.StartAsync(
            3, c => c with { Replica = c.Replica with { EnforceQuota = c.Self.Value != 3 } });
        await cluster.WaitUntilSynchronizedAsync();
        Assert.Equal(0, (await RunAsync(cluster, 1, "create /shop")).Code);

        const string Refusal = "gk: no limit was set, because server 3 would ignore a hard limit: set "
            + "enforceQuota=true on all servers and restart them, or set a soft limit with --nodes or --bytes\n";
        Assert.Equal((1, string.Empty, Refusal), await RunAsync(cluster, 3, "setquota /shop -n 4 -N 5"));
        Assert.Equal((1, string.Empty, Refusal), await RunAsync(cluster, 1, "setquota /shop -B 0"));
        Assert.Equal((0, "[]\n", string.Empty), await RunAsync(cluster, 1, "listquota -o json"));
        Assert.Equal(0, (await RunAsync(cluster, 3, "setquota /shop -n 4")).Code);

        await cluster.StopAsync(3);
        await cluster.WaitForLeaderAsync();
        var (code, _, error) = await RunAsync(cluster, 1, "setquota /shop -N 1");

        const string Silent = "server 3 does not answer, or is not upgraded: check that it has enforceQuota=true too";
        Assert.Equal((0, $"gk: warning: {Silent}\n"), (code, error));
        Assert.Equal(1, (await RunAsync(cluster, 1, "create /shop/child")).Code);
    }

    [Fact]
    public async Task Restore_and_list_report_hard_limits_that_are_not_enforced()
    {
        using var directory = new TemporaryDirectory();
        var file = directory.Below("backup");
        await using var source = await Ensemble.StartAsync(
            1, c => c with { Replica = c.Replica with { EnforceQuota = true } });
        await using var target = await Ensemble.StartAsync(1);
        foreach (var command in new[] { "create /shop", "setquota /shop -N 5", $"backup {file}" })
        {
            Assert.Equal(0, (await RunAsync(source, 1, command)).Code);
        }

        var (code, _, error) = await RunAsync(target, 1, $"restore {file} --yes");

        const string Ignored = "hard limits are not enforced: set enforceQuota=true on all servers, and restart them";
        Assert.Equal(0, code);
        Assert.Contains($"gk: warning: tree root: {Ignored}\n", error, StringComparison.Ordinal);
        Assert.Equal($"gk: warning: {Ignored}\n", (await RunAsync(target, 1, "listquota")).Error);
        Assert.Empty((await RunAsync(source, 1, "listquota")).Error);
    }

    private static Task<(int Code, string Output, string Error)> RunAsync(
        MiniCluster cluster, int server, string command) => Gk.RunAsync(
    [
        "--server", $"{cluster.ClientOf(server).Servers}", "--cluster", cluster.ConfigurationOf(server).ClusterId,
        "--timeout", "60", .. command.Split(' '),
    ]);
}
