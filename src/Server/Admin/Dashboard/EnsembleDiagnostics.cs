using System.Globalization;
using System.Text.Json.Serialization;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Standby;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Determines the health of the ensemble, its problems and their remedies from the state of the servers.</summary>
internal static class EnsembleDiagnostics
{
    /// <summary>
    /// The number of committed transactions that a server may be behind before this is reported. Some lag is normal, because the servers are not
    /// queried at the same moment, and transactions are committed between the queries.
    /// </summary>
    private const long UsualLag = 10_000;

    /// <summary>The time in ms without a leader after which an election counts as too long. An election usually takes about a second.</summary>
    private const long LongElection = 15_000;

    /// <summary>The time in ms without a response from the active ensemble after which a standby reports a problem.</summary>
    private const long LongSilence = 5_000;

    private const int MaxNamed = 5;

    /// <param name="servers">All servers.</param>
    /// <param name="quorum">The voting configuration.</param>
    /// <param name="leaderlessFor">The time without a leader in ms; 0 while there is one.</param>
    /// <returns>A summary of the ensemble in one sentence, and the problems, the most severe first.</returns>
    public static (string Summary, IReadOnlyList<Finding> Findings) Evaluate(IReadOnlyList<ObservedServer> servers, QuorumConfiguration quorum, long leaderlessFor)
    {
        var leader = servers.Where(s => s.Leads).MaxBy(s => s.Current!.CurrentEpoch);
        var findings = new List<Finding>();
        var summary = leader is null ? WithoutLeader(servers, quorum, leaderlessFor, findings) : WithLeader(leader, servers, quorum, findings);
        foreach (var server in servers.Where(s => s.Current?.Damage is not null))
        {
            if (server.Current!.Summary.Condition == ReplicaCondition.Foreign)
            {
                findings.Add(new Finding(
                    HealthLevel.Weakened,
                    $"Server {server.Id} cannot join the others: {server.Current.Damage}",
                    "Run 'gk recover' to choose the data to keep. Nothing is repaired automatically."));
                continue;
            }

            findings.Add(new Finding(
                HealthLevel.Weakened,
                $"The data of server {server.Id} is damaged: {server.Current!.Damage}",
                "It is restored from the other servers automatically while a majority of them serves. Check the server's disk."));
        }

        foreach (var server in servers.Where(s => s.Current?.ServerListWarning is not null))
        {
            var problem = Problem.FromLine(ProblemKind.ServerList, server.Current!.ServerListWarning!);
            findings.Add(FindingOf(server.Id.Value, problem));
        }

        findings.AddRange(servers.Where(s => s.Current?.SetAsideWarning is not null).Select(server => new Finding(
            HealthLevel.Weakened,
            $"Server {server.Id}: {server.Current!.SetAsideWarning}.",
            "Apply the writes that you need again. The option --remove ends this warning.")));
        return (summary, [.. findings.OrderByDescending(f => f.Condition)]);
    }

    /// <summary>Reports problems of trees other than the root tree, and of the servers' machines.</summary>
    /// <param name="leaderless">The trees without a leader, and for how long, in ms.</param>
    /// <param name="problems">The problems of the servers' machines.</param>
    public static IEnumerable<Finding> EvaluateTreesAndMachines(
        IReadOnlyList<(string Tree, long For)> leaderless, IEnumerable<(int Server, Problem Problem)> problems)
    {
        var lasting = leaderless.Where(t => t.Tree != HealthProbe.Root && t.For > LongElection).Select(t => t.Tree).ToArray();
        if (lasting.Length > 0)
        {
            yield return new Finding(
                HealthLevel.Weakened,
                $"There is no leader for {(lasting.Length == 1 ? "tree" : "trees")} {string.Join(", ", lasting.Take(MaxNamed))}{(lasting.Length > MaxNamed ? $" and {lasting.Length - MaxNamed} more" : string.Empty)}: writes are not possible there.",
                "Search the servers' logs for the name of the tree: its data may be damaged on too many servers.");
        }

        foreach (var (server, problem) in problems.OrderBy(p => p.Server))
        {
            yield return FindingOf(server, problem);
        }
    }

