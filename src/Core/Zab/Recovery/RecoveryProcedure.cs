using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// The rules of <c>gk recover</c>, <c>gk init</c>, and of the founding by <c>gk restore</c>. The host reads the
/// servers' reports, calls one of the steps, and carries out the action, until that is a refusal or the end. Each step
/// decides by the present reports, so orders may be lost, and an interrupted command can be repeated.
/// </summary>
/// <param name="request">The options of the command.</param>
internal sealed class RecoveryProcedure(RecoveryRequest request)
{
    /// <summary>The time in ms after which a standby is assumed to refuse its permission.</summary>
    private const int PermissionTimeout = 15_000;

    /// <summary>The time in ms in which all servers of an election learn of the branch that it has begun.</summary>
    private const int BranchTimeout = 3_000;

    private readonly Dictionary<string, RecoveryPlan> _confirmed = new(StringComparer.Ordinal);
    private readonly Dictionary<string, Epoch> _beforeRollback = new(StringComparer.Ordinal);
    private readonly HashSet<string> _ordered = new(StringComparer.Ordinal);
    private Epoch _next;
    private bool _isRollbackConfirmed;
    private long? _unpermittedSince;
    private long? _splitSince;

    /// <summary>Records the operator's consent. It is asked again if a later plan would discard more.</summary>
    public void Confirm(RecoveryAction.Ask question)
    {
        _isRollbackConfirmed = request.IsRolledBack;
        foreach (var (tree, plan) in question.Trees.Where(t => t.Plan.IsNeeded && !IsUndecided(t.Plan)))
        {
            _confirmed[tree] = plan;
        }
    }

    /// <summary>A step that founds the root tree, when all voters have reported that they are empty.</summary>
    /// <param name="reports">The reports of the root tree.</param>
    /// <param name="restoredIn">For a backup: the first epoch. Clients then wait for <see cref="Admit"/>.</param>
    /// <param name="replaces">The history of that backup. Its servers stop if the new ones replace them.</param>
    public RecoveryAction Found(TreeReports reports, Epoch? restoredIn = null, HistoryId replaces = default)
    {
        if (Plan(reports, isRoot: true) is not { Plan: var plan } root)
        {
            return new RecoveryAction.Unanswered(reports.Tree);
        }

        if (_ordered.Count > 0 ? IsFinished(plan) : plan.IsServed)
        {
            return new RecoveryAction.Done([root], _ordered.Count > 0);
        }

        if (!plan.IsFounding && plan.IsNeeded)
        {
            return new RecoveryAction.Refuse([root], "the ensemble is not new: start all servers, or run 'gk recover'");
        }

        var order = new ZabInput.RecoveryOrdered(plan.Leader);
        return plan.Absent.Count > 0 ? AwaitAbsent(root) : Send(root, Orders(root, restoredIn is { } first
            ? order with { Lost = Before(first), Declares = LossStage.Restoring, Replaces = replaces }
            : order));
    }

    /// <summary>A step that admits clients to a restored ensemble.</summary>
    /// <param name="reports">The reports of the root tree.</param>
    public RecoveryAction Admit(TreeReports reports)
    {
        if (Plan(reports, isRoot: true) is not { } root)
        {
            return new RecoveryAction.Unanswered(reports.Tree);
        }

        var closed = reports.Replicas.Where(r => r is { Serves: true, IsRestoring: true }).ToList();
        return closed.Count == 0 && reports.Replicas.Any(r => r.Serves && r.Configuration?.IsWitness(r.Server) != true)
            ? new RecoveryAction.Done([root], _ordered.Count > 0)
            : Send(root, closed.Select(r => new PlannedOrder(root.Tree, r, RecoveryStep.AdmitClients, new(r.Server))));
    }

