using System.Data.Common;
using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// The statements for the table in which a database stores the holder of each lock. Apart from the checked name of the
/// schema, they contain only numbers and hexadecimal text.
/// </summary>
/// <remarks>
/// The id of a lock is the SHA-256 of the tree and the whole path, such as root:/locks/invoices. Checks and claims lock
/// rows in the order of their ids. Where locking reads ignore the snapshot, as in InnoDB, the check must also find the
/// claim by a plain read. Unknown providers get standard SQL, which has no shared lock: there the check updates the
/// row, and the transactions of one holding wait for each other.
/// </remarks>
internal sealed record LockTable(SqlDialect Dialect, string? Schema)
{
    internal const string Name = "grainkeeper_locks";

    /// <summary>The SQLSTATE with which <see cref="Create"/> refuses a second table.</summary>
    internal const string SecondTableState = "GK001";

    /// <summary>For PostgreSQL: finds another lock table if the connection sees several schemas.</summary>
    internal const string FindSecondTable = "SELECT relnamespace::regnamespace::text FROM pg_class "
        + $"WHERE relname = '{Name}' AND oid <> to_regclass('{Name}') "
        + "AND cardinality(current_schemas(false)) > 1 LIMIT 1";

    private const int MaxSchemaLength = 63;
    private const string Columns = "lock_id, holder, checks, used_at";
    private const string CountAttachedFiles = "SELECT COUNT(*) FROM pragma_database_list WHERE seq > 1";
    private const string Definition = "(lock_id VARCHAR(64) NOT NULL PRIMARY KEY, "
        + "holder VARCHAR(32) NOT NULL, checks BIGINT NOT NULL, used_at BIGINT NOT NULL)";

    // Roles that write the same data must not get a table each. An administrator's right to write a tenant's data
    // does not count. The advisory lock orders concurrent creations.
    private const string RefuseSecondTable = $"""
        DO $guard$ DECLARE other text; BEGIN
        PERFORM pg_advisory_xact_lock(hashtext('{Name}'));
        SELECT l.relnamespace::regnamespace::text INTO other FROM pg_class l, pg_class t
        WHERE to_regclass(quote_ident(current_schema()) || '.{Name}') IS NULL
          AND l.relname = '{Name}' AND pg_get_userbyid(l.relowner) <> current_user
          AND t.relkind IN ('r', 'p') AND t.relname <> l.relname
          AND t.relnamespace::regnamespace::text !~ '^(pg_|information_schema$)'
          AND has_table_privilege(t.oid, 'UPDATE')
          AND has_table_privilege(l.relowner, t.oid, 'UPDATE')
          AND NOT (pg_has_role(l.relowner, 'MEMBER') AND t.relnamespace = l.relnamespace)
          AND NOT (pg_has_role(l.relowner, current_user, 'MEMBER')
            AND t.relnamespace::regnamespace::text = quote_ident(current_schema())) LIMIT 1;
        IF FOUND THEN RAISE 'another role that writes the same data has its {Name} in the schema %: '
          'name the schema of the table, and use the same one for the same data', other
          USING ERRCODE = '{SecondTableState}'; END IF;
        END $guard$;
        """;

    /// <summary>The name in statements.</summary>
    internal string FullName { get; } = CheckSchema(Schema) is null ? Name : Dialect switch
    {
        SqlDialect.MySql => $"`{Schema}`.{Name}",
        SqlDialect.SqlServer => $"[{Schema}].{Name}",
        _ => $"\"{Schema}\".{Name}",
    };

    internal string Create => this is { Dialect: SqlDialect.Postgres, Schema: null }
        ? $"{RefuseSecondTable}\n{CreateUnchecked}"
        : CreateUnchecked;

    internal string CreateUnchecked => Dialect switch
    {
        SqlDialect.Standard => $"CREATE TABLE {FullName} {Definition}",
        SqlDialect.SqlServer => $"IF OBJECT_ID(N'{FullName}', 'U') IS NULL CREATE TABLE {FullName} {Definition}",
        SqlDialect.MySql => $"CREATE TABLE IF NOT EXISTS {FullName} {Definition} ENGINE = InnoDB",
        _ => $"CREATE TABLE IF NOT EXISTS {FullName} {Definition}",
    };

    /// <summary>A query that returns 1 if the table is visible. Otherwise it returns 0, or fails.</summary>
    internal string Exists => Dialect == SqlDialect.Postgres
        ? $"SELECT COUNT(to_regclass('{FullName}'))"
        : $"SELECT COUNT(*) + 1 FROM {FullName} WHERE 1 = 0";

