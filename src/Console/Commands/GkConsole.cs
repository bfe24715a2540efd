using System.CommandLine;
using System.CommandLine.Parsing;
using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Administration;
using GrainKeeper.Console.Backups;
using GrainKeeper.Console.Certificates;
using GrainKeeper.Console.Commands.Tx;
using GrainKeeper.Console.Completion;
using GrainKeeper.Console.DataDirectory;
using GrainKeeper.Console.History;
using GrainKeeper.Console.Inspection;
using GrainKeeper.Console.Live;
using GrainKeeper.Console.Migration;
using GrainKeeper.Console.Recovery;
using GrainKeeper.Console.Shell;
using GrainKeeper.Console.Standby;
using GrainKeeper.Console.Transfer;

namespace GrainKeeper.Console.Commands;

/// <summary>The command-line program <c>gk</c>.</summary>
internal static class GkConsole
{
    private const string SuggestDirective = "[suggest:";

    /// <summary>Runs one command line.</summary>
    /// <returns>An <see cref="ExitCode"/>.</returns>
    internal static Task<int> RunAsync(string[] args, Terminal terminal, CancellationToken token)
    {
        var context = new CommandContext(terminal);
        var root = Root(context, [.. Commands(context), ShellCommand.Make(context), CompletionCommand.Make(context)]);
        root.SetAction((parsed, inner) => terminal.HasKeyboard && terminal.Interactive
            ? ShellCommand.RunAsync(context, parsed, inner)
            : throw new UsageException("no command is given: 'gk --help' lists the commands; without one gk starts a shell, which needs a terminal"));
        return args is [var directive, ..] && directive.StartsWith(SuggestDirective, StringComparison.Ordinal)
            ? Task.FromResult(Suggest(root, args, terminal))
            : RunAsync(root, args, context, token);
    }

    /// <summary>Creates the root command, with all options that may precede a command.</summary>
    internal static RootCommand Root(CommandContext context, IEnumerable<Command> commands)
    {
        var root = new RootCommand("Reads and changes the trees of a GrainKeeper ensemble.");
        foreach (var help in root.Options.Where(o => o.Aliases.Contains("/h")))
        {
            // System.CommandLine defines this Windows alias for help; in gk it is the path of a node.
            help.Aliases.Remove("/h");
            help.Aliases.Remove("/?");
        }

        foreach (var option in context.Options)
        {
            root.Options.Add(option);
        }

        root.Options.Add(OutputFormat.Make(initial: context.Shell is { } shell && OutputFormat.IsJson(shell.Outer) ? "json" : null));
        foreach (var command in commands)
        {
            root.Subcommands.Add(command);
            NameArguments(command);
        }

        return root;
    }

    /// <summary>Makes the help show the names of arguments instead of their possible completions.</summary>
    private static void NameArguments(Command command)
    {
        foreach (var argument in command.Arguments)
        {
            argument.HelpName ??= argument.Name;
        }

        foreach (var inner in command.Subcommands)
        {
            NameArguments(inner);
        }
    }

    /// <summary>The commands that are available both inside and outside of a shell.</summary>
    internal static IEnumerable<Command> Commands(CommandContext context) =>
    [
        .. NodeCommands.All(context), .. DeletionCommands.All(context), .. ReadCommands.All(context), TreeCommand.Make(context), WatchCommand.Make(context), .. SessionCommands.All(context),
        .. AclCommands.All(context), DigestCommand.Make(context), .. QuotaCommands.All(context), .. ReconfigCommands.All(context), MoveLeaderCommand.Make(context), HistoryCommand.Make(context), RestoreCommand.Make(context), BackupCommand.Make(context), ExportCommand.Make(context), ImportCommand.Make(context),
        VerifyCommand.Make(context),
        CopyDataCommand.Make(context), EpochCommand.Make(context), .. RecoverCommands.All(context),
        StatusCommand.Make(context), TopCommand.Make(context), .. InspectionCommands.All(context),
        TreesCommand.Make(context), TxCommand.Make(context), LogCommand.Make(context), MigrateCommand.Make(context),
        CertsCommand.Make(context), StandbyCommands.Make(context), LabCommand.Make(context),
    ];

    internal static async Task<int> RunAsync(
        RootCommand root, IReadOnlyList<string> args, CommandContext context, CancellationToken token)
    {
        var (terminal, program) = (context.Terminal, context.Shell is null ? "gk " : string.Empty);

        // Arguments are data: an argument that begins with @ must not be read as a response file.
        var parsed = root.Parse(args, new ParserConfiguration { ResponseFileTokenReplacer = null });
        if (parsed.Errors.Count > 0)
        {
            var start = program
                + string.Concat(parsed.Tokens.Where(t => t.Type == TokenType.Command).Select(t => $"{t} "));

            // System.CommandLine treats an unknown option as an argument, and would report one argument too many.
            IEnumerable<string> messages = parsed.UnmatchedTokens.Count > 0 && parsed.Tokens.FirstOrDefault(t => t is { Type: TokenType.Argument, Value: ['-', '-', _, ..] }) is { } unknown
                ? [$"unknown option {unknown.Value}: '{start}--help' lists the options"]
                : DescribeWrongCommand(parsed, start) is { } wrong ? [wrong]
                : parsed.Errors.Select(e => e.Message);
            foreach (var message in messages)
            {
                await terminal.Error.WriteLineAsync($"gk: {message}");
            }

            await terminal.Error.WriteLineAsync(
                $"gk: '{(context.Shell is null ? "gk --help" : "help")}' lists commands and options");
            return ExitCode.Usage;
        }

        return await InvokeAsync(parsed, context, token);
    }

