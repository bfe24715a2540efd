using System.Runtime.CompilerServices;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Chooses <c>Target Session Attributes</c> for GrainKeeper's own connections to a database with several hosts. The
/// program's connection string lacks a target that was selected with <c>WithTargetSession</c>.
/// </summary>
internal static class PrimaryTarget
{
    private const string Primary = "primary";
    private const string ReadWrite = "read-write";
    private static bool _lacksSettings;

    /// <summary>
    /// Returns <c>read-write</c> if the program's connection has that target, which also skips a former primary that
    /// was made read-only. Otherwise returns <c>primary</c>, because only a primary has prepared transactions.
    /// </summary>
    public static string Of(NpgsqlConnection connection) =>
        FindSettings(connection)?.TargetSessionAttributes == ReadWrite ? ReadWrite : Primary;

    /// <summary>Returns the settings that Npgsql uses; null if this version does not reveal them.</summary>
    public static NpgsqlConnectionStringBuilder? FindSettings(NpgsqlConnection connection)
    {
        try
        {
            return _lacksSettings ? null : SettingsOf(connection);
        }
        catch (MissingMethodException)
        {
            _lacksSettings = true;
            return null;
        }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Method, Name = "get_Settings")]
    private static extern NpgsqlConnectionStringBuilder SettingsOf(NpgsqlConnection connection);
}
