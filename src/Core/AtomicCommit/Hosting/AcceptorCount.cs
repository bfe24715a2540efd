using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>Chooses the number of acceptors for transactions that do not name one.</summary>
internal static class AcceptorCount
{
    /// <summary>
    /// Returns 3, or 1 for a smaller ensemble. An ensemble with a witness must survive the loss of a site, and its
    /// servers do not know which of them share one. So it uses as many running voters as an odd number allows.
    /// </summary>
    /// <param name="ensemble">The ensemble.</param>
    /// <param name="isUp">Whether a server runs.</param>
    public static int DefaultFor(QuorumConfiguration ensemble, Func<ServerId, bool> isUp)
    {
        var voters = ensemble.Participants;
        var wanted = voters.Any(ensemble.IsWitness) ? Math.Max(3, voters.Count(isUp)) : 3;
        var count = Math.Min(wanted, Math.Min(voters.Count, TransactionDescriptor.MaxAcceptors));
        return count % 2 == 1 ? count : count - 1;
    }

    /// <summary>Returns the full acceptors, if the other running ones are no majority; otherwise none.</summary>
    public static ServerId[] FindBlocking(
        IReadOnlyCollection<ServerId> acceptors, Func<ServerId, bool> isUp, Func<ServerId, bool> isFull) =>
        acceptors.Count(s => isUp(s) && !isFull(s)) > acceptors.Count / 2
            ? []
            : [.. acceptors.Where(s => isUp(s) && isFull(s))];

    /// <summary>Whether a list has a majority of a transaction's acceptors, so that it can be decided.</summary>
    public static bool HasMajority(QuorumConfiguration ensemble, IReadOnlyCollection<ServerId> acceptors) =>
        acceptors.Count(ensemble.Contains) > acceptors.Count / 2;
}
