using System.Diagnostics;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Decides how one tree gets a leader again: which copy continues, which files are set aside, and what may be lost.
/// The caller sends <see cref="NextOrders"/>, and plans again from new reports until nothing remains. So an interrupted
/// recovery can be repeated.
/// </summary>
/// <remarks>
/// The order to elect lets a replica with a lost history vote for that leader only. It is not stored, and ends after
/// the init timeout, so it never covers a later loss. An uncommitted change of servers needs quorums of both lists.
/// </remarks>
internal sealed class RecoveryPlan
{
    private const string Stopped = "a copy that has stopped for another history";

    private readonly QuorumConfiguration _list;
    private readonly QuorumConfiguration _proposed;
    private readonly bool _grows;

    private RecoveryPlan(
        IReadOnlyList<ReplicaSummary> replicas, ReplicaSummary source, QuorumConfiguration list, bool grows = false)
    {
        _grows = grows;
        (Replicas, Source, _list) = (replicas, source, list);
        IsServed = replicas.Any(r => r.Serves && !IsOfOtherHistory(r));
        _proposed = source.Proposed ?? list;
        var kept = replicas.Where(r => IsIntact(r) && !MustGiveWay(r)).ToList();
        Lacking = [.. Voters.Except(kept.Select(r => r.Server))];
        Absent = [.. Voters.Except(replicas.Select(r => r.Server))];
        NeedsConsent = !IsServed && !(source.Condition == ReplicaCondition.Complete
            && IsQuorum([.. kept.Where(r => r.Condition == ReplicaCondition.Complete).Select(r => r.Server)]));
        Situation = Classify();
        SetAside = [.. replicas.Where(r =>
            MustGiveWay(r) || (NeedsConsent && r != source && r.Condition.NeedsCopy() && !r.IsLoaded))];
        Doubt = Situation switch
        {
            TreeSituation.Healthy => SetAside.Count > 0 && replicas.Any(IsStopped) ? Stopped : null,
            TreeSituation.LacksCopies when StandbyMayHaveMore => "a standby, which may have a better copy",
            TreeSituation.LacksCopies when LongerObserver is { } observer =>
                $"later writes on server {observer.Server}, which cannot lead",
            TreeSituation.LacksCopies when KeepsPartialWrites => "an unfinished copy",
            TreeSituation.LacksCopies =>
                source.LastZxid == Zxid.Zero && source.Condition.NeedsCopy() ? "no copy with data" : null,
            TreeSituation.GoesBack => Stopped,
            TreeSituation.TwoHistories => "two histories",
            _ => throw new UnreachableException(),
        };
    }

    /// <summary>The reports of the running servers.</summary>
    public IReadOnlyList<ReplicaSummary> Replicas { get; }

    /// <summary>The copy with which the tree continues.</summary>
    public ReplicaSummary Source { get; }

    /// <summary>The server that wins the election. Of several with the source's data, it has the highest id.</summary>
    public ServerId Leader => Replicas
        .Where(r => r == Source || (Position(r) == Position(Source) && _list.CanLead(r.Server))).Max(r => r.Server);

    /// <summary>The replicas that must set their files aside.</summary>
    public IReadOnlyList<ReplicaSummary> SetAside { get; }

    /// <summary>For the root tree: the stored trees whose creation <see cref="Source"/> lacks, by name.</summary>
    public ILookup<string, ServerId> DroppedTrees => (
        from replica in Replicas
        from tree in replica.StoredTrees
        where IsOfOtherHistory(replica)
            ? replica.History != Source.History || !Source.StoredTrees.Contains(tree)
            : !IsServed && tree.Created > Source.LastZxid
        select (tree.Name, replica.Server)).Distinct().ToLookup(t => t.Name, t => t.Server, StringComparer.Ordinal);

    /// <summary>The voters that contribute no complete copy.</summary>
    public IReadOnlyList<ServerId> Lacking { get; }

    /// <summary>The voters that have not reported.</summary>
    public IReadOnlyList<ServerId> Absent { get; }

    /// <summary>Whether the history of <see cref="Source"/> has a leader.</summary>
    public bool IsServed { get; }

