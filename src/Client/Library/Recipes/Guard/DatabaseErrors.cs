using System.Data.Common;
using System.Globalization;
using GrainKeeper.Client.Errors;

namespace GrainKeeper.Client.Recipes;

/// <summary>Classifies the exceptions of ADO.NET providers, without a reference to any of them.</summary>
internal static class DatabaseErrors
{
    /// <summary>Returns the database's exception, which EF Core may have wrapped; null if one of ours has.</summary>
    internal static DbException? CauseOf(Exception? error) => error is null or GrainKeeperException or LockLostException
        or OperationCanceledException or AggregateException
        ? null
        : error as DbException ?? CauseOf(error.InnerException);

    /// <summary>Whether a deadlock or a concurrent change has aborted the transaction.</summary>
    internal static bool IsConflict(this DbException error) => error.SqlState is "40001" or "40P01"
        || error.Data["Server Error Code"] is 1020 or 1213
        || SqlServerNumber(error) is 1205 or 3960 or 41302 or 41305 or 41325;

    internal static bool IsViolation(this DbException error) => error.SqlState is "40002" or ['2', '3', ..]
        || SqlServerNumber(error) is 2601 or 2627 || IsSqlite(error, "constraint failed");

    /// <summary>Whether a failed commit certainly had no effect. P0001 is from a deferred trigger.</summary>
    internal static bool IsRefusal(this DbException error) =>
        error.IsConflict() || error.IsViolation() || error.SqlState == "P0001" || IsSqlite(error, "is locked");

    /// <summary>Whether the same statement may succeed later.</summary>
    internal static bool IsTemporary(this DbException error) => error.IsTransient || error.IsConflict()
        || error.SqlState is ['0', '8', ..] and not DatabaseOutages.PoolerError || DatabaseOutages.IsOutage(error)
        || SqlServerNumber(error) is -2 or 1222 || IsSqlite(error, "is locked");

    /// <summary>Whether a failed opening may succeed later. SQL Server refuses logins with the numbers 184xx.</summary>
    internal static bool IsOutage(this DbException error) =>
        error.IsTemporary() || SqlServerNumber(error) is < 18400 or > 18499;

    /// <summary>Explains a missing table or permission. Providers without an SQLSTATE name the table.</summary>
    internal static void ThrowIfUnusable(this DbException error, LockTable table, string path)
    {
        if (error.SqlState is ['4', '2', ..] or "3F000" || (error.SqlState is null && !error.IsRefusal()
            && error.Message.Contains(LockTable.Name, StringComparison.Ordinal)))
        {
            throw new InvalidOperationException(
                $"the lock {path} cannot use the table {table.FullName} ({error.Message}). If it is missing, call "
                    + $"CreateLockTableAsync once. Otherwise GRANT SELECT, INSERT, UPDATE, DELETE ON {table.FullName} "
                    + "to the program's database user",
                error);
        }
    }

    // SqlClient sets neither SqlState nor IsTransient.
    private static int? SqlServerNumber(DbException error) =>
        int.TryParse(error.Data["HelpLink.EvtID"] as string, CultureInfo.InvariantCulture, out var n) ? n : null;

    private static bool IsSqlite(DbException error, string text) =>
        error.GetType().Name.Contains("Sqlite", StringComparison.OrdinalIgnoreCase)
        && error.Message.Contains(text, StringComparison.Ordinal);
}
