using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Servers;

/// <summary>The real replica, with access to its state for the checkers.</summary>
internal sealed class CheckedReplica(ReplicaCore core, ReplicaState state) : ReplicaCoreAdapter(core, state), ICheckedReplica
{
    private int _steps;

    /// <summary>The leader's report; null on other servers.</summary>
    public LeaderReport? Leader => Core.Report(ReplicaReportParts.None, 0).Leader;

    /// <inheritdoc cref="ReplicaCore.HasPendingRequests"/>
    public bool HasPendingRequests => Core.HasPendingRequests;

    /// <summary>Announces for every third input that more will follow, whether that is true or not: the next inputs may follow immediately or much later.</summary>
    public override void Step(ReplicaInput input, Now now, List<Effect> effects) => Core.Step(input, now, effects, moreFollows: ++_steps % 3 == 0);

    /// <inheritdoc/>
    public IReadOnlyList<StateFact> Facts()
    {
        if (!State.Tree.IsExact)
        {
            throw new PropertyViolatedException("equal states", $"server {Core.Status.Self} serves a tree at {State.Tree.LastApplied} that is fuzzy until {State.Tree.FuzzyUntil}");
        }

        var facts = FactsOfTree(State);
        facts.AddRange(State.ReplyCache.ToSortedArray().Select(OfResults));
        facts.AddRange(State.TransactionRecordTable.ToArray().Select(c => c.Key.Role == TreeTransactionChecker.Tree
            ? StateFact.OfPart(c.Key.Id, c.Records().Select(r => r.GetType().Name), c.IsFinished)
            : StateFact.OfParty(c.Key, c.Records().Select(TransactionRecordChecker.NumberOf))));
        return facts;
    }

    /// <summary>Returns the facts of a state's nodes and sessions.</summary>
    public static List<StateFact> FactsOfTree(ReplicaState state)
    {
        var facts = new List<StateFact>(state.Tree.Count + state.Sessions.Count);
        Collect(state.Tree.Root, facts);
        foreach (var (session, timeout) in state.Sessions.ToArray())
        {
            facts.Add(StateFact.OfSession(session, timeout));
        }

        return facts;
    }

    private StateFact OfResults(long session)
    {
        var last = State.ReplyCache.LastWriteOf(session)!.Value;
        var value = 0L;
        for (var number = last; number > 0 && State.ReplyCache.Find(session, number) is { } kept; number--)
        {
            value = unchecked((((value * 31) + kept.Zxid.Value) * 31) + (int)kept.Error);
            foreach (var b in kept.Body.Span)
            {
                value = unchecked((value * 31) + b);
            }
        }

        return StateFact.OfResults(session, last, value);
    }

    private static void Collect(NodeRef node, List<StateFact> facts)
    {
        var path = Encoding.UTF8.GetString(node.Path);
        if (!StateFact.IsOwn(path))
        {
            var s = node.Stat;
            var stat = new NodeStat(
                s.Czxid, s.Mzxid, s.Ctime, s.Mtime, s.Version, s.CVersion, s.AVersion, s.EphemeralOwner, s.DataLength, s.NumChildren, s.Pzxid);
            facts.Add(new StateFact(path, stat, Frames.Value(node.Data)));
        }

        foreach (var child in node.Children)
        {
            Collect(child, facts);
        }
    }
}
