using System.Text.Json.Nodes;
using GrainKeeper.Client.Status;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Live;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Silo.Configuration;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace GrainKeeper.Console.Tests;

public sealed class StatusAndTopTests
{
    [Theory]
    [InlineData(0x100000005, 0x100000007, 2L)]
    [InlineData(0x100000009, 0x100000007, 0L)]
    [InlineData(0x100000005, 0x200000001, null)]
    public void Lag_is_computed_only_within_one_epoch(long mine, long leaders, long? lag) => Assert.Equal(lag, ServerRow.LagOf(Status(mine), Status(leaders)));

    [Fact]
    public void Lag_is_unknown_without_a_leader() => Assert.Null(ServerRow.LagOf(Status(1), null));

    [Fact]
    public void Response_to_srvr_is_parsed()
    {
        var answer = "Zookeeper version: 3.8\nLatency min/avg/max: 0/0.3415/27\nReceived: 1234\nSent: 1300\nConnections: 2\nMode: leader\n";
        Assert.Equal(new SrvrResponse(1234, 0.3415, 27), SrvrResponse.Parse(answer));
        Assert.Null(SrvrResponse.Parse("srvr is not executed because it is not in the whitelist.\n"));
        Assert.Null(SrvrResponse.Parse("Latency min/avg/max: 0/x/27\nReceived: 1234\n"));
    }

    [Fact]
    public void Status_table_fits_80_columns_and_headline_names_the_leader()
    {
        List<ServerReport> reports = [.. Enumerable.Range(1, 3).Select(i => Report(i, i == 2 ? ServerRole.Leading : ServerRole.Following))];
        var report = new EnsembleReport(1, ["root"], reports);
        var lines = Render(StatusText.Servers(ServerRow.Of(report), 80), 80);
        Assert.All(lines, l => Assert.InRange(l.Length, 0, 80));
        Assert.Contains(lines, l => l.Contains("0x123456789a", StringComparison.Ordinal) && l.Contains("zookeeper-1.example.org:3888", StringComparison.Ordinal));
        Assert.Equal("tree root: server 2 leads, 3 of 3 servers serve, epoch 18, 12 sessions", Markup.Remove(StatusText.Headline("root", reports)));
        Assert.Equal("tree root: no leader, 2 of 2 servers serve", Markup.Remove(StatusText.Headline("root", [reports[0], reports[2]])));
    }

    [Theory]
    [InlineData(ServerRole.Looking, ServerPhase.Election, "looking", "looking")]
    [InlineData(ServerRole.Stopped, ServerPhase.Election, "loading", "stopped")]
    [InlineData(ServerRole.Following, ServerPhase.Synchronization, "catching up", "following")]
    [InlineData(ServerRole.Leading, ServerPhase.Broadcast, "leading", "leading")]
    public void Status_table_names_the_state_and_JSON_keeps_the_role(
        ServerRole role, ServerPhase phase, string state, string roleInJson)
    {
        var report = Report(1, role);
        var rows = ServerRow.Of(
            new EnsembleReport(1, ["root"], [report with { Status = report.Status! with { Phase = phase } }]));
        Assert.Matches($@" 1 +{state} +0x", string.Concat(Render(StatusText.Servers(rows, 80), 80)));
        var json = JsonNode.Parse(ResultJson.Write(rows, OutputFormat.Json))![0]!;
        Assert.Equal((roleInJson, null), ((string?)json["role"], json["state"]));
    }

    [Fact]
    public void Status_and_top_explain_why_no_server_can_lead_without_the_present_leader()
    {
        var report = Report(1, ServerRole.Leading);
        var row = Assert.Single(ServerRow.Of(new EnsembleReport(1, ["root"], [report with { Status = report.Status! with { IsIrreplaceable = true } }])));
        Assert.StartsWith("if server 1 fails, no other server can lead tree root", row.LeadershipProblem, StringComparison.Ordinal);
        var table = TopTable.Make(new TopSample(DateTime.UnixEpoch, 1, true, [new TopRow(row, null, null, null, null, null)], null), 300);
        Assert.Contains(Render(table, 300), l => l.Contains("if server 1 fails", StringComparison.Ordinal));

        row = Assert.Single(ServerRow.Of(new EnsembleReport(1, ["root"], [report with { Status = report.Status! with { LeadershipObstacle = "its log is too old" } }])));
        Assert.Equal("server 1 cannot lead tree root: its log is too old", row.LeadershipProblem);
    }

