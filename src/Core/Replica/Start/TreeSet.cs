using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Start;

/// <summary>
/// Decides which trees a server runs beside the root tree, whether an empty one may vote, and what becomes of the files
/// of a tree that is no longer listed. It exists as long as the process, even if the root tree is loaded again.
/// </summary>
/// <param name="stored">The trees that have a directory when the process starts.</param>
/// <remarks>
/// An empty tree votes at once only if it is newer than the root tree's log with which the server has started. An
/// unlisted tree counts as lost if the root tree lacks the zxid of its creation, or if the server cannot show that its
/// directory belongs to the present history.
/// </remarks>
internal sealed class TreeSet(IEnumerable<ListedTree> stored)
{
    // The history of the root tree to which each directory belongs; null if that is unknown.
    private readonly Dictionary<ListedTree, HistoryId?> _stored = stored.ToDictionary(t => t, _ => (HistoryId?)null);
    private readonly HashSet<ListedTree> _deleted = [];
    private TreeListing? _listing;
    private Zxid? _earlierEnd;
    private bool _hadLog;
    private bool _isListingNew;
    private bool _isSuspended;

    /// <summary>The trees that may have a directory.</summary>
    public IEnumerable<ListedTree> Stored => _stored.Keys;

    /// <summary>The number of listed trees.</summary>
    public int Count => _listing?.Trees.Count ?? 0;

    /// <summary>Whether the last step has started the trees of the present list, and that list is committed.</summary>
    public bool IsComplete => _listing is { IsCommitted: true } && !_isListingNew && !_isSuspended;

    /// <summary>Whether the trees are stopped, because their history must not serve.</summary>
    public bool IsSuspended => _isSuspended;

    /// <summary>Records a list of the root tree. Pass all of them, in order.</summary>
    public void OnListed(TreeListing listing)
    {
        var hasLog = listing.Recovered != Zxid.Zero;
        if (_listing is null && hasLog)
        {
            _stored.Keys.ToList().ForEach(tree => _stored[tree] = listing.History);
        }

        if (listing is { IsCommitted: false, Trees.Count: 0 } && !hasLog)
        {
            // The root tree was emptied. Its earlier log may belong to another history.
            _earlierEnd = null;
        }

        if (_earlierEnd is null && (hasLog || listing.IsCommitted))
        {
            // If this server has recovered no log, it may have lost the data of any existing tree.
            _earlierEnd = hasLog ? listing.Recovered : listing.Trees.Select(t => t.Created).DefaultIfEmpty().Max();
            _hadLog = hasLog;
        }

        _deleted.UnionWith(listing.IsChange ? _listing?.Trees.Where(_stored.ContainsKey) ?? [] : []);
        _deleted.ExceptWith(listing.Trees);
        (_listing, _isListingNew) = (listing, true);
    }

    /// <summary>Returns what the host must do now, in order. A start that it omits is requested again.</summary>
    /// <param name="root">The condition of the root tree's replica.</param>
    /// <param name="running">The other trees that run.</param>
    public List<TreeEffect> Step(ReplicaCondition root, IReadOnlyCollection<ListedTree> running)
    {
        // An uncommitted deletion at the end of this server's log may be truncated, so it must not remove any files.
        var removes = _isListingNew && _listing!.IsCommitted;
        var listed = _listing?.Trees.ToList() ?? [];
        var unlisted = removes ? _stored.Keys.Except(listed).ToList() : [];
        List<TreeEffect> effects =
        [
            .. running.Intersect(unlisted).Select(tree => new TreeEffect.Stop(tree, IsUnlisted: true)),
            .. unlisted.Select(tree => new TreeEffect.SetAside(tree, FateOf(tree, _listing!))),
        ];
        unlisted.ForEach(tree => _stored.Remove(tree));
        _deleted.ExceptWith(unlisted);
        _isListingNew = false;
        _isSuspended = root == ReplicaCondition.Foreign || (_isSuspended && !removes);
        if (_isSuspended)
        {
            effects.AddRange(running.Except(unlisted).Select(tree => new TreeEffect.Stop(tree, IsUnlisted: false)));
            return effects;
        }

        listed.ForEach(tree => _stored[tree] = _listing!.History);
        if (_listing is { IsRestoring: true, IsCommitted: false })
        {
            // Only a leader can confirm that the restore is still unfinished.
            return effects;
        }

        effects.AddRange(listed.ExceptBy(running.Except(unlisted).Select(t => t.Name), t => t.Name)
            .Select(tree => new TreeEffect.Start(tree, ReasonIfEmpty(tree))));
        return effects;
    }

