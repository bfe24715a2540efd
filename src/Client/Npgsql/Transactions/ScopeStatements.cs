using System.Globalization;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// What <see cref="ScopeGuard"/> has seen of one scope, by the name of each pool. Npgsql votes Yes for a session whose
/// transaction has failed, so the decision compares these sessions with the prepared ones. Thread-safe.
/// </summary>
internal sealed class ScopeStatements
{
    private readonly Lock _lock = new();
    private readonly Dictionary<string, Pool> _pools = new(StringComparer.Ordinal);
    private readonly HashSet<(string Database, int Session)> _prepared = [];
    private readonly HashSet<(string Database, int Session)> _foreign = [];

    /// <summary>Whether a connection with <c>Enlist=false</c> was passed to the scope.</summary>
    public bool HasExplicitEnlistment { get; set; }

    /// <summary>Whether Npgsql has failed to finish a prepared transaction.</summary>
    public bool IsLeftPrepared { get; set; }

    /// <summary>Whether Npgsql has ended its attempts to finish them.</summary>
    public bool HasEnded { get; set; }

    /// <summary>Whether a statement may have run in a session that is not prepared.</summary>
    public bool HasUnpreparedSessions => Any(p => p.Value.HasError || !IsPrepared(p.Value));

    /// <summary>Whether a statement may have failed in an enlisted session that is not prepared.</summary>
    public bool HasUnexplainedError => Any(p => Enlists(p.Key) && !AreErrorsHarmless(p.Value));

    /// <summary>Identifies a database as traces do. They omit the port of a Unix socket.</summary>
    public static string AddressOf(string? host, int port, string? database) =>
        string.Create(CultureInfo.InvariantCulture, $"{host}:{(host is ['/' or '@', ..] ? 0 : port)}/{database}");

    /// <summary>Whether the connections of a pool are known to stay outside of the scope.</summary>
    public bool IsForeign(string pool) => !HasExplicitEnlistment && !Enlists(pool);

    /// <summary>Counts a command that begins.</summary>
    public void AddCommand(string pool) => Change(pool, p => p.Untraced++);

    /// <summary>Notes an error of the server.</summary>
    public void AddError(string pool) => Change(pool, p => p.UntracedErrors++);

    /// <summary>Notes the session of an error that was added.</summary>
    public void AttributeError(string pool, string database, int session) => Change(pool, p =>
    {
        p.UntracedErrors = Math.Max(0, p.UntracedErrors - 1);
        p.Failed.Add((database, session));
    });

    /// <summary>Notes the session of a command or COPY that has ended.</summary>
    public void AddTrace(string pool, string database, int session, bool isCommand) => Change(pool, p =>
    {
        p.Untraced -= isCommand ? 1 : 0;
        p.Sessions.Add((database, session));
    });

    /// <summary>Notes the prepared sessions of a database.</summary>
    public void AddPrepared(string database, IEnumerable<int> sessions)
    {
        lock (_lock)
        {
            _prepared.UnionWith(sessions.Select(s => (database, s)));
        }
    }

    /// <summary>Notes sessions that are not enlisted in the scope.</summary>
    public void AddForeign(IEnumerable<(string Database, int Session)> sessions)
    {
        lock (_lock)
        {
            _foreign.UnionWith(sessions);
        }
    }

    // The name of a pool is its connection string, unless the program has chosen another one.
    private static bool Enlists(string pool) =>
        !pool.Split(';').Contains("Enlist=False", StringComparer.OrdinalIgnoreCase);

    private bool IsPrepared(Pool pool) => pool.Untraced <= 0 && _prepared.IsSupersetOf(pool.Sessions);

    // An error without a trace may have occurred in any session of its pool.
    private bool AreErrorsHarmless(Pool pool) => pool.UntracedErrors > 0 || !ScopeGuard.SeesErrors
        ? pool.Untraced <= 0 && pool.Sessions.All(IsPreparedOrForeign)
        : pool.Failed.All(IsPreparedOrForeign);

    private bool IsPreparedOrForeign((string Database, int Session) session) =>
        _prepared.Contains(session) || _foreign.Contains(session);

    private bool Any(Func<KeyValuePair<string, Pool>, bool> condition)
    {
        lock (_lock)
        {
            return _pools.Any(condition);
        }
    }

    private void Change(string name, Action<Pool> change)
    {
        lock (_lock)
        {
            change(_pools.TryGetValue(name, out var pool) ? pool : _pools[name] = new Pool());
        }
    }

    private sealed class Pool
    {
        public HashSet<(string Database, int Session)> Sessions { get; } = [];

        public int Untraced { get; set; }

        public HashSet<(string Database, int Session)> Failed { get; } = [];

        public int UntracedErrors { get; set; }

        public bool HasError => UntracedErrors > 0 || Failed.Count > 0;
    }
}