    /// <summary>Whether the complete copies are too few for a quorum.</summary>
    public bool NeedsConsent { get; }

    /// <summary>Whether the servers need orders. Otherwise they serve, or elect a leader by themselves.</summary>
    public bool IsNeeded => Situation != TreeSituation.Healthy || SetAside.Count > 0;

    /// <summary>Whether no running server has a trace of data.</summary>
    public bool IsFounding => !Replicas.Any(r => r.ProvesHistory(_list));

    /// <summary>Whether copies of several histories exist. Only the operator knows the right one.</summary>
    public bool HasSeveralHistories => Situation == TreeSituation.TwoHistories;

    /// <summary>Whether a promotion of the standby may keep writes that this plan would lose.</summary>
    public bool StandbyMayHaveMore => MayLoseWrites && Replicas.Any(r => r.HasStandby);

    /// <summary>Whether the tree would keep parts of lost transactions.</summary>
    public bool KeepsPartialWrites => MayLoseWrites && Source.IsFuzzy;

    /// <summary>Whether the operator must name the source, because another copy or a backup may be better.</summary>
    public bool NeedsChoice => Doubt is not null;

    /// <summary>Whether a server has not loaded the tree yet. It may have the best copy.</summary>
    public bool AwaitsReports => Replicas.Any(r => r.Condition == ReplicaCondition.Unknown);

    /// <summary>Whether all running servers serve one history.</summary>
    public bool IsFinished => !IsNeeded && Replicas.All(r => r is { Serves: true, StartsTrees: false });

    /// <summary>Whether a quorum may have acknowledged transactions after those of <see cref="Source"/>.</summary>
    public bool MayLoseWrites =>
        !IsServed && (_list.IsQuorum([.. Lacking]) || _proposed.IsQuorum([.. Lacking])) && !(_grows && MayBeGrowing);

    /// <summary>Whether all voters run, and those without a complete copy may be new. A restore looks alike.</summary>
    /// <remarks>A new server has transactions while it receives its first copy, but no epoch yet.</remarks>
    public bool MayBeGrowing => Source.Condition == ReplicaCondition.Complete && Absent.Count == 0
        && Replicas.All(r => !Lacking.Contains(r.Server) || !r.ProvesHistory(_list)
            || (r.Condition == ReplicaCondition.Empty && r.LastZxid <= Source.LastZxid));

    /// <summary>Why the plan cannot be carried out, with the remedy; or null.</summary>
    public string? Obstacle =>
        !IsServed && !_list.CanLead(Source.Server)
            ? $"server {Source.Server} cannot lead: make it a participant in the server list, or choose another copy"
                + (_list.IsWitness(Source.Server) ? null : ". docs/use/recovery.md shows how to move its copy")
        : !IsServed && !IsQuorum([.. Replicas.Select(r => r.Server)])
            ? $"no majority runs: start server {string.Join(", ", Absent)}, with an empty dataDir if its disk is lost"
        : NeedsConsent && IsAbandoned(Source) && Replicas.Any(r => r.LastZxid != Zxid.Zero)
            ? $"server {Source.Server} has set its copy aside: restart it, and check its log"
        : _grows && MayLoseWrites
            ? "a voter does not answer, or has had data: start all servers, or omit --new-servers"
        : SetAside.FirstOrDefault(HasListOfOtherHistory) is { } other
            ? $"server {other.Server} has the server list of its own history: stop it, move its dataDir and "
                + "dataLogDir away, and start it"
        : null;

    /// <summary>The next orders. Files are set aside only when the source is loaded, and before any vote.</summary>
    public IReadOnlyList<(ReplicaSummary Replica, RecoveryStep Step)> NextOrders =>
        !IsNeeded || Obstacle is not null || AwaitsReports ? []
        : !Source.IsLoaded
            ? [(Source, Source.LastZxid == Zxid.Zero ? RecoveryStep.SetAside : RecoveryStep.Salvage)]
        : SetAside.Count > 0 ? [.. SetAside.Select(r => (r, RecoveryStep.SetAside))]
        : [.. Replicas.Where(r => Voters.Contains(r.Server)).Select(r => (r, RecoveryStep.Elect))];

