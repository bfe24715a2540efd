using System.Buffers.Text;
using System.IO.Compression;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The texts that callers and services exchange.</summary>
public sealed class BranchHeaderTests
{
    private const string Id = "0a000000-0000-0000-0000-000000000001";

    [Theory]
    [InlineData(1)]
    [InlineData(32)]
    public void Votes_of_32_branches_leave_room_for_other_headers_in_4_kB(int services)
    {
        var random = new Random(services);
        var records = Enumerable.Range(0, services).Select(_ => new EnlistedTransactionRecord
        {
            Program = $"Shop.{Letters(8)}",
            Host = $"shop-{Letters(10)}-{Letters(5)}",
            Transaction = "root:4294967301:123456",
            Caller = Id,
            Decision = EnlistedTransactionRecord.Commit,
            Databases = [new($"{Letters(8)}.shop.svc.cluster.local:5432/shop", $"{random.NextInt64()}/16384")],
        }).ToList();
        var votes = string.Join(',', Enumerable.Range(0, 32).Select(i => records[i % services]).Select(record =>
            new BranchVote(
                new EnlistedTransactionIds(7).Create((ulong)random.NextInt64()),
                (record with { Databases = [record.Databases[0] with { Xids = [$"{random.Next()}"] }] }).Encode())));

        var packed = PackedVotes.Pack(votes);

        Assert.InRange(packed.Length, 1, 3_400);
        Assert.Equal(votes, PackedVotes.Unpack(packed));
        Assert.Equal(32, BranchVote.Parse(votes, Id).Length);

        string Letters(int count) => random.GetString("abcdefghijklmnopqrstuvwxyz", count);
    }

    [Fact]
    public void Packed_votes_that_are_damaged_or_too_long_are_refused()
    {
        var packed = new byte[1_024];
        Assert.True(BrotliEncoder.TryCompress(new byte[16 << 20], packed, out var length, 5, 22));
        var bomb = "br:" + Base64Url.EncodeToString(packed.AsSpan(0, length));

        Assert.All(
            new[] { bomb, bomb[..^4], "br:?", "br:" },
            text => Assert.Throws<BadArgumentsException>(() => BranchVote.Parse(PackedVotes.Unpack(text), Id)));
    }

    [Fact]
    public void Request_and_open_vote_keep_their_form()
    {
        const string Request = $"ff;3;1,2;0123456789ab={Id}", Vote = $"{Id}~2~0123456789ab";
        Assert.Equal(Request, CallHeader.Format(CallHeader.TryParse(Request + ";;later")!));
        Assert.Equal("1;1;;;0123456789ab", CallHeader.Format(CallHeader.TryParse("1;1;;;0123456789ab")!));
        Assert.Equal("1;1;;", CallHeader.Format(CallHeader.TryParse("1;1;;")!));
        var vote = Assert.Single(BranchVote.Parse(Vote, Id));
        Assert.Equal((new OpenCall("0123456789ab", 2), Vote), (vote.Call, vote.ToString()));
    }

    [Theory]
    [InlineData(null)]
    [InlineData("1;1;")]
    [InlineData("x;1;;")]
    [InlineData("1;0;;")]
    [InlineData("1;1,2;;")]
    [InlineData("1;1;-1;")]
    [InlineData("1;1;;0123456789ab")]
    [InlineData("1;1;;;0123")]
    [InlineData($"1;1;;0123456789aB={Id}")]
    [InlineData("1;1;;0123456789ab=../owner")]
    [InlineData($"1;1;;0123456789ab={Id},0123456789ab={Id}")]
    public void Malformed_request_is_refused(string? text) => Assert.Null(CallHeader.TryParse(text));

    [Theory]
    [InlineData("1;1;", "1,", CallRequest.MaxFailed, ";")]
    [InlineData("1;1;;;", "0123456789ab,", BranchVote.MaxBranches, "")]
    [InlineData("1;1;;;;", "x", 8_192 - 7, "")]
    public void Request_has_limited_lists_and_a_limited_length(string start, string item, int most, string end)
    {
        Assert.NotNull(Parse(most));
        Assert.Null(Parse(most + 1));

        CallRequest? Parse(int count) =>
            CallHeader.TryParse(start + string.Concat(Enumerable.Repeat(item, count)) + end);
    }

    [Theory]
    [InlineData($"{Id}~0~0123456789ab")]
    [InlineData($"{Id}~1~0123")]
    [InlineData("../x~1~0123456789ab")]
    public void Malformed_open_vote_is_refused(string text) =>
        Assert.Throws<BadArgumentsException>(() => BranchVote.Parse(text, Id));
}
