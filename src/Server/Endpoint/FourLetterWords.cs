using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>
/// Answers ZooKeeper's four-letter words with ZooKeeper's field names, so that existing monitoring scripts and load balancers continue to
/// work.
/// </summary>
internal sealed class FourLetterWords(
    ClientEndpointOptions options, ServerConfiguration configuration, EnsembleDirectory ensemble, EndpointStatistics statistics, IReplicaConnections replica)
{
    private const int Timeout = 2_000;
    private const int MaxListed = 100_000;
    private const string NotServing = "This ZooKeeper instance is not currently serving requests\n";
    private static readonly HashSet<string> Words =
    [
        "conf", "cons", "crst", "dirs", "dump", "envi", "gtmk", "stmk", "ruok", "srvr", "srst", "stat", "wchc", "wchp", "wchs", "mntr", "isro", "hash",
    ];

    // ZooKeeper's default. The value is stored and returned, as tools that set it expect, but has no effect.
    private long _traceMask = 306;

    /// <summary>The trace mask.</summary>
    public long TraceMask
    {
        get => Interlocked.Read(ref _traceMask);
        set => Interlocked.Exchange(ref _traceMask, value);
    }

    /// <summary>All words, for messages.</summary>
    public static string All => string.Join(", ", Words);

    /// <summary>Whether a word is one of ZooKeeper's.</summary>
    public static bool IsKnown(string word) => Words.Contains(word);

    /// <summary>Returns the response to a word, ready to send.</summary>
    /// <param name="word">A known word.</param>
    /// <param name="argument">The number after <c>stmk</c>.</param>
    /// <param name="cancellationToken">Cancels the wait for the replica.</param>
    public async Task<string> AnswerAsync(string word, long? argument, CancellationToken cancellationToken)
    {
        if (!options.Allows(word))
        {
            return $"{word} is not executed because it is not in the whitelist.\n";
        }

        return word switch
        {
            "ruok" => "imok",
            "envi" => EnvironmentInfo.Make(),
            "gtmk" => TraceMask.ToString(CultureInfo.InvariantCulture),
            "stmk" => SetTraceMask(argument),
            _ => Answer(word, await QueryReplicaAsync(word, cancellationToken).ConfigureAwait(false)),
        };
    }

    private async Task<ReplicaView?> QueryReplicaAsync(string word, CancellationToken cancellationToken)
    {
        var parts = word switch
        {
            "dump" => ReplicaReportParts.Sessions | ReplicaReportParts.Ephemerals,
            "wchc" or "wchp" => ReplicaReportParts.Watches,
            "hash" => ReplicaReportParts.Digests,
            _ => ReplicaReportParts.None,
        };
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(Timeout);
        try
        {
            return await replica.InspectAsync("root", parts, MaxListed, limit.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return null;
        }
    }

    private string Answer(string word, ReplicaView? view)
    {
        var server = CurrentConfiguration.Of(configuration, ensemble);
        var readOnly = view is { Status.Serving: false } && (server.Replica.ReadOnlyMode || view.Status.Standby is { Mode: StandbyMode.Following });
        var serving = view is { Status.Serving: true } || readOnly;
        if (word == "isro")
        {
            return readOnly ? "ro" : serving ? "rw" : "null";
        }

        if (!serving || view is null)
        {
            return NotServing;
        }

        switch (word)
        {
            case "conf":
                return ServerStatisticsFormatter.Configuration(server, ensemble.List.Version);
            case "dirs":
                return ServerStatisticsFormatter.Directories(server);
            case "hash":
                return string.Concat(view.Report.Digests.Select(
                    d => string.Create(CultureInfo.InvariantCulture, $"{d.Zxid.Value:x}: {d.Digest}\n"))) + "\n";
            case "srst":
                statistics.Reset();
                return "Server stats reset.\n";
            case "crst":
                statistics.ResetConnections();
                return "Connection stats reset.\n";
            case "cons":
                return ConnectionListFormatter.Connections(statistics, brief: false) + "\n";
            case "srvr":
                return ServerStatisticsFormatter.Server(view, server, statistics, readOnly, clients: string.Empty);
            case "stat":
                return ServerStatisticsFormatter.Server(view, server, statistics, readOnly, "Clients:\n" + ConnectionListFormatter.Connections(statistics, brief: true) + "\n");
            case "dump":
                return ConnectionListFormatter.Dump(view.Report, statistics);
            case "wchs":
                return ConnectionListFormatter.WatchSummary(view.Report);
            case "wchc":
                return ConnectionListFormatter.WatchesBySession(view.Report);
            case "wchp":
                return ConnectionListFormatter.WatchesByPath(view.Report);
            default:
                return MonitorMetrics.Make(view, server, statistics, readOnly);
        }
    }

    private string SetTraceMask(long? mask)
    {
        if (mask is not { } value)
        {
            return string.Empty;
        }

        TraceMask = value;
        return value.ToString(CultureInfo.InvariantCulture);
    }
}

/// <summary>Formats lists of connections, sessions, ephemeral nodes and watches like ZooKeeper.</summary>
internal static class ConnectionListFormatter
{
    public static string Connections(EndpointStatistics statistics, bool brief) =>
        string.Concat(statistics.Open.Select(c => c.Describe(brief) + "\n"));

    public static string Dump(ReplicaReport report, EndpointStatistics statistics)
    {
        var text = new StringBuilder("SessionTracker dump:\n");
        text.Append(CultureInfo.InvariantCulture, $"Global Sessions({report.Sessions.Count}):\n");
        foreach (var (session, timeout) in report.Sessions)
        {
            text.Append(CultureInfo.InvariantCulture, $"0x{session:x}\t{timeout}ms\n");
        }

        text.Append("ephemeral nodes dump:\n");
        text.Append(CultureInfo.InvariantCulture, $"Sessions with Ephemerals ({report.SessionsWithEphemerals}):\n");
        AppendBySession(text, report.Ephemerals, ":");
        var open = statistics.Open.ToArray();
        text.Append("Connections dump:\n");
        text.Append(CultureInfo.InvariantCulture, $"Connections Sets (1)/({open.Length}):\n");
        foreach (var connection in open)
        {
            text.Append(CultureInfo.InvariantCulture, $"\tip: /{connection.Remote} sessionId: 0x{connection.SessionId:x}\n");
        }

        return Cut(text, report);
    }

    public static string WatchSummary(ReplicaReport report) => string.Create(
        CultureInfo.InvariantCulture,
        $"{report.Watchers} connections watching {report.WatchedPaths} paths\nTotal watches:{report.TotalWatches}\n");

    public static string WatchesBySession(ReplicaReport report)
    {
        var text = new StringBuilder();
        AppendBySession(text, report.Watches, string.Empty);
        return Cut(text, report) + "\n";
    }

    public static string WatchesByPath(ReplicaReport report)
    {
        var text = new StringBuilder();
        var byPath = report.Watches.SelectMany(w => w.Value.Select(path => (Path: path, Session: w.Key))).GroupBy(w => w.Path, w => w.Session);
        foreach (var path in byPath.OrderBy(p => p.Key, StringComparer.Ordinal))
        {
            text.Append(path.Key).Append('\n');
            foreach (var session in path)
            {
                text.Append(CultureInfo.InvariantCulture, $"\t0x{session:x}\n");
            }
        }

        return Cut(text, report) + "\n";
    }

    private static void AppendBySession(StringBuilder text, IReadOnlyList<KeyValuePair<long, IReadOnlyList<string>>> lists, string after)
    {
        foreach (var (session, paths) in lists)
        {
            text.Append(CultureInfo.InvariantCulture, $"0x{session:x}{after}\n");
            foreach (var path in paths)
            {
                text.Append('\t').Append(path).Append('\n');
            }
        }
    }

    private static string Cut(StringBuilder text, ReplicaReport report) =>
        report.IsCut ? text.Append("(more are not listed)\n").ToString() : text.ToString();
}

/// <summary>The values of <c>envi</c>. Of the keys that describe the Java runtime it has only <c>java.version</c>, which scripts use.</summary>
internal static class EnvironmentInfo
{
    /// <summary>The version that is reported to clients. It starts with ZooKeeper's version number, which they parse.</summary>
    public static string Version { get; } = $"3.8.0-GrainKeeper-{typeof(EnvironmentInfo).Assembly.GetName().Version?.ToString(3) ?? "0"}, built on -";

    public static string Make() => "Environment:\n" + string.Concat(Lines().Select(l => $"{l.Key}={l.Value}\n"));

    public static IReadOnlyList<(string Key, string Value)> Lines()
    {
        var memory = GC.GetGCMemoryInfo();
        var used = GC.GetTotalMemory(forceFullCollection: false);
        return
        [
            ("zookeeper.version", Version),
            ("host.name", Environment.MachineName),
            ("java.version", RuntimeInformation.FrameworkDescription),
            ("os.name", CurrentPlatform.IsLinux ? "Linux" : RuntimeInformation.OSDescription),
            ("os.arch", RuntimeInformation.OSArchitecture == Architecture.X64 ? "amd64" : RuntimeInformation.OSArchitecture.ToString()),
            ("os.version", Environment.OSVersion.Version.ToString()),
            ("user.name", Environment.UserName),
            ("user.home", Environment.GetFolderPath(Environment.SpecialFolder.UserProfile)),
            ("user.dir", Environment.CurrentDirectory),
            ("os.memory.free", Megabytes(memory.TotalCommittedBytes - used)),
            ("os.memory.max", Megabytes(memory.TotalAvailableMemoryBytes)),
            ("os.memory.total", Megabytes(memory.TotalCommittedBytes)),
        ];
    }

    private static string Megabytes(long bytes) => string.Create(CultureInfo.InvariantCulture, $"{Math.Max(0, bytes) / (1024 * 1024)}MB");
}
