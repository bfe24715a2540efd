using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.Transfer;

/// <summary>The command that creates the nodes of an export.</summary>
/// <remarks>
/// Times to live restart, and all quotas limit an import. Replacing a node changes neither its kind nor its time to
/// live. The option --persistent turns containers and TTL nodes into persistent nodes.
/// </remarks>
internal static class ImportCommand
{
    internal static Command Make(CommandContext context)
    {
        var file = new Argument<string>("file") { Description = "The export; - for standard input" };
        var to = new Option<string?>("--to", "-t") { Description = "The path of the imported subtree's root, whose parent must exist. Default: the path from which it was exported" };
        var existing = new Option<string>("--existing", "-e")
        {
            Description = "How to treat existing nodes: check (continue if the data is equal, otherwise stop), keep "
                + "(leave them unchanged) or replace (use the file's data, and its ACL if it names one)",
            DefaultValueFactory = _ => "check",
        };
        existing.AcceptOnlyFromAmong("check", "keep", "replace");
        var persistent = new Option<bool>("--persistent", "-p") { Description = "Create containers and nodes with a time to live as persistent nodes" };
        var yes = Confirmation.Option();
        var output = OutputFormat.Make();
        var command = new Command("import", "Create the nodes of an export. An interrupted import continues when it is run again") { file, to, existing, persistent, yes, output };
        command.Add(DefaultAclOption.Make());
        command.SetAction(async (parsed, token) =>
        {
            var name = parsed.GetValue(file)!;
            if (parsed.GetValue(existing) == "replace"
                && !await Confirmation.AskIfPossibleAsync(context.Terminal, parsed.GetValue(yes), $"this replaces the data and ACLs of existing nodes with those of {name}", token))
            {
                return ExitCode.Failed;
            }

            await using var stream = name == "-" ? context.Terminal.In() : new FileStream(name, FileMode.Open, FileAccess.Read, FileShare.Read, bufferSize: 1, useAsync: true);
            var length = stream.CanSeek ? stream.Length : 0;
            return await context.WithClientAsync(
                parsed,
                client => RunAsync(
                    context,
                    parsed,
                    client,
                    new ImportArguments(
                        name,
                        stream,
                        length,
                        parsed.GetValue(to) is { } node ? context.Resolve(node) : null,
                        RuleOf(parsed.GetValue(existing)!),
                        parsed.GetValue(persistent),
                        OutputFormat.IsJson(parsed, output)),
                    token),
                token);
        });
        return command;
    }

    private static async Task<int> RunAsync(
        CommandContext context,
        ParseResult parsed,
        GrainKeeperClient client,
        ImportArguments importArguments,
        CancellationToken token)
    {
        await context.AdoptFrameLimitAsync(parsed, client, token);
        client.BeginRestore(exceedsQuotas: false);
        await using var text = await TextTranscoder.AsUtf8Async(importArguments.Stream, token);
        await using var lines = new BoundedLineReader(text, ExportReader.MaxLineLength);
        var reader = new ExportReader(lines);
        Importer? importer = null;
        try
        {
            var header = await reader.BeginAsync(token);
            importer = new Importer(client, reader, importArguments.To ?? header.From, importArguments.Existing, importArguments.IsPersistent);
            importer.DefaultAcl = DefaultAclOption.Of(parsed);
            await ConsoleProgressBar.ShowAsync(context.Terminal, $"import into {importArguments.To ?? header.From}", async progress =>
            {
                await importer.RunAsync(() => progress.Report(lines.Bytes, importArguments.Length), token);
                return 0;
            });
            await reader.RequireEndAsync(token);
        }
        catch (FormatException e)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: {importArguments.File}: {e.Message}");
            await PrintPartialResultAsync(context, importer, importArguments);
            return ExitCode.Failed;
        }
        catch
        {
            await PrintPartialResultAsync(context, importer, importArguments);
            throw;
        }

        await context.Terminal.WarnAsync(importer.Warnings);
        if (importArguments.IsJson)
        {
            context.Terminal.Json(new { file = importArguments.File, created = importer.Created, same = importer.Same, kept = importer.Kept, replaced = importer.Replaced });
        }
        else
        {
            context.Terminal.Line(Describe(importer));
        }

        return ExitCode.Ok;
    }

    private static ExistingNodes RuleOf(string word) => word switch
    {
        "keep" => ExistingNodes.Keep,
        "replace" => ExistingNodes.Replace,
        _ => ExistingNodes.SkipSame,
    };

    private static async Task PrintPartialResultAsync(CommandContext context, Importer? importer, ImportArguments importArguments)
    {
        if (importer is not null)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: {importArguments.File}: {Describe(importer)} so far; run the command again to continue");
        }
    }

    private static string Describe(Importer importer) => string.Join(", ", new[]
    {
        $"{importer.Created} nodes created",
        importer.Same > 0 ? $"{importer.Same} already existed" : null,
        importer.Kept > 0 ? $"{importer.Kept} kept" : null,
        importer.Replaced > 0 ? $"{importer.Replaced} replaced" : null,
    }.Where(t => t is not null));

    private sealed record ImportArguments(string File, Stream Stream, long Length, string? To, ExistingNodes Existing, bool IsPersistent, bool IsJson);
}
