using System.Data.Common;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A file of SQLite, as a worker uses it. It prepares nothing. Its connections never create the file, because EF Core
/// sets WAL only in one that it creates. Thread-safe.
/// </summary>
internal sealed class SqliteDatabase : MarkerTables, ILastDatabase
{
    private const int StatementSeconds = 3;

    private const string CountTables = "SELECT count(*) FROM sqlite_master WHERE type = 'table' AND name IN "
        + $"('{DecisionTables.Decisions}', '{DecisionTables.Identity}')";

    private readonly DbDataSource _source;
    private readonly string _settings;
    private volatile string? _path;

    /// <exception cref="NotSupportedException">The data source has another driver.</exception>
    public SqliteDatabase(DbDataSource source)
    {
        using var connection = source.CreateConnection();
        if (!SqliteDriver.Owns(connection))
        {
            throw new NotSupportedException(
                $"RecoverLast supports only Microsoft.Data.Sqlite, and not {connection.GetType()}: pass PostgreSQL, "
                + "MySQL and MariaDB to Recover. Other drivers are untested, and could commit half");
        }

        var settings = new DbConnectionStringBuilder { ConnectionString = connection.ConnectionString };
        (settings["Mode"], settings["Cache"], settings["Pooling"]) = ("ReadWrite", "Private", "False");
        (_source, _settings, Name) = (source, settings.ConnectionString, connection.DataSource);
    }

    public string Name { get; }

    public bool? Prepares => false;

    public IMarkerStore Markers => this;

    /// <summary>Returns the full path, without links, as an open connection reports it; null without a file.</summary>
    public string? FindPath()
    {
        try
        {
            using var connection = _path is null ? Open() : null;
            return _path ??= connection!.DataSource is [_, ..] path ? path : null;
        }
        catch (DbException)
        {
            return null;
        }
    }

    public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken) =>
        Task.FromResult(new PreparedTransactions(SqliteResource.IdOf(Name), []));

    public Task CommitAsync(string branch, CancellationToken cancellationToken) => throw NotListed(branch);

    public Task RollbackAsync(string branch, CancellationToken cancellationToken) => throw NotListed(branch);

    public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
        Task.FromResult<string?>(null);

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    protected override async Task<Place?> LocateAsync(CancellationToken token) =>
        FindPath() is { } path && File.Exists(path)
            ? new(path, null, await QueryAsync(CountTables, Access.Read, token).OnPool() is [[2L]] ? "main." : null)
            : null;

    protected override async Task<List<object[]>> QueryAsync(string statement, Access access, CancellationToken token)
    {
        using var turn = access is Access.Read or Access.ConfirmedRead
            ? null
            : await SqliteTurns.EnterAsync(_path!, isProbe: true, SqliteTurns.MaxWait, token).OnPool();
        using var connection = Open();
        if (access == Access.DurableWrite)
        {
            SqliteDriver.Query(connection, $"PRAGMA synchronous = {SqliteResource.Durable}", StatementSeconds);
        }

        return SqliteDriver.Query(connection, statement, StatementSeconds);
    }

    private InvalidOperationException NotListed(string branch) => new($"{Name} has not listed {branch}");

    private DbConnection Open()
    {
        var connection = _source.CreateConnection();
        try
        {
            connection.ConnectionString = _settings;
            connection.Open();
            return connection;
        }
        catch
        {
            connection.Dispose();
            throw;
        }
    }
}
