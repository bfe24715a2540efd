using System.Data.Common;
using System.Transactions;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.Data.Sqlite;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Tests how the guard treats the errors and rows of databases, and the arguments of programs.</summary>
public sealed class GuardInputTests : RecipeTest
{
    private const string Holder = "000000000000002a0123456789abcdef";

    [Theory]
    [InlineData("state", "40001 40P01", "conflict refusal temporary outage")]
    [InlineData("state", "40002 23505", "violation refusal")]
    [InlineData("state", "P0001", "refusal")]
    [InlineData("state", "08006", "temporary outage")]
    [InlineData("state", "22012 0A000 2 40003 42P01", "")]
    [InlineData("mysql", "1020 1213", "conflict refusal temporary outage")]
    [InlineData("mysql", "1064", "")]
    [InlineData("sqlserver", "1205 3960 41302 41305 41325", "conflict refusal temporary outage")]
    [InlineData("sqlserver", "2601 2627", "violation refusal outage")]
    [InlineData("sqlserver", "-2 1222", "temporary outage")]
    [InlineData("sqlserver", "53 18399 18500 50000", "outage")]
    [InlineData("sqlserver", "18400 18456 18499", "")]
    public void Only_a_refusal_proves_that_a_commit_had_no_effect(string source, string codes, string classes) =>
        Assert.All(codes.Split(' '), code => Assert.Equal(classes, Classify(new CodedException(source, code))));

    [Theory]
    [InlineData("UNIQUE constraint failed: t.id", "violation refusal")]
    [InlineData("database is locked", "refusal temporary outage")]
    [InlineData("disk I/O error", "")]
    public void Errors_of_SQLite_are_known_by_their_text(string text, string classes) =>
        Assert.Equal(classes, Classify(new SqliteException(text, 1)));

    [Fact]
    public void Exception_of_a_database_counts_only_inside_the_wrappers_of_other_libraries()
    {
        var cause = new CodedException("state", "40001");
        Exception[] own =
        [
            new LockLostException("lost", cause), new OperationCanceledException("ended", cause),
            new AggregateException(cause), new ConnectionLossException("lost"),
        ];

        Assert.Same(cause, DatabaseErrors.CauseOf(new InvalidOperationException("wrapped", cause)));
        Assert.All(own, error => Assert.Null(DatabaseErrors.CauseOf(error)));
    }

    [Theory]
    [InlineData("0a", Holder, "0")]
    [InlineData("0a", null, "0", "1")]
    [InlineData("0a", "2a", "0", "1")]
    [InlineData("' OR ''='", Holder, "0", "1")]
    [InlineData("0a", "00000000000000000000000' OR ''='", "0", "1")]
    [InlineData("0a", Holder, "x", "1")]
    [InlineData("0a", Holder, "0", "x")]
    public void Row_that_no_client_has_written_enters_no_statement(params string?[] values) =>
        Assert.Null(LockRow.Parse(values!));

    [Fact]
    public void Schema_has_only_characters_that_need_no_escaping()
    {
        string[] wrong = ["", new('s', 64), "a b", "a\"b", "a]b", "a`b"];

        Assert.Equal("\"a_1-ä\".grainkeeper_locks", LockTable.Of("Npgsql", "a_1-ä").FullName);
        Assert.Equal(new string('s', 63), LockTable.CheckSchema(new string('s', 63)));
        Assert.All(wrong, name => Assert.Throws<ArgumentException>("schema", () => LockTable.Of("Npgsql", name)));
    }

    [Fact]
    public void Unknown_provider_gets_standard_SQL_and_checks_each_row_alone()
    {
        var table = LockTable.Of((string?)null);

        Assert.Equal((SqlDialect.Standard, 1), (table.Dialect, table.RowsPerCheck));
        Assert.StartsWith("CREATE TABLE grainkeeper_locks (", table.Create, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Claim_in_a_scope_is_refused_because_the_scope_could_undo_it()
    {
        await using var held = await (await ConnectAsync()).GetLock("/l").AcquireAsync();
        await using var connection = new SqliteConnection("Data Source=:memory:");
        using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);

        await DatabaseGuardTests.RefusedAsync("outside of the TransactionScope", () => held.ClaimAsync(connection));

        Assert.Null(held.Claim);
    }

    [Fact]
    public async Task Table_that_cannot_be_created_is_reported_with_the_error_of_the_database()
    {
        await using var connection = new SqliteConnection("Data Source=:memory:");

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => connection.CreateLockTableAsync("missing"));

        Assert.IsType<SqliteException>(error.InnerException);
    }

    private static string Classify(DbException error)
    {
        (string Name, bool Applies)[] classes =
        [
            ("conflict", error.IsConflict()), ("violation", error.IsViolation()), ("refusal", error.IsRefusal()),
            ("temporary", error.IsTemporary()), ("outage", error.IsOutage()),
        ];
        return string.Join(' ', classes.Where(c => c.Applies).Select(c => c.Name));
    }
}

/// <summary>Has an SQLSTATE, or a number in the place in which the provider of MySQL or SQL Server puts it.</summary>
internal sealed class CodedException : DbException
{
    public CodedException(string source, string code)
        : base($"error {code}")
    {
        SqlState = source == "state" ? code : null;
        Data["HelpLink.EvtID"] = source == "sqlserver" ? code : null;
        Data["Server Error Code"] = source == "mysql" && int.TryParse(code, out var number) ? number : null;
    }

    public override string? SqlState { get; }
}
