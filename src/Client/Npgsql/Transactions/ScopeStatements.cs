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

    // The same sessions, once each, although a server may have several addresses.
    private readonly HashSet<(string Server, int Session)> _branches = [];
    private readonly HashSet<(string Database, int Session)> _rolledBack = [];
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _running;

    /// <summary>Whether a connection with <c>Enlist=false</c> was passed to the scope.</summary>
    public bool HasExplicitEnlistment { get; set; }

    /// <summary>Whether Npgsql has failed to finish a prepared transaction.</summary>
    public bool IsLeftPrepared { get; set; }

    /// <summary>Completes when Npgsql has committed or rolled back all sessions, or has failed to.</summary>
    public Task Ended => _ended.Task;

    /// <summary>Whether a command, reader or COPY has begun in the scope's flow, and has not ended.</summary>
    public bool IsRunning => Volatile.Read(ref _running) != 0;

    /// <summary>Whether a session may have failed to prepare, or is on a server that was not passed.</summary>
    public bool HasUnpreparedSessions
    {
        get
        {
            lock (_lock)
            {
                return !ScopeGuard.SeesMetrics || _pools.Values.Sum(p => p.Enlisted) != _branches.Count;
            }
        }
    }

    /// <summary>Whether a statement may have failed in an enlisted session that is not prepared.</summary>
    public bool HasUnexplainedError => Any(p => MayBeEnlisted(p) && !AreErrorsHarmless(p.Value));

    /// <summary>Whether a prepared session has rolled back, and begun another transaction.</summary>
    public bool HasRestartedSession => Any(_ => _rolledBack.Overlaps(_prepared));

    /// <summary>Identifies a database as traces do. They omit the port of a Unix socket.</summary>
    public static string AddressOf(string? host, int port, string? database) =>
        string.Create(CultureInfo.InvariantCulture, $"{host}:{(host is ['/' or '@', ..] ? 0 : port)}/{database}");

    /// <summary>Whether the connections of a pool are known to stay outside of the scope.</summary>
    public bool IsForeign(string pool) => !HasExplicitEnlistment && !Enlists(pool);

    /// <summary>Whether Npgsql has prepared or rolled back a session of a pool; for null, of any pool.</summary>
    public bool WasEnlisted(string? pool) =>
        !ScopeGuard.SeesMetrics || Any(p => p.Value.Enlisted > 0 && (pool is null || p.Key == pool));

    /// <summary>Completes <see cref="Ended"/>.</summary>
    public void End() => _ended.TrySetResult();

    /// <summary>Counts a session that Npgsql prepares or rolls back.</summary>
    public void AddEnlisted(string pool) => Change(pool, p => p.Enlisted++);

    /// <summary>Counts a statement that begins (1) or ends (-1).</summary>
    public void AddRunning(int change) => Interlocked.Add(ref _running, change);

    /// <summary>Notes the size of the request that waits for an answer, or 0. Returns the earlier value.</summary>
    public long ExchangeRequest(string pool, long size)
    {
        Change(pool, p => (p.Request, size) = (size, p.Request));
        return size;
    }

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
    public void AddPrepared(ObservedDatabase database, IReadOnlyCollection<int> sessions)
    {
        lock (_lock)
        {
            _prepared.UnionWith(sessions.Select(s => (database.Address, s)));
            _branches.UnionWith(sessions.Select(s => (database.Instance, s)));
        }
    }

    /// <summary>Notes that the program has rolled back the transaction of a session.</summary>
    public void AddRollback(string database, int session)
    {
        lock (_lock)
        {
            _rolledBack.Add((database, session));
        }
    }

    // The name of a pool is its connection string, unless the program has chosen another one.
    private static bool Enlists(string pool) =>
        !pool.Split(';').Contains("Enlist=False", StringComparer.OrdinalIgnoreCase);

    private static bool MayBeEnlisted(KeyValuePair<string, Pool> pool) =>
        ScopeGuard.SeesMetrics ? pool.Value.Enlisted > 0 : Enlists(pool.Key);

    // An error without a trace may have occurred in any session of its pool.
    private bool AreErrorsHarmless(Pool pool) => pool.UntracedErrors > 0 || !ScopeGuard.SeesMetrics
        ? pool.Untraced <= 0 && _prepared.IsSupersetOf(pool.Sessions)
        : _prepared.IsSupersetOf(pool.Failed);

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

        public int Enlisted { get; set; }

        public long Request { get; set; }
    }
}
