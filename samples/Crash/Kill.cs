using System.Data.Common;
using System.Diagnostics;
using Microsoft.Data.Sqlite;
using SQLitePCL;

namespace GrainKeeper.Samples.Crash;

/// <summary>Kills this process from SQLite's callbacks for the start and the end of a statement.</summary>
internal static class Kill
{
    public static void BeforeCommit(DbConnection connection) =>
        raw.sqlite3_trace(HandleOf(connection), (object _, string sql) => AtCommit(sql, "before"), null);

    public static void AfterCommit(DbConnection connection) =>
        raw.sqlite3_profile(HandleOf(connection), (object _, string sql, long _) => AtCommit(sql, "after"), null);

    private static sqlite3? HandleOf(DbConnection connection) => ((SqliteConnection)connection).Handle;

    private static void AtCommit(string sql, string side)
    {
        if (sql.StartsWith("COMMIT", StringComparison.Ordinal))
        {
            Console.WriteLine($"  both grains are prepared, and the process is killed just {side} SQLite's COMMIT");
            Process.GetCurrentProcess().Kill();
        }
    }
}
