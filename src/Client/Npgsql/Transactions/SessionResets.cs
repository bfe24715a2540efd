using System.Runtime.CompilerServices;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>What Npgsql does to a session between two openings of a connection.</summary>
/// <param name="HasPool">Whether it uses the session again.</param>
/// <param name="KeepsSettings">Whether <c>RESET ALL</c> could undo an initializer, or settings of PgBouncer.</param>
internal sealed record SessionResets(bool HasPool, bool KeepsSettings)
{
    public static SessionResets Of(NpgsqlConnection connection)
    {
        // A pool's reset removes the settings of an initializer too. Without a pool, that runs again.
        var settings = new NpgsqlConnectionStringBuilder(connection.ConnectionString);
        return new(settings.Pooling, settings.NoResetOnClose || (!settings.Pooling && MayHaveInitializer(connection)));
    }

    private static bool MayHaveInitializer(NpgsqlConnection connection)
    {
        try
        {
            return InitializerOf(SourceOf(connection)) is not null;
        }
        catch (MissingMethodException)
        {
            return true;
        }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "get_NpgsqlDataSource")]
    private static extern NpgsqlDataSource SourceOf(NpgsqlConnection connection);

    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "get_ConnectionInitializerAsync")]
    private static extern Func<NpgsqlConnection, Task>? InitializerOf(NpgsqlDataSource source);
}
