namespace GrainKeeper.Core.Quorum;

/// <summary>The role of a server in a configuration.</summary>
public enum MemberRole
{
    /// <summary>Votes in elections and acknowledges proposals.</summary>
    Participant,

    /// <summary>Receives committed transactions and never votes.</summary>
    Observer,

    /// <summary>Votes and acknowledges proposals like a participant, but keeps only the end of the log, and no tree. It never leads and serves no clients.</summary>
    Witness,
}

/// <summary>The role of a server in one tree, for election, broadcast and monitoring. Election messages contain the values as bytes.</summary>
internal enum ReplicaRole
{
    /// <summary>Has no leader and looks for one.</summary>
    Looking = 0,

    /// <summary>Follows the leader and votes.</summary>
    Following = 1,

    /// <summary>Is the leader.</summary>
    Leading = 2,

    /// <summary>Receives committed transactions from the leader, without a vote.</summary>
    Observing = 3,
}
