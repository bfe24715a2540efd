namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A connection that holds its place in a pooler, such as PgBouncer, while its transaction is prepared. Otherwise
/// requests that wait for the transaction's locks could take all places, and leave none for the commit.
/// </summary>
internal interface IPoolerResource
{
    /// <summary>Whether the connection holds a place, so that the program cannot use it.</summary>
    bool HoldsPlace { get; }

    /// <summary>Frees the place, because the program stops waiting before the outcome. Never throws.</summary>
    Task YieldAsync();
}
