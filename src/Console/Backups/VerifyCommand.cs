using System.CommandLine;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Console.Backups;

/// <summary>The command that verifies a backup.</summary>
internal static class VerifyCommand
{
    internal static Command Make(CommandContext context)
    {
        var file = new Argument<string>("file") { Description = "A file written by 'gk backup'; - for standard input" };
        var output = OutputFormat.Make();
        var command = new Command(
            "verify",
            "Read a whole backup without a server, and show its time and trees. Exits with 1 if it is damaged")
        {
            file, output,
        };
        command.SetAction(async (parsed, token) =>
        {
            var name = parsed.GetValue(file)!;
            if (name != "-" && !File.Exists(name))
            {
                var problem = Directory.Exists(name) ? $"{name} is a directory" : $"the file {name} does not exist";
                throw new UsageException($"{problem}: name a file written by 'gk backup'");
            }

            try
            {
                await using var stream = await BackupFile.OpenAsync(context.Terminal, name, token);
                var (header, trees) = await BackupVerifier.VerifyAsync(stream, token);
                Report(context.Terminal, name, header, trees, OutputFormat.IsJson(parsed, output));
                return ExitCode.Ok;
            }
            catch (FormatException e)
            {
                await context.Terminal.Error.WriteLineAsync($"gk: {name}: {e.Message}");
                return ExitCode.Failed;
            }
        });
        return command;
    }

    private static void Report(Terminal terminal, string file, BackupHeader header, List<VerifiedTree> trees, bool json)
    {
        var nodes = trees.Sum(t => t.Nodes);
        if (json)
        {
            terminal.Json(new { file, time = header.Time, format = header.Version, nodes, trees });
            return;
        }

        terminal.Lines(
        [
            $"{file} is intact: {nodes} nodes, made at {header.Time}",
            .. trees.Select(t => $"tree {t.Tree} after {t.Zxid}: {t.Nodes} nodes, {t.DataBytes} bytes of data"),
        ]);
    }
}
