using System.Data.Common;

namespace GrainKeeper.Client.Transactions;

/// <summary>A connection whose prepared transaction another session can finish.</summary>
internal interface IDetachableResource : ITransactionResource
{
    /// <summary>Whether <see cref="TryDetachAsync"/> sends a statement, so that the connection must be idle.</summary>
    bool UsesSessionToDetach { get; }

    /// <summary>Returns how to open such sessions; null if they are of no use. Call it before the work.</summary>
    IFinishingSource? FindSource();

    /// <summary>Follows the prepare. From then on the resource no longer uses its connection.</summary>
    /// <returns>False if the session must stay.</returns>
    Task<bool> TryDetachAsync(FinishingPool pool);
}

/// <summary>Opens the sessions of a <see cref="FinishingPool"/>, with the credentials of one branch.</summary>
internal interface IFinishingSource
{
    /// <summary>Is equal for sources with the same database, running server and user.</summary>
    (string Database, string? Server, string? User) Key { get; }

    /// <summary>Opens a session outside of all pools. Returns null if it has reached another server.</summary>
    Task<DbConnection?> OpenAsync(CancellationToken token);

    /// <summary>Whether opening has failed because the server, the database or the user has too many.</summary>
    bool IsFull(Exception error);
}
