namespace GrainKeeper.Process.Tests.Jepsen;

/// <summary>The kind of reads that are checked for linearizability.</summary>
internal enum ReadKind
{
    /// <summary>Alternates between linearizable and fenced reads.</summary>
    Confirmed,

    /// <summary>Reads with <c>ReadConsistency.Linearizable</c>, for which a quorum confirms the leader.</summary>
    Linearizable,

    /// <summary>Reads after a write of the same session, and therefore sees everything that was committed before that write.</summary>
    Fenced,

    /// <summary>Reads after a sync. The sync may be answered by a leader that has been replaced without having noticed, so these reads are not linearizable while servers are suspended or partitioned.</summary>
    Synced,

    /// <summary>Reads the current state of one server. Not linearizable.</summary>
    Plain,
}
