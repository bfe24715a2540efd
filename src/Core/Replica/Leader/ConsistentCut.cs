using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>
/// Decides whether trees with paused writes form a consistent cut. In a consistent cut, the trees contain everything that was written before the pause,
/// and each multi-tree transaction is applied in all of its trees or in none. The check is needed because transactions for which the trees have already
/// voted may still be applied during a pause, in one tree after the other.
/// </summary>
internal static class ConsistentCut
{
    /// <summary>Whether the trees form a consistent cut.</summary>
    /// <param name="trees">All trees, each in its state at some time during a pause that they share.</param>
    /// <param name="asked">The transactions that every tree was asked about.</param>
    /// <param name="isPatient">
    /// If true, an open transaction prevents a consistent cut unless it is known to use 2PC or 3PC. With other protocols, only the acceptors may know the
    /// decision, which may then be missing in every tree's log.
    /// </param>
    public static bool IsConsistent(IReadOnlyCollection<PausedTree> trees, IReadOnlySet<TransactionId> asked, bool isPatient)
    {
        var committed = trees.SelectMany(t => t.Transactions).Where(t => t.IsCommitted).Select(t => t.Id).ToHashSet();
        return trees.All(t => t.IsSettled)
            && trees.SelectMany(t => t.Transactions).Where(t => t.IsOpen).All(t =>
                asked.Contains(t.Id) && !committed.Contains(t.Id) && !(isPatient && t.Protocol is not (CommitProtocol.TwoPhase or CommitProtocol.ThreePhase)));
    }

    /// <summary>
    /// Whether no tree has changed between two reports. Grains can vote during a pause, so only the later report lists
    /// every vote from before the cut.
    /// </summary>
    internal static bool IsUnchanged(IEnumerable<PausedTree> before, IEnumerable<PausedTree> after) =>
        before.Select(t => t.LastChange).SequenceEqual(after.Select(t => t.LastChange));
}

/// <summary>What a paused tree knows about an atomic commit transaction.</summary>
/// <param name="Id">The transaction.</param>
/// <param name="IsOpen">Whether the tree has voted Yes, and has neither applied nor aborted the transaction.</param>
/// <param name="IsCommitted">Whether the tree's records show that it is committed.</param>
/// <param name="Protocol">The commit protocol; null when this tree does not know it, or not yet.</param>
internal readonly record struct PausedTransaction(TransactionId Id, bool IsOpen, bool IsCommitted, CommitProtocol? Protocol);

/// <summary>A tree in which writes are paused, as its leader sees it.</summary>
/// <param name="Epoch">The epoch of the leader.</param>
/// <param name="LastChange">The last transaction that may have changed nodes.</param>
/// <param name="IsSettled">Whether that transaction is committed, and with it everything that was written before the pause.</param>
/// <param name="Transactions">The transactions that the tree has voted for and not finished, and those that it was asked about, as far as it knows them.</param>
internal sealed record PausedTree(Epoch Epoch, Zxid LastChange, bool IsSettled, IReadOnlyList<PausedTransaction> Transactions);
