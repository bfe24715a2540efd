using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using System.Net.Sockets;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Status;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Inspection;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace GrainKeeper.Console.Live;

/// <summary>The command that continuously shows the state of every server.</summary>
internal static class TopCommand
{
    internal static Command Make(CommandContext context)
    {
        var all = new Option<bool>("--all-trees", "-a") { Description = "Show all trees instead of the one selected by --tree" };
        var interval = new Option<double>("--interval", "-i") { Description = "Seconds between updates, 0.2 to 60", DefaultValueFactory = _ => 1, CustomParser = NumberParser.Between(0.2, 60, NumberUnit.Seconds) };
        var once = new Option<bool>("--once") { Description = "Print one update, with the rates of one interval, and exit" };
        var output = OutputFormat.Make();
        var by = new Option<string?>("--by")
        {
            Description = "Print only the clients and paths, once, in this order. JSON has them only with this option",
        };
        by.AcceptOnlyFromAmong("load", "reads", "writes", "bytes", "events");
        var most = InspectionCommands.MostOption("clients and paths", 5);
        var command = new Command(
            "top",
            "Show every server live, and the busiest clients and paths of the last minute; exit with q or Ctrl-C")
        {
            all, interval, once, by, most, output,
        };
        command.SetAction(async (parsed, token) =>
        {
            var seconds = parsed.GetValue(interval);
            await context.SelectActiveAsync(parsed, token);
            var client = InspectionCommands.ClientOf(context, parsed);
            var order = Enum.Parse<TrafficOrder>(parsed.GetValue(by) ?? "load", ignoreCase: true);
            var query = new InspectionQuery(InspectionTopic.Traffic, Limit: parsed.GetValue(most), Order: order);
            if (parsed.GetValue(by) is not null)
            {
                var report = parsed.GetValue(all)
                    ? throw new UsageException("--by shows one tree: use --tree instead of --all-trees")
                    : await client.AskAsync(query, token);
                return await InspectionCommands.PrintAsync(
                    context.Terminal, report, OutputFormat.IsJson(parsed, output),
                    text => text.Traffic(context.Tree(parsed)));
            }

            var sampler = new TopSampler(context.ClientOptions(parsed), parsed.GetValue(all), context.TimeoutOf(parsed))
            {
                AskTraffic = tree => client.AskAsync(query, token, tree),
            };
            if (parsed.GetValue(once) || OutputFormat.IsJson(parsed, output))
            {
                return await OnceAsync(context, parsed, sampler, TimeSpan.FromSeconds(seconds), OutputFormat.IsJson(parsed, output), token);
            }

            return context.Terminal.Interactive && context.Terminal.HasKeyboard
                ? await LiveAsync(sampler, TimeSpan.FromSeconds(seconds), token)
                : throw new UsageException("the output is not a terminal: add --once");
        });
        return command;
    }

    private static async Task<int> OnceAsync(CommandContext context, ParseResult parsed, TopSampler sampler, TimeSpan interval, bool json, CancellationToken token)
    {
        // With --once a failure is an error, as in all other commands.
        await EnsembleStatusPoller.ReadAsync(context, parsed, allTrees: false, token);
        await sampler.SampleAsync(token);
        await Task.Delay(interval, token);
        var sample = await sampler.SampleAsync(token);
        if (json)
        {
            context.Terminal.Json(sample.Rows);
        }
        else
        {
            context.Terminal.Render(TopTable.Make(sample, context.Terminal.Width));
            context.Terminal.Text(await sampler.DescribeTrafficAsync(sample, context.Terminal.Width));
        }

        return sample.AllTreesServe ? ExitCode.Ok : ExitCode.Failed;
    }

    private static async Task<int> LiveAsync(TopSampler sampler, TimeSpan interval, CancellationToken token)
    {
        await AnsiConsole.Live(await DrawAsync()).Cropping(VerticalOverflowCropping.Bottom).StartAsync(async live =>
        {
            while (!await IsEndedAsync(interval, token))
            {
                live.UpdateTarget(await DrawAsync());
            }
        });
        return ExitCode.Ok;

        async Task<IRenderable> DrawAsync()
        {
            var (sample, width) = (await sampler.SampleAsync(token), AnsiConsole.Profile.Width);
            var traffic = new Text(await sampler.DescribeTrafficAsync(sample, width));
            return TerminalText.Filter(new Rows(TopTable.Make(sample, width), traffic));
        }
    }

    private static async Task<bool> IsEndedAsync(TimeSpan interval, CancellationToken token)
    {
        try
        {
            for (var left = interval; left > TimeSpan.Zero; left -= TimeSpan.FromMilliseconds(50))
            {
                while (System.Console.KeyAvailable)
                {
                    if (System.Console.ReadKey(intercept: true).Key is ConsoleKey.Q or ConsoleKey.Escape)
                    {
                        return true;
                    }
                }

                await Task.Delay(50, token);
            }

            return token.IsCancellationRequested;
        }
        catch (OperationCanceledException)
        {
            return true;
        }
    }
}

