using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Status;
using GrainKeeper.Common.Servers;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Inspection;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Inspection;
using Spectre.Console;

namespace GrainKeeper.Console.Live;

/// <summary>The status of one server in one tree: a row of a table, and an object in JSON.</summary>
internal sealed record ServerRow(
    string Tree,
    int Server,
    bool Observer,
    string Gateway,
    string Role,
    string? Phase,
    int? Epoch,
    string? Zxid,
    string? Committed,
    long? Lag,
    int? Leader,
    long? Nodes,
    long? Sessions,
    long? Connections,
    long? Outstanding,
    long? Watches,
    IReadOnlyList<string> Trees,
    string? Problem,
    IReadOnlyList<string> DamagedTrees,
    string? KeeperFeaturesObstacle,
    string? LeadershipProblem)
{
    /// <inheritdoc cref="ServerStatus.Version"/>
    public string? Version { get; init; }

    /// <inheritdoc cref="ServerStatus.DataSize"/>
    public long? DataSize { get; init; }

    /// <summary>The size at which the server is full.</summary>
    public long? DataCapacity { get; init; }

    /// <summary>The state in tables, which combines role and phase. JSON omits it.</summary>
    internal string State { get; private init; } = ServerStateName.Down;

    /// <summary>The state as markup.</summary>
    internal string StyledRole => State switch
    {
        "leading" => $"[bold green]{State}[/]",
        ServerStateName.Down or "damaged" => $"[red]{State}[/]",
        "looking" or "loading" or "catching up" => $"[yellow]{State}[/]",
        _ => State,
    };

    internal static IReadOnlyList<ServerRow> Of(EnsembleReport report)
    {
        var leaders = report.Servers.Where(s => s.Status is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast })
            .GroupBy(s => s.Tree, StringComparer.Ordinal)
            .ToDictionary(g => g.Key, g => g.MaxBy(s => s.Status!.CurrentEpoch)!.Status!, StringComparer.Ordinal);
        return [.. report.Servers.Select(s => Of(s, leaders.GetValueOrDefault(s.Tree), report.Trees))];
    }

    internal static string Text<T>(T? value)
        where T : struct, IFormattable => value?.ToString(null, CultureInfo.InvariantCulture) ?? "-";

    /// <summary>Returns how many committed transactions a server has not received yet. The servers are polled one after another, so a server that is polled later may appear to be ahead; its lag is 0.</summary>
    /// <returns>The lag; null when there is no leader, or when the server is not in the leader's epoch, because zxids of different epochs cannot be compared.</returns>
    internal static long? LagOf(ServerStatus? status, ServerStatus? leader) =>
        EnsembleDiagnostics.LagOf(status, leader);

    /// <summary>Describes why no server can lead, or why none will when the present leader fails; null if there is no such problem.</summary>
    private static string? LeadershipProblemOf(ServerReport report) => report.Status switch
    {
        { LeadershipObstacle: { } obstacle } => $"server {report.Server.Id} cannot lead tree {report.Tree}: {obstacle}",
        { IsIrreplaceable: true } =>
            $"if server {report.Server.Id} fails, no other server can lead tree {report.Tree}: they lack transactions that the witness no longer has. Start the servers that are down, and wait until one has caught up",
        _ => null,
    };

    private static ServerRow Of(ServerReport report, ServerStatus? leader, IReadOnlyList<string> trees)
    {
        var status = report.Status;
        return new ServerRow(
            report.Tree,
            report.Server.Id,
            report.Server.Observer,
            report.Server.GatewayPort == 0 ? "-" : new ServerEndpoint(report.Server.Host, report.Server.GatewayPort).ToString(),
            status is null ? "down" : status.Damage is not null ? "damaged" : status is { IsWitness: true, Role: ServerRole.Following or ServerRole.Observing } ? "witness" : Lower(status.Role.ToString()),
            status is null or { Role: ServerRole.Stopped } ? null : Lower(status.Phase.ToString()),
            status?.CurrentEpoch,
            status is null ? null : $"0x{status.LastZxid:x}",
            status is null ? null : $"0x{status.LastCommitted:x}",
            LagOf(status, leader),
            status?.Leader,
            status is { IsWitness: false } ? status.Nodes : null,
            status?.Sessions,
            status?.Connections,
            status?.Outstanding,
            status?.Watches,
            status is null ? [] : status.Trees.Length > 0 ? status.Trees : trees,
            report.Problem ?? status?.Damage,
            status?.DamagedTrees ?? [],
            status?.KeeperFeaturesObstacle,
            LeadershipProblemOf(report))
        {
            State = ServerStateName.Of(status),
            Version = status?.Version,
            DataSize = status is { DataCapacity: > 0 } ? status.DataSize : null,
            DataCapacity = status is { DataCapacity: > 0 } ? status.DataCapacity : null,
        };
    }

    private static string Lower(string text) => text.ToLowerInvariant();
}