    /// <summary>Returns null unless a command is unknown or missing.</summary>
    /// <param name="parsed">The command line.</param>
    /// <param name="start">The words before that command, each followed by a space.</param>
    private static string? DescribeWrongCommand(ParseResult parsed, string start)
    {
        var command = parsed.CommandResult.Command;
        var names = command.Subcommands.Where(c => !c.Hidden).Select(c => c.Name).ToList();
        return parsed.UnmatchedTokens switch
        {
            _ when names.Count == 0 => null,
            [[not '-', ..] word, ..] =>
                CommandSuggestion.Find(word, names) is { } near
                    ? $"unknown command '{word}': did you mean '{start}{near}'?"
                    : $"unknown command '{word}'",
            [] when command is { Action: null } and not RootCommand =>
                $"'{start.TrimEnd()}' needs one of these commands: {string.Join(", ", names)}",
            _ => null,
        };
    }

    // Protocol of dotnet-suggest, which the completion scripts use: the cursor's position, then the line without the program's name.
    private static int Suggest(RootCommand root, string[] args, Terminal terminal)
    {
        var line = args.Length > 1 ? args[1] : string.Empty;
        var end = int.TryParse(args[0].AsSpan(SuggestDirective.Length).TrimEnd(']'), NumberStyles.None, CultureInfo.InvariantCulture, out var position) ? Math.Min(position, line.Length) : line.Length;
        foreach (var found in LineCompletion.Of(root, line[..end]).Words)
        {
            terminal.Line(found);
        }

        return ExitCode.Ok;
    }

    private static async Task<int> InvokeAsync(ParseResult parsed, CommandContext context, CancellationToken token)
    {
        var terminal = context.Terminal;
        try
        {
            if (OutputFormat.IsMisplaced(parsed))
            {
                throw new UsageException($"'{parsed.CommandResult.Command.Name}' has only one output format: omit --output");
            }

            await using var output = new StreamWriter(terminal.Out, leaveOpen: true) { NewLine = "\n" };

            // SignalHandler processes signals.
            var configuration = new InvocationConfiguration { EnableDefaultExceptionHandler = false, Output = output, Error = terminal.Error, ProcessTerminationTimeout = null };
            return await parsed.InvokeAsync(configuration, token);
        }
        catch (UsageException e)
        {
            await terminal.Error.WriteLineAsync($"gk: {e.Message}");
            return ExitCode.Usage;
        }
        catch (ArgumentException e)
        {
            // The .NET parameter's name means nothing to a user of the command line.
            await terminal.Error.WriteLineAsync($"gk: {e.Message.Replace($" (Parameter '{e.ParamName}')", string.Empty, StringComparison.Ordinal)}");
            return ExitCode.Usage;
        }
        catch (GrainKeeperException e)
        {
            await terminal.Error.WriteLineAsync($"gk: {e.Message}{Remedy(e, parsed)}");
            await context.ExplainDefaultServerAsync(parsed, e);
            return ExitCode.Failed;
        }
        catch (Exception e) when (e is TimeoutException or IOException or UnauthorizedAccessException)
        {
            await terminal.Error.WriteLineAsync($"gk: {e.Message}");
            await context.ExplainDefaultServerAsync(parsed, e);
            return ExitCode.Failed;
        }
        catch (OperationCanceledException)
        {
            await terminal.Error.WriteLineAsync("gk: interrupted; operations in progress may or may not have been executed");
            return ExitCode.Failed;
        }
    }

    /// <summary>Whether the command has an option that the command line does not use.</summary>
    private static bool Omits(ParseResult parsed, string option) => parsed.CommandResult.Command.Options
        .Any(o => o.Name == option && parsed.GetResult(o) is not { Implicit: false });

    private static string Remedy(GrainKeeperException error, ParseResult parsed) => error.Code switch
    {
        ErrorCode.NoNode when error is NoNodeException { IsChrootMissing: true } => string.Empty,
        ErrorCode.NoNode when Omits(parsed, "--parents") => " (create it first, or add --parents)",
        ErrorCode.NoNode => " (check the parent with 'gk ls', or create the node first)",
        ErrorCode.NodeExists => " (use 'gk set' to replace its data)",
        ErrorCode.NotEmpty when Omits(parsed, "--recursive") => " (add --recursive to delete them, too)",
        ErrorCode.BadVersion => " (read the node again and retry with its present version)",
        ErrorCode.NoAuth => " (give credentials in the variable GK_AUTH, for example digest:user:password)",
        ErrorCode.InvalidAcl when Omits(parsed, "--default-acl") =>
            " (gk takes DefaultAcl from --default-acl, and the credentials for 'auth' from the variable GK_AUTH)",
        ErrorCode.InvalidAcl => " ('auth' stands for the session's identities: give credentials in the variable GK_AUTH)",
        ErrorCode.NotReadOnly => " (try a server that is connected to a quorum)",
        ErrorCode.Unimplemented => " (see the server's configuration)",
        _ => string.Empty,
    };
}
