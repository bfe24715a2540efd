using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Migration;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Migration;

namespace GrainKeeper.Console.Migration;

/// <summary>The state of the migration on all new servers at one moment.</summary>
/// <param name="Servers">Each server with its status, or with the reason why it has not answered.</param>
internal sealed record MigrationProgress(IReadOnlyList<(ServerDescription Server, MigrationStatus? Status, string? Reason)> Servers)
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(100);

    /// <summary>The servers that have answered.</summary>
    internal IReadOnlyList<MigrationStatus> Answers { get; } = [.. Servers.Select(s => s.Status).OfType<MigrationStatus>()];

    /// <summary>The servers, for a <see cref="SwitchProcedure"/>.</summary>
    internal MigrationView View => new([.. Servers.Select(s => s.Status is { } status
        ? new MigrationServerView(
            s.Server.Id,
            status.State == MigrationState.None ? !s.Server.Observer : status.Votes,
            (MigrationStage)status.State,
            new Zxid(Math.Max(status.SourceZxid, status.LastZxid)))
        : new MigrationServerView(s.Server.Id, !s.Server.Observer, null))]);

    /// <inheritdoc cref="MigrationView.HasReached"/>
    internal bool HasReached(MigrationState state) => View.HasReached((MigrationStage)state);

    /// <summary>The greatest zxid that ZooKeeper has reported to any server.</summary>
    internal long SourceZxid => Answers.Max(s => Math.Max(s.SourceZxid, s.LastZxid));

    /// <summary>Returns the address at which a new server accepts ZooKeeper clients: its client port, or its gateway port if it has none.</summary>
    internal static ServerEndpoint AddressOf(ServerDescription server, MigrationStatus status) =>
        new(server.Host, status.ClientPort > 0 ? status.ClientPort : server.GatewayPort);

    /// <summary>Connects to the new servers. Needs no session, because servers that follow refuse sessions.</summary>
    internal static MigrationClient Connect(CommandContext context, ParseResult parsed)
    {
        var options = context.ClientOptions(parsed);
        return new MigrationClient(
            options with { Tree = TreeName.Root, Servers = options.Servers with { Chroot = string.Empty } }, context.Credentials(parsed).Select(c => (c.Scheme, c.Auth)));
    }

    /// <exception cref="IOException">No server reports its state, for example because the credentials are not those of the administrator.</exception>
    internal static async Task<MigrationProgress> ReadAsync(MigrationClient client, CancellationToken token)
    {
        var progress = new MigrationProgress(await client.GetStatusAsync(token));
        return progress.Answers.Count > 0 ? progress : throw new IOException($"no new server reports its state; server {progress.Servers[0].Server.Id}: {progress.Servers[0].Reason}");
    }

    /// <summary>Waits until a condition holds. Prints new problems of the servers, and also the progress if the output is a terminal.</summary>
    /// <param name="client">The new servers.</param>
    /// <param name="terminal">The terminal.</param>
    /// <param name="condition">The condition.</param>
    /// <param name="timeout">How long to wait.</param>
    /// <param name="token">Cancels the wait.</param>
    /// <param name="isWithoutSource">Whether ZooKeeper is stopped, so that the new servers cannot reach it.</param>
    /// <param name="isCopying">Whether to wait longer while servers receive their first copy.</param>
    /// <returns>The last progress, and whether the condition holds.</returns>
    internal static Task<(MigrationProgress Progress, bool IsReached)> WaitAsync(
        MigrationClient client, Terminal terminal, Func<MigrationProgress, bool> condition, TimeSpan timeout, CancellationToken token, bool isWithoutSource = false, bool isCopying = false) =>
        WaitAsync(() => ReadAsync(client, token), terminal, condition, timeout, token, isWithoutSource, isCopying);

    /// <inheritdoc cref="WaitAsync(MigrationClient, Terminal, Func{MigrationProgress, bool}, TimeSpan, CancellationToken, bool, bool)"/>
    internal static async Task<(MigrationProgress Progress, bool IsReached)> WaitAsync(
        Func<Task<MigrationProgress>> read, Terminal terminal, Func<MigrationProgress, bool> condition, TimeSpan timeout, CancellationToken token, bool isWithoutSource = false, bool isCopying = false)
    {
        var reported = new HashSet<string>(StringComparer.Ordinal);
        var copied = new Dictionary<int, long>();
        var (last, shown) = (Stopwatch.GetTimestamp(), Stopwatch.GetTimestamp());
        MigrationProgress? progress = null;
        while (true)
        {
            var isReached = false;
            try
            {
                progress = await read();
                isReached = condition(progress);

                // A server may not answer while it applies the transactions that have arrived during its copy.
                if (isReached && !progress.Servers.Any(s => s.Status is null && copied.ContainsKey(s.Server.Id)))
                {
                    return (progress, true);
                }
            }
            catch (Exception e) when (progress is not null && e is ConnectionLossException or IOException)
            {
                // The servers are electing a leader, or restart.
            }

            foreach (var problem in isWithoutSource ? [] : progress.Problems().Where(reported.Add))
            {
                await terminal.Error.WriteLineAsync($"gk: {problem}");
            }

            // Only a growing first copy counts as progress. If writes at ZooKeeper or a restarted copy counted, the wait for a server that cannot follow would never end.
            var advanced = isCopying ? progress.Answers.Where(s => s.State < MigrationState.Following && s.Nodes > copied.GetValueOrDefault(s.Server)).ToList() : [];
            if (advanced.Count > 0)
            {
                advanced.ForEach(s => copied[s.Server] = s.Nodes);
                last = Stopwatch.GetTimestamp();
            }
            else if (Stopwatch.GetElapsedTime(last) > timeout)
            {
                return (progress, isReached);
            }

            if (terminal.ErrorIsScreen && Stopwatch.GetElapsedTime(shown) > TimeSpan.FromSeconds(5))
            {
                shown = Stopwatch.GetTimestamp();
                await terminal.Error.WriteLineAsync($"gk: {string.Join("; ", progress.Lines())}");
            }

            await Task.Delay(_pause, token);
        }
    }

    /// <summary>Describes the progress: in one line if all servers are in the same state, else with a line for each.</summary>
    internal IReadOnlyList<string> Lines()
    {
        var slowest = Answers.OrderBy(s => s.State).ThenBy(s => s.LastZxid).FirstOrDefault();
        return slowest is not null && Answers.Count == Servers.Count && Answers.All(s => s.State == slowest.State)
            ? [Describe(slowest)]
            : [.. Servers.Select(s => $"server {s.Server.Id}: {(s.Status is null ? s.Reason : Describe(s.Status))}")];
    }

    /// <summary>Lists what needs attention.</summary>
    internal IEnumerable<string> Problems() => Servers
        .Select(s => (s.Server.Id, Text: s.Status is null ? s.Reason! : s.Status.Problem)).Where(p => p.Text.Length > 0).Select(p => $"server {p.Id}: {p.Text}")
        .Concat(Answers.SelectMany(s => s.Warnings).Distinct(StringComparer.Ordinal));

    /// <summary>The progress for JSON.</summary>
    internal object ToJson() => new
    {
        servers = Servers.Select(s => new
        {
            id = s.Server.Id,
            state = s.Status is null ? null : Name(s.Status.State),
            leader = s.Status?.SourceLeader,
            zxid = s.Status is null ? null : OutputFormat.Zxid(s.Status.LastZxid),
            sourceZxid = s.Status is null ? null : OutputFormat.Zxid(s.Status.SourceZxid),
            nodes = s.Status?.Nodes,
            sessions = s.Status?.Sessions,
            verifiedZxid = s.Status is null ? null : OutputFormat.Zxid(s.Status.VerifiedZxid),
            differences = s.Status?.Differences,
            problem = s.Status is null ? s.Reason : s.Status.Problem,
        }),
        warnings = Answers.SelectMany(s => s.Warnings).Distinct(StringComparer.Ordinal),
    };

    private static string Describe(MigrationStatus status) => status.State switch
    {
        MigrationState.None => "not following ZooKeeper",
        MigrationState.Connecting => "looking for ZooKeeper's leader",
        MigrationState.Copying => string.Create(CultureInfo.InvariantCulture, $"copying from {Leader(status)}, {status.Nodes} nodes so far"),
        MigrationState.Completed => $"complete: serving without ZooKeeper at {OutputFormat.Zxid(status.LastZxid)}",
        _ => $"{(status.State == MigrationState.Joined ? "joined" : "following")} {Leader(status)} at {OutputFormat.Zxid(status.LastZxid)}, {Lag(status)}",
    };

    private static string Name(MigrationState state) => state.ToString().ToLowerInvariant();

    private static string Leader(MigrationStatus status) => status.SourceLeader is { Length: > 0 } leader ? leader[..leader.LastIndexOf(':')] : "ZooKeeper";

    private static string Lag(MigrationStatus status) => (new Zxid(status.LastZxid), new Zxid(status.SourceZxid)) switch
    {
        var (own, source) when own >= source => "0 transactions behind",
        var (own, source) when own.Epoch == source.Epoch => string.Create(CultureInfo.InvariantCulture, $"{source.Value - own.Value} transactions behind"),
        _ => "behind, in an earlier epoch",
    };
}
