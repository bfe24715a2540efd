using System.CommandLine;
using GrainKeeper.Client;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Completion;

namespace GrainKeeper.Console.Shell;

/// <summary>The shell: runs many commands in one session, with history and completion on a terminal.</summary>
internal static class ShellCommand
{
    internal static Command Make(CommandContext context)
    {
        var command = new Command("shell", "Run commands line by line in one session. Also runs scripts from a file or pipe on standard input; a script stops at the first command that fails");
        command.SetAction((parsed, token) => RunAsync(context, parsed, token));
        return command;
    }

    internal static async Task<int> RunAsync(CommandContext context, ParseResult parsed, CancellationToken token)
    {
        var watchNotifications = new WatchNotifications();
        var wasLost = false;
        var options = context.ClientOptions(parsed) with { RenewSession = true, StateChanged = Tell };
        await using var client = await context.ConnectAsync(parsed, options, token);
        var session = new ShellSession(parsed, client, watchNotifications);
        var inner = new CommandContext(context, session);
        var root = GkConsole.Root(inner, [.. GkConsole.Commands(inner), .. ShellBuiltins.All(inner)]);
        var loop = new ShellLoop(inner, session, root);
        if (!context.Terminal.HasKeyboard || !context.Terminal.Interactive)
        {
            using var piped = new StreamLineReader(context.Terminal.In());
            return await loop.RunAsync(piped, history: null, token);
        }

        var history = ShellHistory.Load(ShellHistory.DefaultFile());
        context.Terminal.Line($"session 0x{client.SessionId:x} at server {client.Server}; 'help' lists the commands, Ctrl-D exits");
        return await loop.RunAsync(
            new TerminalLineReader(history, () => $"{context.Tree(parsed)}:{session.CurrentPath}>", line => LineCompletion.Of(root, line), watchNotifications.TakeAll), history, token);

        void Tell(ClientState state)
        {
            switch (state)
            {
                case ClientState.Connecting:
                    wasLost = true;
                    watchNotifications.Add("gk: the connection was lost; connecting to another server");
                    break;
                case ClientState.Connected when wasLost:
                    wasLost = false;
                    watchNotifications.Add("gk: reconnected; missed events of watched nodes follow. If the old session has expired, this is a new one");
                    break;
                default:
                    break;
            }
        }
    }
}

/// <summary>Reads lines and executes them until the end of the input.</summary>
internal sealed class ShellLoop(CommandContext context, ShellSession session, RootCommand root)
{
    /// <summary>Runs the loop.</summary>
    /// <param name="lines">The source of lines.</param>
    /// <param name="history">The history to which lines are added; null for a script, which stops at the first command that fails.</param>
    /// <param name="token">Cancels the loop, and the first command.</param>
    internal async Task<int> RunAsync(ILineReader lines, ShellHistory? history, CancellationToken token)
    {
        while (true)
        {
            await ShowNotificationsAsync();
            if (await lines.ReadAsync(history is null ? token : CancellationToken.None) is not { } line)
            {
                return ExitCode.Ok;
            }

            history?.Add(line);
            var code = await ExecuteAsync(line, context.Terminal.SignalHandler?.Renew() ?? token);
            if (code is null || (code != ExitCode.Ok && history is null))
            {
                await ShowNotificationsAsync();
                return code ?? ExitCode.Ok;
            }
        }
    }

    /// <returns>The command's exit code; null when the shell should exit.</returns>
    private async Task<int?> ExecuteAsync(string line, CancellationToken token)
    {
        List<string> words;
        try
        {
            words = ShellTokenizer.Split(line);
        }
        catch (UsageException e)
        {
            await context.Terminal.Error.WriteLineAsync($"gk: {e.Message}");
            return ExitCode.Usage;
        }

        if (words is ["gk", ..])
        {
            words.RemoveAt(0);
        }

        return words switch
        {
            [] => ExitCode.Ok,
            ["exit"] or ["quit"] => null,
            ["help", .. var about] => await GkConsole.RunAsync(root, [.. about, "--help"], context, token),
            _ => await GkConsole.RunAsync(root, words, context, token),
        };
    }

    private async Task ShowNotificationsAsync()
    {
        // Waits for the events that a command has caused. Otherwise they would appear after a later command, or not at all at the end of a script.
        await session.Client.DrainCallbacksAsync();
        foreach (var line in session.Notifications.TakeAll())
        {
            if (line.StartsWith("gk: ", StringComparison.Ordinal))
            {
                await context.Terminal.Error.WriteLineAsync(line);
            }
            else
            {
                context.Terminal.Line(line);
            }
        }
    }
}

/// <summary>The state that a shell keeps between commands: its session and the current node.</summary>
/// <param name="outer">The command line that started the shell.</param>
/// <param name="client">The session.</param>
/// <param name="watchNotifications">Receives the events of its watches.</param>
internal sealed class ShellSession(ParseResult outer, GrainKeeperClient client, WatchNotifications watchNotifications)
{
    internal ParseResult Outer => outer;

    internal GrainKeeperClient Client => client;

    internal WatchNotifications Notifications => watchNotifications;

    /// <summary>Credentials added to the session since the shell started. Commands that open their own session use them too.</summary>
    internal List<ClientCredentials> Credentials { get; } = [];

    /// <summary>The current node, at which relative paths start.</summary>
    internal string CurrentPath { get; private set; } = "/";

    internal void Enter(string folder) => CurrentPath = Resolve(folder);

    /// <summary>Returns the absolute path. <c>.</c> is the current node and <c>..</c> its parent; no node can have these names.</summary>
    internal string Resolve(string path)
    {
        var parts = new List<string>();
        foreach (var part in (path.StartsWith('/') ? path : $"{CurrentPath}/{path}").Split('/', StringSplitOptions.RemoveEmptyEntries))
        {
            if (part == "..")
            {
                parts.RemoveRange(Math.Max(0, parts.Count - 1), Math.Min(1, parts.Count));
            }
            else if (part != ".")
            {
                parts.Add(part);
            }
        }

        return "/" + string.Join('/', parts);
    }
}
