using GrainKeeper.Common.Standby;

namespace GrainKeeper.Core.Standby;

/// <summary>Decides which roles an ensemble may take. Pairs and migrations begin only with its consent.</summary>
internal static class EnsembleRoles
{
    /// <summary>Returns why an ensemble cannot take a role in a new pair or migration; null if it can.</summary>
    public static string? FindProblem(PairRole from, PairRole to) => (from, to) switch
    {
        (PairRole.Alone, _) or (PairRole.Detached, PairRole.Standby) => null,
        (PairRole.Detached, _) => "its ensemble is a detached standby: 'gk standby detach' there lets it serve",
        (PairRole.Migrating, _) =>
            "its ensemble follows ZooKeeper: end that with 'gk migrate switch' or 'gk migrate cancel' first",
        _ => "its ensemble belongs to a pair already: end that with 'gk standby detach --closed' first",
    };
}