    [Theory]
    [InlineData(ServerRole.Following, true, "^$")]
    [InlineData(ServerRole.Leading, false, "^gk: tree root has several leaders: servers 1 and 2. .*gk recover")]
    public async Task Status_fails_with_two_leaders(ServerRole second, bool isHealthy, string message)
    {
        await using var error = new StringWriter();
        var terminal = new Terminal(() => Stream.Null, Stream.Null, error, Interactive: false);
        var report = new EnsembleReport(1, ["root"], [Report(1, ServerRole.Leading), Report(2, second)]);
        Assert.Equal(isHealthy, await StatusCommand.DiagnoseAsync(terminal, report, pair: null));
        Assert.Matches(message, error.ToString());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Status_dashboard_and_readiness_report_the_same_problems()
    {
        using var files = new TemporaryDirectory();
        using var authority = new CertificateAuthority("CN=authority") { Remaining = TimeSpan.FromHours(1) };
        var (certificate, port) = (files.Below("server.pem"), LoopbackPorts.Take());
        await File.WriteAllTextAsync(certificate, authority.IssuePem("CN=localhost"));
        await using var silo = await TestSilo.StartNewAsync(
            tls: new ClientTlsOptions(certificate, null, null, null, ClientCertificateRule.None),
            change: c => c with { Clients = c.Clients with { AdminPort = port } });
        using var http = new HttpClient { BaseAddress = new Uri($"http://127.0.0.1:{port}") };
        var (status, dashboard) = (string.Empty, string.Empty);
        await Eventually.Is(
            async () =>
            {
                status = (await Gk.RunAsync(silo.Address("status", "-a"))).Error;
                dashboard = string.Concat(JsonNode.Parse(await http.GetStringAsync("api/ensemble"))!["findings"]!
                    .AsArray().Select(f => $"gk: warning: {f!["what"]} {f["remedy"]}\n"));
                return dashboard.Contains("expires", StringComparison.Ordinal)
                    && status.EndsWith(dashboard, StringComparison.OrdinalIgnoreCase);
            },
            () => $"{status}differs from\n{dashboard}");
        string[] reports = [status, dashboard, await http.GetStringAsync("readyz")];
        Assert.All(reports, text => Assert.Matches("he certificate CN=localhost .*expires", text));
    }

    [Fact]
    public void Status_shows_no_number_of_nodes_for_a_witness()
    {
        var (server, witness) = (Report(1, ServerRole.Leading), Report(2, ServerRole.Following));
        var rows = ServerRow.Of(new EnsembleReport(1, ["root"], [server, witness with { Status = witness.Status! with { IsWitness = true, Nodes = 5 } }]));
        Assert.Equal([("leading", "1234567"), ("witness", "-")], rows.Select(row => (row.Role, ServerRow.Text(row.Nodes))));
    }

    [Fact]
    public void Top_omits_columns_on_narrow_terminals_and_never_truncates_numbers()
    {
        var rows = ServerRow.Of(new EnsembleReport(1, ["root"], [Report(1, ServerRole.Leading)])).Select(r => new TopRow(r, 123456, 654321, 1.25, 99999, 12.5)).ToList();
        var sample = new TopSample(DateTime.UnixEpoch, 1, true, rows, null);
        foreach (var width in Enumerable.Range(40, 100))
        {
            var lines = Render(TopTable.Make(sample, width), width);
            Assert.Contains(lines, l => l.Contains("leading", StringComparison.Ordinal) && l.Contains(" 123456", StringComparison.Ordinal));
            Assert.All(lines, l => Assert.InRange(l.Length, 0, width));
        }

        Assert.Contains(Render(TopTable.Make(sample, 140), 140), l => l.Contains("answer ms", StringComparison.Ordinal));
        Assert.DoesNotContain(Render(TopTable.Make(sample, 80), 80), l => l.Contains("answer ms", StringComparison.Ordinal));
    }

    private static ServerReport Report(int id, ServerRole role) => new(
        new ServerDescription(id, false, $"zookeeper-{id}.example.org", 2888, 3888),
        "root",
        new ServerStatus { Tree = "root", Server = id, Role = role, Phase = ServerPhase.Broadcast, CurrentEpoch = 18, LastZxid = 0x123456789a, LastCommitted = 0x123456789a, Nodes = 1_234_567, Sessions = 12, Connections = 1_234 },
        null);

    private static string[] Render(IRenderable what, int width)
    {
        using var writer = new StringWriter { NewLine = "\n" };
        var console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(writer), Ansi = AnsiSupport.No });
        console.Profile.Width = width;
        console.Write(what);
        return writer.ToString().Split('\n');
    }

    private static ServerStatus Status(long committed) => new() { Tree = "root", Server = 1, LastCommitted = committed };
}
