using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Balance;

/// <summary>
/// Decides when a tree's leadership moves, so that the leaders spread evenly over the servers. Every server decides independently, and all reach the
/// same result. One leadership moves at a time, from a server that leads at least two trees more than another server. A leadership moves only after
/// a quiet period, in which all servers were available and caught up, no leader changed and no replica restarted. A move changes a leader, so the
/// next move waits for another quiet period.
/// </summary>
/// <param name="self">The server that decides.</param>
/// <param name="quiet">The length of the quiet period in milliseconds.</param>
internal sealed class LeaderBalancePolicy(ServerId self, long quiet)
{
    // The tree that ZooKeeper clients use and that lists all others. It moves last.
    private const string RootTree = "root";

    // A difference of one tree counts as balanced, because a move would only reverse the difference between the two servers.
    private const int MinImbalance = 2;

    // After moves without the expected effect, the waiting time doubles, up to this multiple.
    private const int MaxBackoffFactor = 64;

    private readonly Dictionary<string, Zxid> _committed = new(StringComparer.Ordinal);
    private List<(string Tree, ServerId Server, ServerId? Leader, Epoch Epoch, long Incarnation)> _known = [];
    private long? _since;
    private LeadershipTransfer? _lastTransfer;
    private int _backoffFactor = 1;

    /// <summary>Whether one server leads so many more trees than another that a leadership should move.</summary>
    /// <param name="configuration">The ensemble.</param>
    /// <param name="leaders">The leader of each tree.</param>
    public static bool IsUneven(QuorumConfiguration configuration, IEnumerable<ServerId> leaders)
    {
        var led = Count(configuration, leaders);
        return led.Count > 0 && led.Values.Max() - led.Values.Min() >= MinImbalance;
    }

    /// <summary>Evaluates the state of the ensemble. Call it every few seconds.</summary>
    /// <param name="configuration">The ensemble.</param>
    /// <param name="seats">The reports of all servers about all trees; null if a server did not answer.</param>
    /// <param name="now">Monotonic milliseconds.</param>
    /// <returns>The leadership that this server must hand over now, or null.</returns>
    public LeadershipTransfer? Evaluate(QuorumConfiguration configuration, IReadOnlyList<ReportedReplica>? seats, long now)
    {
        if (seats is null || !IsEnsembleStable(configuration, seats, out var leaders))
        {
            _since = null;
            return null;
        }

        CheckLastTransfer(leaders);
        var picture = seats.Select(s => (s.Tree, s.Server, s.Leader, s.Epoch, s.Incarnation)).OrderBy(s => s.Tree, StringComparer.Ordinal).ThenBy(s => s.Server).ToList();
        if (_since is null || !picture.SequenceEqual(_known))
        {
            (_known, _since) = (picture, now);
            return null;
        }

        if (now - _since < quiet * _backoffFactor)
        {
            return null;
        }

        var move = Choose(configuration, leaders);
        if (move?.From != self)
        {
            return null;
        }

        (_lastTransfer, _since) = (move, now);
        return move;
    }

    private static Dictionary<ServerId, int> Count(QuorumConfiguration configuration, IEnumerable<ServerId> leaders)
    {
        var led = configuration.Participants.Where(configuration.CanLead).ToDictionary(p => p, _ => 0);
        foreach (var leader in leaders)
        {
            if (led.TryGetValue(leader, out var count))
            {
                led[leader] = count + 1;
            }
        }

        return led;
    }

    private static LeadershipTransfer? Choose(QuorumConfiguration configuration, Dictionary<string, ServerId> leaders)
    {
        var led = Count(configuration, leaders.Values).OrderBy(l => l.Key).ToList();
        var (busiest, idlest) = (led.MaxBy(l => l.Value), led.MinBy(l => l.Value));
        return busiest.Value - idlest.Value >= MinImbalance
            ? new LeadershipTransfer(leaders.Where(l => l.Value == busiest.Key).Select(l => l.Key).OrderBy(t => t == RootTree).ThenBy(t => t, StringComparer.Ordinal).First(), busiest.Key, idlest.Key)
            : null;
    }

    /// <summary>
    /// Whether the ensemble is stable: every server serves every tree, all agree on each tree's leader, and all have the transactions that
    /// were committed at the previous evaluation.
    /// </summary>
    private bool IsEnsembleStable(QuorumConfiguration configuration, IReadOnlyList<ReportedReplica> seats, out Dictionary<string, ServerId> leaders)
    {
        leaders = new Dictionary<string, ServerId>(StringComparer.Ordinal);
        var isSound = true;
        foreach (var tree in seats.GroupBy(s => s.Tree, StringComparer.Ordinal))
        {
            var first = tree.First();
            var before = _committed.GetValueOrDefault(tree.Key);
            isSound &= first.Leader is { } leader
                && tree.All(s => s.Leader == leader && s.Epoch == first.Epoch && s.Committed >= before)
                && configuration.Members.All(m => tree.Any(s => s.Server == m.Id));
            _committed[tree.Key] = tree.Max(s => s.Committed);
            leaders[tree.Key] = first.Leader ?? default;
        }

        return isSound && seats.Count > 0;
    }

    /// <summary>Checks whether the last transfer has succeeded. If not, the waiting time doubles, so that the same transfer is not repeated endlessly.</summary>
    private void CheckLastTransfer(Dictionary<string, ServerId> leaders)
    {
        if (_lastTransfer is { } asked)
        {
            _backoffFactor = leaders.GetValueOrDefault(asked.Tree) == asked.To ? 1 : Math.Min(_backoffFactor * 2, MaxBackoffFactor);
            _lastTransfer = null;
        }
    }
}

/// <summary>A transfer of a tree's leadership.</summary>
/// <param name="Tree">The tree.</param>
/// <param name="From">The present leader.</param>
/// <param name="To">The next leader.</param>
internal sealed record LeadershipTransfer(string Tree, ServerId From, ServerId To);

/// <summary>The report of one server about its replica of one tree.</summary>
/// <param name="Tree">The tree.</param>
/// <param name="Server">The server.</param>
/// <param name="Leader">The leader that the server follows, or the server itself if it leads; null unless it serves.</param>
/// <param name="Epoch">The epoch of the replica.</param>
/// <param name="Incarnation">The number of the replica's present start. It changes when the replica restarts.</param>
/// <param name="Committed">The last zxid that the replica knows to be committed.</param>
internal sealed record ReportedReplica(string Tree, ServerId Server, ServerId? Leader, Epoch Epoch, long Incarnation, Zxid Committed);
