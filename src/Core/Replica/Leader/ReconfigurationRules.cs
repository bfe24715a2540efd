using System.Text;
using GrainKeeper.Core.Quorum;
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
    ReplicaHostInfo host) : IReconfigurationContext
{
    private Zxid _lastListChange;

    public bool IsReconfigurationPending => peer.IsReconfiguring || _lastListChange > state.LastApplied;

    public bool HasOtherTrees => changes.TryGet(SystemPaths.Trees, out var trees) && trees.Children > 0;

    public MembershipList? Current
    {
        get
        {
            if (state.Standby is not null)
            {
                // An ensemble in an active/standby pair cannot be reconfigured, because majorities of fixed sets of servers decide which ensemble is
                // active.
                return null;
            }

            if (state.LatestMembership is { } latest)
            {
                return MembershipListFormat.Parse(Encoding.UTF8.GetString(latest.Text.Span));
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

    public bool IsQuorumSynced(QuorumConfiguration next) => next.IsQuorum([self, .. servers.Learners]);

    public string? AddressOf(ServerId server) => host.Addresses.Find(server)?.ToString();

    public bool CanTake(ServerId server, MemberRole role)
    {
        var isWitness = role == MemberRole.Witness;
        return peer.Learners.All(l => l.Server != server || l.IsWitness == isWitness) && !(isWitness && (server == self || host.OutdatedServers.Count > 0));
    }

    public bool IsInUse(ReadOnlySpan<byte> tree) => host.InUse.Contains(tree);

    /// <summary>A change of the server list is proposed.</summary>
    public void ListChanged(Zxid zxid) => _lastListChange = zxid;

    /// <summary>The server list that the leader must write to the tree, because the tree has a different list; null if nothing must be written.</summary>
    public ReadOnlyMemory<byte>? FindListToPublish()
    {
        // Before the first reconfiguration, the list comes from the configuration files. After it, the files are no longer used, and the list is rewritten
        // only in an active/standby pair, because a standby has copied the other ensemble's /zookeeper/config node.
        var list = state.LatestMembership is { } latest ? state.Standby is null ? default : latest.Text[..LengthWithoutVersion(latest.Text.Span)] : options.Membership;
        return !list.IsEmpty && state.Tree.TryFind(SystemPaths.Config, out var node) && !node.Data[..LengthWithoutVersion(node.Data)].SequenceEqual(list.Span) ? list : default(ReadOnlyMemory<byte>?);
    }

    private static int LengthWithoutVersion(ReadOnlySpan<byte> list) => Math.Max(0, list.LastIndexOf("\nversion="u8));
}
