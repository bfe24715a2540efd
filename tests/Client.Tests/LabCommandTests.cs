using System.Text.Json;
using System.Xml.Linq;
using GrainKeeper.Console.Commands;
using GrainKeeper.Lab.Scenarios;

namespace GrainKeeper.Client.Tests;

public sealed class LabCommandTests : IDisposable
{
    private readonly TemporaryDirectory _folder = new();

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Lab_list_prints_scenarios_and_lab_show_prints_one_that_runs()
    {
        var (code, list, _) = await Gk.RunAsync(["lab", "list"]);
        Assert.Equal(ExitCode.Ok, code);
        Assert.Contains("five-servers       Five servers start one after another", list, StringComparison.Ordinal);

        var (shown, text, _) = await Gk.RunAsync(["lab", "show", "five-servers"]);
        Assert.Equal(ExitCode.Ok, shown);
        var file = _folder.Below("mine.lab");
        await File.WriteAllTextAsync(file, text);
        var (run, own, _) = await Gk.RunAsync(["lab", "run", file]);
        var (_, builtIn, _) = await Gk.RunAsync(["lab", "run", "five-servers"]);
        Assert.Equal(ExitCode.Ok, run);
        Assert.Equal(builtIn.Replace("[five-servers,", "[mine,", StringComparison.Ordinal), own);
    }

    [Fact]
    public async Task Lab_run_prints_the_trace_and_writes_an_HTML_page()
    {
        var page = _folder.Below("trace.html");
        var (code, text, error) = await Gk.RunAsync(["lab", "run", "2pc-commit", "--seed", "3", "--html", page]);
        Assert.Equal((ExitCode.Ok, ""), (code, error));
        Assert.Contains("coordinator → a b c: Prepare", text, StringComparison.Ordinal);
        Assert.EndsWith("of virtual time\n", text, StringComparison.Ordinal);
        Assert.Contains("seed 3", await File.ReadAllTextAsync(page), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Lab_run_writes_an_SVG_chart_with_title_and_messages()
    {
        var picture = _folder.Below("trace.svg");
        var (code, _, error) = await Gk.RunAsync(["lab", "run", "2pc-blocking", "--svg", picture]);
        Assert.Equal((ExitCode.Ok, ""), (code, error));
        var svg = XDocument.Load(picture).Root!;
        Assert.Equal(BuiltInScenarios.Load("2pc-blocking").Title, svg.Elements().First().Value);
        var texts = svg.Descendants(svg.Name.Namespace + "text").Select(t => t.Value).ToHashSet();
        Assert.Superset(new HashSet<string> { "coordinator", "Prepare" }, texts);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Lab_run_at_a_terminal_prints_trace_and_expectations()
    {
        var (code, text, _) = await Gk.RunAsync(["lab", "run", "2pc-commit"], interactive: true);
        Assert.Equal(ExitCode.Ok, code);
        Assert.Contains("coordinator → a b c: Prepare", text, StringComparison.Ordinal);
        Assert.Contains("expect caller t1 committed", text, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Lab_run_as_JSON_contains_result_and_events()
    {
        var (_, text, _) = await Gk.RunAsync(["lab", "run", "2pc-abort", "--output", "json"]);
        using var trace = JsonDocument.Parse(text);
        Assert.True(trace.RootElement.GetProperty("holds").GetBoolean());
        Assert.Contains(trace.RootElement.GetProperty("events").EnumerateArray(), e => e.GetProperty("event").GetString() == "sent" && e.GetProperty("label").GetString() == "Prepare");
    }

    [Fact]
    public async Task Lab_run_with_step_waits_for_Enter_until_the_input_ends()
    {
        var (_, whole, _) = await Gk.RunAsync(["lab", "run", "2pc-commit"]);
        var (code, text, error) = await Gk.RunAsync(["lab", "run", "2pc-commit", "--step"], "\n");
        Assert.Equal((ExitCode.Ok, whole), (code, text));
        Assert.Equal(2, error.Split("-- Enter").Length - 1);
    }

    [Fact]
    public async Task Lab_run_with_a_failed_expectation_returns_exit_code_1()
    {
        var file = await WriteAsync("title t\nservers 3\nstart 1\nexpect leader 1\n");
        var (code, text, _) = await Gk.RunAsync(["lab", "run", file]);
        Assert.Equal(ExitCode.Failed, code);
        Assert.Contains("✗ expect leader 1: no server leads (line 4)", text, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Invalid_lab_scenario_returns_exit_code_2_and_names_the_line()
    {
        var file = await WriteAsync("title t\nservers 3\nstart 4\n");
        var (code, text, error) = await Gk.RunAsync(["lab", "run", file]);
        Assert.Equal((ExitCode.Usage, ""), (code, text));
        Assert.Equal($"gk: {file}: line 3: '4' is not a process of this scenario: use one of 1, 2, 3\n", error);
    }

    [Fact]
    public async Task Lab_run_rejects_scenario_files_above_64_KiB()
    {
        var (code, _, error) = await Gk.RunAsync(["lab", "run", "/dev/zero"]);
        Assert.Equal(ExitCode.Usage, code);
        Assert.Contains("more than 65536 bytes: split the scenario", error, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("run", "nothing-of-this-name", "neither a built-in scenario")]
    [InlineData("show", "nothing-of-this-name", "'gk lab list' lists the built-in scenarios")]
    public async Task Unknown_lab_scenario_returns_exit_code_2(string verb, string name, string message)
    {
        var (code, _, error) = await Gk.RunAsync(["lab", verb, name]);
        Assert.Equal(ExitCode.Usage, code);
        Assert.Contains(message, error, StringComparison.Ordinal);
    }

    public void Dispose() => _folder.Dispose();

    private async Task<string> WriteAsync(string text)
    {
        var file = _folder.Below("scenario.lab");
        await File.WriteAllTextAsync(file, text);
        return file;
    }
}