    /// <summary>A step that recovers the trees.</summary>
    /// <param name="all">The reports of all trees, the root tree first.</param>
    /// <param name="now">The monotonic time in ms.</param>
    public RecoveryAction Recover(IReadOnlyList<TreeReports> all, long now)
    {
        List<TreePlan> trees = [];
        foreach (var reports in all.Where(t => t.Tree == (request.Tree ?? t.Tree)))
        {
            var isRoot = reports == all[0];
            if (Plan(isRoot ? reports : WithoutDoubtful(reports, all[0]), isRoot) is not { } planned)
            {
                return new RecoveryAction.Unanswered(reports.Tree);
            }

            trees.Add(planned);
        }

        var open = trees.FindAll(t => t.Plan.IsNeeded || !t.Plan.IsServed);
        _splitSince = open.Exists(t => IsOwnSplit(t) && NeedsConfirmation(t)) ? _splitSince ?? now : null;
        if (open.Count == 0)
        {
            return Finish(all, trees, now);
        }

        if (request.IsDryRun)
        {
            return new RecoveryAction.Refuse(trees, Reason: null);
        }

        // The root tree lists the others, so a server starts them only when it has the root tree.
        var due = open[0].Tree == all[0].Tree ? [open[0]] : open;
        if (due.Find(t => t.Plan.AwaitsReports || now - _splitSince < BranchTimeout) is { } unsettled)
        {
            return new RecoveryAction.Wait(unsettled);
        }

        if (request.Grows && due.Find(t => t.Plan.Absent.Count > 0) is { } starting)
        {
            return AwaitAbsent(starting);
        }

        if (due.Exists(t => Loses(t.Plan)) && FindClockProblem(all) is { } problem)
        {
            return new RecoveryAction.Refuse(due, problem);
        }

        return due.Exists(NeedsConfirmation)
            ? Ask(open.FindAll(NeedsConfirmation), all[0].Tree)
            : Send(due[0], due.Where(t => t.Plan.NextOrders.Count > 0).SelectMany(t => OrdersOfRecovery(all, t)));
    }

    /// <summary>
    /// Until a server follows the root tree's leader, it may run a tree of an abandoned history, or another tree of the
    /// same name. Such a copy counts as not loaded, so that no advice prefers it.
    /// </summary>
    private static TreeReports WithoutDoubtful(TreeReports tree, TreeReports root)
    {
        var isAmbiguous = tree.Replicas.Where(r => r.Created != Zxid.Zero).DistinctBy(r => r.Created).Count() > 1;
        var doubtful = root.Replicas
            .Where(r => r.Loss.Stage == LossStage.Abandoned || (isAmbiguous && (!r.Serves || r.StartsTrees)))
            .Select(r => r.Server).ToHashSet();
        return tree with
        {
            Replicas = [.. tree.Replicas.Select(r => doubtful.Contains(r.Server)
                ? new ReplicaSummary(r.Server, ReplicaCondition.Unknown) { Configuration = r.Configuration }
                : r)],
        };
    }

    /// <summary>A server that has not loaded such a tree yet may have its data, so the plan is decided later.</summary>
    private static bool IsUndecided(RecoveryPlan plan) =>
        plan.AwaitsReports && (plan.NeedsChoice || plan.Obstacle is not null || plan.Source.LastZxid == Zxid.Zero);

    private static bool IsFinished(RecoveryPlan plan) =>
        plan.IsFinished && !plan.Replicas.All(r => r.Loss.IsDueAfter(r.LastZxid) && !r.IsStandby);

    private static bool Loses(RecoveryPlan plan) => plan.IsNeeded && (plan.MayLoseWrites || !plan.Source.IsLoaded);

    /// <summary>An order without a lost epoch would found a new tree.</summary>
    private static Epoch Before(Epoch next) => new(Math.Max(1, next.Value - 1));

    private static RecoveryAction.Wait AwaitAbsent(TreePlan tree) =>
        new(tree, $"server {string.Join(", ", tree.Plan.Absent)} does not answer: start it");

    /// <summary>The leader is first, because it must know the lost epochs before the others can elect it.</summary>
    private static IEnumerable<PlannedOrder> Orders(TreePlan tree, ZabInput.RecoveryOrdered order) =>
        tree.Plan.NextOrders.OrderBy(next => next.Replica.Server != order.Leader).Select(next =>
            new PlannedOrder(tree.Tree, next.Replica, next.Step, order, tree.Plan.Replicas.Max(r => r.AcceptedEpoch)));

    private TreePlan? Plan(TreeReports reports, bool isRoot)
    {
        // A server that is named for all trees must not cost a tree that is healthy, or that it does not have.
        var best = RecoveryPlan.For(reports.Replicas, from: null, request.Grows);
        var named = RecoveryPlan.For(reports.Replicas, request.From, request.Grows);
        var isSpared = !isRoot && request.Tree is null && best is not null
            && (!best.IsNeeded || (named?.Source.LastZxid == Zxid.Zero && best.Source.LastZxid != Zxid.Zero));
        return named is null ? null : new TreePlan(reports.Tree, isSpared ? best! : named);
    }

