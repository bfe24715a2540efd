namespace GrainKeeper.Common.Transactions;

/// <summary>The status of a transaction, or the result of a request about one.</summary>
[GenerateSerializer, Alias("gk.TransactionStatus")]
internal enum TransactionStatus
{
    /// <summary>It is running; there is no outcome yet.</summary>
    Running = 0,

    /// <summary>It is committed. All participants have applied it or will.</summary>
    Committed = 1,

    /// <summary>It is aborted at every participant.</summary>
    Aborted = 2,

    /// <summary>The outcome is not known yet: query again.</summary>
    InDoubt = 3,

    /// <summary>An id was allocated.</summary>
    Allotted = 4,

    /// <summary>This server does not lead the coordinator tree: send the request to the leader.</summary>
    NotLeader = 5,

    /// <summary>The server does not know the transaction: it never started, it finished and was forgotten, or the coordinator has restarted and only a repeated submission returns the outcome.</summary>
    Unknown = 6,

    /// <summary>The request is invalid or not permitted, and had no effect.</summary>
    Refused = 7,

    /// <summary>Too many transactions are in progress. The request had no effect: try again later.</summary>
    Overloaded = 8,

    /// <summary>The request succeeded.</summary>
    Done = 9,
}