/// <summary>Polls the status of all servers until the command's timeout. A server that does not answer in time is polled again.</summary>
internal static class EnsembleStatusPoller
{
    /// <summary>Distinguishes a refused connection, which fails faster, from a busy server, which lets its clients wait.</summary>
    private static readonly TimeSpan _refusal = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(250);

    /// <exception cref="ConnectionLossException">No server answered; the message states the reason for each server.</exception>
    internal static async Task<EnsembleReport> ReadAsync(CommandContext context, ParseResult parsed, bool allTrees, CancellationToken token)
    {
        var options = context.ClientOptions(parsed);
        var timeout = context.TimeoutOf(parsed);
        var begun = Stopwatch.GetTimestamp();
        string? last = null;
        while (true)
        {
            var asked = Stopwatch.GetTimestamp();
            try
            {
                using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
                limit.CancelAfter(timeout - Stopwatch.GetElapsedTime(begun) is var left && left > TimeSpan.Zero ? left : TimeSpan.Zero);
                return await EnsembleStatusReader.ReadAsync(options, allTrees, limit.Token);
            }
            catch (ConnectionLossException e)
            {
                // Windows takes 2 s for each refusal. The search has already waited for servers that are only slow.
                var isRefused = OperatingSystem.IsWindows() || Stopwatch.GetElapsedTime(asked) < _refusal;
                if (Stopwatch.GetElapsedTime(begun) + _pause >= timeout || (isRefused && context.ExplicitTimeoutOf(parsed) is null))
                {
                    throw;
                }

                if (last is null)
                {
                    await context.Terminal.Error.WriteLineAsync($"gk: {e.Message}; retrying for up to {timeout.TotalSeconds:0} s");
                }

                last = e.Message;
            }
            catch (OperationCanceledException) when (!token.IsCancellationRequested)
            {
                throw new ConnectionLossException(last ?? $"no answer within {timeout.TotalSeconds:0} s from {options.Servers}: check that the servers run, or increase --timeout");
            }

            await Task.Delay(_pause, token);
        }
    }
}

/// <summary>The human-readable status of all servers: a line for each tree with its leader, and a table of the servers that fits 80 columns.</summary>
internal static class StatusText
{
    private static readonly ResponsiveTable<ServerRow> _table = new ResponsiveTable<ServerRow>()
        .Add("server", 0, false, r => r.Server.ToString(CultureInfo.InvariantCulture))
        .Add("role", 0, false, r => r.StyledRole)
        .Add("zxid", 0, false, r => r.Zxid ?? "-")
        .Add("lag", 0, true, r => r.Lag is > 0 ? $"[yellow]{ServerRow.Text(r.Lag)}[/]" : ServerRow.Text(r.Lag))
        .Add("nodes", 3, true, r => ServerRow.Text(r.Nodes))
        .Add("clients", 2, true, r => ServerRow.Text(r.Connections))
        .Add("gateway", 1, false, r => TerminalText.Cell(r.Gateway))
        .Add("version", 0, false, r => TerminalText.Cell(r.Version ?? "-"))
        .Add("data", 0, true, Data);

    /// <summary>Returns a line with the leader of a tree, and how many servers serve it.</summary>
    internal static string Headline(string tree, IReadOnlyList<ServerReport> servers)
    {
        var serving = servers.Any(s => s.Status is { AwaitsPermission: true }) ? 0
            : servers.Count(s => s.Status is { Phase: ServerPhase.Broadcast, Damage: null });
        var leader = servers.Where(s => s.Status is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast }).MaxBy(s => s.Status!.CurrentEpoch);
        return leader is null
            ? $"tree [bold]{Markup.Escape(tree)}[/]: [bold red]no leader[/], {serving} of {servers.Count} servers serve"
            : string.Create(
                CultureInfo.InvariantCulture,
                $"tree [bold]{Markup.Escape(tree)}[/]: [bold green]server {leader.Server.Id} leads[/], {serving} of {servers.Count} servers serve, epoch {leader.Status!.CurrentEpoch}, {leader.Status.Sessions} sessions");
    }

    /// <summary>Returns the table of a tree's servers.</summary>
    internal static Table Servers(IEnumerable<ServerRow> rows, int width) => _table.Make([.. rows], width);

    private static string Data(ServerRow row) => row is { DataSize: { } size, DataCapacity: { } capacity }
        ? $"[{(size > 0.9 * capacity ? "red" : "default")}]"
            + $"{InspectionText.Size(size)} of {InspectionText.Size(capacity)}[/]"
        : "-";
}
