using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Standby;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Inspection;

/// <summary>
/// Determines the problems of an ensemble and their remedies from the status of its servers. <c>gk status</c> and the
/// dashboard only show the result.
/// </summary>
internal static class EnsembleDiagnostics
{
    /// <summary>
    /// The number of committed transactions that a server may be behind before this is reported. Some lag is normal, because the servers are not
    /// queried at the same moment, and transactions are committed between the queries.
    /// </summary>
    private const long UsualLag = 10_000;

    /// <summary>The same for samples, which may be a second apart.</summary>
    private const long UsualLagOfSamples = 500_000;

    /// <summary>The time in ms without a leader after which an election counts as too long. An election usually takes about a second.</summary>
    internal const long LongElection = 15_000;

    /// <summary>The time in ms without a response from the active ensemble after which a standby reports a problem.</summary>
    private const long LongSilence = 5_000;

    private const int MaxNamed = 5;

    /// <param name="trees">The trees. The first one has the summary, and the problems of whole servers.</param>
    /// <param name="quorum">The voting configuration.</param>
    /// <param name="pair">The report of the root tree's leader; null outside a pair, or if it is unknown.</param>
    /// <returns>A summary of the ensemble, and the problems, the most severe first.</returns>
    public static (string Summary, IReadOnlyList<Finding> Findings) Diagnose(
        IReadOnlyList<ObservedTree> trees, QuorumConfiguration quorum, StandbyReport? pair = null)
    {
        var (summary, findings) = EvaluateTree(trees[0], quorum, isFirst: true);
        findings.AddRange(
            from server in trees[0].Servers
            from problem in server.Problems
            group server.Id by problem into same
            select new Finding(
                same.Key.Severity, $"Server {string.Join(", ", same)}: {same.Key.Text}.", $"{same.Key.Remedy}."));

        // Many trees usually have the same problem.
        var known = findings.ToHashSet();
        findings.AddRange(
            from tree in trees.Skip(1)
            from finding in EvaluateTree(tree, quorum, isFirst: false).Findings
            where !known.Contains(finding)
            group tree.Name by finding into same
            select InTrees(same.Key, [.. same]));
        if (pair is not null && EvaluateStandby(pair) is var (sentence, ofPair))
        {
            summary += sentence;
            findings.AddRange(ofPair is null ? [] : [ofPair]);
        }

        return (summary, [.. findings.OrderByDescending(f => f.Condition)]);
    }

    /// <summary>Names the trees of a finding. The outage of a further tree leaves the ensemble serving.</summary>
    private static Finding InTrees(Finding finding, string[] trees) => finding with
    {
        Condition = finding is { Condition: HealthLevel.Down, IsFailure: false }
            ? HealthLevel.Weakened
            : finding.Condition,
        What = finding.IsFailure ? finding.What
            : $"Tree {string.Join(", ", trees.Take(MaxNamed))}"
                + (trees.Length > MaxNamed ? $" and {trees.Length - MaxNamed} more" : null) + $": {finding.What}",
    };

    private static (string Summary, List<Finding> Findings) EvaluateTree(
        ObservedTree tree, QuorumConfiguration quorum, bool isFirst)
    {
        var (servers, findings) = (tree.Servers, FindFailures(tree).ToList());
        var leader = servers.Where(s => s.Leads).MaxBy(s => s.Current!.CurrentEpoch);
        var summary = leader is not null ? WithLeader(leader, tree, quorum, isFirst, findings)
            : tree.MayBeChanging ? string.Empty
            : WithoutLeader(servers, quorum, tree.UnsettledFor, findings);
        foreach (var server in servers)
        {
            if (server.Current?.LeadershipObstacle is { } obstacle
                && !findings.Exists(f => f.What.Contains(obstacle, StringComparison.Ordinal)))
            {
                findings.Add(new Finding(
                    HealthLevel.Weakened,
                    $"Server {server.Id} cannot lead: {obstacle}.",
                    "Start all servers that have their disks."));
            }
        }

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

        return (summary, findings);
    }