    /// <summary>Reports the state of the pair of ensembles.</summary>
    /// <param name="pair">The report of the root tree's leader.</param>
    /// <returns>A sentence for the summary, and a problem or null.</returns>
    public static (string Summary, Finding? Finding) EvaluateStandby(StandbyReport pair)
    {
        if (pair.Refusal.Length > 0)
        {
            return (string.Empty, null);
        }

        var (name, other) = (pair.Name, pair.RemoteName);
        if (pair.Role == PairRole.Detached)
        {
            return (string.Empty, new Finding(
                HealthLevel.Weakened,
                $"{name} is detached from {other}, and refuses clients.",
                "'gk standby follow --replace' makes it a standby again."));
        }

        var delay = pair.Delay < 0 ? string.Empty : string.Create(CultureInfo.InvariantCulture, $", {pair.Delay / 1_000.0:0.0} s behind");
        var summary = !pair.IsActive ? $" {name} is the standby of {other}{delay}." : $" {other} is its standby.";
        var finding = pair.ServerListProblem.Length > 0 ? new Finding(HealthLevel.Weakened, $"Neither 'gk standby switch' nor a restart of all servers is possible: {pair.ServerListProblem}.", "See docs/use/standby.md.")
            : !pair.IsActive && (pair.ContactAge is < 0 or > LongSilence) ? new Finding(
                HealthLevel.Weakened, $"{name} has no contact with {other}: {(pair.Problem.Length > 0 ? pair.Problem : "it does not answer")}.", $"Repair the connection. If {other} is lost, 'gk standby promote' makes {name} active.")
            : pair.IsActive && !pair.Serves ? new Finding(
                HealthLevel.Down, $"{name} waits until a majority of {other}'s servers permits it to serve{(pair.Problem.Length > 0 ? ": " + pair.Problem : string.Empty)}.", $"Start {other}, or repair the connection. If it is lost, run 'gk standby promote'.")
            : pair.IsActive && !pair.IsStandbyConnected ? new Finding(HealthLevel.Weakened, $"The standby {other} is not copying.", "Start its servers, or repair the connection. 'gk standby status' there states the reason.")
            : null;
        return (summary, finding);
    }

    private static Finding FindingOf(int server, Problem problem) =>
        new(HealthLevel.Weakened, $"Server {server}: {problem.Text}.", $"{problem.Remedy}.");

    private static string WithoutLeader(IReadOnlyList<ObservedServer> servers, QuorumConfiguration quorum, long leaderlessFor, List<Finding> findings)
    {
        var there = Voters(servers, quorum).Where(s => s.Current is { Damage: null }).Select(s => s.Id).ToArray();
        var missing = Voters(servers, quorum).Where(s => !there.Contains(s.Id)).ToArray();
        var damaged = missing.Where(s => s.Current is not null).Select(s => s.Id).ToArray();
        if (!quorum.IsQuorum([.. quorum.Participants.Except(damaged)]))
        {
            findings.Add(new Finding(
                HealthLevel.Down,
                $"Without the data of server {Names(damaged, "and")} there is no majority. Writes are not possible.",
                "Start all servers that have their disks, and run 'gk recover'."));
            return "No leader: too few servers have complete data.";
        }

        if (!quorum.IsQuorum(there))
        {
            var enough = missing.Where(m => quorum.IsQuorum([.. there, m.Id])).Select(s => s.Id).ToArray();
            findings.Add(new Finding(
                HealthLevel.Down,
                $"Server{(missing.Length == 1 ? string.Empty : "s")} {Names(missing.Select(s => s.Id), "and")} {(missing.Length == 1 ? "does" : "do")} not respond, and the others are not a majority. Writes are not possible until a majority runs; no data is lost, and no session expires.",
                enough.Length > 0 ? $"Start server {Names(enough, "or")}, or repair its network connection." : "Start more of them until a majority runs."));
            return $"No leader: {there.Length} of {quorum.Participants.Count} voting servers are available.";
        }

        findings.Add(servers.FirstOrDefault(s => s.Current?.LeadershipObstacle is not null) is { } unable
            ? new Finding(
                HealthLevel.Down,
                $"Enough servers are available, but server {unable.Id} cannot lead: {unable.Current!.LeadershipObstacle}.",
                "Start the server that led last. Until then writes are not possible; no data is lost.")
            : leaderlessFor > LongElection
            ? new Finding(
                HealthLevel.Down,
                $"Enough servers are available, but there has been no leader for {leaderlessFor / 1_000} s.",
                "See the servers' logs for the reason: usually some of them cannot reach each other, or a disk hangs.")
            : new Finding(HealthLevel.Passing, "The servers are electing a leader.", "No action is needed: an election takes about a second."));
        return "No leader yet: the election is in progress.";
    }

