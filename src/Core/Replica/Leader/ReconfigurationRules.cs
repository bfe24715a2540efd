using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>Provides the leader's knowledge of its ensemble to the checks of requests that change the server list or the list of trees.</summary>
internal sealed class ReconfigurationRules(
    ServerId self,
    ReplicaOptions options,
    ReplicaState state,
    ZabPeer peer,
    OutstandingChanges changes,
    ForwardedRequestHandler servers,
    ReplicaHostInfo host,
    ServerChangeGuard guard,
    PaxosVoteGate votes,
    Func<long> clock) : IReconfigurationContext
{
    private Zxid _lastListChange;
    private bool _isTreeNew;

    /// <summary>Whether a successor would know that this leader can have reported.</summary>
    public bool MayReport => !_isTreeNew || (_lastListChange != Zxid.Zero && !IsReconfigurationPending);

    public bool IsReconfigurationPending => peer.IsReconfiguring || _lastListChange > state.LastApplied;

    public MembershipList? Current
    {
        get
        {
            if (state is { Standby: not null, LatestMembership: { } own }
                && state.Tree.TryFind(SystemPaths.Config, out var published)
                && VariantOf(own, published.Data) is null)
            {
                // After a switch, the leader has published the list again, and clients know it by that version.
                var list = VariantOf(own, options.StoredMembership.Span)
                    ?? MembershipListFormat.Parse(Encoding.UTF8.GetString(own.Text.Span));
                return list with { Version = new Zxid(published.Stat.Mzxid) };
            }

            if (state.LatestMembership is { } latest)
            {
                // The node has newer addresses than the reconfiguration if an operator has moved the servers.
                return (state.Tree.TryFind(SystemPaths.Config, out var shown) ? VariantOf(latest, shown.Data) : null)
                    ?? MembershipListFormat.Parse(Encoding.UTF8.GetString(latest.Text.Span));
            }

            if (options.Tree != SystemPaths.RootTree || options.Membership.IsEmpty || !state.Tree.TryFind(SystemPaths.Config, out var node))
            {
                return null;
            }

            // A super user may have written anything into the node; the configuration files have the real list.
            return MembershipListFormat.Parse(Encoding.UTF8.GetString(options.Membership.Span)) with { Version = new Zxid(node.Stat.Mzxid) };
        }
    }

    public bool CanAddTree => host.InUse.CanAddTree;

    /// <summary>Whether other trees or a standby depend on the server list.</summary>
    private bool IsListShared => options.Tree == SystemPaths.RootTree
        && (state.Standby is not null || (changes.TryGet(SystemPaths.Trees, out var trees) && trees.Children > 0));

    private bool AreTreesChanging =>
        changes.TryGet(SystemPaths.Trees, out var trees) && trees.Pzxid > state.LastApplied.Value;

    /// <summary>
    /// Reports are not logged. So unless no list was ever published, the previous leader may just have sent one.
    /// </summary>
    public void BeginLeadership()
    {
        if (options.Reconfiguration && options.Tree != SystemPaths.RootTree)
        {
            _isTreeNew = FindListToPublish() is not null
                && state.Tree.TryFind(SystemPaths.Config, out var node) && node.Stat.Mzxid == 0;
            if (!_isTreeNew)
            {
                votes.AssumeReport(clock());
            }
        }
    }

    /// <summary>Whether a client's reconfiguration must wait for the answers of other trees or the standby.</summary>
    public bool MustWait(long now) => options.Reconfiguration && IsListShared && guard.MustWait(now);

    public ErrorCode CheckDependents(QuorumConfiguration next) =>
        votes.MustWait(next, !IsListShared, clock()) ? ErrorCode.ReconfigInProgress
        : IsListShared ? guard.Check(next, AreTreesChanging, votes.Acceptors)
        : guard.CheckAlone(next, votes.Acceptors);

    public bool IsQuorumSynced(QuorumConfiguration next) => next.IsQuorum([self, .. servers.Learners]);

    public string? AddressOf(ServerId server) => host.Addresses.Find(server)?.ToString();

    public bool CanTake(ServerId server, MemberRole role)
    {
        var isWitness = role == MemberRole.Witness;
        return peer.Learners.All(l => l.Server != server || l.IsWitness == isWitness) && !(isWitness && server == self);
    }

    public bool IsInUse(ReadOnlySpan<byte> tree) => host.InUse.Contains(tree);

    /// <summary>A change of the server list is proposed.</summary>
    public void ListChanged(Zxid zxid) => _lastListChange = zxid;

    /// <summary>The server list that the leader must write to the tree, because the tree has a different list; null if nothing must be written.</summary>
    public ReadOnlyMemory<byte>? FindListToPublish()
    {
        // Before the first reconfiguration, the list comes from the configuration files.
        var list = host.AdoptedList.IsEmpty ? options.Membership : host.AdoptedList;
        if (state.LatestMembership is { } latest)
        {
            var stored = VariantOf(latest, options.StoredMembership.Span) is null ? default : options.StoredMembership;
            if (state.Standby is null)
            {
                // The stored list differs from the node if an operator has changed its addresses.
                return !stored.IsEmpty
                    && state.Tree.TryFind(SystemPaths.Config, out var shown)
                    && !shown.Data.SequenceEqual(stored.Span)
                    ? stored
                    : default(ReadOnlyMemory<byte>?);
            }

            // A standby has copied the other ensemble's /zookeeper/config node.
            list = stored.IsEmpty ? latest.Text : stored;
            list = list[..LengthWithoutVersion(list.Span)];
        }

        return !list.IsEmpty && state.Tree.TryFind(SystemPaths.Config, out var node) && !node.Data[..LengthWithoutVersion(node.Data)].SequenceEqual(list.Span) ? list : default(ReadOnlyMemory<byte>?);
    }

    /// <summary>Parses a list; null unless it has the version, servers and votes of a reconfiguration.</summary>
    private static MembershipList? VariantOf(Membership latest, ReadOnlySpan<byte> text)
    {
        try
        {
            var list = text.IsEmpty ? null : MembershipListFormat.Parse(Encoding.UTF8.GetString(text));
            return list?.Version == latest.Quorum.Version
                && LengthWithoutVersion(text) > 0
                && list.ToQuorum().Members.SequenceEqual(latest.Quorum.Members)
                ? list
                : null;
        }
        catch (Exception e) when (e is FormatException or ArgumentException)
        {
            // A super user may have written anything into the node.
            return null;
        }
    }

    private static int LengthWithoutVersion(ReadOnlySpan<byte> list) => Math.Max(0, list.LastIndexOf("\nversion="u8));
}
