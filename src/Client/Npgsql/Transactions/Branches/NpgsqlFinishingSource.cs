using System.Data.Common;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>Opens sessions with the server and the database in which a branch runs.</summary>
/// <param name="original">A closed clone of the branch's connection.</param>
/// <param name="database">See <see cref="ITransactionResource.DatabaseId"/>.</param>
/// <param name="server">See <see cref="ITransactionResource.Server"/>.</param>
internal sealed class NpgsqlFinishingSource(NpgsqlConnection original, string database, string? server)
    : IFinishingSource
{
    /// <summary>Only the role that has prepared may finish, so neither session may have set another one.</summary>
    public const string IsLogin = "current_user = session_user";

    // Shows the sessions in pg_stat_activity.
    private const string ApplicationName = "grainkeeper-finishing";
    private const string Multiplexing = nameof(Multiplexing);

    public (string Database, string? Server, string? User) Key { get; } = (database, server, original.UserName);

    public async Task<DbConnection?> OpenAsync(CancellationToken token)
    {
        var settings = new NpgsqlConnectionStringBuilder(ScopeSettings.Of(original).OfObservers)
        {
            Pooling = false,
            ApplicationName = ApplicationName,
        };

        // It needs a pool, and later versions of Npgsql lack it.
        _ = settings.ContainsKey(Multiplexing) && settings.Remove(Multiplexing);
        using var outside = ScopeGuard.Suppress();
        if (await new SeparateConnections(original, settings).TryOpenAsync(token).ConfigureAwait(false) is not { } own)
        {
            return null;
        }

        var isSame = false;
        try
        {
            var found = await PreparedTransactionCommands.IdentifyAsync(own, $"({IsLogin})::text", token)
                .ConfigureAwait(false);
            isSame = found == (database, server, "true") && !PreparedTransactionCommands.IsBehindPooler(own);
            return isSame ? own : null;
        }
        finally
        {
            await (isSame ? Task.CompletedTask : own.DisposeAsync().AsTask()).ConfigureAwait(false);
        }
    }

    public bool IsFull(Exception error) =>
        error is PostgresException { SqlState: PostgresErrorCodes.TooManyConnections }
        || (error.InnerException is AggregateException hosts && hosts.InnerExceptions.Any(IsFull));
}