    private bool NeedsConfirmation(TreePlan tree) =>
        tree.Plan.IsNeeded && !(_confirmed.TryGetValue(tree.Tree, out var earlier) && tree.Plan.IsCoveredBy(earlier));

    /// <summary>Whether this command has begun a branch that a running server has missed.</summary>
    private bool IsOwnSplit(TreePlan tree) => tree.Plan.HasSeveralHistories
        && _ordered.Contains(tree.Tree) && _next != Epoch.None && tree.Plan.Replicas.Any(r => r.Loss.Epoch >= _next);

    private RecoveryAction Ask(List<TreePlan> trees, string root)
    {
        var decided = trees.FindAll(t => !IsUndecided(t.Plan));
        if (decided.Find(t => t.Plan.Obstacle is not null) is { } blocked)
        {
            return new RecoveryAction.Refuse(trees, $"tree {blocked.Tree} is not recovered: {blocked.Plan.Obstacle}");
        }

        var doubtful = decided.Find(t => t.Plan.NeedsChoice && t.Plan.Source.Server != request.From
            && !(IsOwnSplit(t) && t.Plan.IsServed && t.Plan.Source.Loss.Epoch >= _next));
        if (doubtful is not var (tree, plan))
        {
            return new RecoveryAction.Ask(trees);
        }

        // The other trees of the discarded side must not continue to serve.
        var only = tree == root && plan.Fork is not null ? request.Tree : tree;
        var reason = plan.Fork is var (earlier, later)
            ? $"tree {tree} has two histories, from before and after a recovery or restore. If that was only a drill, "
                + $"add {Options(earlier)}. If it was real, add {Options(later)}"
            : $"tree {tree} has {plan.Doubt}: to continue as shown, add {Options(plan.Source.Server)}; or name another "
                + "server";
        if (plan is { HasSeveralHistories: true, Fork: null } && plan.SetAside.Where(plan.IsOfOtherHistory)
            .MaxBy(r => (r.Configuration?.CanLead(r.Server), r.LastZxid, r.Server)) is { } rival)
        {
            reason += ". Compare them first, because servers that started empty may have founded one of them. "
                + $"To keep the history of server {rival.Server}, add {Options(rival.Server)}";
        }

        if (!plan.IsServed && plan.SetAside.Where(r => r.Condition == ReplicaCondition.Foreign
            && !plan.IsOfOtherHistory(r) && r.LastZxid > plan.Source.LastZxid).MaxBy(r => r.LastZxid) is { } longer)
        {
            reason += $". Server {longer.Server} has later writes: unless its disk has run elsewhere, add "
                + Options(longer.Server);
        }

        return new RecoveryAction.Refuse(trees, reason, request with { Tree = only, From = plan.Source.Server });

        string Options(ServerId server) => request.Tree != only ? $"--tree {tree} --from {server}" : $"--from {server}";
    }

    private string? FindClockProblem(IReadOnlyList<TreeReports> all) =>
        request.Above != Zxid.Zero || all[0].Clocks is not [_, ..] clocks || all[0].Replicas.Any(r => r.IsPaired)
            ? null
            : LossEpoch.FindClockProblem(clocks, all.SelectMany(t => t.Replicas).Max(r => r.LastWrite));

    /// <summary>Applies the rule to all trees, because a participant compares its epochs with other trees'.</summary>
    private Epoch ChooseEpoch(IReadOnlyList<TreeReports> all) => LossEpoch.Choose(
        all[0].Replicas.Select(r => r.Clock).DefaultIfEmpty().Max(),
        all.SelectMany(t => t.Replicas).Max(r => Epoch.Max(r.AcceptedEpoch, r.Loss.Epoch)),
        request.Above.Epoch);

