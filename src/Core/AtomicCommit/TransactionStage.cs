namespace GrainKeeper.Core.AtomicCommit;

/// <summary>A step of a transaction that takes memory. The value is its limit, in eighths of the lowest one.</summary>
internal enum TransactionStage
{
    /// <summary>A coordinator begins a transaction. Above the limit the caller must try again.</summary>
    Begin = 8,

    /// <summary>A participant locks its resource. Above the limit it votes No.</summary>
    Vote = 10,

    /// <summary>A new transaction creates a participant or acceptor. Above the limit its message is dropped.</summary>
    Join = 11,

    /// <summary>A running transaction creates a role. Above the limit its message is dropped.</summary>
    Finish = 12,
}
