namespace GrainKeeper.Client.Transactions;

/// <summary>A connection whose prepared transaction stays attached to its session.</summary>
internal interface IAttachedResource : ITransactionResource
{
    /// <summary>
    /// Ends the session if its transaction is prepared, so that other sessions can finish it. Called before a commit
    /// returns to the program, which may then return the connection to its pool. Does not throw.
    /// </summary>
    Task DetachAsync();
}
