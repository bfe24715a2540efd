namespace GrainKeeper.Client;

/// <summary>The server and state from which a read was answered.</summary>
/// <param name="Server">The server's id.</param>
/// <param name="Zxid">The last transaction that the server had applied: the answer shows the state after it.</param>
/// <param name="WithoutQuorum">
/// Whether the server was disconnected from the quorum, or belongs to a standby ensemble. Newer state may then have been acknowledged elsewhere, for any length of time. Only reads with <see cref="ReadConsistency.Eventual"/> can return such state.
/// </param>
public readonly record struct ReadSource(int Server, long Zxid, bool WithoutQuorum)
{
    /// <summary>
    /// For a server of a standby ensemble: the maximum staleness of the answer. The answer includes every write that the
    /// active ensemble had acknowledged at least this long before. Null if the staleness is unknown, and for other servers.
    /// </summary>
    public TimeSpan? Age { get; init; }
}
