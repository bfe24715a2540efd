using System.Buffers;
using System.Diagnostics;
using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using MySqlConnector;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A MySQL or MariaDB database, and GrainKeeper's two tables in it. <c>grainkeeper_identity</c> identifies it on all
/// replicas. Each branch inserts a marker into <c>grainkeeper_commits</c>, because the server forgets finished xids.
/// </summary>
internal sealed class XaDatabase
{
    // How long markers are kept, in seconds. An older branch without a marker counts as committed.
    private const int MarkerLifetime = 3600;

    // The length of a marker for the longest branch.
    private const int MaxNameLength = 52;
    private const int DeleteBatchSize = 5000;
    private const string Tables =
        "CREATE TABLE IF NOT EXISTS grainkeeper_commits (name VARBINARY(64) PRIMARY KEY) ENGINE=InnoDB; "
        + "CREATE TABLE IF NOT EXISTS grainkeeper_identity (id INT PRIMARY KEY, name VARBINARY(64) NOT NULL) "
        + "ENGINE=InnoDB";

    // MariaDB ignores comments for versions of MySQL 8.
    private const string Columns = "DATABASE(), CONCAT(@@hostname, ':', @@port), @@read_only, UNIX_TIMESTAMP(), "
        + "0 /*!80029 + @@xa_detach_on_prepare */, VERSION()";

    private const string Query = $"SELECT (SELECT name FROM grainkeeper_identity WHERE id = 1), {Columns}";

    // No record has this identity, and databases on different servers do not look like copies.
    private const string QueryWithoutTables = $"SELECT CONCAT('unused@', @@hostname, ':', @@port), {Columns}";

    private static readonly SearchValues<char> _ofNumbers = SearchValues.Create("0123456789.");
    private static readonly Version _oldestMariaDb = new(10, 5, 2);
    private static readonly Version _oldestMySql = new(8, 0, 30);

    private readonly string _markers;
    private readonly string _qualifier;
    private readonly long _seconds;
    private readonly bool _isMariaDb;
    private readonly string _version;
    private readonly long _readAt = Stopwatch.GetTimestamp();

