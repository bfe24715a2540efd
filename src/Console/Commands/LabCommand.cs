using System.CommandLine;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Lab;
using GrainKeeper.Lab.Rendering;
using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Scenarios;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Console.Commands;

/// <summary>The commands of the laboratory. They need no ensemble: scenarios run the protocol implementations in virtual time.</summary>
internal static class LabCommand
{
    internal static Command Make(CommandContext context) => new("lab", "Simulate scenarios of leader election, atomic broadcast and atomic commit in virtual time; needs no server")
    {
        List(context),
        Show(context),
        Run(context),
    };

    private static Command List(CommandContext context)
    {
        var output = OutputFormat.Make();
        var command = new Command("list", "List the built-in scenarios, in the recommended order") { output };
        command.SetAction(parsed =>
        {
            if (OutputFormat.IsJson(parsed, output))
            {
                context.Terminal.Json(BuiltInScenarios.Names.Select(name => new { name, title = BuiltInScenarios.Load(name).Title }));
                return ExitCode.Ok;
            }

            foreach (var name in BuiltInScenarios.Names)
            {
                context.Terminal.Line($"{name,-18} {BuiltInScenarios.Load(name).Title}");
            }

            return ExitCode.Ok;
        });
        return command;
    }

    private static Command Show(CommandContext context)
    {
        var name = new Argument<string>("name") { Description = "The scenario's name" };
        var command = new Command("show", "Print the file of a built-in scenario, as a template for your own") { name };
        command.SetAction(parsed =>
        {
            var text = BuiltInScenarios.Text(parsed.GetValue(name)!)
                ?? throw new UsageException($"unknown scenario '{parsed.GetValue(name)}': 'gk lab list' lists the built-in scenarios");
            context.Terminal.Bytes(Encoding.UTF8.GetBytes(text));
            return ExitCode.Ok;
        });
        return command;
    }

    private static Command Run(CommandContext context)
    {
        var name = new Argument<string>("scenario") { Description = "A built-in scenario's name, or a scenario file" };
        var seed = new Option<long>("--seed") { Description = "Seed of the random delays of messages and disk writes; the same seed reproduces the same run", DefaultValueFactory = _ => 1, CustomParser = NumberParser.Between(long.MinValue, long.MaxValue) };
        var step = new Option<bool>("--step") { Description = "Wait for Enter after each step" };
        var html = new Option<string?>("--html") { Description = "Write the event log with a sequence diagram to this file, as one HTML page" };
        var svg = new Option<string?>("--svg") { Description = "Write the sequence diagram to this file, as one SVG image" };
        var output = OutputFormat.Make("text");
        var command = new Command("run", "Run a scenario and print its events. Exits with 1 unless all its expectations hold") { name, seed, step, html, svg, output };
        command.SetAction(async (parsed, token) =>
        {
            var scenarioTrace = await RunScenarioAsync(parsed.GetValue(name)!, parsed.GetValue(seed), token);
            if (parsed.GetValue(html) is { } file)
            {
                await File.WriteAllTextAsync(file, HtmlTraceRenderer.Render(scenarioTrace), token);
            }

            if (parsed.GetValue(svg) is { } picture)
            {
                await File.WriteAllTextAsync(picture, SvgTraceRenderer.Render(scenarioTrace), token);
            }

            await PrintAsync(context.Terminal, scenarioTrace, OutputFormat.IsJson(parsed, output), parsed.GetValue(step), token);
            return scenarioTrace.Holds ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    private static async Task<ScenarioTrace> RunScenarioAsync(string name, long seed, CancellationToken token)
    {
        try
        {
            var text = BuiltInScenarios.Text(name) ?? await ReadAsync(name, token);
            return ScenarioRunner.Run(ScenarioParser.Parse(Path.GetFileNameWithoutExtension(name), text), seed);
        }
        catch (Exception e) when (e is ScenarioException or TraceTooLongException)
        {
            throw new UsageException($"{name}: {e.Message}");
        }
        catch (Exception e) when (e is InvariantViolationException or PropertyViolatedException)
        {
            throw new IOException($"{name}, seed {seed}: a protocol invariant was violated. This is a bug; please report it with the scenario: {e.Message}", e);
        }
    }

    private static async Task<string> ReadAsync(string name, CancellationToken token)
    {
        var file = new FileInfo(name);
        if (!file.Exists)
        {
            throw new UsageException($"'{name}' is neither a built-in scenario ('gk lab list' lists them) nor a file");
        }

        // Reads one byte more than allowed to detect files that are too long; a device may never end.
        var bytes = new byte[Scenario.MaxBytes + 1];
        await using var saved = file.OpenRead();
        await using var stream = await TextTranscoder.AsUtf8Async(saved, token);
        var length = await stream.ReadAtLeastAsync(bytes, bytes.Length, throwOnEndOfStream: false, token);
        return length <= Scenario.MaxBytes
            ? Encoding.UTF8.GetString(bytes, 0, length).ReplaceLineEndings("\n")
            : throw new UsageException($"{name} has more than {Scenario.MaxBytes} bytes: split the scenario");
    }

    private static async Task PrintAsync(Terminal terminal, ScenarioTrace scenarioTrace, bool json, bool stepwise, CancellationToken token)
    {
        if (json)
        {
            terminal.Text(JsonTraceRenderer.Render(scenarioTrace));
            return;
        }

        using var input = new StreamReader(stepwise ? terminal.In() : Stream.Null);
        terminal.Text(TextTraceRenderer.Head(scenarioTrace));
        foreach (var step in TextTraceRenderer.Steps(scenarioTrace))
        {
            terminal.Styled(step, StyleOf);
            if (stepwise)
            {
                await terminal.Error.WriteAsync("-- Enter for the next step --");
                stepwise = await input.ReadLineAsync(token) is not null;
            }
        }

        terminal.Text("\n" + TextTraceRenderer.End(scenarioTrace).TrimEnd());
    }

    private static string StyleOf(string line) => line switch
    {
        ['▌', ..] => "bold",
        [' ', ' ', '✓', ..] => "green",
        [' ', ' ', '✗', ..] => "bold red",
        [' ', ' ', '>', ..] => "grey",
        _ when line.Contains("!! ", StringComparison.Ordinal) => "bold red",
        _ when line.Contains('✗', StringComparison.Ordinal) => "red",
        _ when line.Contains(" is ", StringComparison.Ordinal) && !line.Contains('→', StringComparison.Ordinal) => "yellow",
        _ => "default",
    };
}
