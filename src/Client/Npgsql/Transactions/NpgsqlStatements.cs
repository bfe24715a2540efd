using System.Diagnostics;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Reports statements to the <see cref="WorkStatements"/> of their flow. Npgsql calls its listeners after it has
/// reserved a connection, and before it sends anything. It does not name that connection.
/// </summary>
internal static class NpgsqlStatements
{
    // A property of the traces of a work, and its values. Unlike a tag, it is not exported.
    private const string Kind = "GrainKeeper.Statement", Command = "command", Copy = "copy";

    // Npgsql measures a command, samples its trace and starts that, one after the other on one thread.
    [ThreadStatic]
    private static WorkStatements? _measured;

    [ThreadStatic]
    private static string? _starting;

    /// <summary>Admits a command that begins (1), or notes its end (-1).</summary>
    public static void Measure(int change)
    {
        var statements = AmbientWork.Current?.Statements;
        _measured = null;
        Count(statements, change);
        _measured = change > 0 ? statements : null;
    }

    /// <summary>Admits a COPY. Returns whether the work needs the trace.</summary>
    public static bool BeforeTrace(string name, bool isStatement)
    {
        var measured = _measured;
        (_measured, _starting) = (null, null);
        if (AmbientWork.Current?.Statements is not { } statements || !isStatement)
        {
            return false;
        }

        // A COPY has a trace, which the program may rename, but no measurement. A filtered command has only the latter.
        var isCopy = name is "COPY" or "COPY FROM" or "COPY TO"
            || (NpgsqlListener.SeesCommands && !(measured == statements && statements.IsBusy));
        Count(isCopy ? statements : null, 1);
        _starting = isCopy ? Copy : statements.Traces is null ? null : Command;
        return _starting is not null;
    }

    public static void Start(Activity statement)
    {
        if (_starting is { } kind)
        {
            _starting = null;
            statement.SetCustomProperty(Kind, kind);
        }
    }

    public static void End(Activity statement)
    {
        var (kind, statements) = (statement.GetCustomProperty(Kind), AmbientWork.Current?.Statements);
        Count(kind is Copy ? statements : null, -1);
        if (kind is Command && statements is { Traces: { } traces })
        {
            var session = statement.GetTagItem("db.npgsql.connection_id");
            foreach (var resource in statements.FindSession<NpgsqlResource>(session))
            {
                traces.Add(statement, resource);
            }
        }
    }

    private static void Count(WorkStatements? statements, int change)
    {
        if (change > 0)
        {
            statements?.Begin<NpgsqlResource>(resource => resource.IsBusy);
        }
        else
        {
            statements?.End();
        }
    }
}
