using GrainKeeper.Common.Standby;

namespace GrainKeeper.Core.Standby.Procedures;

/// <summary>An ensemble as a <see cref="PairProcedure"/> sees it.</summary>
/// <param name="Servers">Its servers, including those that do not answer.</param>
/// <param name="IsReachable">Whether any server answers, even with an error.</param>
internal sealed record PairView(IReadOnlyList<PairServerView> Servers, bool IsReachable = true)
{
    /// <summary>An ensemble of which no server answers.</summary>
    public static PairView Unreachable { get; } = new([], IsReachable: false);

    /// <summary>The leader of the root tree, or null.</summary>
    public PairServerView? Leader => Servers.Where(s => s.Leads).MaxBy(s => s.HighestEpoch);
}

/// <summary>The state of one server's replica of the root tree.</summary>
/// <param name="Id">The server's id.</param>
/// <param name="Host">Its host, for messages.</param>
/// <param name="IsVoter">Whether it votes.</param>
internal sealed record PairServerView(int Id, string Host, bool IsVoter)
{
    /// <summary>Why the server does not answer; null if it does. Only then are the other properties set.</summary>
    public string? Problem { get; init; }

    /// <summary>Whether it leads, and has a quorum.</summary>
    public bool Leads { get; init; }

    /// <summary>Whether it serves clients.</summary>
    public bool Serves { get; init; }

    /// <summary>The role of its ensemble.</summary>
    public PairRole Role { get; init; }

    /// <summary>The number of the pair; 0 for none.</summary>
    public long Pair { get; init; }

    /// <summary>The name of its ensemble in the pair.</summary>
    public string Name { get; init; } = string.Empty;

    /// <summary>The name of the other ensemble.</summary>
    public string RemoteName { get; init; } = string.Empty;

    /// <summary>Whether its ensemble has no groups, weights or witness.</summary>
    public bool HasEqualVotes { get; init; } = true;

    /// <summary>Whether its ensemble has nodes, trees or sessions.</summary>
    public bool HasData { get; init; }

    /// <summary>The highest epoch that it has accepted in any tree.</summary>
    public int HighestEpoch { get; init; }

    /// <summary>See <see cref="StandbyStatus.NextGeneration"/>.</summary>
    public int NextGeneration { get; init; }

    /// <summary>The lease of the pair in ms; without a pair, the configured one.</summary>
    public int Lease { get; init; }

    /// <summary>See <see cref="StandbyStatus.LeaseWait"/>.</summary>
    public long LeaseWait { get; init; }

    /// <summary>On a standby's leader: whether the loss bound of a promotion is known.</summary>
    public bool IsLossKnown { get; init; }

    /// <summary>On a standby's leader: why its trees may be inconsistent; empty if they cannot be.</summary>
    public string Inconsistency { get; init; } = string.Empty;

    /// <summary>Whether that is <see cref="MixedHistories"/>. Servers send only the text.</summary>
    internal bool HasMixedHistories => MixedHistories.IsDescribedBy(Inconsistency);
}
