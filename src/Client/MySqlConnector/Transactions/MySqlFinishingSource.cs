using System.Data.Common;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary>Opens sessions with the server and the database in which a branch runs.</summary>
/// <param name="original">A closed clone of the branch's connection.</param>
/// <param name="database">Its database.</param>
/// <param name="user">Its user.</param>
internal sealed class MySqlFinishingSource(MySqlConnection original, XaDatabase database, string user)
    : IFinishingSource
{
    public (string Database, string? Server, string? User) Key { get; } = (database.Id, database.Server, user);

    public async Task<DbConnection?> OpenAsync(CancellationToken token)
    {
        var own = await PrimaryConnection.OpenAsync(original, token).ConfigureAwait(false);
        var isSame = false;
        try
        {
            await XaCommands.RunAsync(own, "SET autocommit = 1", token).ConfigureAwait(false);
            var found = await XaDatabase.TryReadAsync(own, token).ConfigureAwait(false);
            isSame = (found?.Id, found?.Server) == (database.Id, database.Server);
            return isSame ? own : null;
        }
        finally
        {
            await (isSame ? Task.CompletedTask : own.DisposeAsync().AsTask()).ConfigureAwait(false);
        }
    }

    public bool IsFull(Exception error) => error is MySqlException
    {
        ErrorCode: MySqlErrorCode.ConnectionCountError or MySqlErrorCode.TooManyUserConnections
            or MySqlErrorCode.UserLimitReached,
    };
}
