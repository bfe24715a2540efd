using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Restore;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Console.Recovery;

/// <summary>Describes the copies of a tree, and the consequences of its plan.</summary>
internal static class RecoveryText
{
    internal static void ShowCopies(Terminal terminal, TreeRecovery tree)
    {
        terminal.Line($"tree {tree.Tree}");
        var lines = tree.Servers.Select(s => (s.Server, Text: Describe(s)))
            .Concat(tree.Plan.Absent.Select(id => (Server: id.Value, Text: "does not answer")));
        foreach (var (server, text) in lines.OrderBy(line => line.Server))
        {
            terminal.Line($"  server {server}: {text}");
        }
    }

    internal static void Show(Terminal terminal, List<TreeRecovery> trees, RecoveryRequest request)
    {
        foreach (var tree in trees)
        {
            ShowCopies(terminal, tree);
            foreach (var line in request.IsRolledBack && !tree.Plan.IsNeeded
                ? ["Lost: all writes between the copy of the volumes and their rollback."]
                : Consequences(tree.Plan, tree.Tree == TreeName.Root))
            {
                terminal.Line($"  {line}");
            }
        }

        var losing = trees.FindAll(t => request.IsRolledBack || t.Plan is { IsNeeded: true, MayLoseWrites: true });
        if (losing.Count > 0)
        {
            terminal.Line(request.IsRolledBack
                ? "All sessions end, and undecided transactions can stay in doubt."
                : "Keep the lost machines OFF: a majority of them can serve its old data.");
        }
        else if (trees.Count > 0 && !trees.Exists(t => t.Plan.IsNeeded))
        {
            terminal.Line("If the servers have started from snapshots of their volumes, run 'gk recover --restored'.");
        }

        if (request.Above == Zxid.Zero && losing.Exists(t => t.Plan.Source is { Clock: not 0, IsPaired: false }))
        {
            terminal.Line($"{HighestToken.Notice}.");
            if (losing.Select(t => t.Plan.Source).Any(s => LossEpoch.TimeOf(s.LastZxid.Epoch) > s.Clock))
            {
                terminal.Line("The copy is ahead of the clock, so only --above makes sure that the tokens rise.");
            }
        }
    }

    /// <summary>Describes what a tree waits for.</summary>
    internal static string Awaited(TreeRecovery tree) => $"tree {tree.Tree}: " + (tree.Plan.Obstacle
        ?? tree.Servers.Where(s => !s.Summary.IsLoaded)
            .Select(s => $"server {s.Server}: {s.Damage?.ReplaceLineEndings(" ") ?? "not loaded yet"}").FirstOrDefault()
        ?? "the servers elect a leader, and copy its data ('gk status -a' has details)");

    private static string Describe(ServerStatus status)
    {
        var replica = status.Summary;
        var data = $"up to {replica.LastZxid}, {(status.IsWitness ? "witness" : $"{status.Nodes} nodes")}"
            + (replica.History == HistoryId.None ? string.Empty : $", history {replica.History}")
            + (replica.Loss == default ? string.Empty : $", recovered in epoch {replica.Loss.Epoch}")
            + (replica.Serves ? ", serves" : string.Empty);
        return replica.Condition switch
        {
            ReplicaCondition.Complete when replica.IsFuzzy => $"an unfinished copy {data}",
            ReplicaCondition.Complete or ReplicaCondition.Foreign => $"complete {data}",
            _ when replica.Loss.Stage == LossStage.Abandoned =>
                "has missed a recovery or restore, and has set its copy aside",
            ReplicaCondition.Empty or ReplicaCondition.HistoryLost => "needs a copy (empty)",
            ReplicaCondition.Diverged => $"needs a copy (differs from the majority; up to {replica.LastZxid})",
            ReplicaCondition.Damaged => $"needs a copy (damaged; readable up to {replica.LastZxid}"
                + (replica.Extent > replica.LastZxid ? $" of {replica.Extent})" : ")"),
            _ => "not loaded",
        };
    }