    private XaDatabase(string identity, string schema, string server, long seconds, bool detaches, string version)
    {
        (_version, _isMariaDb) = (version, IsMariaDb(version));
        (Id, Server, _seconds, DetachesOnPrepare) = ($"{identity}/{schema}", server, seconds, detaches || _isMariaDb);
        _markers = $"`{schema.Replace("`", "``", StringComparison.Ordinal)}`.grainkeeper_commits";

        // XA RECOVER lists the whole server, so each xid names its database. The name itself may be too long.
        _qualifier = "@" + Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(schema)), 0, 8);
    }

    /// <inheritdoc cref="ITransactionResource.DatabaseId"/>
    public string Id { get; }

    /// <inheritdoc cref="ITransactionResource.Server"/>
    public string Server { get; }

    /// <summary>Whether other sessions can finish a branch while the session that prepared it exists.</summary>
    public bool DetachesOnPrepare { get; }

    /// <summary>False only for a result of <see cref="ReadForRecoveryAsync"/>, which can then only list.</summary>
    public bool HasTables { get; private init; }

    /// <summary>When it was read, in seconds by the clock of the database.</summary>
    public long ReadAt => _seconds;

    /// <summary>Appended to a statement, ends the mode that a failed <see cref="Prepare"/> may have left.</summary>
    public string EndReplayMode => _isMariaDb ? "; SET pseudo_slave_mode = 0" : string.Empty;

    /// <summary>Returns <c>host:port/database</c>, cut to 255 characters. It contains no secrets.</summary>
    public static string NameOf(MySqlConnectionStringBuilder settings, string database)
    {
        var name = string.Create(CultureInfo.InvariantCulture, $"{settings.Server}:{settings.Port}/{database}");
        return name.Length > 255 ? name[..255] : name;
    }

    /// <summary>Reads the database of a connection that enlists, and creates its tables if they are missing.</summary>
    /// <exception cref="InvalidOperationException">The database cannot take part in transactions.</exception>
    /// <exception cref="NotSupportedException">Its server can lose prepared transactions.</exception>
    public static async Task<XaDatabase> ReadAsync(MySqlConnection connection, CancellationToken token)
    {
        var database = await ReadAsItIsAsync(connection, token).ConfigureAwait(false);
        RequireVersion(database._version);
        return database.HasTables ? database : await CreateTablesAsync(connection, token).ConfigureAwait(false);
    }

    /// <summary>
    /// Like <see cref="ReadAsync"/>, for any version. A list creates missing tables only if a branch is prepared,
    /// because EF Core's EnsureCreated does nothing in a database with a table.
    /// </summary>
    public static async Task<XaDatabase> ReadForRecoveryAsync(
        MySqlConnection connection, bool isForList, CancellationToken token)
    {
        var database = await ReadAsItIsAsync(connection, token).ConfigureAwait(false);
        return database.HasTables
            || (isForList && await database.ListAsync(connection, token).ConfigureAwait(false) is [])
            ? database
            : await CreateTablesAsync(connection, token).ConfigureAwait(false);
    }

    /// <summary>Throws if a result of <c>VERSION()</c> is too old. Admits a text that it cannot parse.</summary>
    public static void RequireVersion(string text)
    {
        // MariaDB's greeting has this prefix, which a proxy may pass on.
        var isMariaDb = IsMariaDb(text);
        var number = text.AsSpan(isMariaDb && text.StartsWith("5.5.5-1", StringComparison.Ordinal) ? 6 : 0);
        number = number.IndexOfAnyExcept(_ofNumbers) is >= 0 and var end ? number[..end] : number;
        var (name, oldest) = isMariaDb ? ("MariaDB", _oldestMariaDb) : ("MySQL", _oldestMySql);
        if (Version.TryParse(number.TrimEnd('.'), out var version) && version.Build >= 0 && version < oldest)
        {
            throw new NotSupportedException(
                $"{name} {version} can lose prepared transactions, which would leave half of a commit: "
                + $"upgrade the server to {name} {oldest} or later");
        }
    }

    private static bool IsMariaDb(string version) => version.Contains("MariaDB", StringComparison.Ordinal);

    private static async Task<XaDatabase> ReadAsItIsAsync(MySqlConnection connection, CancellationToken token)
    {
        if (connection.Database.Length == 0)
        {
            throw new InvalidOperationException("the connection has no database: add Database=… to its settings");
        }

        return await TryReadAsync(connection, token).ConfigureAwait(false)
            ?? (await QueryAsync(connection, hasTables: false, token).ConfigureAwait(false))!;
    }

    private static async Task<XaDatabase?> QueryAsync(
        MySqlConnection connection, bool hasTables, CancellationToken token)
    {
        var query = hasTables ? Query : QueryWithoutTables;
        var row = (await XaCommands.QueryAsync(connection, query, token).ConfigureAwait(false))[0];
        PrimaryConnection.RequireWritable(row[3]);
        var seconds = long.Parse(row[4]!, CultureInfo.InvariantCulture);
        return row[0] is { } identity
            ? new(identity, row[1]!, row[2]!, seconds, row[5] == "1", row[6]!) { HasTables = hasTables }
            : null;
    }

    private static async Task<XaDatabase> CreateTablesAsync(MySqlConnection connection, CancellationToken token)
    {
        // Use another session, because CREATE TABLE commits an open transaction.
        var separate = await PrimaryConnection.OpenAsync(connection, token).ConfigureAwait(false);
        await using var end = separate.ConfigureAwait(false);
        await PrimaryConnection.RequireWritableAsync(separate, token).ConfigureAwait(false);
        var create = $"{Tables}; INSERT IGNORE INTO grainkeeper_identity VALUES (1, '{Guid.NewGuid():N}'); COMMIT";
        try
        {
            await XaCommands.RunAsync(separate, create, token).ConfigureAwait(false);
        }
        catch (MySqlException e) when (e.ErrorCode == MySqlErrorCode.TableAccessDenied)
        {
            throw new InvalidOperationException($"{e.Message}: let an administrator run {create}", e);
        }

        return await TryReadAsync(connection, token).ConfigureAwait(false)
            ?? throw new InvalidOperationException("grainkeeper_identity is empty: end the connection's transaction");
    }

    /// <summary>Reads the database of a connection. Returns null if its tables are missing.</summary>
    public static async Task<XaDatabase?> TryReadAsync(MySqlConnection connection, CancellationToken token)
    {
        try
        {
            return await QueryAsync(connection, hasTables: true, token).ConfigureAwait(false);
        }
        catch (MySqlException e) when (e.ErrorCode == MySqlErrorCode.NoSuchTable)
        {
            return null;
        }
    }

    /// <summary>Returns the xid of a branch, as the XA statements take it.</summary>
    public string XidOf(string branch) => $"'{branch}','{_qualifier}'";

    /// <summary>Returns a marker for a branch. It begins with the time, by the clock of the database.</summary>
    public string NewMarker(string branch)
    {
        var seconds = _seconds + (long)Stopwatch.GetElapsedTime(_readAt).TotalSeconds;
        return string.Create(CultureInfo.InvariantCulture, $"{seconds:D12}/{branch}");
    }

    /// <summary>Returns the statement that inserts a marker.</summary>
    public string Insert(string marker) => $"INSERT INTO {_markers} VALUES ('{marker}')";

    /// <summary>
    /// Returns the statements that prepare a branch. MariaDB detaches it from its session only in the mode for
    /// replaying binary logs. An attached branch would be hidden until a restart if the pool reset that session.
    /// </summary>
    public string Prepare(string branch) =>
        $"XA END {XidOf(branch)}; "
        + (_isMariaDb
            ? $"SET pseudo_slave_mode = 1; XA PREPARE {XidOf(branch)}{EndReplayMode}"
            : $"XA PREPARE {XidOf(branch)}");

    /// <summary>
    /// Returns what follows a statement to make earlier rollbacks durable. MariaDB does not flush XA ROLLBACK, so a
    /// crash would bring the branch back after its record was deleted. The commit of a row flushes it.
    /// </summary>
    public string FlushRollbacks() => _isMariaDb ? "; " + CommitRow() : string.Empty;

    /// <summary>Returns the statements that commit a marker without a branch.</summary>
    public string CommitRow() => Insert(NewMarker($"{Guid.NewGuid():N}")) + "; COMMIT";

    /// <summary>Lists the prepared branches of this database.</summary>
    public async Task<List<string>> ListAsync(MySqlConnection connection, CancellationToken token)
    {
        try
        {
            var rows = await XaCommands.QueryAsync(connection, "XA RECOVER", token).ConfigureAwait(false);
            var length = _qualifier.Length.ToString(CultureInfo.InvariantCulture);
            return
            [
                .. rows.Where(r => r[0] == "1" && r[2] == length)
                    .Where(r => r[3]!.EndsWith(_qualifier, StringComparison.Ordinal))
                    .Select(r => r[3]![..^_qualifier.Length]).Where(IsPlain),
            ];
        }
        catch (MySqlException e) when (e.Number is 1401 or (int)MySqlErrorCode.SpecifiedAccessDeniedError)
        {
            throw new InvalidOperationException($"{e.Message}: grant XA_RECOVER_ADMIN on *.* to the user", e);
        }
    }

    /// <summary>Returns the first of some branches that was not committed; null if all were.</summary>
    public async Task<string?> FindUncommittedAsync(
        MySqlConnection connection, IEnumerable<string> markers, CancellationToken token)
    {
        foreach (var marker in markers)
        {
            var query = IsPlain(marker)
                ? $"SELECT 1 FROM {_markers} WHERE name = '{marker}' "
                    + $"UNION SELECT 1 FROM DUAL WHERE '{marker}' < {Horizon}"
                : throw new FormatException("the record of the transaction was not written by this library");
            if ((await XaCommands.QueryAsync(connection, query, token).ConfigureAwait(false)).Count == 0)
            {
                return marker[(marker.IndexOf('/', StringComparison.Ordinal) + 1)..];
            }
        }

        return null;
    }

    /// <summary>Returns whether a branch was prepared at or after a time of the database's clock.</summary>
    public async Task<bool> IsPreparedSinceAsync(
        MySqlConnection connection, string branch, long seconds, CancellationToken token)
    {
        // Its marker is not committed yet.
        await XaCommands.RunAsync(connection, "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED", token)
            .ConfigureAwait(false);
        var query = string.Create(
            CultureInfo.InvariantCulture,
            $"SELECT 1 FROM {_markers} WHERE name >= '{seconds:D12}' AND name LIKE '%/{branch}' ")
            + "ORDER BY name DESC LIMIT 1";
        return (await XaCommands.QueryAsync(connection, query, token).ConfigureAwait(false)).Count > 0;
    }

    /// <summary>Deletes some of the markers that are no longer needed.</summary>
    public async Task DeleteOldMarkersAsync(MySqlConnection connection, CancellationToken token)
    {
        // Delete by single keys, because a range could wait for the marker of a prepared branch.
        var query = $"SELECT HEX(name) FROM {_markers} WHERE name < {Horizon} ORDER BY name LIMIT {DeleteBatchSize}";
        if (await XaCommands.QueryAsync(connection, query, token).ConfigureAwait(false) is { Count: > 0 } old)
        {
            var deletions = string.Concat(old.Select(r => $"DELETE FROM {_markers} WHERE name = x'{r[0]}'; "));
            await XaCommands.RunAsync(connection, $"BEGIN; {deletions}COMMIT", token).ConfigureAwait(false);
        }
    }

    // Old markers sort before this SQL expression.
    private static string Horizon => $"CAST(LPAD(UNIX_TIMESTAMP() - {MarkerLifetime}, 12, '0') AS BINARY)";

    // Any user can prepare a branch or write a record, and these texts become parts of statements.
    private static bool IsPlain(string text) =>
        text.Length <= MaxNameLength && text.All(c => char.IsAsciiHexDigit(c) || c is '-' or '/');
}
