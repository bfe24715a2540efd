using System.Text;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.State;

/// <summary>
/// Reads the server list under which a state was last written. Each leader publishes its list in
/// <c>/zookeeper/config</c> at the start of its epoch. A standalone server and an import leave that node empty.
/// </summary>
internal static class PublishedList
{
    /// <summary>Whether servers are a quorum of that list. False if the state does not show it.</summary>
    /// <param name="state">The state.</param>
    /// <param name="history">The identity of its history.</param>
    /// <param name="owner">The server that has the state.</param>
    /// <param name="servers">The servers.</param>
    public static bool IsQuorum(
        ReplicaState state, HistoryId history, ServerId owner, IReadOnlyCollection<ServerId> servers)
    {
        // In a pair, the node may have the list of the other ensemble.
        if (state.Standby is not null || !state.Tree.TryFind(SystemPaths.Config, out var node))
        {
            return false;
        }

        if (node.Data.IsEmpty)
        {
            // An unchanged import is on each server, and the others may have continued from it.
            return node.Stat.Mzxid == 0 && servers.Contains(owner) && history != ImportIdentity.Of(state);
        }

        try
        {
            return MembershipListFormat.Parse(Encoding.UTF8.GetString(node.Data)).ToQuorum().IsQuorum(servers);
        }
        catch (Exception e) when (e is FormatException or ArgumentException)
        {
            // The administrator may have written anything into the node.
            return false;
        }
    }
}
