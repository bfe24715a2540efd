using System.Reflection;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The physical connection of an <see cref="NpgsqlConnection"/>, for two operations that have no public API. This is
/// the only code that uses Npgsql's internal members. Versions 8 to 10 have them.
/// </summary>
internal sealed class NpgsqlSession
{
    private const BindingFlags Members = BindingFlags.Instance | BindingFlags.Public | BindingFlags.NonPublic;
    private const string TypeName = "Npgsql.Internal.NpgsqlConnector, Npgsql";
    private static readonly PropertyInfo? _connectorOf = typeof(NpgsqlConnection).GetProperty("Connector", Members);
    private static readonly PropertyInfo? _ownerOf = Type.GetType(TypeName)?.GetProperty("Connection", Members);
    private static readonly MethodInfo? _break = Type.GetType(TypeName)?.GetMethod("Break", Members);
    private readonly object _connector;

    private NpgsqlSession(object connector) => _connector = connector;

    /// <summary>The connection that Npgsql clones to finish the session's prepared transaction.</summary>
    public NpgsqlConnection? Owner
    {
        get => (NpgsqlConnection?)_ownerOf!.GetValue(_connector);
        set => _ownerOf!.SetValue(_connector, value);
    }

    /// <summary>Returns the session of a connection; null if it is closed, or Npgsql lacks a member.</summary>
    public static NpgsqlSession? Of(NpgsqlConnection connection) =>
        _ownerOf is not null && _connectorOf?.GetValue(connection) is { } connector ? new(connector) : null;

    /// <summary>
    /// Closes the socket of a connection, whatever another thread is doing with it. The server rolls back, and no later
    /// statement can reach it.
    /// </summary>
    /// <exception cref="NotSupportedException">Npgsql lacks a member, so the connection was only closed.</exception>
    public static void Break(NpgsqlConnection connection, Exception reason)
    {
        if (_connectorOf is null || _break is null)
        {
            connection.Close();
            throw new NotSupportedException(
                "with this version of Npgsql a concurrent statement may commit: upgrade GrainKeeper.Client.Npgsql");
        }

        if (_connectorOf.GetValue(connection) is { } connector)
        {
            _break.Invoke(connector, [reason, .. _break.GetParameters().Skip(1).Select(_ => Type.Missing)]);
        }
    }
}
