namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// The statements for the two tables of a last database, in plain SQL. Stored data depends on them. Each value is a
/// UUID or a number, so no text of a record enters a statement.
/// </summary>
/// <param name="Prefix">The quoted schema and a dot; empty for the session's default.</param>
internal sealed record DecisionTables(string Prefix = "")
{
    /// <summary>The table of the markers.</summary>
    public const string Decisions = "grainkeeper_decisions";

    /// <summary>The table whose row 1 has the <see cref="DecidingDatabase.Name"/>.</summary>
    public const string Identity = "grainkeeper_database";

    /// <summary>The tables as an operator's session finds them.</summary>
    public static DecisionTables Default { get; } = new();

    public string ReadName => $"SELECT name FROM {Prefix}{Identity} WHERE id = 1";

    public string List => $"SELECT id, epoch FROM {Prefix}{Decisions}";

    /// <summary>Each statement may fail because another instance has run it first.</summary>
    public string[] Create(Guid name) =>
    [
        $"CREATE TABLE {Prefix}{Decisions} (id VARCHAR(36) NOT NULL PRIMARY KEY, outcome VARCHAR(6) NOT NULL, "
            + "epoch INT NOT NULL DEFAULT 0)",
        $"CREATE TABLE {Prefix}{Identity} (id INT NOT NULL PRIMARY KEY, name VARCHAR(36) NOT NULL)",
        $"INSERT INTO {Prefix}{Identity} (id, name) VALUES (1, '{name}')",
    ];

    /// <summary>Inserts a marker. In another database the outcome is null, so the statement fails.</summary>
    /// <param name="marker">The marker.</param>
    /// <param name="commits">Whether it states a commit.</param>
    /// <param name="name">The database's name; null for any.</param>
    /// <exception cref="FormatException">The key is no UUID.</exception>
    public string Insert(Marker marker, bool commits, Guid? name) => FormattableString.Invariant(
        $"INSERT INTO {Prefix}{Decisions} (id, epoch, outcome) SELECT {Quote(marker.Key)}, {marker.Epoch}, ")
        + $"(SELECT '{(commits ? EnlistedTransactionRecord.Commit : EnlistedTransactionRecord.Abort)}' {From(name)})";

    /// <summary>Returns the outcome of a marker. In another database it returns no row.</summary>
    /// <inheritdoc cref="Insert" path="/exception"/>
    public string Read(string key, Guid? name) =>
        $"SELECT outcome FROM {Prefix}{Decisions} WHERE id = {Quote(key)} AND EXISTS (SELECT 1 {From(name)})";

    /// <summary>An operator's probe. Its first statement fails if the marker exists.</summary>
    /// <inheritdoc cref="Insert" path="/exception"/>
    public string[] Probe(string key, Guid? name) => [Insert(new(key, 0), commits: false, name), Read(key, name)];

    /// <inheritdoc cref="Insert" path="/exception"/>
    public string Delete(IEnumerable<string> keys) =>
        $"DELETE FROM {Prefix}{Decisions} WHERE id IN ({string.Join(", ", keys.Select(Quote))})";

    private static string Quote(string key) => $"'{Guid.Parse(key)}'";

    private string From(Guid? name) =>
        $"FROM {Prefix}{Identity} WHERE id = 1{(name is null ? null : $" AND name = '{name}'")}";
}

/// <summary>A row that states the outcome of a transaction in its last database.</summary>
/// <param name="Key">The record of the outermost caller.</param>
/// <param name="Epoch">The epoch in which that record was created; 0 if an operator has inserted the row.</param>
internal readonly record struct Marker(string Key, int Epoch);