    internal TreeSituation Situation { get; }

    /// <summary>The reason for <see cref="NeedsChoice"/>, or null.</summary>
    internal string? Doubt { get; }

    /// <summary>The best copy that has writes which this plan may lose, and whose server does not vote.</summary>
    internal ReplicaSummary? LongerObserver => !MayLoseWrites ? null : Replicas
        .Where(r => !_list.CanLead(r.Server) && !_list.IsWitness(r.Server) && !IsOfOtherHistory(r))
        .Where(r => r.LastZxid > Source.LastZxid).MaxBy(r => (r.LastZxid, r.Server));

    /// <summary>If a loss separates two histories: the best copy of each. The loss may have been a drill.</summary>
    internal (ServerId Before, ServerId After)? Fork => SetAside
        .Where(r => IsOfOtherHistory(r) && (Precedes(r, Source) || Precedes(Source, r)))
        .MaxBy(r => (_list.CanLead(r.Server), r.LastZxid, r.Server)) is not { } other ? null
        : Precedes(other, Source) ? (other.Server, Source.Server) : (Source.Server, other.Server);

    private IEnumerable<ServerId> Voters => _list.Participants.Union(_proposed.Participants);

    /// <summary>Plans the recovery of a tree.</summary>
    /// <param name="replicas">The reports of the running servers.</param>
    /// <param name="from">The server whose copy must continue; null for the best one.</param>
    /// <param name="grows">Whether the operator states that the empty servers have never had data.</param>
    /// <returns>Null if that server has not reported, or if no report has a server list.</returns>
    public static RecoveryPlan? For(IReadOnlyList<ReplicaSummary> replicas, ServerId? from = null, bool grows = false)
    {
        if (replicas.Select(r => r.Configuration).MaxBy(c => c?.Version) is not { } newest)
        {
            return null;
        }

        var source = from is null ? FindBest(replicas, newest) : replicas.FirstOrDefault(r => r.Server == from);
        var plan = source is null ? null : new RecoveryPlan(replicas, source, source.Configuration ?? newest, grows);

        // A stopped server whose history serves without it only needs a copy.
        return plan is { IsServed: true, Source: { Condition: ReplicaCondition.Foreign, Serves: false } }
            ? For(replicas, replicas.First(r => r.Serves && !plan.IsOfOtherHistory(r)).Server, grows)
            : plan;
    }

    /// <summary>Whether a replica has data of another history or branch than <see cref="Source"/>.</summary>
    public bool IsOfOtherHistory(ReplicaSummary replica) =>
        replica.History == Source.History && replica.History != HistoryId.None
            ? HistoryBranch.Of(Source).Excludes(HistoryBranch.Of(replica))
            : (replica.LastZxid != Zxid.Zero || replica.Serves || IsStopped(replica))
                && ((replica.History != HistoryId.None && Source.History != HistoryId.None)
                    || IsStopped(replica) != IsStopped(Source));

    /// <summary>Whether the consent to an earlier plan covers this one, because it discards nothing more.</summary>
    public bool IsCoveredBy(RecoveryPlan confirmed) =>
        Source.LastZxid >= confirmed.Source.LastZxid
        && (Source.Server == confirmed.Source.Server || !confirmed.IsOfOtherHistory(Source)
            || Replicas.Any(r => r.Server == confirmed.Source.Server && IsIntact(r) && !IsOfOtherHistory(r)))
        && (!MayLoseWrites || confirmed.MayLoseWrites)
        && (!KeepsPartialWrites || confirmed.KeepsPartialWrites)
        && (!NeedsChoice || confirmed.NeedsChoice)
        && SetAside.All(r => !r.ProvesHistory(_list) || confirmed.SetAside.Any(c => c.Server == r.Server));

    private static bool IsIntact(ReplicaSummary replica) =>
        replica.Condition is ReplicaCondition.Complete or ReplicaCondition.Foreign;

