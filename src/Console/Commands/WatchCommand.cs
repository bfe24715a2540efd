using System.CommandLine;
using System.Globalization;
using System.Threading.Channels;
using GrainKeeper.Client;
using GrainKeeper.Console.Shell;

namespace GrainKeeper.Console.Commands;

/// <summary>The command that prints the events of a node.</summary>
internal static class WatchCommand
{
    /// <summary>The message for a watch in a shell that would end with its command.</summary>
    internal const string SeparateSession = "no watch is set, because with these options the command uses a separate session: omit them, or start a shell with them";

    private static readonly TimeSpan _pipeCheckInterval = TimeSpan.FromSeconds(0.5);

    internal static Command Make(CommandContext context)
    {
        var path = context.PathArgument("The node's path; it need not exist");
        var recursive = new Option<bool>("--recursive", "-r") { Description = "Also watch all nodes below" };
        var count = new Option<int?>("--count", "-n") { Description = "Exit after this number of events", CustomParser = NumberParser.OptionalBetween(1, int.MaxValue) };
        var output = OutputFormat.Make();
        var command = new Command(
            "watch", context.Shell is null ? "Print events of a node until Ctrl-C, one per line" : "Show events of a node before each prompt until 'unwatch'; with -n wait for that number of events") { path, recursive, count, output };
        command.SetAction(async (parsed, token) =>
        {
            var mode = parsed.GetValue(recursive) ? WatchMode.PersistentRecursive : WatchMode.Persistent;
            if (context.Shell is { } shell && parsed.GetValue(count) is null)
            {
                return await context.OperateAsync(
                    parsed,
                    (client, limited) => client == shell.Client ? AddShellWatchAsync(shell.Notifications, client, context.PathOf(parsed, path), mode, limited) : throw new UsageException(SeparateSession),
                    token);
            }

            return await PrintAsync(context, parsed, context.PathOf(parsed, path), mode, parsed.GetValue(count) ?? int.MaxValue, OutputFormat.IsJson(parsed, output), token);
        });
        return command;
    }

    /// <summary>Adds a watch. The shell shows its events between commands.</summary>
    internal static async Task AddShellWatchAsync(WatchNotifications watchNotifications, GrainKeeperClient client, string path, WatchMode mode, CancellationToken token)
    {
        var watch = await client.AddWatchAsync(path, mode, happened => watchNotifications.Add(WatchNotifications.Describe(happened)), cancellationToken: token);
        if (watchNotifications.AddWatch(path, watch) is { } before)
        {
            await before.DisposeAsync();
        }
    }

    private static Task<int> PrintAsync(CommandContext context, ParseResult parsed, string path, WatchMode mode, int count, bool json, CancellationToken token)
    {
        var changes = Channel.CreateUnbounded<object>(new UnboundedChannelOptions { SingleReader = true });
        return context.WithClientAsync(
            parsed,
            async client =>
            {
                IAsyncDisposable? watch = null;
                await context.LimitAsync(parsed, async limited => watch = await client.AddWatchAsync(path, mode, happened => changes.Writer.TryWrite(happened), cancellationToken: limited), token);
                await using (watch)
                {
                    return await PrintAsync(context, changes.Reader, count, json, token);
                }
            },
            token,
            options => options with { StateChanged = state => changes.Writer.TryWrite(state) });
    }

    private static async Task<int> PrintAsync(CommandContext context, ChannelReader<object> changes, int count, bool json, CancellationToken token)
    {
        // Writes to a pipe without a reader do not fail in .NET, so 'gk watch | head -1' would never end.
        using var end = CancellationTokenSource.CreateLinkedTokenSource(token);
        await using var pipeCheck = new Timer(_ => CancelIfOutputClosed(context.Terminal, end), null, _pipeCheckInterval, _pipeCheckInterval);
        var interrupted = false;
        for (var printed = 0; printed < count;)
        {
            object item;
            try
            {
                item = await changes.ReadAsync(end.Token);
            }
            catch (OperationCanceledException)
            {
                return ExitCode.Ok;
            }

            switch (item)
            {
                case WatchEvent happened:
                    printed++;
                    context.Terminal.Line(json ? Json(happened) : WatchNotifications.Describe(happened));
                    break;
                case ClientState.Connecting:
                    interrupted = true;
                    await context.Terminal.Error.WriteLineAsync("gk: the connection was lost; connecting to another server");
                    break;
                case ClientState.Connected when interrupted:
                    interrupted = false;
                    await context.Terminal.Error.WriteLineAsync("gk: reconnected; missed events follow");
                    break;
                case ClientState.Expired or ClientState.AuthFailed or ClientState.Closed:
                    await context.Terminal.Error.WriteLineAsync("gk: the session has expired: run the command again");
                    return ExitCode.Failed;
                default:
                    break;
            }
        }

        return ExitCode.Ok;
    }

    private static void CancelIfOutputClosed(Terminal terminal, CancellationTokenSource end)
    {
        if (terminal.IsOutputClosed())
        {
            _ = end.CancelAsync();
        }
    }

    private static string Json(WatchEvent happened) => ResultJson.Write(
        new { time = DateTime.UtcNow.ToString("yyyy-MM-ddTHH:mm:ss.fffZ", CultureInfo.InvariantCulture), type = happened.Type.ToString(), path = happened.Path }, OutputFormat.JsonLines);
}