/// <summary>The request statistics of a server's ZooKeeper port, from the four-letter word <c>srvr</c>.</summary>
/// <param name="Received">The number of requests received since the server's start.</param>
/// <param name="LatencyAverage">The average latency of these requests in ms.</param>
/// <param name="LatencyMax">The maximum latency in ms.</param>
internal sealed record SrvrResponse(long Received, double LatencyAverage, long LatencyMax)
{
    private const int MaxAnswer = 16 * 1024;
    private static readonly TimeSpan Timeout = TimeSpan.FromMilliseconds(500);

    /// <summary>Queries the port.</summary>
    /// <returns>Null when the port does not answer in time, requires TLS, or does not support the word.</returns>
    internal static async Task<SrvrResponse?> RequestAsync(string host, int port, CancellationToken token)
    {
        if (port == 0 || host.Length == 0)
        {
            return null;
        }

        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(Timeout);
        try
        {
            using var client = new TcpClient();
            await client.ConnectAsync(host, port, limit.Token);
            await using var stream = client.GetStream();
            await stream.WriteAsync("srvr"u8.ToArray(), limit.Token);
            var answer = new byte[MaxAnswer];
            var length = await stream.ReadAtLeastAsync(answer, answer.Length, throwOnEndOfStream: false, limit.Token);
            return Parse(Encoding.UTF8.GetString(answer, 0, length));
        }
        catch (Exception e) when (e is SocketException or IOException || (e is OperationCanceledException && !token.IsCancellationRequested))
        {
            return null;
        }
    }

    internal static SrvrResponse? Parse(string answer)
    {
        var values = answer.Split('\n')
            .Select(line => line.Split(':', 2, StringSplitOptions.TrimEntries))
            .Where(pair => pair.Length == 2)
            .DistinctBy(pair => pair[0])
            .ToDictionary(pair => pair[0], pair => pair[1], StringComparer.Ordinal);
        return values.TryGetValue("Latency min/avg/max", out var latency) && latency.Split('/') is [_, var average, var max]
            && values.TryGetValue("Received", out var received)
            && long.TryParse(received, NumberStyles.None, CultureInfo.InvariantCulture, out var count)
            && double.TryParse(average, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out var mean)
            && long.TryParse(max, NumberStyles.None, CultureInfo.InvariantCulture, out var longest)
            ? new SrvrResponse(count, mean, longest)
            : null;
    }
}

/// <summary>One server in <c>gk top</c>.</summary>
/// <param name="Server">The status that the server reports.</param>
/// <param name="WritesPerSecond">The rate of transactions that the server learned to be committed; null in the first sample, and when the epoch has changed.</param>
/// <param name="RequestsPerSecond">The rate of requests on its ZooKeeper port; null when the port does not answer.</param>
/// <param name="LatencyAverage">The average latency of these requests since the server's start in ms; null when the port does not answer.</param>
/// <param name="LatencyMax">Their maximum latency in ms; null when the port does not answer.</param>
/// <param name="AnswerTime">How long the server took to report its status through the connected gateway, in ms; null when it did not answer.</param>
internal sealed record TopRow(ServerRow Server, double? WritesPerSecond, double? RequestsPerSecond, double? LatencyAverage, long? LatencyMax, double? AnswerTime);

/// <summary>One sample of all servers.</summary>
/// <param name="At">The time of the sample, UTC.</param>
/// <param name="AnsweredBy">The server through which the others were polled; null when no server answered.</param>
/// <param name="AllTreesServe">Whether each tree has a leader that serves.</param>
/// <param name="Rows">The servers.</param>
/// <param name="Problem">Why no server answered; null when one did.</param>
internal sealed record TopSample(DateTime At, int? AnsweredBy, bool AllTreesServe, IReadOnlyList<TopRow> Rows, string? Problem);

/// <summary>Samples all servers repeatedly, and computes rates between consecutive samples.</summary>
internal sealed class TopSampler(GrainKeeperClientOptions options, bool allTrees, TimeSpan timeout)
{
    private readonly Dictionary<(string Tree, int Server), (long Ticks, Zxid Committed, long? Received)> _before = [];

    /// <summary>Asks for the busiest clients and paths of a tree.</summary>
    internal required Func<string, Task<InspectionReport>> AskTraffic { get; init; }

    /// <summary>Returns the busiest clients and paths of a sample's trees as text, or why they are unknown.</summary>
    internal async Task<string> DescribeTrafficAsync(TopSample sample, int width)
    {
        var lines = new List<string>();
        try
        {
            foreach (var tree in sample.Rows.Select(r => r.Server.Tree).Distinct())
            {
                var report = await AskTraffic(tree);
                lines.AddRange([string.Empty, .. report.Warnings!, .. new InspectionText(report, width).Traffic(tree)]);
            }
        }
        catch (GrainKeeperException e)
        {
            lines.Add($"clients and paths are not shown: {e.Message}");
        }

        return string.Join('\n', lines);
    }

