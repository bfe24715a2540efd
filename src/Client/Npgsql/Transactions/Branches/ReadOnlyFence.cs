using System.Data;
using System.Runtime.CompilerServices;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Keeps the session of a prepared branch in a read-only transaction until its connection closes. The program still
/// runs, and its writes would otherwise commit by themselves. This also holds the place in a pooler. Thread-safe.
/// </summary>
internal static class ReadOnlyFence
{
    /// <summary>Begins the fence. No other command may run between the previous transaction and it.</summary>
    public const string Begin = "BEGIN READ ONLY";

    private static readonly ConditionalWeakTable<NpgsqlConnection, object?> _fenced = [];

    /// <summary>Notes that a connection has sent or prepended <see cref="Begin"/>.</summary>
    public static void Add(NpgsqlConnection connection)
    {
        if (connection.State == ConnectionState.Open && _fenced.TryAdd(connection, null))
        {
            connection.StateChange += Remove;
        }
    }

    /// <summary>Returns the statements of a request that runs outside of the fence, and leaves it intact.</summary>
    public static string[] Surround(NpgsqlConnection connection, string[] statements) =>
        _fenced.TryGetValue(connection, out _) ? ["ROLLBACK", .. statements, Begin] : statements;

    private static void Remove(object sender, StateChangeEventArgs change)
    {
        var connection = (NpgsqlConnection)sender;
        connection.StateChange -= Remove;
        _fenced.Remove(connection);
    }
}