    private IEnumerable<PlannedOrder> OrdersOfRecovery(IReadOnlyList<TreeReports> all, TreePlan tree)
    {
        // Later reports show this recovery's own elections. So of a tree that has loaded late, only the writes count.
        var plan = tree.Plan;
        var written = plan.Replicas.Max(r => Epoch.Max(r.LastZxid.Epoch, r.Extent.Epoch));
        _next = Loses(plan) ? Epoch.Max(_next == Epoch.None ? ChooseEpoch(all) : _next, written.Next()) : _next;
        return Orders(tree, new(plan.Leader)
        {
            Lost = Epoch.Max(Before(_next), written),
            Declares = _next == Epoch.None ? null : LossStage.Declared,
            AreEmptyVotersNew = request.Grows,
        });
    }

    private RecoveryAction.Wait Send(TreePlan awaited, IEnumerable<PlannedOrder> orders)
    {
        var wait = new RecoveryAction.Wait(awaited) { Orders = [.. orders] };
        _ordered.UnionWith(wait.Orders.Select(order => order.Tree));
        return wait;
    }

    /// <summary>Ends the command, when each of its trees has a leader.</summary>
    private RecoveryAction Finish(IReadOnlyList<TreeReports> all, List<TreePlan> trees, long now)
    {
        var unpermitted = trees.Find(t => all.Any(r => r.Tree == t.Tree && r.AwaitsPermission));
        _unpermittedSince = unpermitted is null ? null : _unpermittedSince ?? now;
        if (unpermitted is not null)
        {
            var reason = $"tree {unpermitted.Tree} serves no clients until the standby permits it: see 'gk standby "
                + "status'. If the standby has newer writes, stop this ensemble, and run 'gk standby promote' there";
            return request.IsDryRun || now - _unpermittedSince >= PermissionTimeout
                ? new RecoveryAction.Refuse([], reason)
                : new RecoveryAction.Wait(unpermitted, reason);
        }

        var acts = _confirmed.Count > 0 || request is { IsRolledBack: true, IsDryRun: false };
        if (acts && trees.Find(t => !t.Plan.IsFinished) is { } copying)
        {
            return new RecoveryAction.Wait(copying);
        }

        if (acts && request.IsRolledBack && DeclareRollback(all, trees) is { } action)
        {
            return action;
        }

        // The servers move the healthy trees to the epoch of a recovered one.
        var common = trees.SelectMany(t => t.Plan.Replicas).Max(r => r.Loss.IsFinal ? r.Loss.Epoch : default);
        if (acts && trees.Find(t => !IsFinished(t.Plan)
            || t.Plan.Replicas.All(r => !r.IsPaired && r.CurrentEpoch < common)) is { } late)
        {
            return new RecoveryAction.Wait(late);
        }

        if (all[0].Replicas.Any(r => r.IsRestoring))
        {
            return new RecoveryAction.Refuse([], RestoreSession.Unfinished);
        }

        // A pair chooses its own epochs, and a tree that needed no order has not skipped the lost ones.
        var above = request.Above;
        var low = trees.Find(t => (_confirmed.Count == 0 || _confirmed.ContainsKey(t.Tree))
            && above != Zxid.Zero && t.Plan.Source.CurrentEpoch <= above.Epoch);
        return low is null ? new RecoveryAction.Done(trees, acts) : new RecoveryAction.Refuse(
            [],
            $"tree {low.Tree} is in epoch {low.Plan.Source.CurrentEpoch}, so its tokens may not exceed {above}: "
            + $"run 'gk raise-epoch --above {above}' before clients start");
    }

    /// <returns>Null when all trees have recorded the rollback.</returns>
    private RecoveryAction? DeclareRollback(IReadOnlyList<TreeReports> all, List<TreePlan> trees)
    {
        var obstacle = all[0].Replicas.Any(r => r.IsStandby)
            ? "this ensemble is a standby, and copies the lost writes again"
            : FindClockProblem(all);
        if (obstacle is not null || !_isRollbackConfirmed)
        {
            return obstacle is null ? new RecoveryAction.Ask(trees) : new RecoveryAction.Refuse([], obstacle);
        }

        if (_beforeRollback.Count == 0)
        {
            _next = ChooseEpoch(all);
            trees.ForEach(t => _beforeRollback[t.Tree] = t.Plan.Replicas.Max(r => r.CurrentEpoch));
        }

        var open = trees.FindAll(t => _beforeRollback.TryGetValue(t.Tree, out var before)
            && t.Plan.Replicas.All(r => r.SessionsFrom <= before));

        // The root tree is last, because the others would follow it into the new epoch before they know the reason.
        return open.Count == 0 ? null : Send(
            open[^1],
            from tree in open
            where tree.Tree != all[0].Tree || open.Count == 1
            from replica in tree.Plan.Replicas
            where replica.Loss.Stage < LossStage.RolledBack || replica.Loss.Epoch <= _beforeRollback[tree.Tree]
            orderby replica.Server == all.First(t => t.Tree == tree.Tree).Leader
            select new PlannedOrder(
                tree.Tree, replica, RecoveryStep.DeclareRollback, new(replica.Server) { Lost = Before(_next) }));
    }
}