    internal async Task<TopSample> SampleAsync(CancellationToken token)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        try
        {
            var report = await EnsembleStatusReader.ReadAsync(options, allTrees, limit.Token);
            var ports = report.Servers.Select(s => s.Server).DistinctBy(s => s.Id).ToDictionary(s => s.Id, s => SrvrResponse.RequestAsync(s.Host, s.ClientPort, limit.Token));
            await Task.WhenAll(ports.Values);
            var rows = report.Servers.Zip(ServerRow.Of(report), (s, row) => Row(s, row, ports[s.Server.Id].Result)).ToList();
            return new TopSample(DateTime.UtcNow, report.AnsweredBy, report.AllTreesServe, rows, null);
        }
        catch (ConnectionLossException e)
        {
            return new TopSample(DateTime.UtcNow, null, false, [], e.Message);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return new TopSample(DateTime.UtcNow, null, false, [], $"no answer within {timeout.TotalSeconds:0} s");
        }
    }

    private TopRow Row(ServerReport report, ServerRow row, SrvrResponse? probe)
    {
        var key = (report.Tree, report.Server.Id);
        var now = (Ticks: Stopwatch.GetTimestamp(), Committed: new Zxid(report.Status?.LastCommitted ?? 0), probe?.Received);
        double? writes = null;
        double? requests = null;
        if (report.Status is not null && _before.TryGetValue(key, out var before))
        {
            var seconds = Stopwatch.GetElapsedTime(before.Ticks, now.Ticks).TotalSeconds;
            writes = before.Committed.Epoch == now.Committed.Epoch ? Math.Max(0, now.Committed.Value - before.Committed.Value) / seconds : null;

            // A counter that has decreased was reset by a restart of the server.
            requests = now.Received - before.Received is >= 0 and var received ? received / seconds : null;
        }

        _before.Remove(key);
        if (report.Status is not null)
        {
            _before[key] = now;
        }

        return new TopRow(row, writes, requests, probe?.LatencyAverage, probe?.LatencyMax, report.Took?.TotalMilliseconds);
    }
}

/// <summary>Formats a sample as a table.</summary>
internal static class TopTable
{
    private static readonly ResponsiveTable<TopRow> _table = new ResponsiveTable<TopRow>()
        .Add("tree", 4, false, r => TerminalText.Cell(r.Server.Tree))
        .Add("server", 0, false, r => r.Server.Server.ToString(CultureInfo.InvariantCulture))
        .Add("role", 0, false, r => r.Server.StyledRole)
        .Add("zxid", 3, true, r => r.Server.Zxid ?? "-")
        .Add("lag", 0, true, r => r.Server.Lag is > 0 ? $"[yellow]{ServerRow.Text(r.Server.Lag)}[/]" : ServerRow.Text(r.Server.Lag))
        .Add("sessions", 7, true, r => ServerRow.Text(r.Server.Sessions))
        .Add("conns", 5, true, r => ServerRow.Text(r.Server.Connections))
        .Add("waiting", 6, true, r => ServerRow.Text(r.Server.Outstanding))
        .Add("writes/s", 0, true, r => Number(r.WritesPerSecond, "0"))

        // The rate and both latencies cover the ZooKeeper port, and need an answer to srvr. The latencies count from
        // the server's start. "answer ms" is the time of the status query.
        .Add("reqs/s", 1, true, r => Number(r.RequestsPerSecond, "0"))
        .Add("avg ms", 2, true, r => Number(r.LatencyAverage, "0.0"))
        .Add("max ms", 8, true, r => ServerRow.Text(r.LatencyMax))
        .Add("answer ms", 9, true, r => Number(r.AnswerTime, "0.0"));

    /// <param name="sample">The sample.</param>
    /// <param name="width">Characters per line.</param>
    internal static Table Make(TopSample sample, int width)
    {
        var time = sample.At.ToString("HH:mm:ss", CultureInfo.InvariantCulture);
        return _table.Make(sample.Rows, width).Caption((sample.Problem ?? sample.Rows.Select(r => r.Server.LeadershipProblem).FirstOrDefault(p => p is not null)) is { } problem
            ? $"[red]{time} UTC: {TerminalText.Cell(problem)}[/]"
            : $"{time} UTC, via server {sample.AnsweredBy}"
                + (sample.AllTreesServe ? null : "; [red]not every tree has exactly one leader that serves[/]"));
    }

    private static string Number(double? value, string format) => value?.ToString(format, CultureInfo.InvariantCulture) ?? "-";
}