    private static (Epoch, Zxid) Position(ReplicaSummary replica) => (replica.CurrentEpoch, replica.LastZxid);

    private static bool Precedes(ReplicaSummary first, ReplicaSummary second) =>
        first.History == second.Loss.History && first.Loss.Epoch < second.Loss.Epoch;

    private static bool IsStopped(ReplicaSummary replica) => replica.Condition == ReplicaCondition.Foreign;

    private static bool IsAbandoned(ReplicaSummary replica) => replica.Loss.Stage == LossStage.Abandoned;

    private static ReplicaSummary FindBest(IReadOnlyList<ReplicaSummary> replicas, QuorumConfiguration list)
    {
        // Intact copies are compared as in an election. The epoch of a damaged one says nothing about its log.
        // A copy that has stopped beside a complete one of its own branch may have run elsewhere.
        var best = replicas.Where(r => !IsStopped(r) || !replicas.Any(own => own.Condition == ReplicaCondition.Complete
            && list.CanLead(own.Server) && (own.History, own.Loss) == (r.History, r.Loss))).MaxBy(r => (
            !list.IsWitness(r.Server),
            r.Serves && r.LastZxid != Zxid.Zero,
            r.Condition is ReplicaCondition.Damaged or ReplicaCondition.Diverged ? default : Position(r),
            list.CanLead(r.Server),
            r.Server))!;

        // An observer may be ahead only by proposals that were never committed.
        if (!list.CanLead(best.Server)
            && replicas.Where(r => list.CanLead(r.Server) && IsIntact(r) && r.History == best.History)
                .MaxBy(r => (Position(r), r.Server)) is { } voter
            && new RecoveryPlan(replicas, voter, list) is { NeedsConsent: true, MayLoseWrites: false })
        {
            return voter;
        }

        var longer = replicas
            .Where(r => list.CanLead(r.Server) && r.LastZxid > best.LastZxid)
            .Where(r => r.History == best.History || best.History == HistoryId.None)
            .Where(r => r.Condition == ReplicaCondition.Damaged || !IsIntact(best))
            .MaxBy(r => (r.LastZxid, r.Server));
        return longer is not null && new RecoveryPlan(replicas, best, list).MayLoseWrites ? longer : best;
    }

    private TreeSituation Classify() => NeedsConsent switch
    {
        _ when Replicas.Any(r => IsOfOtherHistory(r) && (IsIntact(r) || NeedsConsent)) => TreeSituation.TwoHistories,
        true when Replicas.Any(r => IsStopped(r) || IsAbandoned(r)) => TreeSituation.GoesBack,
        true => TreeSituation.LacksCopies,
        false => TreeSituation.Healthy,
    };

    private bool IsQuorum(ServerId[] servers) => _list.IsQuorum(servers) && _proposed.IsQuorum(servers);

    /// <summary>Whether a loaded replica cannot follow the source, or would win the election against it.</summary>
    private bool MustGiveWay(ReplicaSummary replica) => replica.IsLoaded && (IsOfOtherHistory(replica)
        || (IsStopped(replica) && Source.Condition == ReplicaCondition.Complete)
        || (!IsServed && Position(replica).CompareTo(Position(Source)) > 0
            && (!_list.IsWitness(replica.Server) || Source.IsBehindWitness)));

    private bool HasListOfOtherHistory(ReplicaSummary replica) =>
        replica.Created == Zxid.Zero && IsOfOtherHistory(replica)
        && replica.Configuration is { } own && own.Version != Zxid.Zero && own.Version >= _list.Version
        && (own.Version > _list.Version || replica.History != Source.History);
}

/// <summary>What the reports of a tree show, given the copy that is to continue.</summary>
internal enum TreeSituation
{
    /// <summary>A quorum serves, or elects a leader by itself. A further copy may be unable to follow it.</summary>
    Healthy,

    /// <summary>The complete copies are no quorum.</summary>
    LacksCopies,

    /// <summary>The same, and a server has stopped for another history, which may still serve elsewhere.</summary>
    GoesBack,

    /// <summary>Another history or branch has a copy that could continue instead.</summary>
    TwoHistories,
}