    /// <summary>A query whose first value distinguishes the tables of one data source and database.</summary>
    internal string? Identify => Dialect switch
    {
        SqlDialect.Postgres => $"SELECT to_regclass('{FullName}')::oid::text",
        SqlDialect.MySql => "SELECT CONCAT_WS(' ', @@hostname, @@port, DATABASE()), @@autocommit + 0",
        SqlDialect.SqlServer => $"SELECT OBJECT_ID(N'{FullName}')",
        _ => null,
    };

    /// <summary>Whether <see cref="ClaimForWork"/> is available.</summary>
    internal bool CombinesClaims => Dialect is SqlDialect.Postgres or SqlDialect.MySql;

    /// <summary>The most rows of one <see cref="Check"/>.</summary>
    internal int RowsPerCheck => Dialect is SqlDialect.SqlServer or SqlDialect.Standard ? 1 : 500;

    // The cleanup takes no locks, so that a suspended holder of another row does not block it.
    private string Unlocked => Dialect == SqlDialect.SqlServer ? $"{FullName} WITH (NOLOCK)" : FullName;

    internal static LockTable Of(DbConnection connection, string? schema = null)
    {
        if (Of(connection.GetType().FullName, schema) is { Dialect: not SqlDialect.Standard } known)
        {
            return known;
        }

        try
        {
            // Profilers wrap connections and commands, but the provider needs its own parameters.
            using var command = connection.CreateCommand();
            return Of(command.CreateParameter().GetType().FullName, schema);
        }
        catch (NotSupportedException)
        {
            return new(SqlDialect.Standard, schema);
        }
    }

    /// <summary>Chooses the dialect by the name of a provider's class, or of a provider of EF Core.</summary>
    internal static LockTable Of(string? provider, string? schema = null)
    {
        var dialect = Has("Npgsql") ? SqlDialect.Postgres
            : Has("MySql") ? SqlDialect.MySql
            : Has("Sqlite") ? SqlDialect.Sqlite
            : Has(".SqlClient") || Has(".SqlServer") ? SqlDialect.SqlServer
            : SqlDialect.Standard;
        return new(dialect, schema);

        bool Has(string part) => provider?.Contains(part, StringComparison.OrdinalIgnoreCase) == true;
    }

    internal static string? CheckSchema(string? schema) => schema is null
        || (schema.Length is > 0 and <= MaxSchemaLength && schema.All(c => char.IsLetterOrDigit(c) || c is '_' or '-'))
            ? schema
            : throw new ArgumentException(
                $"the schema of {Name} needs 1 to {MaxSchemaLength} letters, digits, '_' or '-', without quotes",
                nameof(schema));

    /// <summary>Returns the key of a lock's row. It is the same through every chroot, and must never change.</summary>
    internal static string IdOf(Holding held) => Convert.ToHexStringLower(SHA256.HashData(
    [
        .. Encoding.UTF8.GetBytes(held.Session.Options.Tree + ":"),
        .. held.Session.Chroot.ToServer(Chroot.Parent(held.Path)),
    ]));

    internal static string Count(string id) => $"SELECT COUNT(*) FROM {Name} {Key(id)}";

    /// <summary>For PostgreSQL. The setting ends with the transaction, so it is safe behind a pooler.</summary>
    internal static string LimitIdleTime(TimeSpan time) =>
        $"SET LOCAL idle_in_transaction_session_timeout = {Number((long)time.TotalMilliseconds)}";

    internal string Read(string id) => $"SELECT holder FROM {FullName} {Key(id)}";

    /// <summary>
    /// Reads ids and holders. MySQL gets a statement for each row: for a list it can scan the table, and lock the rows
    /// of other holders. A hint for the index would fail in a view, or in a table with another primary key.
    /// </summary>
    internal string ReadAll(string[] ids, string? locking = null) => string.Join("; ", ids
        .Distinct().Chunk(Dialect == SqlDialect.MySql ? 1 : ids.Length)
        .Select(some => $"SELECT lock_id, holder FROM {FullName} {Keys(some)}{locking}"));

    /// <summary>
    /// Returns the query that locks rows against claims, but not against other checks, in the order of their ids. It
    /// must return each id with its holder <c>Reads</c> times: where a locking read ignores the transaction's snapshot,
    /// a plain one follows.
    /// </summary>
    internal (string Text, int Reads) Check(params string[] ids) => Dialect switch
    {
        SqlDialect.Postgres => ($"{ReadAll(ids)} ORDER BY lock_id COLLATE \"C\" FOR SHARE", 1),
        SqlDialect.MySql => ($"{ReadAll(ids, " LOCK IN SHARE MODE")}; {ReadAll(ids)}", 2),
        SqlDialect.SqlServer =>
            ($"SELECT lock_id, holder FROM {FullName} WITH (REPEATABLEREAD, ROWLOCK) {Keys(ids)}; {ReadAll(ids)}", 2),

        // A file has one writer at a time, whose snapshot is the newest. With attached files it also needs Touch.
        SqlDialect.Sqlite => ($"SELECT lock_id, holder, ({CountAttachedFiles}) FROM {FullName} {Keys(ids)}", 1),
        _ => (ReadAll(ids), 1),
    };

