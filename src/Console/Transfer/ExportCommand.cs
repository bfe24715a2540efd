using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.Transfer;

/// <summary>The command that writes a subtree to a file.</summary>
internal static class ExportCommand
{
    /// <summary>The nodes that the servers maintain.</summary>
    internal const string Reserved = "/zookeeper";

    /// <summary>Whether a node is <see cref="Reserved"/> or below it.</summary>
    internal static bool IsReserved(string path) => (path + "/").StartsWith(Reserved + "/", StringComparison.Ordinal);

    internal static Command Make(CommandContext context)
    {
        var path = context.PathArgument("The root of the exported subtree");
        var file = new Argument<string>("file") { Description = "The file to write; - for standard output" };
        var force = new Option<bool>("--force", "-f") { Description = "Replace an existing file" };
        var output = OutputFormat.Make();
        var command = new Command("export", "Export a subtree without its ephemeral nodes as JSON lines, for 'gk import'. Exits with 1 if a node could not be read") { path, file, force, output };
        command.SetAction(async (parsed, token) =>
        {
            var name = parsed.GetValue(file)!;
            await using var target = await OutputFile.OpenAsync(context.Terminal, name, parsed.GetValue(force), token);
            return await context.WithClientAsync(
                parsed,
                async client =>
                {
                    var from = context.PathOf(parsed, path);
                    var (end, notKept, unreadable) = await WriteAsync(context, client, parsed, from, target, token);
                    if (target.IsStandardOutput)
                    {
                        await context.Terminal.Error.WriteLineAsync($"gk: not kept: {string.Join(", ", notKept)}");
                    }
                    else
                    {
                        Report(context.Terminal, name, end, notKept, OutputFormat.IsJson(parsed, output));
                    }

                    if (unreadable is null)
                    {
                        return ExitCode.Ok;
                    }

                    await context.Terminal.Error.WriteLineAsync(
                        $"gk: {end.Unreadable} nodes, for example {unreadable}, cannot be read with these credentials; "
                        + "they and all nodes below them are omitted: give other credentials in the variable GK_AUTH");
                    return ExitCode.Failed;
                },
                token);
        });
        return command;
    }

    private static async Task<(ExportFooter End, List<string> NotKept, string? Unreadable)> WriteAsync(
        CommandContext context,
        GrainKeeperClient client,
        ParseResult parsed,
        string from,
        OutputFile target,
        CancellationToken token)
    {
        await context.AdoptFrameLimitAsync(parsed, client, token);
        var without = context.ClientOptions(parsed).Servers.Chroot.Length == 0 && from == "/" ? Reserved : null;
        await using var scratch = OutputFile.CreateScratch(target.ScratchDirectory);
        var exporter = new Exporter(client, from, without, scratch);
        await ConsoleProgressBar.ShowAsync(context.Terminal, $"export of {from}", async bar =>
        {
            await exporter.RunAsync(context.Tree(parsed), bar, token);
            return 0;
        });

        // The writer flushes the buffer. Disposing it would close the stream, which belongs to the target.
        var writer = new ExportWriter(exporter, new BufferedStream(target.Stream, 256 * 1024), target.IsTerminal);
        var end = await writer.WriteAsync(client, without is null ? [] : [without], token);
        await context.Terminal.WarnAsync(exporter.Warnings);
        var notKept = Exporter.NotKept(end.Ephemerals, exporter.HasOmittedRecords, await HasQuotasAsync());
        await target.CompleteAsync(token);
        return (end, without is null ? notKept : [.. notKept, Reserved], exporter.FirstUnreadable);

        async Task<bool> HasQuotasAsync()
        {
            try
            {
                return await client.HasQuotasAsync(from, token);
            }
            catch (NoAuthException)
            {
                return true;
            }
        }
    }

    private static void Report(Terminal terminal, string file, ExportFooter end, List<string> notKept, bool json)
    {
        if (json)
        {
            terminal.Json(
                new { file, nodes = end.Nodes, ephemerals = end.Ephemerals, unreadable = end.Unreadable, notKept });
        }
        else
        {
            terminal.Line($"{end.Nodes} nodes in {file}; not kept: {string.Join(", ", notKept)}");
        }
    }
}
