using System.Data.Common;

namespace GrainKeeper.Client.Transactions;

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
