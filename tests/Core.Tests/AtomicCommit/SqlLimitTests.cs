using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.AtomicCommit.Sql;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Sql;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests statements at their limits, and malformed operations.</summary>
public sealed class SqlLimitTests
{
    private static readonly SqlStatement Select = new("select", []);

    [Fact]
    public void Values_at_the_limits_are_accepted()
    {
        var largest = new SqlStatement(
            "-- commit\nset_x".PadRight(SqlStatement.MaxTextBytes),
            [.. Enumerable.Repeat(new SqlValue.Null(), SqlStatement.MaxParameters)]);
        static byte[] With(int bytes) =>
            new SqlOperations([Select with { Parameters = [new SqlValue.Bytes(new byte[bytes])] }]).Encode();
        var operations = new Dictionary<ParticipantId, ReadOnlyMemory<byte>>
        {
            [new("a")] = With(TransactionRequest.MaxPayload - With(0).Length),
        };

        Assert.Same(largest, largest.Demand());
        Assert.Equal(
            TransactionRequest.MaxPayload,
            new TransactionRequest(CommitProtocol.TwoPhase, operations).Payloads[0].Length);
    }

    [Theory]
    [InlineData(0, 2, "run the same version")]
    [InlineData(2, 0, "0 of them")]
    [InlineData(25, 1, "at most 1000")]
    public void Malformed_operations_name_the_field(int at, byte value, string problem)
    {
        var bytes = new SqlOperations([Select]).Encode();
        Assert.Throws<FormatException>(() => SqlOperations.Decode((byte[])[.. bytes, 0]));
        bytes[at] = value;

        Assert.Contains(
            problem,
            Assert.Throws<FormatException>(() => SqlOperations.Decode(bytes)).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Number_keeps_its_sign_and_fraction() =>
        Assert.Equal(-12.5m, new SqlValue.Numeric("-12.50").ToDecimal());

    [Fact]
    public void Operations_without_a_statement_are_refused() =>
        Assert.Throws<FormatException>(() => new SqlOperations([]).Demand());

    [Fact]
    public void Too_many_statements_and_a_wrong_number_are_refused()
    {
        Assert.Throws<FormatException>(
            () => new SqlOperations([.. Enumerable.Repeat(Select, SqlOperations.MaxStatements + 1)]).Demand());
        Assert.Throws<FormatException>(() => new SqlValue.Numeric("x").ToDecimal());
    }
}
