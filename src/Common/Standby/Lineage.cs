using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Common.Standby;

/// <summary>
/// The identity of an ensemble's history, and what it may lack because of pairs and restores. It applies to all trees.
/// The default value describes an ensemble that has never belonged to a pair, and has lost nothing.
/// </summary>
/// <remarks>
/// The lost history may also have an abort. So in 3PC, roles without a decision answer Undecided instead of their
/// state. In all protocols, a database with only the record "announced" is in doubt, and sends no vote.
/// <para>The lineage has the number of the first pair, which both ensembles share and the active one keeps. It names
/// fences and prepared transactions in databases, whatever the clusterIds and secrets are.</para>
/// </remarks>
/// <param name="CompleteFrom">
/// The first epoch after the last promotion, detachment or restore. Transactions of earlier epochs may have been
/// committed, and be missing here.
/// </param>
/// <param name="AcceptorsFrom">
/// Paxos Commit transactions of earlier epochs may have used the other ensemble's acceptors, which are not copied.
/// </param>
/// <param name="Copy">
/// Distinguishes a detached standby from the ensemble that it has copied; 0 in the original. Tickets and the ids
/// of programs' transactions include it, so that neither ensemble finishes the other's transactions.
/// </param>
internal readonly record struct Lineage(Epoch CompleteFrom, Epoch AcceptorsFrom, long Copy)
{
    /// <summary>The virtual node from which clients read the lineage, below any chroot.</summary>
    public const string Path = "/zookeeper/lineage";

    /// <summary>The node that stores the lineage after the end of a pair, and after a restore.</summary>
    public const string StoredPath = "/zookeeper/config/lineage";

    /// <summary>
    /// Names fences and prepared transactions in databases. Both ensembles of a pair have the same one, and the active
    /// one keeps it. A detached standby gets a new one. 0 before the first pair.
    /// </summary>
    public long Id { get; init; }

    /// <summary>The lowest epoch for leaders after the end of the pair, also in new trees.</summary>
    public Epoch FirstEpoch => Epoch.Max(CompleteFrom, AcceptorsFrom);

    /// <summary>Whether votes of an epoch may be missing in this ensemble's acceptors or participants.</summary>
    public bool MayLackVotes(long epoch) => epoch < FirstEpoch.Value;

    /// <summary>Whether records of an epoch may be lost. If so, a missing decision does not prove an abort.</summary>
    public bool MayHaveLost(long epoch) => epoch < CompleteFrom.Value;

    /// <summary>Adds that transactions before an epoch may be missing.</summary>
    public Lineage WithLossBefore(Epoch epoch) => this with { CompleteFrom = Epoch.Max(CompleteFrom, epoch) };

    /// <summary>Returns the data of the node: four decimal numbers.</summary>
    public byte[] Encode() => Encoding.ASCII.GetBytes(
        string.Create(CultureInfo.InvariantCulture, $"{CompleteFrom.Value} {AcceptorsFrom.Value} {Copy} {Id}"));

    /// <summary>Parses the data of the node; null if it has another form. Later versions may append fields.</summary>
    public static Lineage? Decode(ReadOnlySpan<byte> data) =>
        Encoding.ASCII.GetString(data).Split(' ', 5) is [var first, var second, var third, var fourth, ..]
            && int.TryParse(first, NumberStyles.None, CultureInfo.InvariantCulture, out var complete)
            && int.TryParse(second, NumberStyles.None, CultureInfo.InvariantCulture, out var acceptors)
            && long.TryParse(third, CultureInfo.InvariantCulture, out var copy)
            && long.TryParse(fourth, CultureInfo.InvariantCulture, out var id)
            ? new Lineage(new Epoch(complete), new Epoch(acceptors), copy) { Id = id }
            : null;
}