    private static IEnumerable<Finding> FindFailures(ObservedTree tree)
    {
        var leaders = tree.Servers.Where(s => s.Leads).Select(s => s.Id).ToArray();
        if (leaders.Length > 1 && !tree.MayBeChanging)
        {
            yield return new Finding(
                HealthLevel.Down,
                $"Tree {tree.Name} has several leaders: servers {Names(leaders, "and")}.",
                "A replaced leader steps down within seconds. If this lasts, each may accept writes and grant locks: "
                    + "stop the clients, and compare the copies with 'gk recover --dry-run'.") { IsFailure = true };
        }

        var statuses = tree.Servers.Select(s => s.Current).OfType<ServerStatus>().ToList();
        if (RecoveryPlan.For(statuses.ConvertAll(s => s.Summary)) is { HasSeveralHistories: true })
        {
            yield return new Finding(
                HealthLevel.Weakened, $"Tree {tree.Name} has two histories.", "Run 'gk recover'.") { IsFailure = true };
        }

        if (statuses.Exists(s => s.Summary.IsRestoring))
        {
            yield return new Finding(
                HealthLevel.Down,
                "The ensemble serves no clients until its backup is restored.",
                "If 'gk restore' has ended, run it again.") { IsFailure = true };
        }

        if (statuses.Exists(s => s.AwaitsPermission))
        {
            yield return new Finding(
                tree.IsSampled ? HealthLevel.Weakened : HealthLevel.Down,
                $"Tree {tree.Name} waits until the standby permits it to serve.",
                "See 'gk standby status'.") { IsFailure = true };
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
        var finding = pair.ServerListProblem.Length > 0 ? new Finding(HealthLevel.Weakened, $"Neither 'gk standby switch' nor a restart of all servers is possible: {pair.ServerListProblem}.", "See docs/use/two-sites.md#a-standby-ensemble.")
            : !pair.IsActive && (pair.ContactAge is < 0 or > LongSilence) ? new Finding(
                HealthLevel.Weakened, $"{name} has no contact with {other}: {(pair.Problem.Length > 0 ? pair.Problem : "it does not answer")}.", $"Repair the connection. If {other} is lost, 'gk standby promote' makes {name} active.")
            : pair.IsActive && !pair.Serves ? new Finding(
                HealthLevel.Down, $"{name} waits until a majority of {other}'s servers permits it to serve{(pair.Problem.Length > 0 ? ": " + pair.Problem : string.Empty)}.", $"Start {other}, or repair the connection. If it is lost, run 'gk standby promote'.")
            : pair.IsActive && !pair.IsStandbyConnected ? new Finding(HealthLevel.Weakened, $"The standby {other} is not copying.", "Start its servers, or repair the connection. 'gk standby status' there states the reason.")
            : null;
        return (summary, finding);
    }

    private static string WithoutLeader(
        IReadOnlyList<ObservedServer> servers, QuorumConfiguration quorum, long? leaderlessFor, List<Finding> findings)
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
                missing.Any(s => s.Current is null)
                    ? "Start the server that led last. Until then writes are not possible."
                    : "All voting servers run, but writes are not possible: see docs/use/recovery.md.")
            : leaderlessFor is null
            ? new Finding(
                HealthLevel.Down,
                "Enough servers are available, but none leads.",
                "Wait for the election to end. If it does not, see the servers' logs; if too many have lost their "
                    + "data, run 'gk recover'.")
            : leaderlessFor > LongElection
            ? new Finding(
                HealthLevel.Down,
                $"Enough servers are available, but there has been no leader for {leaderlessFor / 1_000} s.",
                "See the servers' logs for the reason: usually some of them cannot reach each other, or a disk hangs.")
            : new Finding(HealthLevel.Passing, "The servers are electing a leader.", "No action is needed: an election takes about a second."));
        return "No leader yet: the election is in progress.";
    }

    private static string WithLeader(
        ObservedServer leader, ObservedTree tree, QuorumConfiguration quorum, bool isFirst, List<Finding> findings)
    {
        var (servers, maxLag) = (tree.Servers, tree.IsSampled ? UsualLagOfSamples : UsualLag);
        var serving = Voters(servers, quorum).Where(s => s.Serves).Select(s => s.Id).ToArray();
        var last = serving.Length > 1 && serving.Any(s => s != leader.Id && !quorum.IsQuorum([.. serving.Where(o => o != s)]));
        foreach (var server in servers.Where(s => s.IsSilent && isFirst))
        {
            var votes = quorum.WeightOf(server.Id) > 0;
            findings.Add(new Finding(
                HealthLevel.Weakened,
                $"Server {server.Id} does not respond. The others continue to serve{(votes && last ? ", but lose their quorum if one more fails" : string.Empty)}.",
                server.DisconnectedFor is null ? "It runs but hangs: check its processor, memory and disk." : "Start it, or repair its network. The end of its log states why it stopped."));
        }

        foreach (var server in servers.Where(s => s.Current is { Damage: null } && !s.Serves))
        {
            findings.Add(new Finding(
                HealthLevel.Passing,
                $"Server {server.Id} does not serve yet: it is {ServerStateName.Of(server.Current)}.",
                "No action is needed: it synchronizes with the leader."));
        }

        foreach (var server in servers.Where(s => s.Serves && LagOf(s.Current, leader.Current) > maxLag))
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
        return all.Length <= 1 ? string.Concat(all) : $"{string.Join(", ", all[..^1])} {word} {all[^1]}";
    }
}

