using System.Text.Json.Nodes;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Console.Standby;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Console.Tests;

[Collection(SourceCredentials)]
public sealed class StandbyTests
{
    /// <summary>A test sets this variable of the process. All tests that create a pair are in its collection.</summary>
    internal const string SourceCredentials = "GK_SOURCE_AUTH";

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Client_keeps_its_session_and_nodes_through_switches_and_a_promotion()
    {
        var starting = new[] { TestSilo.StartForPairAsync(), TestSilo.StartForPairAsync() };
        await using var first = await starting[0];
        await using var second = await starting[1];
        var (eu, us) = ($"localhost:{first.GatewayPort}", $"localhost:{second.GatewayPort}");
        await using (var before = await GrainKeeperClient.ConnectAsync(first.ClientOptions))
        {
            await before.CreateAsync("/data", "1"u8.ToArray());
        }

        Assert.Contains("no pair", await SucceedAsync(second, "status"), StringComparison.Ordinal);
        await using (var other = await GrainKeeperClient.ConnectAsync(second.ClientOptions))
        {
            await other.CreateAsync("/own");
            await IsRefusedAsync(second, "add --replace", "follow", eu);
            await IsRefusedAsync(second, "add --yes", "follow", eu, "--replace");
            await IsRefusedAsync(second, "itself", "follow", us, "--replace", "--yes");
            Environment.SetEnvironmentVariable(SourceCredentials, "digest:super:wrong");
            await IsRefusedAsync(second, "only the administrator", "follow", eu, "--replace", "--yes");
            Environment.SetEnvironmentVariable(SourceCredentials, null);
            Assert.NotNull(await other.ExistsAsync("/own"));
        }

        Assert.StartsWith($"{us} follows {eu},", await SucceedAsync(second, "follow", eu, "--replace", "--yes"), StringComparison.Ordinal);
        Assert.Contains("\"/own\"", await File.ReadAllTextAsync(Path.Combine(second.DataDirectory, "alone-root-1.jsonl")), StringComparison.Ordinal);
        await using (var reader = await GrainKeeperClient.ConnectAsync(second.ClientOptions with { ReadConsistency = ReadConsistency.Eventual }))
        {
            Assert.Null(await reader.ExistsAsync("/own"));
            var read = await reader.GetDataAsync("/data");
            Assert.Equal("1"u8.ToArray(), read.Data.ToArray());
            await Eventually.Is(async () => (await reader.GetDataAsync("/data")).Source.Age < TimeSpan.FromSeconds(10), "answers to state their age");
        }

        await using var client = await GrainKeeperClient.ConnectAsync(first.ClientOptions with { Servers = ConnectString.Parse($"{eu},{us}"), SessionTimeout = TimeSpan.FromSeconds(40), AttemptTimeout = TimeSpan.FromSeconds(60) });
        await client.CreateAsync("/lock", mode: CreateMode.Ephemeral);
        Assert.StartsWith($"{eu} → {us}: ", await SucceedAsync(first, "status"), StringComparison.Ordinal);
        Assert.Equal(1, (await RunAsync(second, "follow", "localhost:1")).Code);
        await IsRefusedAsync(first, "is the active ensemble of this pair", "follow", us);
        await Eventually.Is(async () => JsonNode.Parse(await SucceedAsync(first, "status", "-o", "json"))!["delayMs"]!.GetValue<long>() >= 0, "the active ensemble to show the delay");

        await client.SetDataAsync("/data", "2"u8.ToArray());
        await SwitchAsync(second, eu, us);
        await client.SetDataAsync("/data", "3"u8.ToArray(), version: 1);
        await SwitchAsync(second, us, eu);
        await client.SetDataAsync("/data", "4"u8.ToArray(), version: 2);

        Assert.Equal(1, (await RunAsync(second, "promote", "--stopped", eu)).Code);
        await Eventually.Is(async () => (await RunAsync(second, "status")).Output.Contains("behind", StringComparison.Ordinal), "the standby to follow again");
        await using (var reader = await GrainKeeperClient.ConnectAsync(
            second.ClientOptions with { ReadConsistency = ReadConsistency.Eventual }))
        {
            await Eventually.Is(async () => await reader.GetTextAsync("/data") == "4", "the copy of the last write");
        }

        await first.StopAsync();
        Assert.Contains("has every write acknowledged before", await SucceedAsync(second, "promote", "--stopped", eu), StringComparison.Ordinal);

        // After ten seconds without processor time, the promoted ensemble would need the permission of the stopped one.
        await SucceedAsync(second, "detach", "--yes", "--timeout", "2s");
        await client.SetDataAsync("/data", "5"u8.ToArray(), version: 3);
        Assert.NotNull(await client.ExistsAsync("/lock"));
        Assert.Contains("no pair", await SucceedAsync(second, "status"), StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Standby_receives_a_transaction_above_the_memory_for_clients()
    {
        await using var first = await TestSilo.StartForPairAsync(
            c => c with { Clients = c.Clients with { Memory = 8 << 20 } });
        await using var second = await TestSilo.StartForPairAsync();
        await SucceedAsync(second, "follow", $"localhost:{first.GatewayPort}");
        await using var client = await GrainKeeperClient.ConnectAsync(first.ClientOptions);

        // Each child inherits an ACL of 1 MB that can hardly be compressed.
        var acls = Enumerable.Range(0, 20).Select(_ => LargeAcl.Create(1_000_000)).ToArray();
        foreach (var (index, acl) in acls.Index())
        {
            await client.CreateAsync($"/{index}", acl: acl);
        }

        var created = await client.TryMultiAsync(
            [.. acls.Select((_, n) => new TreeOperation.Create($"/{n}/child", default, Acl: AclList.Inherited))]);

        Assert.True(created.Succeeded);
        await using var reader = await GrainKeeperClient.ConnectAsync(
            second.ClientOptions with { ReadConsistency = ReadConsistency.Eventual });
        await Eventually.Is(async () => await reader.ExistsAsync("/19/child") is not null, "the copy of the multi");
        Assert.Equal(acls[19], (await reader.GetAclAsync("/19/child")).Acl);
        Assert.Equal(0, first.Services.GetRequiredService<ClientMemoryLimiter>().Closed);
    }

    [Fact]
    public async Task Switch_moves_all_trees_to_the_standby()
    {
        var starting = new[] { TestSilo.StartForPairAsync(), TestSilo.StartForPairAsync() };
        await using var first = await starting[0];
        await using var second = await starting[1];
        var (eu, us) = ($"localhost:{first.GatewayPort}", $"localhost:{second.GatewayPort}");
        Assert.Equal(0, (await Gk.RunAsync(first, ["--auth", TestSilo.Administrator, "trees", "create", "t"])).Code);
        await using (var before = await GrainKeeperClient.ConnectAsync(first.ClientOptions with { Tree = "t" }))
        {
            await before.CreateAsync("/data", "1"u8.ToArray());
        }

        await SucceedAsync(second, "follow", eu, "--replace", "--yes");
        await SwitchAsync(second, eu, us);

        await using var after = await GrainKeeperClient.ConnectAsync(second.ClientOptions with { Tree = "t" });
        Assert.Equal("1"u8.ToArray(), (await after.GetDataAsync("/data")).Data.ToArray());
        Assert.Equal(1, (await after.SetDataAsync("/data", "2"u8.ToArray())).Version);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Restore_into_a_pair_raises_the_tokens_which_a_switch_and_a_promotion_continue()
    {
        var starting = new[] { TestSilo.StartForPairAsync(), TestSilo.StartForPairAsync() };
        await using var first = await starting[0];
        await using var second = await starting[1];
        var (eu, us) = ($"localhost:{first.GatewayPort}", $"localhost:{second.GatewayPort}");
        string[] options = ["--auth", TestSilo.Administrator, "--timeout", "60"];
        await Gk.RunAsync(first, ["trees", "create", "t", .. options]);
        var (_, backup, _) = await Gk.RunAsync(first, ["backup", "-", .. options]);
        await SucceedAsync(second, "follow", eu, "--replace", "--yes");
        var tokens = new Dictionary<string, long> { ["root"] = 3_000_000L << 32, ["t"] = 3_000_000L << 32 };

        var (code, _, error) = await Gk.RunAsync(
            first, ["restore", "-", "--yes", "--above", $"0x{tokens["t"]:x}", .. options], backup);
        Assert.Equal((0, string.Empty), (code, error));
        await AssertTokensIncreaseAsync(first);
        await SwitchAsync(second, eu, us);
        await AssertTokensIncreaseAsync(second);
        await Eventually.Is(
            async () => (await RunAsync(first, "status")).Output.Contains("behind", StringComparison.Ordinal),
            "the standby to follow");
        await second.StopAsync();
        await SucceedAsync(first, "promote", "--stopped", us);
        await AssertTokensIncreaseAsync(first);

        async Task AssertTokensIncreaseAsync(TestSilo silo)
        {
            foreach (var (tree, before) in tokens.ToList())
            {
                await using var client = await GrainKeeperClient.ConnectAsync(silo.ClientOptions with { Tree = tree });
                tokens[tree] = (await client.SetDataAsync("/", "x")).Mzxid;
                Assert.True(tokens[tree] >> 32 > before >> 32, $"{tree}: {tokens[tree]:x} after {before:x}");
            }
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Detach_ends_the_pair_in_both_ensembles_and_opens_the_standby_only_on_request()
    {
        var starting = new[] { TestSilo.StartForPairAsync(), TestSilo.StartForPairAsync() };
        await using var first = await starting[0];
        await using var second = await starting[1];
        var eu = $"localhost:{first.GatewayPort}";
        var both = first.ClientOptions with { Servers = ConnectString.Parse($"localhost:{second.GatewayPort},{eu}") };
        await SucceedAsync(second, "follow", eu);
        await Eventually.Is(
            async () => await Gk.RunAsync(second, ["--auth", TestSilo.Administrator, "tx", "list"]) is (_, _, var error)
                && error.Contains("is a standby", StringComparison.Ordinal)
                && !error.Contains("quorum", StringComparison.Ordinal),
            "the standby to list transactions");

        foreach (var (at, options) in new (TestSilo, string[])[] { (second, ["--closed"]), (first, []) })
        {
            await SucceedAsync(at, ["detach", "--yes", .. options]);
            Assert.Contains("no pair", await SucceedAsync(first, "status"), StringComparison.Ordinal);
            Assert.Contains("is detached", await SucceedAsync(second, "status"), StringComparison.Ordinal);
            await IsRefusedAsync(second, "no pair", "promote", "--stopped", eu);
            await Assert.ThrowsAsync<ConnectionLossException>(() => GrainKeeperClient.ConnectAsync(
                second.ClientOptions with
                {
                    ReadConsistency = ReadConsistency.Eventual,
                    AttemptTimeout = TimeSpan.FromMilliseconds(300),
                    ConnectTimeout = TimeSpan.FromMilliseconds(300),
                }));
            await using var client = await GrainKeeperClient.ConnectAsync(both);
            await client.CreateAsync($"/{options.Length}");
            await SucceedAsync(second, "follow", eu, "--replace", "--yes");
        }

        Assert.Contains("name only one", await SucceedAsync(second, "detach", "--yes"), StringComparison.Ordinal);
        await using var reader = await GrainKeeperClient.ConnectAsync(second.ClientOptions);
        Assert.NotNull(await reader.ExistsAsync("/0"));
        Assert.NotNull(await reader.ExistsAsync("/1"));
        Assert.Contains("no pair", await SucceedAsync(first, "status"), StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Commands_that_name_both_ensembles_address_the_active_one()
    {
        var starting = new[] { TestSilo.StartForPairAsync(), TestSilo.StartForPairAsync() };
        await using var first = await starting[0];
        await using var second = await starting[1];
        var (eu, us) = ($"localhost:{first.GatewayPort}", $"localhost:{second.GatewayPort}");
        await SucceedAsync(second, "follow", eu);
        var both = first.ClientOptions with { Servers = ConnectString.Parse($"{us},{eu}") };
        await Eventually.Is(
            async () => (await ActiveEnsemble.FindAsync(both, CancellationToken.None)).Servers?.ToString() == eu,
            "the active ensemble to be found");

        // A server without processor time can miss the search. A random choice rarely hits 12 times in a row.
        string[] options = ["--server", $"{us},{eu}", "--cluster", both.ClusterId, "--auth", TestSilo.Administrator];
        var (hits, error) = (0, string.Empty);
        await Eventually.Is(
            async () =>
            {
                (_, var output, error) = await Gk.RunAsync([.. options, "tx", "list"]);
                hits = output.Length > 0 && !error.Contains("standby", StringComparison.Ordinal) ? hits + 1 : 0;
                return hits == 12;
            },
            () => error);

        options[1] = $"{us},127.0.0.1:{second.GatewayPort}";
        await Eventually.Is(
            async () =>
            {
                (var code, _, error) = await Gk.RunAsync([.. options, "status"]);
                return code == 0 && error.Contains("only a standby answers", StringComparison.Ordinal);
            },
            () => error);

        options[1] = $"{us},127.0.0.1:{LoopbackPorts.TakeRange(1)}";
        await Eventually.Is(
            async () =>
            {
                (var code, _, error) = await Gk.RunAsync([.. options, "status"]);
                return code == 1 && error.Contains("the active ensemble cannot be reached", StringComparison.Ordinal);
            },
            () => error);

        await second.StopAsync();
        await first.StopAsync();
        await first.StartAsync(isStandby: true);
        options[1] = eu;
        await Eventually.Is(
            async () =>
            {
                (var code, _, error) = await Gk.RunAsync([.. options, "status"]);
                return code == 1 && error.Contains("root waits until the standby permits", StringComparison.Ordinal);
            },
            () => error);
    }

    [Theory]
    [InlineData("root")]
    [InlineData("kept")]
    [Trait("Tier", "Full")]
    public async Task Standby_continues_after_a_transaction_with_a_tree_that_was_deleted_before_it_was_copied(string home)
    {
        var starting = new[] { TestSilo.StartForPairAsync(), TestSilo.StartForPairAsync() };
        await using var first = await starting[0];
        await using var second = await starting[1];
        await using var client = await GrainKeeperClient.ConnectAsync(first.ClientOptions);
        await client.AddAuthAsync("digest", "super:password"u8.ToArray());
        var trees = new TreeDirectory(client);
        await trees.CreateAsync("kept");
        await trees.CreateAsync("gone");
        await SucceedAsync(second, "follow", $"localhost:{first.GatewayPort}");
        await second.StopAsync();

        var transaction = await client.Transactions.BeginAsync(new TransactionSettings { Home = home });
        Assert.IsType<TransactionOutcome.Committed>(await transaction
            .Tree(home, new TreeOperation.Create("/a", default))
            .Tree("gone", new TreeOperation.Create("/a", default)).TryCommitAsync());
        await Eventually.Is(async () => (await client.Transactions.ListAsync()).Transactions.All(t => t.IsFinished), "the transaction to finish");
        await trees.DeleteAsync("gone");
        await second.StartAsync(isStandby: true);

        await using var reader = await GrainKeeperClient.ConnectAsync(second.ClientOptions with { Tree = home, ReadConsistency = ReadConsistency.Eventual });
        await Eventually.Is(async () => await reader.ExistsAsync("/a") is not null, "the copy of the transaction");
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public async Task Restarted_standby_needs_consent_only_if_its_trees_had_not_caught_up_with_a_full_copy(bool isCut)
    {
        var starting = new[] { TestSilo.StartForPairAsync(), TestSilo.StartForPairAsync() };
        await using var first = await starting[0];
        await using var second = await starting[1];
        var (eu, mark) = ($"localhost:{first.GatewayPort}", Path.Combine(second.DataDirectory, "standby-copy"));
        Assert.Equal(0, (await Gk.RunAsync(first, ["--auth", TestSilo.Administrator, "trees", "create", "t"])).Code);
        var removed = new TaskCompletionSource();
        using var watcher = new FileSystemWatcher(second.DataDirectory, "standby-copy");
        watcher.Deleted += (_, _) => removed.TrySetResult();
        watcher.EnableRaisingEvents = true;
        await SucceedAsync(second, "follow", eu);
        await Eventually.Is(() => removed.Task.IsCompleted && !File.Exists(mark), "the mark to be set and removed");
        await second.StopAsync();
        await first.StopAsync();
        if (isCut)
        {
            await File.WriteAllTextAsync(mark, string.Empty);
        }

        await second.StartAsync(isStandby: true);

        string[] promote = ["promote", "--stopped", eu, "--timeout", "2s"];
        if (isCut)
        {
            await IsRefusedAsync(second, "add --accept-mixed-trees", promote);
            promote = [.. promote, "--accept-mixed-trees"];
        }

        await SucceedAsync(second, promote);
        await Eventually.Is(() => !File.Exists(mark), "a serving ensemble to have no mark");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Follow_changes_nothing_until_all_servers_answer_and_would_refuse_clients_with_empty_disks()
    {
        await using var first = await TestSilo.StartNewAsync();
        await using var second = await TestSilo.StartNewAsync(change: TestSilo.ForPair);
        var eu = $"localhost:{first.GatewayPort}";

        await IsRefusedAsync(
            second,
            $": server 1 of {eu} has neither key; server 2 of {eu} does not answer. All servers of both ensembles must "
            + "run with explicitFounding=true or standby.required=true",
            "follow",
            eu);

        Assert.Contains("no pair", await SucceedAsync(first, "status"), StringComparison.Ordinal);
        var (code, output, _) = await Gk.RunAsync(second, ["--auth", TestSilo.Administrator, "init"]);
        Assert.Equal((0, true), (code, output.Contains("is founded", StringComparison.Ordinal)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Standby_needs_one_of_the_keys_to_join_a_pair_but_not_to_stay_in_it()
    {
        await using var first = await TestSilo.StartForPairAsync();
        await using var second = await TestSilo.StartNewAsync(change: c => c with { Servers = [c.SelfEntry] });
        var (eu, us) = ($"localhost:{first.GatewayPort}", $"localhost:{second.GatewayPort}");
        await IsRefusedAsync(second, $": server 1 of {us} has neither key. ", "follow", eu, "--replace", "--yes");
        Assert.Contains("no pair", await SucceedAsync(first, "status"), StringComparison.Ordinal);

        foreach (var isRequired in new[] { true, false })
        {
            await second.StopAsync();
            second.Configure(c => c with { Replica = c.Replica with { RequiresPair = isRequired } });
            await second.StartAsync(isStandby: true);
            Assert.StartsWith($"{us} follows", await SucceedAsync(second, "follow", eu), StringComparison.Ordinal);
        }

        await SucceedAsync(first, "detach", "--yes");
        await IsRefusedAsync(second, $": server 1 of {us} has neither key. ", "follow", eu, "--replace", "--yes");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Pair_changes_to_TLS_only_when_it_is_formed_again()
    {
        using var files = new TemporaryDirectory();
        await Gk.RunAsync(["certs", "init", "--dir", files.Path, "--servers", "localhost"]);
        var trust = files.Below("ca.pem");
        var tls = new ClientTlsOptions(files.Below("localhost.pem"), null, trust, null, ClientCertificateRule.None);
        await using var first = await TestSilo.StartForPairAsync(tls: tls);
        await using var second = await TestSilo.StartForPairAsync(tls: tls);
        var eu = $"localhost:{first.GatewayPort}";
        await SucceedAsync(second, "follow", eu, "--replace", "--yes");

        await IsRefusedAsync(second, "was formed without TLS", "follow", eu, "--tls-trust", trust);

        await SucceedAsync(second, "detach", "--closed", "--yes");
        await SucceedAsync(second, "follow", eu, "--tls-trust", trust, "--replace", "--yes");
        await SucceedAsync(second, "follow", eu, "--tls-trust", trust);
    }

    [Fact]
    public void Server_that_reports_no_settings_cannot_join_a_pair() => Assert.Equal(
        "lacks explicitFounding, and must be upgraded to report standby.required",
        EmptyRegionCheck.FindProblem(new() { Tree = "root", Server = 1 }));

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Follow_founds_empty_servers_which_serve_only_the_copied_data()
    {
        await using var first = await TestSilo.StartForPairAsync();
        await using var second = await TestSilo.StartNewAsync(change: TestSilo.ForPair);
        await Gk.RunAsync(first, ["--auth", TestSilo.Administrator, "trees", "create", "t"]);
        await Gk.RunAsync(first, ["--tree", "t", "create", "/data", "copied", "--timeout", "60"]);
        var early = Gk.RunAsync(second, ["--auth", TestSilo.Administrator, "trees", "create", "t", "--timeout", "200"]);

        await SucceedAsync(second, "follow", $"localhost:{first.GatewayPort}");
        await SucceedAsync(second, "detach", "--yes");

        Assert.Equal(1, (await early).Code);
        var read = await Gk.RunAsync(second, ["--tree", "t", "get", "/data", "--timeout", "60"]);
        Assert.Equal("copied\n", read.Output);
        Assert.Equal(0, (await Gk.RunAsync(second, ["--tree", "t", "create", "/own", "--timeout", "60"])).Code);
    }

    [Fact]
    [Trait("Tier", "Full")]
    [Trait("Depth", "Long")]
    public async Task Tree_that_gets_a_copy_during_the_promotion_waits_for_the_consent()
    {
        await using var first = await TestSilo.StartForPairAsync();
        await using var second = await TestSilo.StartForPairAsync();
        var eu = $"localhost:{first.GatewayPort}";
        await Gk.RunAsync(first, ["--auth", TestSilo.Administrator, "trees", "create", "t"]);
        await SucceedAsync(second, "follow", eu);
        await first.StopAsync();
        var trees = second.Services.GetRequiredService<TreeHosts>();
        var (root, tree) = (trees.Find("root")!.Replica!, trees.Find("t")!.Replica!);
        using var marked = new ManualResetEventSlim();
        var paused = Task.Run(() => tree.InspectAsync(_ => marked.Wait(60_000) ? tree : null));
        StandbyCommand[] commands =
        [
            new StandbyCommand.GiveTicket(9), new StandbyCommand.CheckTrees(9), new StandbyCommand.Promote(9, 2, true),
        ];
        foreach (var command in commands)
        {
            Assert.Null(await root.Standby.CommandAsync(command, TimeSpan.FromMinutes(1)));
        }

        await Eventually.Is(() => root.Latest is { Status.Serving: true }, "the promotion of root");
        trees.Standby.ChangeMark(mark => mark.OnOvertaken(MonotonicClock.Milliseconds));
        marked.Set();
        await paused;

        await IsRefusedAsync(second, "run 'gk standby promote --accept-mixed-trees'", "promote", "--stopped", eu);
        await IsRefusedAsync(second, "--accept-mixed-trees", "detach", "--yes", "--timeout", "2");
        Assert.False(tree.Latest!.Status.Serving);
        await SucceedAsync(second, "promote", "--accept-mixed-trees");
        await Eventually.Is(() => tree.Latest!.Status.Serving && !trees.Standby.State.HasCopyMark, "the tree to serve");
    }

    [Theory]
    [InlineData(-5, "0.0")]
    [InlineData(40, "0.1")]
    [InlineData(300, "0.3")]
    [InlineData(349, "0.4")]
    public void Stated_loss_is_never_less_than_the_measured_one(long milliseconds, string stated) => Assert.Equal(stated, StandbyCommands.FormatBound(milliseconds));

    /// <summary>Switches from one ensemble to the other. On a machine without processor time a switch exceeds its limits, and changes nothing: then it is repeated.</summary>
    private static Task SwitchAsync(TestSilo silo, string from, string to) => Eventually.Is(
        async () => (await RunAsync(silo, "switch", "--yes")).Output.StartsWith($"{from} refuses writes; {to} has everything up to 0x", StringComparison.Ordinal)
            || (await RunAsync(silo, "status")).Output.StartsWith($"{to} → {from}: ", StringComparison.Ordinal),
        $"{to} to become active");

    /// <summary>Repeats a command until it succeeds, for the same reason.</summary>
    /// <returns>Its output.</returns>
    private static async Task<string> SucceedAsync(TestSilo silo, params string[] command)
    {
        var result = await RunAsync(silo, command);
        await Eventually.Is(async () => result.Code == 0 || (result = await RunAsync(silo, command)).Code == 0, () => result.Error);
        return result.Output;
    }

    /// <summary>Repeats a command until the error states the expected reason.</summary>
    private static async Task IsRefusedAsync(TestSilo silo, string reason, params string[] command)
    {
        var result = await RunAsync(silo, command);
        await Eventually.Is(async () => result.Error.Contains(reason, StringComparison.Ordinal) || (result = await RunAsync(silo, command)).Error.Contains(reason, StringComparison.Ordinal), () => result.Error);
        Assert.NotEqual(0, result.Code);
    }

    private static Task<(int Code, string Output, string Error)> RunAsync(TestSilo silo, params string[] args) => Gk.RunAsync(silo, ["--auth", TestSilo.Administrator, "standby", .. args]);
}
