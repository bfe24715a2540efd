using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using GrainKeeper.Core.Replica.Reports;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests that the administrator learns of open nodes, full quotas, and the transactions of teams.</summary>
[Trait("Tier", "Full")]
[Collection(StandbyTests.SourceCredentials)]
public sealed class ProductionCheckTests : IAsyncLifetime
{
    private const string Id = "00000000-0000-0000-0000-000000000001";

    private readonly int _adminPort = LoopbackPorts.Take();
    private TestSilo _silo = null!;

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync() => await (_silo?.DisposeAsync() ?? default);

    [Fact]
    public async Task Check_names_the_tops_of_unprotected_subtrees_in_all_trees()
    {
        await StartAsync();
        await RunAsync(
            "trees create other", "setAcl / world:anyone:r -R --yes", "create /teams x world:anyone:r",
            "create /teams/a x x509:CN=a:cdrwa", "create /teams/b x x509:CN=b:cdrwa", "setquota /teams -N 100",
            "setquota /teams/a -B 100",
            "setquota /teams/b -b 100", "create -p /teams/a/open/below --default-acl world:anyone:cdrwa",
            "create /teams/a/read x world:anyone:r", "create /teams/a/any x ip:0.0.0.0/0:w", "ls / --tree other");
        var findings = JsonNode.Parse(await RunAsync("check -o json"))!["findings"]!.AsArray()
            .Select(f => $"{f!["item"]} {f["where"]}").ToList();
        Assert.Matches("'gk --tree other setAcl / ", await RunAsync("check --tree other"));
        Assert.Contains("founding server 1", findings);
        Assert.Equal(
            [
                "open-nodes tree root: /teams/a/open, /teams/a/any", "exposed-nodes tree root: /teams/a/read",
                "no-quota tree root: /teams/b", "open-nodes tree other: /", "open-system-nodes tree other: /zookeeper",
            ],
            findings.Where(f => f.Contains(" tree ", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task Without_an_administrator_the_owner_of_the_root_checks_and_sees_no_hidden_names()
    {
        _silo = await TestSilo.StartNewAsync(change: c => c with { Replica = c.Replica with { SuperDigest = null } });
        await RunAsync("create /team x auth::cdrwa", "create /team/private x world:anyone:cdrwa");
        var (code, output, error) = await Gk.RunAsync(_silo, ["check"]);
        Assert.Matches(@"(?s)administrator \(server 1\).*\(tree root: / and 1 more\).*is incomplete", output);
        Assert.Matches("^1 gk: warning: server 2 was not checked", $"{code} {error}");

        await RunAsync("setAcl / auth::cdrwa");
        Assert.Matches(@"^\(1, , gk: server 1 has no administrator", $"{await Gk.RunAsync(_silo, ["check"])}");
    }

    [Fact]
    public async Task Nearly_full_quota_shows_in_status_and_metrics_until_it_is_raised()
    {
        await StartAsync();
        await RunAsync("create /private 123456789", "setquota /private --bytes-hard 10");
        await ShowsAsync("metrics", @"quota_used\S* 0\.9");
        await ShowsAsync("readyz", "warning: a quota of tree root is nearly full");
        Assert.Matches("a quota of tree root", (await Gk.RunAsync(_silo, ["status"])).Error);
        Assert.Matches(@"full-quota \(tree root: /private\)", await RunAsync("check"));

        await RunAsync("setquota /private --bytes-hard 100 --nodes 1");
        await ShowsAsync("readyz", "warning: a quota of tree root is full");
        await RunAsync("setquota /private --nodes 2");
        await ShowsAsync("metrics", @"quota_used\S* 0\.5");
        Assert.DoesNotMatch("quota", (await Gk.RunAsync(_silo, ["status"])).Error);
    }

    [Theory]
    [InlineData("root")]
    [InlineData("other")]
    public async Task Administrator_finds_and_aborts_a_transaction_below_a_chroot(string tree)
    {
        const string Record = """{"program":"p","host":"h","databases":[{"name":"stock","id":"1","xids":[]}]}""";
        await StartAsync();
        var path = $"/teams/shop/grainkeeper/transactions/{Id}";
        await RunAsync(
            "trees create other", $"-T {tree} create -p {path} {Record}", $"-T {tree} create {path}/owner",
            $"-T {tree} setAcl /teams x509:CN=shop:cdrwa");
        await ShowsAsync("metrics", $"enlisted_age_seconds.*tree=\"{tree}\"}} [1-9]");
        Assert.Matches($"(?s){Id}.*{tree}.*, chroot /teams/shop", await RunAsync("tx list -o json"));
        var (_, output, error) = await Gk.RunAsync(_silo, ["tx", "list"]);
        Assert.Matches("^no transactions in progress\ngk: warning: .* 1 of the chroots are not shown", output + error);
        Assert.Matches("it is still running", await RunAsync($"tx show {Id}"));
        Assert.Matches("aborted by hand", await RunAsync($"tx resolve {Id} abort --yes"));

        await RunAsync($"-T {tree} deleteall /teams --yes");
        await ShowsAsync("metrics", $"enlisted_age_seconds.*tree=\"{tree}\"}} 0");
        Assert.Equal("no transactions in progress\n", await RunAsync("tx list"));
    }

    [Fact]
    public async Task Pair_that_an_empty_region_could_split_warns_in_its_status()
    {
        _silo = await TestSilo.StartForPairAsync(c => c with { Clients = c.Clients with { AdminPort = _adminPort } });
        await using var active = await TestSilo.StartForPairAsync();
        await RunAsync($"standby follow localhost:{active.GatewayPort}");
        await _silo.StopAsync();
        _silo.Configure(
            c => c with { Replica = c.Replica with { Zab = c.Replica.Zab with { ExplicitFounding = false } } });
        await _silo.StartAsync(isStandby: true);
        await ShowsAsync("readyz", "warning: a region of this pair .*explicitFounding=true.*standby.required=true");
        Assert.Matches(@"standby \(server 1\).*\nwarning: standby-tls", await RunAsync("check"));
    }

    [Fact]
    public void Maximum_over_many_items_rises_at_once_and_falls_after_a_round()
    {
        var maximum = new RollingMaximum<int>(costOfStep: 2);
        var rounds = new Queue<int[]>([[1, 2, 9, 1, 1], [3, 3, 3], []]);
        Assert.Equal(
            [2, 9, 9, 9, 3, null],
            Enumerable.Range(0, 6).Select(_ => maximum.Step(rounds.Dequeue, item => (item, 1))).ToList());
    }

    private async Task StartAsync() => _silo = await TestSilo.StartNewAsync(change: c => c with
    {
        Servers = [c.Servers[0]],
        Clients = c.Clients with { AdminPort = _adminPort },
        Replica = c.Replica with { EnforceQuota = true },
    });

    private async Task ShowsAsync(string page, string pattern)
    {
        using var http = new HttpClient();
        await Eventually.Is(
            async () =>
            {
                using var answer = await http.GetAsync(new Uri($"http://127.0.0.1:{_adminPort}/{page}"));
                return Regex.IsMatch(await answer.Content.ReadAsStringAsync(), pattern);
            },
            pattern);
    }

    /// <summary>Runs commands as the administrator, and returns the last output.</summary>
    private async Task<string> RunAsync(params string[] commands)
    {
        (int Code, string Output, string) result = default;
        foreach (var command in commands)
        {
            // A list is repeated, because its short time limit can expire on a busy machine.
            string[] words = ["--auth", TestSilo.Administrator, "--timeout", "60", .. command.Split(' ')];
            await Eventually.Is(
                async () => (result = await Gk.RunAsync(_silo, words)).Code == 0
                    || words[4..] is not ["tx", "list", ..],
                () => $"{result}");
            Assert.True(result.Code == 0, $"{command}: {result}");
        }

        return result.Output!;
    }
}