    /// <summary>A crash may precede a tree's first file. During a restore, no client has written to it yet.</summary>
    private EmptyReason ReasonIfEmpty(ListedTree tree) =>
        tree.Created > _earlierEnd || (_hadLog && _listing!.IsRestoring) ? EmptyReason.NothingToRecover
        : _hadLog ? EmptyReason.Unknown
        : EmptyReason.JoinedLater;

    private TreeFate FateOf(ListedTree tree, TreeListing listing)
    {
        // Zxids are comparable only within one history.
        var isOfThisHistory = _stored[tree] is { } history
            && !new HistoryOrigin(history, HasTransactions: true, default).ConflictsWith(listing.History);
        return !isOfThisHistory || listing.Lacks(tree.Created) ? TreeFate.Lost
            : _deleted.Contains(tree) ? TreeFate.Deleted
            : TreeFate.Unlisted;
    }
}

/// <summary>The trees that the root tree's replica lists.</summary>
/// <param name="Trees">The trees except the root tree.</param>
/// <param name="IsCommitted">Whether the list is certainly committed. One from the disk may be truncated.</param>
/// <param name="Recovered">
/// The end of the log with which the replica was loaded; zero if it had none. This server had no part in later trees.
/// </param>
internal sealed record TreeListing(IReadOnlyList<ListedTree> Trees, bool IsCommitted, Zxid Recovered)
{
    /// <summary>The identity of the root tree's history.</summary>
    public HistoryId History { get; init; }

    /// <summary>Its last committed transaction.</summary>
    public Zxid LastCommitted { get; init; }

    /// <summary>The earlier zxids that it is known to lack.</summary>
    public IReadOnlyList<HistoryGap> Gaps { get; init; } = [];

    /// <inheritdoc cref="ReplicaEffect.TreesListed.IsChange"/>
    public bool IsChange { get; init; }

    /// <inheritdoc cref="ReplicaSummary.IsRestoring"/>
    public bool IsRestoring { get; init; }

    /// <summary>Describes the last list of a core, after the step in which it has changed or was committed.</summary>
    public static TreeListing Of(ReplicaEffect.TreesListed listed, ReplicaCore core, RecoveredHistory recovered)
    {
        // Without an epoch, the log is an incomplete copy. It does not show in which trees this server has taken part.
        var end = recovered.CurrentEpoch == Epoch.None ? Zxid.Zero : recovered.LastLogged;
        return new(listed.Trees, core.Peer.Phase == ZabPhase.Broadcast, end)
        {
            History = core.Peer.HistoryId,
            LastCommitted = core.LastCommitted,
            Gaps = [.. core.Gaps, .. core.EpochEnds.Select(e => new HistoryGap(e.Last, e.Next))],
            IsChange = listed.IsChange,
            IsRestoring = core.Status.IsRestoring,
        };
    }

    /// <summary>Whether the committed history lacks a transaction.</summary>
    public bool Lacks(Zxid zxid) => zxid > LastCommitted || Gaps.Any(gap => gap.Contains(zxid));
}

/// <summary>An effect of <see cref="TreeSet"/>.</summary>
internal abstract record TreeEffect : Effect
{
    private TreeEffect()
    {
    }

    /// <summary>Start a tree. If it has no files, that has the given reason.</summary>
    public sealed record Start(ListedTree Tree, EmptyReason IfEmpty) : TreeEffect;

    /// <summary>Stop a tree. Unless it is unlisted, it may start again.</summary>
    public sealed record Stop(ListedTree Tree, bool IsUnlisted) : TreeEffect;

    /// <summary>Move the directory of a stopped tree away, if it has one.</summary>
    public sealed record SetAside(ListedTree Tree, TreeFate Fate) : TreeEffect;
}

/// <summary>Why the root tree does not list a stored tree.</summary>
internal enum TreeFate
{
    /// <summary>This server has applied its deletion. The files may be removed.</summary>
    Deleted,

    /// <summary>It was probably deleted, or replaced by the data of another ensemble. The files stay.</summary>
    Unlisted,

    /// <summary>The root tree may lack its creation. The files stay, and raise an alarm.</summary>
    Lost,
}
