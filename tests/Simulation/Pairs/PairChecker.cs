using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Checks after every step that the standby could replace the active ensemble now. The standby must have all writes that its loss bound promises, and all
/// acknowledged writes once a switch is decided. So a violation is found even if no disaster follows it.
/// </summary>
/// <param name="world">The simulation.</param>
internal sealed class PairChecker(PairSimulation world)
{
    private readonly Dictionary<PairServer, (ReplicaState State, int Restores)?> _leaders = [];

    /// <summary>The switch in progress, or null.</summary>
    public PairHold? Hold { get; set; }

    /// <summary>Checks the answer to a request for the position of a tree. The returned zxid must include all acknowledged writes.</summary>
    /// <param name="server">The server that answers.</param>
    /// <param name="answer">Its answer.</param>
    /// <param name="acknowledged">The last transaction that its ensemble had acknowledged when the request arrived.</param>
    public static void CheckPosition(PairServer server, StandbyAnswer answer, Zxid acknowledged)
    {
        if (answer is StandbyAnswer.Reached(var zxid) && zxid < acknowledged)
        {
            throw new PropertyViolatedException("a position includes all acknowledged writes", $"{server.Name} answers {zxid}, but {acknowledged} was acknowledged before the question");
        }
    }

    /// <summary>Checks a write that the root tree has acknowledged.</summary>
    /// <param name="node">The write.</param>
    /// <param name="sentAt">Virtual time of the request.</param>
    public void CheckHold(AcknowledgedNode node, long sentAt)
    {
        if (Hold is { } hold && node.By == hold.Ensemble && node.Zxid.Epoch == hold.Epoch && sentAt > hold.Since)
        {
            throw new PropertyViolatedException("writes wait during a switch", $"{node} was sent and acknowledged during {hold}");
        }
    }

    /// <summary>A server has taken a step.</summary>
    public void Stepped(PairServer server)
    {
        var (status, history) = (server.Status!, server.Home.History);
        if (_leaders.GetValueOrDefault(server) is { } before && before.State == server.State && before.State.Restores > before.Restores)
        {
            // This leader has restored its state, which happens only when it copies the whole tree. The time of the copy is recorded here, because the server
            // forgets that time in the same step if the copy begins a generation.
            history.InconsistentUntil = Math.Max(history.InconsistentUntil, world.Loop.Now / EventLoop.Millisecond);
            if (!before.State.Tree.IsExact)
            {
                throw new PropertyViolatedException("a standby stores only complete copies", server.Name);
            }
        }

        _leaders[server] = status.Role == ReplicaRole.Leading ? (server.State!, server.State!.Restores) : null;
        if (history.Record is null && status.Standby is null)
        {
            return;
        }

        if (status is { Role: ReplicaRole.Leading, Serving: true } && server.Home.Other.AcknowledgingLeader is { } other
            && (other.Status!.Standby is not null || other.Home.History.Record is not null)
            && server.Home.AcknowledgingLeader is { } leader && world.Loop.Now > world.SplitUntil)
        {
            throw new PropertyViolatedException("one ensemble acknowledges", $"{leader.Name} and {other.Name} serve: {leader.Status!.Standby} and {other.Status!.Standby}");
        }

        if (status.Standby is null or { Record.IsDetached: true })
        {
            return;
        }

        if (status.Phase == ZabPhase.Broadcast && server.State!.Standby is { NeedsCopy: false } record && history.Add(status, record, world.Loop.Now))
        {
            CheckSwitch(server.Process.Home);
        }

        if (server.CompleteUntil is { } until)
        {
            CheckBound(server, until);
            history.CompleteUntil = Math.Max(history.CompleteUntil, until);
        }

        history.InconsistentUntil = Math.Max(history.InconsistentUntil, server.InconsistentUntil ?? 0);
    }

    private void CheckSwitch(PairEnsemble root)
    {
        if (root.History.Record is not { IsActive: false, Generation: > 1 } record || record.LastPromotion == record.Generation)
        {
            return;
        }

        foreach (var tree in world.Trees)
        {
            var former = tree[world.IndexOf(root)];

            // A tree is not checked if it already knows a later promotion: it can serve after that promotion before a step of the root tree shows it.
            if (former.History.Acknowledged > former.Other.History.Committed && !(former.History.Record?.LastPromotion > record.Generation))
            {
                throw new PropertyViolatedException(
                    "a switch loses nothing",
                    $"{former.Name} has acknowledged {former.History.Acknowledged} in tree {former.Options.Tree} and switched to generation {record.Generation}, but the other ensemble has only {former.Other.History.Committed}");
            }
        }
    }

    private static void CheckBound(PairServer server, long until)
    {
        // A learner needs the wall clocks to detect that its leader's report is late. So the bound may be wrong by the difference between these clocks.
        var certain = until - server.Process.Home.MaxClockDifference;
        var acknowledged = server.Home.Other.History.GetAcknowledgedBefore(certain * EventLoop.Millisecond);
        if (acknowledged > server.Home.History.Committed)
        {
            throw new PropertyViolatedException("the loss bound holds", $"{server.Name} states that it has everything from before {until} ms, which includes {acknowledged}, but its ensemble has only {server.Home.History.Committed}");
        }
    }
}

/// <summary>The leader of the root tree holds writes for a switch.</summary>
/// <param name="Ensemble">Its ensemble.</param>
/// <param name="Epoch">Its epoch.</param>
/// <param name="Since">Virtual time of the command.</param>
internal sealed record PairHold(string Ensemble, Epoch Epoch, long Since);

/// <summary>What the replicas of one tree in one ensemble have committed and acknowledged since they belong to the pair.</summary>
internal sealed class PairHistory
{
    private readonly List<long> _times = [];
    private readonly List<Zxid> _acknowledged = [];

    /// <summary>The last committed transaction.</summary>
    public Zxid Committed { get; private set; }

    /// <summary>The record of the pair after that transaction.</summary>
    public StandbyRecord? Record { get; private set; }

    /// <summary>The latest <see cref="PairServer.CompleteUntil"/> that a server has had.</summary>
    public long CompleteUntil { get; set; }

    /// <summary>The latest <see cref="PairServer.InconsistentUntil"/> that a server has had.</summary>
    public long InconsistentUntil { get; set; }

    /// <summary>The last transaction that a server has applied while it served clients.</summary>
    public Zxid Acknowledged => _acknowledged.Count == 0 ? Zxid.Zero : _acknowledged[^1];

    /// <summary>Adds the state of a server that follows a leader, or leads.</summary>
    /// <param name="status">Its status.</param>
    /// <param name="record">Its record of the pair.</param>
    /// <param name="now">Virtual time.</param>
    /// <returns>Whether anything has changed.</returns>
    public bool Add(ReplicaStatus status, StandbyRecord record, long now)
    {
        var (isCommitted, isAcknowledged) = (status.LastApplied > Committed, status.Serving && status.LastApplied > Acknowledged);
        if (isCommitted)
        {
            (Committed, Record) = (status.LastApplied, record);
        }

        if (isAcknowledged)
        {
            _times.Add(now);
            _acknowledged.Add(status.LastApplied);
        }

        return isCommitted || isAcknowledged;
    }

    /// <summary>Returns what <see cref="Acknowledged"/> was before a virtual time.</summary>
    public Zxid GetAcknowledgedBefore(long time)
    {
        var found = _times.BinarySearch(time);
        var index = (found < 0 ? ~found : _times.IndexOf(time)) - 1;
        return index < 0 ? Zxid.Zero : _acknowledged[index];
    }
}
