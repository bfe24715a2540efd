using System.CommandLine;
using System.Text.Json;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts;

namespace GrainKeeper.Console.Inspection;

/// <summary><c>gk check</c>: asks the servers to evaluate the checklist for production.</summary>
internal static class ProductionCheckCommand
{
    internal static Command Make(CommandContext context)
    {
        var strict = new Option<bool>("--strict") { Description = "Also exit with 1 if there are findings" };
        var output = OutputFormat.Make();
        var command = new Command(
            "check",
            "Check whether the settings of all servers and the nodes of all trees are ready for production. "
            + "Needs the administrator. Exits with 1 if a server or tree cannot be checked")
        {
            strict, output,
        };
        command.SetAction(async (parsed, token) =>
        {
            var (findings, gaps) = await CheckAsync(context, parsed, token);
            if (OutputFormat.IsJson(parsed, output))
            {
                var report = new InspectionReport { Findings = [.. findings], Warnings = [.. gaps] };
                context.Terminal.Json(JsonSerializer.SerializeToNode(report, InspectionJson.Default.Report)!);
            }
            else
            {
                context.Terminal.Lines(findings.Select(f => f.ToString()).Append(
                    gaps is [] ? ProductionFinding.Summarize(findings.Count) : "The check is incomplete."));
            }

            await context.Terminal.WarnAsync(gaps);
            return gaps is [] && (findings is [] || !parsed.GetValue(strict)) ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    private static async Task<(List<ProductionFinding> Findings, List<string> Gaps)> CheckAsync(
        CommandContext context, ParseResult parsed, CancellationToken token)
    {
        await context.SelectActiveAsync(parsed, token);
        var client = InspectionCommands.ClientOf(context, parsed);
        var settings = await client.AskAsync(new(InspectionTopic.Settings), token, TreeName.Root);
        List<ProductionFinding> findings = [.. settings.Findings!];
        var gaps = settings.Silent!
            .Select(id => $"server {id} was not checked: start it").ToList();
        foreach (var tree in context.ExplicitTreeOf(parsed) is { } only ? [only] : settings.Trees!)
        {
            try
            {
                var nodes = await client.AskAsync(new(InspectionTopic.Protection), token, tree);
                findings.AddRange(nodes.Findings!);
                gaps.AddRange(nodes.Warnings ?? []);
            }
            catch (GrainKeeperException e)
            {
                gaps.Add($"tree {tree} was not checked: {e.Message}");
            }
        }

        return (findings, gaps);
    }
}
