namespace GrainKeeper.Core.AtomicCommit;

/// <summary>The protocol by which the participants of a transaction agree.</summary>
public enum CommitProtocol
{
    /// <summary>Two-phase commit with presumed abort. Always safe. Participants that have voted Yes block while the coordinator is unavailable.</summary>
    TwoPhase = 1,

    /// <summary>
    /// Three-phase commit (Skeen 1981). It does not block when processes crash, as long as messages arrive within a known time. UNSAFE under a
    /// partition: a side that has pre-committed commits while the other aborts.
    /// </summary>
    ThreePhase = 2,

    /// <summary>Paxos Commit (Gray and Lamport 2006). Always safe. It decides as long as a majority of the acceptors is available.</summary>
    PaxosCommit = 3,
}