    private static string WithLeader(ObservedServer leader, IReadOnlyList<ObservedServer> servers, QuorumConfiguration quorum, List<Finding> findings)
    {
        var serving = Voters(servers, quorum).Where(s => s.Serves).Select(s => s.Id).ToArray();
        var last = serving.Length > 1 && serving.Any(s => s != leader.Id && !quorum.IsQuorum([.. serving.Where(o => o != s)]));
        foreach (var server in servers.Where(s => s.IsSilent))
        {
            var votes = quorum.WeightOf(server.Id) > 0;
            findings.Add(new Finding(
                HealthLevel.Weakened,
                $"Server {server.Id} does not respond. The others continue to serve{(votes && last ? ", but lose their quorum if one more fails" : string.Empty)}.",
                server.DisconnectedFor is null ? "It runs but hangs: check its processor, memory and disk." : "Start it, or repair its network. The end of its log states why it stopped."));
        }

        foreach (var server in servers.Where(s => s.Current is { Damage: null } && !s.Serves))
        {
            findings.Add(new Finding(HealthLevel.Passing, $"Server {server.Id} does not serve yet: it is {server.Name}.", "No action is needed: it synchronizes with the leader."));
        }

        foreach (var server in servers.Where(s => s.Serves && LagOf(s.Current, leader.Current) > UsualLag))
        {
            findings.Add(new Finding(
                HealthLevel.Weakened,
                $"Server {server.Id} is {LagOf(server.Current, leader.Current)} transactions behind.",
                "Check its disk and its processor: it processes transactions more slowly than the others write them."));
        }

        if (leader.Current!.IsIrreplaceable)
        {
            findings.Add(new Finding(
                HealthLevel.Weakened,
                $"If server {leader.Id} fails, no other server can lead: they lack transactions that the witness no longer has.",
                "Start the servers that are down, and wait until one has caught up. If none does, check their disks and the connections to the leader."));
        }

        return servers.Count == 1 ? $"Server {leader.Id} serves as a standalone server." : $"Server {leader.Id} leads. {servers.Count(s => s.Serves)} of {servers.Count} servers serve.";
    }

    /// <summary>The number of committed transactions that a server is behind the leader; null if it cannot be determined.</summary>
    public static long? LagOf(ServerStatus? status, ServerStatus? leader) =>
        status is null || leader is null || new Zxid(status.LastCommitted).Epoch != new Zxid(leader.LastCommitted).Epoch ? null : Math.Max(0, leader.LastCommitted - status.LastCommitted);

    private static IEnumerable<ObservedServer> Voters(IReadOnlyList<ObservedServer> servers, QuorumConfiguration quorum) => servers.Where(s => quorum.IsParticipant(s.Id));

    private static string Names(IEnumerable<ServerId> ids, string word)
    {
        var all = ids.ToArray();
        return all.Length == 1 ? all[0].ToString() : $"{string.Join(", ", all[..^1])} {word} {all[^1]}";
    }
}

/// <summary>The health of an ensemble.</summary>
internal enum HealthLevel
{
    /// <summary>There are no problems.</summary>
    [JsonStringEnumMemberName("well")]
    Well,

    /// <summary>The ensemble or a server does not serve at the moment, but will recover automatically.</summary>
    [JsonStringEnumMemberName("passing")]
    Passing,

    /// <summary>The ensemble serves, but needs attention.</summary>
    [JsonStringEnumMemberName("weakened")]
    Weakened,

    /// <summary>The ensemble does not serve, and will not recover automatically.</summary>
    [JsonStringEnumMemberName("down")]
    Down,
}

/// <summary>A problem.</summary>
/// <param name="Condition">Its effect on the ensemble.</param>
/// <param name="What">The problem in one sentence.</param>
/// <param name="Remedy">The remedy in one or two sentences.</param>
internal sealed record Finding(HealthLevel Condition, string What, string Remedy);

/// <summary>The observed state of a server of the ensemble.</summary>
/// <param name="Id">The server.</param>
/// <param name="Status">The last status of the tree that it reported; null before the first one.</param>
/// <param name="Age">The age of this status in ms.</param>
/// <param name="DisconnectedFor">The time in ms for which it has been disconnected; null while it is connected.</param>
internal sealed record ObservedServer(ServerId Id, ServerStatus? Status, long Age, long? DisconnectedFor)
{
    /// <summary>The age in ms of the last status above which a server counts as not responding. A response usually takes milliseconds.</summary>
    private const long Silent = 3_000;

    /// <summary>Whether the server does not respond. Its process may still run.</summary>
    public bool IsSilent => DisconnectedFor is not null || Status is null || Age > Silent;

    /// <summary>The present status; null when the server does not respond.</summary>
    public ServerStatus? Current => IsSilent ? null : Status;

    /// <summary>Whether the server is the leader and serves.</summary>
    public bool Leads => Current is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast };

    /// <summary>Whether clients can read and write on this server.</summary>
    public bool Serves => Current is { Role: not (ServerRole.Looking or ServerRole.Stopped), Phase: ServerPhase.Broadcast };

    /// <summary>The state in one word.</summary>
    public string Name => this switch
    {
        { DisconnectedFor: not null } => "away",
        { IsSilent: true } => "silent",
        { Current.Damage: not null } => "damaged",
        { Current.Role: ServerRole.Stopped } => "loading",
        { Current.Role: ServerRole.Looking } => "electing",
        { Serves: false } => "catching up",
        { Current.Role: ServerRole.Leading } => "leading",
        { Current.Role: ServerRole.Observing } => "observing",
        { Current.IsWitness: true } => "witness",
        _ => "following",
    };
}
