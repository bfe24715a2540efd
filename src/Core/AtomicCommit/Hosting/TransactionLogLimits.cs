using GrainKeeper.Core.Replica;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Names the limit that explains an abort without votes. A role whose record is refused cannot report that itself,
/// because a No vote needs a record too.
/// </summary>
internal static class TransactionLogLimits
{
    public const string Roles = "transactions.maxRecords";
    public const string Bytes = "transactions.maxRecordBytes";

    /// <summary>The leader also counts its uncommitted records, and records expire all the time.</summary>
    private const double NearlyFull = 0.9;

    /// <summary>Returns the key of a limit that a replica's records have reached, or null.</summary>
    public static string? FindReached(RecordTableSize table, ReplicaOptions options) =>
        table.Roles >= options.MaxCommits * NearlyFull ? Roles
        : table.Bytes >= options.MaxCommitBytes * NearlyFull ? Bytes
        : null;
}
