using System.Collections.Concurrent;
using System.Data.Common;
using System.Reflection;

namespace GrainKeeper.Client.Transactions;

/// <summary>What a connection of Npgsql or MySqlConnector has beside its connection string.</summary>
/// <remarks>A clone has the data source and the callbacks of its original, but no handlers of events.</remarks>
internal sealed class DriverHooks
{
    private static readonly ConcurrentDictionary<Type, DriverHooks> _known = [];
    private readonly Type _type;
    private readonly FieldInfo[] _events = [];
    private readonly FieldInfo? _source;
    private readonly FieldInfo? _ownText;
    private readonly FieldInfo? _openedCallback;

    private DriverHooks(Type type)
    {
        _type = type;
        if (type.Namespace == "Npgsql")
        {
            _events = [Find("Notice"), Find("Notification")];
            (_source, _ownText) = (Find("_dataSource"), Find("_connectionString"));
        }
        else if (type.Namespace == "MySqlConnector")
        {
            _events = [Find("InfoMessage")];
            (_source, _openedCallback) = (Find("m_dataSource"), Find("<ConnectionOpenedCallback>k__BackingField"));
        }
    }

    /// <summary>Why no context can join with this version of the driver; or null. Check it first.</summary>
    public string? Obstacle { get; private set; }

    public static DriverHooks Of(DbConnection connection) =>
        _known.GetOrAdd(connection.GetType(), static type => new(type));

    /// <summary>Returns the data source that the program has built; null for a connection string.</summary>
    /// <remarks>Npgsql keeps one for each string too, but that differs with each new password.</remarks>
    public object? SourceOf(DbConnection connection) =>
        _ownText?.GetValue(connection) is string { Length: > 0 } ? null : _source?.GetValue(connection);

    /// <summary>Whether the driver runs code of the program at each opening, also of a pooled session.</summary>
    public bool HasOpenedCallback(DbConnection connection) => _openedCallback?.GetValue(connection) is not null;

    /// <summary>Moves the handlers of the database's messages to another connection.</summary>
    public void MoveHandlers(DbConnection from, DbConnection to)
    {
        foreach (var each in _events)
        {
            if (each.GetValue(from) is Delegate handlers)
            {
                each.SetValue(to, Delegate.Combine((Delegate?)each.GetValue(to), handlers));
                each.SetValue(from, null);
            }
        }
    }

    private FieldInfo Find(string name)
    {
        var field = _type.GetField(name, BindingFlags.Instance | BindingFlags.NonPublic);
        Obstacle ??= field is not null
            ? null
            : $"{_type.Namespace} {_type.Assembly.GetName().Version} has changed {_type.Name}.{name}: use an earlier "
                + "version, or upgrade GrainKeeper";
        return field!;
    }
}
