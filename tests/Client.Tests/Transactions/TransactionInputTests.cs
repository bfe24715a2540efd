using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit.Sql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests the texts and values that transactions receive from programs, services and grains.</summary>
public sealed class TransactionInputTests
{
    private const string Id = "01234567-89ab-cdef-0123-456789abcdef";

    [Fact]
    public void Each_parameter_keeps_its_type_and_none_becomes_a_part_of_the_statement()
    {
        byte[] bytes = [1];
        object?[] values = [null, new SqlValue.Literal("1 day"), "'", true, 1, 2L, 0.5, 1.50m, Guid.Parse(Id), bytes];
        SqlValue[] expected =
        [
            new SqlValue.Null(), new SqlValue.Literal("1 day"), new SqlValue.Text("'"), new SqlValue.Bool(true),
            new SqlValue.BigInt(1), new SqlValue.BigInt(2), new SqlValue.Double(0.5), new SqlValue.Numeric("1.50"),
            new SqlValue.Literal(Id), new SqlValue.Bytes(bytes),
        ];

        Assert.Equal(expected, SqlStatements.Create("select", values).Parameters);
        Assert.Equal(
            "a DateTime cannot be a parameter: pass it as a string, and cast it in the statement",
            Assert.Throws<ArgumentException>(() => SqlStatements.Create("select", [DateTime.UnixEpoch])).Message);
    }

    [Fact]
    public void Ticket_has_only_one_form()
    {
        const string Text = "root:7:1/1,2,3/1900000000000/AQID";
        var many = string.Join(',', Enumerable.Range(1, TransactionDescriptor.MaxAcceptors + 1));
        string?[] wrong =
        [
            null, "root:7:1", Text + "/", "x/1/1/AQID", "root:7:1/a/1/AQID", $"root:7:1/{many}/1/AQID",
            $"root:7:1/{TransactionDescriptor.MaxSite + 1L}/1/AQID", "root:7:1/1/-1/AQID", "root:7:1/1/1/!",
            $"root:7:1/1/{long.MaxValue}/AQID", $"root:7:1/1/{new string('0', 512)}/AQID",
        ];

        var ticket = TransactionTicket.Parse(Text);

        Assert.Equal((Text, TransactionTicket.Parse(Text)), ($"{ticket}", ticket));
        Assert.All(wrong, text => Assert.Throws<FormatException>(() => TransactionTicket.Parse(text!)));
    }

    [Theory]
    [InlineData(Id)]
    [InlineData(Id + "@1@1")]
    [InlineData("../x@1")]
    [InlineData(Id + "@x")]
    public void Grain_refuses_a_reference_of_another_form(string text)
    {
        Assert.Equal(new RecordReference(Id, new Zxid(0x1a)), RecordReference.Parse(Id + "@1a"));
        Assert.Throws<FormatException>(() => RecordReference.Parse(text));
    }

    [Theory]
    [InlineData("../x/root:7:1")]
    [InlineData("x/root:7:1")]
    [InlineData(Id + "/x")]
    [InlineData(Id + "/root:7:1/wait/wait")]
    public void Service_refuses_a_token_of_another_form(string text) => Assert.Null(CallToken.TryParse(text));

    [Fact]
    public void Caller_accepts_at_most_64_votes_and_only_those_of_its_own_branches()
    {
        var record = new EnlistedTransactionRecord { Decision = "commit", Caller = "own" };
        string[] wrong =
        [
            string.Join(',', Enumerable.Repeat(VoteOf(record), 65)), VoteOf(record with { Caller = "other" }),
            VoteOf(record with { Barriers = ["/b"] }), VoteOf(record with { Decision = null }),
        ];

        Assert.Equal(64, BranchVote.Parse(string.Join(',', Enumerable.Repeat(VoteOf(record), 64)), "own").Length);
        Assert.All(wrong, text => Assert.Throws<BadArgumentsException>(() => BranchVote.Parse(text, "own")));

        static string VoteOf(EnlistedTransactionRecord record) => new BranchVote(Id, record.Encode()).ToString();
    }

    [Theory]
    [InlineData("operation 1 on /l/n: NoNode", true)]
    [InlineData("the required lock /l/n is not held", true)]
    [InlineData("/l/n is locked", false)]
    public void Abort_without_votes_names_a_failed_check_in_its_reason(string reason, bool hasFailed) =>
        Assert.Equal(hasFailed, NoVoteCodec.HasFailedCheck(new("root:7:1", [], reason), "/l/n", 0));

    [Theory]
    [InlineData(TransactionProof.MaxCount + 1, 1)]
    [InlineData(1, TransactionProof.MaxLength + 1)]
    public void Identities_are_limited_in_number_and_length(int count, int length)
    {
        var given = Enumerable.Repeat(("digest", new ReadOnlyMemory<byte>(new byte[length])), count);

        Assert.Throws<ArgumentException>("identities", () => TransactionClient.ProofsOf(given));
    }
}
