using System.Diagnostics;
using System.Text.RegularExpressions;

namespace GrainKeeper.Client.Transactions;

/// <summary>What the drivers' traces show about the statements of a work. Thread-safe.</summary>
internal sealed partial class StatementTraces
{
    private readonly Lock _lock = new();
    private readonly HashSet<string?> _changedSessions = [];

    // MySqlConnector adds an error to a trace only after it has stopped it.
    private readonly Queue<Activity> _recent = new();
    private Exception? _failure;

    /// <summary>The traces of the caller's work; null if it needs none.</summary>
    public static StatementTraces? Current => AmbientWork.Current?.Statements.Traces;

    public static bool HasSetting(string sql) => Setting().IsMatch(sql);

    /// <summary>Notes a statement that has ended.</summary>
    /// <param name="statement">Its trace.</param>
    /// <param name="session">The name of the tag that has its <see cref="IConnectionResource.Session"/>.</param>
    public void Add(Activity statement, string session)
    {
        var text = (statement.GetTagItem("db.query.text") ?? statement.GetTagItem("db.statement")) as string;
        var isSetting = text is not null && HasSetting(text);
        lock (_lock)
        {
            // At most one statement of each connection has not reported its error yet.
            while (_recent.Count > RecordStore.MaxDatabases)
            {
                var oldest = _recent.Dequeue();
                _failure ??= FailureOf(oldest);
            }

            _recent.Enqueue(statement);
            _ = isSetting && _changedSessions.Add(statement.GetTagItem(session)?.ToString());
        }
    }

    /// <summary>Returns whether a <c>SET</c> has run on a connection since the last call.</summary>
    public bool TakeSetting(IConnectionResource connection)
    {
        lock (_lock)
        {
            return _changedSessions.Remove(connection.Session);
        }
    }

    /// <summary>Returns the first lock timeout, deadlock or serialization failure, or null.</summary>
    public Exception? FindFailure()
    {
        lock (_lock)
        {
            return _failure ??= _recent.Select(FailureOf).FirstOrDefault(failure => failure is not null);
        }
    }

    // The provider for MySQL sets AUTOCOMMIT before a save. The other two do not outlast their statement or the commit.
    // The bounds of the comments keep the time linear.
    [GeneratedRegex(
        @"(^|;)(?>\s*((--|#).{0,999}|/\*(?s:.{0,999}?)\*/)){0,20}"
            + @"\s*SET\s+(?!\s|AUTOCOMMIT\b|STATEMENT\b|CONSTRAINTS\b)|\bset_config\s*\(",
        RegexOptions.IgnoreCase | RegexOptions.CultureInvariant | RegexOptions.ExplicitCapture)]
    private static partial Regex Setting();

    private static JoinFailedException? FailureOf(Activity statement) =>
        statement.GetTagItem("db.response.status_code")?.ToString() switch
        {
            "55P03" or "1205" => new(JoinFailure.LockWait),
            "40001" or "40P01" or "1213" => new(JoinFailure.Temporary),
            _ => null,
        };
}
