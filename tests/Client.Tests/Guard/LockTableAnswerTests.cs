using GrainKeeper.Client.Recipes;
using Npgsql;

namespace GrainKeeper.Client.Tests.Guard;

/// <summary>Tests how the client reads the rows and errors of the lock table.</summary>
public sealed class LockTableAnswerTests
{
    [Theory]
    [InlineData("1700000000", null)]
    [InlineData("1001700000000", 0x2aL)]
    public void Row_of_0_6_0_names_no_session(string usedAt, long? session) =>
        Assert.Equal(session, LockRow.Parse(["0a", "000000000000002a0123456789abcdef", "0", usedAt])!.Session);

    [Theory]
    [InlineData(PostgresErrorCodes.InsufficientPrivilege, typeof(InvalidOperationException))]
    [InlineData(PostgresErrorCodes.LockNotAvailable, null)]
    public void State_of_an_error_decides_whether_the_table_is_unusable_even_if_its_text_names_it(
        string state, Type? thrown)
    {
        var error = new PostgresException($"relation {LockTable.Name}", "ERROR", "ERROR", state);

        Assert.Equal(thrown, Record.Exception(() => error.ThrowIfUnusable(LockTable.Of("Npgsql"), "/l"))?.GetType());
    }
}
