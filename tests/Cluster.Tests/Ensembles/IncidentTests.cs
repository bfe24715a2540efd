using System.Text.Json.Nodes;
using GrainKeeper.Client;
using GrainKeeper.Testing;
using Microsoft.Extensions.Logging;
using Xunit.Abstractions;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>The commands that an engineer uses during an incident.</summary>
[Trait("Tier", "Full")]
public sealed class IncidentTests(ITestOutputHelper output)
{
    private const string Administrator = "--auth digest:super:password";

    private GrainKeeperTestEnsemble _ensemble = null!;

    [Fact]
    public async Task One_command_names_each_culprit_among_100_harmless_clients()
    {
        using var log = new RecordingLoggerProvider();
        await using var ensemble = _ensemble = await GrainKeeperTestEnsemble.StartAsync(3, new()
        {
            ConfigureLogging = l => l.AddProvider(log), Patience = TimeSpan.FromMinutes(2),
        });
        await using (var incidents = new StagedIncidents(OptionsOf))
        {
            await incidents.StageAsync();
            await FindCulpritsAsync();
            await incidents.StageCycleAsync("ann", "[red]\e[2J\nbob");
            Assert.Contains("  ann waits for /shop/locks/b, held by [red]?[2J?bob", await LinesAsync("locks -n 3"));

            var id = (string)(await JsonAsync("sessions --filter digest:bill"))["sessions"]!.AsArray().Single()!["id"]!;
            Assert.Contains("/shop/locks/invoices  (3 waiters)", await LinesAsync($"sessions show {id}"));
            Assert.Equal(2, (await RunAsync($"{Administrator} sessions end {id}")).Code);
            Assert.Matches("only the administrator", (await RunAsync($"sessions end {id} --yes")).Error);
            Assert.False(incidents.Held.Lost.IsCancellationRequested);

            var ending = LinesAsync($"{Administrator} sessions end {id} --yes");
            await incidents.Next.WaitAsync(TimeSpan.FromMinutes(1));
            Assert.True(incidents.Held.Lost.IsCancellationRequested);
            Assert.Matches("of 'billing@.*' has ended", (await ending)[0]);
            Assert.True(log.Contains($"operation=endSession\ttarget=root/{id}\tresult=success"), log.ToString());
        }

        // The server of the author is lost, and the others have only their files.
        const int ServerOfDeploy = 3;
        await Task.WhenAll(ensemble.Ids.Select(ensemble.KillAsync));
        await ensemble.RestartAsync(1);
        await ensemble.RestartAsync(2);
        await ensemble.WaitForLeaderAsync();
        var (_, history, warning) = await RunAsync("history /shop/limit");
        Assert.Matches("'100' +'0' +deploy@.* digest:ci", history);
        Assert.Contains($"server {ServerOfDeploy} did not answer", warning, StringComparison.Ordinal);
        Assert.Equal("[3]", (await JsonAsync("top --by load"))["silent"]!.ToJsonString());
    }

    private async Task FindCulpritsAsync()
    {
        var host = Environment.MachineName;
        var top = (await LinesAsync("top --once -i 0.2"))
            .SkipWhile(l => !l.Contains("(claimed)", StringComparison.Ordinal));
        Assert.Matches($"poller@{host} .* /shop/prices", top.ElementAt(1));
        var reads = (await JsonAsync("top --by reads -n 1"))["traffic"]!["paths"]![0]!;
        Assert.Equal("/shop/prices", (string)reads["path"]!);
        Assert.InRange((double)reads["reads"]!, 0.7 * StagedIncidents.Polls, 1.3 * StagedIncidents.Polls);
        Assert.Matches(@"uploader@.* /shop/cache/images/\*", (await LinesAsync("top --by bytes"))[3]);

        var locks = await LinesAsync("locks");
        Assert.Equal("/shop/locks/invoices  (3 waiters)", locks[1]);
        Assert.Matches(
            $@"holds +\d+ m?s +billing@{host} +{Environment.ProcessId} +127\S+ +digest:billing +0x", locks[2]);
        Assert.All([0, 1, 2], i => Assert.Matches($"waits {i + 1} .* worker-{i}@", locks[3 + i]));

        var author = (await JsonAsync("history /shop/limit"))["changes"]![1]!["client"]!;
        Assert.Equal(
            ("deploy", host, """["digest:ci"]"""),
            ((string)author["claimed"]!["application"]!, (string)author["claimed"]!["host"]!,
                author["identities"]!.ToJsonString()));

        Assert.Matches("8.0 MiB .* /shop +/shop/cache/images$", (await LinesAsync("du"))[1]);
        Assert.Matches("/shop/locks$", (await LinesAsync("du /shop --by nodes"))[1]);
        Assert.Equal(
            "97 more sessions: use --filter, or raise --most", (await LinesAsync("sessions -f worker -n 3"))[^1]);
        var worker = (await JsonAsync("sessions -f worker-42"))["sessions"]![0]!["id"];
        Assert.Equal("  /shop/prices", (await LinesAsync($"sessions show {worker}"))[^1]);
        Assert.Matches(@"leading .* \d+\.\d+\.\S+ +[\d.]+ .?i?B of \d", string.Join('\n', await LinesAsync("status")));
    }

    private GrainKeeperClientOptions OptionsOf(int server) =>
        new() { Servers = ConnectString.Parse($"127.0.0.1:{_ensemble.PortOf(server)}") };

    private async Task<JsonNode> JsonAsync(string command) =>
        JsonNode.Parse(string.Join('\n', await LinesAsync(command + " -o json")))!;

    private async Task<string[]> LinesAsync(string command)
    {
        var (code, text, error) = await RunAsync(command);
        Assert.True(code == 0, error);
        return text.TrimEnd().Split('\n');
    }

    private async Task<(int Code, string Output, string Error)> RunAsync(string command)
    {
        var result = await Gk.RunAsync(["--server", _ensemble.ConnectString, .. command.Split(' ')]);
        output.WriteLine($"$ gk {command}\n{result.Output}{result.Error}");
        return result;
    }
}