/// <summary>The options of <c>gk recover</c>.</summary>
/// <param name="Tree">The only tree to recover, or null.</param>
/// <param name="From">The server whose copies continue, or null.</param>
/// <param name="IsDryRun">Whether to show the plans only.</param>
/// <param name="Above">The highest token of the lost history, or zero.</param>
/// <param name="Grows">Whether the empty servers have never had data.</param>
/// <param name="IsRolledBack">Whether the servers have started from older copies of their volumes.</param>
internal sealed record RecoveryRequest(
    string? Tree = null,
    ServerId? From = null,
    bool IsDryRun = false,
    Zxid Above = default,
    bool Grows = false,
    bool IsRolledBack = false);

/// <summary>What the running servers report of a tree.</summary>
/// <param name="Tree">The tree.</param>
/// <param name="Replicas">Their replicas.</param>
/// <param name="Leader">The server that leads, or null.</param>
/// <param name="AwaitsPermission">Whether it waits for the permission of a standby.</param>
internal sealed record TreeReports(
    string Tree, IReadOnlyList<ReplicaSummary> Replicas, ServerId? Leader = null, bool AwaitsPermission = false)
{
    /// <summary>The times of the servers that report one.</summary>
    public IReadOnlyList<long> Clocks => [.. Replicas.Select(r => r.Clock).Where(clock => clock != 0)];
}

/// <summary>A tree with its plan.</summary>
internal sealed record TreePlan(string Tree, RecoveryPlan Plan);

/// <summary>An order for one replica.</summary>
/// <param name="Tree">The tree.</param>
/// <param name="Replica">The report on which the order is based.</param>
/// <param name="Step">What the replica must do.</param>
/// <param name="Details">The leader and the epochs.</param>
/// <param name="Promised">The highest known accepted epoch, for a replica that cannot read its own.</param>
internal sealed record PlannedOrder(
    string Tree, ReplicaSummary Replica, RecoveryStep Step, ZabInput.RecoveryOrdered Details, Epoch Promised = default);

/// <summary>What the host of a <see cref="RecoveryProcedure"/> must do.</summary>
internal abstract record RecoveryAction
{
    private RecoveryAction()
    {
    }

    /// <summary>Send the orders, and read the reports again after a pause. The plan may replace the reason.</summary>
    public sealed record Wait(TreePlan Tree, string? Reason = null) : RecoveryAction
    {
        /// <summary>The orders, in the order of sending.</summary>
        public IReadOnlyList<PlannedOrder> Orders { get; init; } = [];
    }

    /// <summary>Show the plans, and call <see cref="RecoveryProcedure.Confirm"/> if the operator agrees.</summary>
    public sealed record Ask(IReadOnlyList<TreePlan> Trees) : RecoveryAction;

    /// <summary>Show the plans, and fail. The advice is the command that the reason recommends.</summary>
    public sealed record Refuse(IReadOnlyList<TreePlan> Trees, string? Reason, RecoveryRequest? Advice = null)
        : RecoveryAction;

    /// <summary>The named server has not reported the tree, or no server has.</summary>
    public sealed record Unanswered(string Tree) : RecoveryAction;

    /// <summary>The trees serve.</summary>
    public sealed record Done(IReadOnlyList<TreePlan> Trees, bool HasChanged) : RecoveryAction;
}

/// <summary>The only sessions during <see cref="LossStage.Restoring"/>.</summary>
internal static class RestoreSession
{
    /// <summary>The name of their program. It is no secret, and grants nothing: ACLs apply as to any client.</summary>
    public const string Application = "gk restore";

    /// <summary>The refusal of other clients.</summary>
    public const string Unfinished =
        "the ensemble serves no clients until its backup is restored: if 'gk restore' has ended, run it again. "
        + "In a new standby, repeat 'gk standby follow'";
}