/// <summary>A problem.</summary>
/// <param name="Condition">Its effect on the ensemble.</param>
/// <param name="What">The problem in one sentence.</param>
/// <param name="Remedy">The remedy in one or two sentences.</param>
internal sealed record Finding(HealthLevel Condition, string What, string Remedy)
{
    /// <summary>Whether it fails <c>gk status</c> even if every tree has a leader. Its text names its tree.</summary>
    internal bool IsFailure { get; init; }
}

/// <summary>The observed state of a tree.</summary>
/// <param name="Name">The tree.</param>
/// <param name="Servers">All servers.</param>
/// <param name="UnsettledFor">The time in ms since it had exactly one leader; null if that is unknown.</param>
/// <param name="IsSampled">Whether each status may be a second old.</param>
internal sealed record ObservedTree(
    string Name, IReadOnlyList<ObservedServer> Servers, long? UnsettledFor = null, bool IsSampled = false)
{
    /// <summary>Whether an ordinary change of the leader would explain samples with no leader, or with two.</summary>
    public bool MayBeChanging => IsSampled && UnsettledFor <= EnsembleDiagnostics.LongElection;
}

/// <summary>The observed state of a server of the ensemble.</summary>
/// <param name="Id">The server.</param>
/// <param name="Status">The last status of the tree that it reported; null before the first one.</param>
/// <param name="Age">The age of this status in ms.</param>
/// <param name="DisconnectedFor">The time in ms for which it has been disconnected; null while it is connected.</param>
internal sealed record ObservedServer(ServerId Id, ServerStatus? Status, long Age, long? DisconnectedFor)
{
    /// <summary>The age in ms of the last status above which a server counts as not responding. A response usually takes milliseconds.</summary>
    private const long Silent = 3_000;

    /// <summary>The problems that the server has found itself.</summary>
    public IEnumerable<ServerProblem> Problems => Current?.Problems ?? [];

    /// <summary>Whether the server does not respond. Its process may still run.</summary>
    public bool IsSilent => DisconnectedFor is not null || Status is null || Age > Silent;

    /// <summary>The present status; null when the server does not respond.</summary>
    public ServerStatus? Current => IsSilent ? null : Status;

    /// <summary>Whether the server is the leader and serves.</summary>
    public bool Leads => Current is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast };

    /// <summary>Whether clients can read and write on this server.</summary>
    public bool Serves => Current is { Role: not (ServerRole.Looking or ServerRole.Stopped), Phase: ServerPhase.Broadcast };

    /// <summary>The state in the JSON of the dashboard. See <see cref="ServerStateName"/>.</summary>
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
