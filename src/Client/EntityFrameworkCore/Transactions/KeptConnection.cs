using System.Reflection;
using System.Runtime.CompilerServices;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Enlists the own connection of a named context of SQLite, after the interceptors of its first opening. A clone would
/// lack its functions and collations, and a PRAGMA of an interceptor has no effect in a transaction. The connection
/// then stays open until the transaction ends, as after <c>Database.OpenConnection()</c>.
/// </summary>
internal sealed class KeptConnection(NamedContext named, IRelationalConnection relational)
    : EnlistedRun(relational.DbConnection, new()), IAsyncDisposable
{
    // The types that have had SQLite, and whether their configuration is complete before they are initialized.
    private static readonly ConditionalWeakTable<Type, StrongBox<bool>> _types = [];
    private bool _isKept;

    /// <summary>Whether a context has SQLite. It creates no connection, because an interceptor may do that.</summary>
    public static bool Suits(JoiningContext joining) =>
        joining.Context.Database.ProviderName == "Microsoft.EntityFrameworkCore.Sqlite"
        && _types.GetValue(joining.Context.GetType(), type => new(!HasOnConfiguring(type))) is not null;

    /// <summary>Whether a type has had SQLite, and has no <c>OnConfiguring</c> that may read a later tenant.</summary>
    public static bool MayOpenEarly(Type type) => _types.TryGetValue(type, out var known) && known.Value;

    /// <summary>Follows the opening. If it throws, the connection is closed again.</summary>
    public static async Task EnlistAsync(NamedContext named, JoiningContext joining, CancellationToken token)
    {
        var own = joining.Connection;
        try
        {
            WorkStatements.RequireNoScope();
            if ((joining.FindObstacle() ?? FindChooser(joining)) is { } obstacle)
            {
                throw named.Refuse(obstacle);
            }

            var kept = new KeptConnection(named, joining.Relational);
            await named.KeepAsync(new(kept, kept), token).ConfigureAwait(false);
        }
        catch (Exception e)
        {
            named.Work.Note(e);
            await own.CloseAsync().ConfigureAwait(false);
            throw;
        }
    }

    // The context disposes of its connection.
    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    internal override async Task EnlistAsync(DriverEnlistment enlistment, CancellationToken token)
    {
        Local = await enlistment.RunAsync(token).ConfigureAwait(false);

        // EF Core counts the openings, and closes at the last one.
        await relational.OpenAsync(CancellationToken.None).ConfigureAwait(false);
        _isKept = true;
    }

    internal override async Task EndAsync(bool hasCommitted)
    {
        if (!Interlocked.Exchange(ref _isKept, false) || !named.IsOwn)
        {
            return;
        }

        // After the further opening, EF Core regards the connection as the program's, and only counts.
        await relational.CloseAsync().ConfigureAwait(false);
        var logger = relational.Context.GetService<IRelationalConnectionDiagnosticsLogger>();
        var since = DateTimeOffset.UtcNow;
        try
        {
            await logger.ConnectionClosingAsync(relational, since).ConfigureAwait(false);
        }
        finally
        {
            await Connection.CloseAsync().ConfigureAwait(false);
        }

        await logger.ConnectionClosedAsync(relational, since, DateTimeOffset.UtcNow - since).ConfigureAwait(false);
    }

    private static bool HasOnConfiguring(Type type) => type
        .GetMethod("OnConfiguring", BindingFlags.Instance | BindingFlags.NonPublic, [typeof(DbContextOptionsBuilder)])
        ?.DeclaringType != typeof(DbContext);

    private static string? FindChooser(JoiningContext joining) => joining.Interceptors.BeforeOpenings is { } interceptor
        ? $"in SQLite, {interceptor.Name} would run only before its first opening, and miss a later choice of a file. "
            + "Choose the file in its options, or before the work"
        : null;
}