    private static IEnumerable<string> Consequences(RecoveryPlan plan, bool isRoot)
    {
        if (!plan.IsNeeded)
        {
            yield return "No recovery is needed.";
            yield break;
        }

        var source = plan.Source;
        if (!isRoot && plan.AwaitsReports && source.LastZxid == Zxid.Zero)
        {
            yield return "Its copy is chosen later, when all running servers have the root tree and this one loaded.";
            yield break;
        }

        yield return source.LastZxid == Zxid.Zero
            ? "Continue with an EMPTY tree."
            : $"Continue with the copy of server {source.Server}.";
        var others = plan.SetAside.Where(plan.IsOfOtherHistory).Select(r => r.Server).ToList();
        if (others.Count > 0)
        {
            yield return $"Lost: all writes of the history of server {string.Join(", ", others)}.";
        }

        if (plan.Situation == TreeSituation.GoesBack)
        {
            yield return "Lost: all writes of the history for which a server has stopped. Keep its machines OFF.";
        }

        if (plan.Fork is var (before, after))
        {
            var (kind, right) = source.Server == after ? ("only a drill", before) : ("real", after);
            yield return $"If the recovery or restore was {kind}, do NOT continue: use --from {right}.";
        }

        if (plan.IsServed && plan.SetAside.FirstOrDefault(r => r.Loss.Epoch > source.AcceptedEpoch) is { } later)
        {
            yield return $"Fencing tokens rise above those of server {later.Server}, perhaps above 2^53. If its disk "
                + "is from a drill, stop that server and empty its dataDir and dataLogDir instead.";
        }

        if (plan.MayLoseWrites)
        {
            var end = plan.Replicas.Where(r => !plan.IsOfOtherHistory(r))
                .Max(r => r.Extent > r.LastZxid ? r.Extent : r.LastZxid);
            yield return $"Lost: any writes{(isRoot ? " and new trees" : string.Empty)} after {source.LastZxid}"
                + (end > source.LastZxid ? $" (known to reach {end})" : string.Empty)
                + $" that only server {string.Join(", ", plan.Lacking)} had.";
        }
        else if (others.Count == 0 && !plan.NeedsChoice)
        {
            yield return "No acknowledged write is lost.";
        }

        if (plan.LongerObserver is { } observer)
        {
            yield return $"Server {observer.Server} has writes up to {observer.LastZxid}, but cannot lead. To keep "
                + "them, do NOT continue: see 'An observer has the best copy' in docs/use/recovery.md.";
        }

        if (isRoot && source.LastZxid == Zxid.Zero)
        {
            yield return "ALL OTHER TREES are set aside, even intact ones, because only the root tree lists them.";
        }

        foreach (var tree in plan.DroppedTrees)
        {
            yield return $"Tree {tree.Key} of server {string.Join(", ", tree)} is SET ASIDE, because this copy does "
                + "not list it. To bring it back, see 'Deleted and lost trees' in docs/use/operations.md.";
        }

        if (plan.KeepsPartialWrites)
        {
            yield return $"Server {source.Server} was interrupted while it copied a leader's data. Lost writes may be "
                + "PARTIALLY APPLIED, and locks may lack their sessions: prefer another copy, or a backup.";
        }

        foreach (var replica in plan.SetAside.Where(r => r.Condition != ReplicaCondition.HistoryLost))
        {
            yield return $"Server {replica.Server} sets its files aside.";
        }

        if (plan.StandbyMayHaveMore)
        {
            yield return "The standby may have these writes: stop this ensemble, and run 'gk standby promote' there.";
        }

        if (plan.MayLoseWrites && !isRoot)
        {
            yield return "A transaction over several trees may remain in only some of them.";
        }

        if (isRoot && plan is { MayLoseWrites: true, MayBeGrowing: true })
        {
            yield return "If the empty servers were just added and have never had data, add --new-servers.";
        }

        if (plan.MayLoseWrites && plan.Absent.Count > 0)
        {
            yield return $"If the disk of server {string.Join(", ", plan.Absent)} exists, start that server instead.";
        }
    }
}