    /// <summary>Locks a holder's row where there is no shared lock. It changes one row, or none.</summary>
    internal string Touch(string id, string holder) =>
        $"UPDATE {FullName} SET used_at = used_at + 1 {Key(id)} AND holder = '{holder}'";

    internal string Insert(params IEnumerable<LockRow> rows) => $"INSERT INTO {FullName} ({Columns}) VALUES "
        + string.Join(", ", rows.Select(r => $"('{r.Id}', '{r.Holder}', {Number(r.Origin)}, {Number(r.Time)})"));

    internal string Update(LockRow row) => $"UPDATE {FullName} SET {Values(row)} {Key(row.Id)}";

    /// <summary>Returns the command that stores a holder; null in standard SQL.</summary>
    internal string? Upsert(LockRow row, TimeSpan idleTimeout)
    {
        var upsert = $"{Insert(row)} ON CONFLICT (lock_id) DO UPDATE SET {Values(row)}";
        return Dialect switch
        {
            SqlDialect.Postgres => $"{LimitIdleTime(idleTimeout)}; {upsert}",
            SqlDialect.Sqlite => upsert,
            SqlDialect.MySql => $"{Insert(row)} ON DUPLICATE KEY UPDATE {Values(row)}",

            // HOLDLOCK on a missing key would lock the next row too. After a duplicate key, the claim is repeated.
            SqlDialect.SqlServer => $"{Update(row)}; IF @@ROWCOUNT = 0 {Insert(row)}",
            _ => null,
        };
    }

    /// <summary>
    /// Returns the command that stores holders in the given order and runs <see cref="Identify"/>, and whether it also
    /// commits. PostgreSQL does not flush this commit, so the holdings must serve only one transaction. Its commit
    /// follows in the same log, and is flushed even if the work only reads, because the check locks rows.
    /// </summary>
    internal (string Text, bool Commits) ClaimForWork(IEnumerable<LockRow> rows, TimeSpan idleTimeout)
    {
        if (Dialect != SqlDialect.Postgres)
        {
            return ($"{Identify}; {string.Join("; ", rows.Select(row => Upsert(row, idleTimeout)))}", false);
        }

        var upsert = $"{Insert(rows)} ON CONFLICT (lock_id) DO UPDATE SET "
            + "holder = excluded.holder, checks = excluded.checks, used_at = excluded.used_at";
        var settings = $"{LimitIdleTime(idleTimeout)}; SET LOCAL synchronous_commit = off";
        return ($"{settings}; {upsert}; {Identify}; COMMIT", true);
    }

    internal string Find(IEnumerable<LockRow> rows) => $"SELECT {Columns} FROM {Unlocked} {Matching(rows)}";

    /// <summary>Reads rows by the primary key, so its cost does not depend on the table's size.</summary>
    internal string Page(string from, int count)
    {
        var rest = $"{Columns} FROM {Unlocked} WHERE lock_id >= '{from}' ORDER BY lock_id";
        return Dialect switch
        {
            SqlDialect.SqlServer => $"SELECT TOP ({Number(count)}) {rest}",
            SqlDialect.Standard => $"SELECT {rest}",
            _ => $"SELECT {rest} LIMIT {Number(count)}",
        };
    }

    internal string Delete(IEnumerable<LockRow> rows) => Dialect switch
    {
        // A scan would lock the rows of living holders. The session may have autocommit=0.
        SqlDialect.MySql => $"DELETE {FullName} FROM {FullName} FORCE INDEX (PRIMARY) {Matching(rows)}; COMMIT",
        _ => $"DELETE FROM {FullName} {Matching(rows)}",
    };

    private static string Matching(IEnumerable<LockRow> rows) =>
        $"{Keys(rows.Select(row => row.Id))} AND holder IN ('{string.Join("', '", rows.Select(row => row.Holder))}')";

    private static string Keys(IEnumerable<string> ids) => $"WHERE lock_id IN ('{string.Join("', '", ids)}')";

    private static string Key(string id) => $"WHERE lock_id = '{id}'";

    private static string Values(LockRow row) =>
        $"holder = '{row.Holder}', checks = {Number(row.Origin)}, used_at = {Number(row.Time)}";

    private static string Number(long value) => value.ToString(CultureInfo.InvariantCulture);
}

internal enum SqlDialect
{
    Standard,
    Postgres,
    MySql,
    Sqlite,
    SqlServer,
}
