using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Tests.Replica.Results;

/// <summary>Tests the cache with the replies of one session, and the comparison of write numbers.</summary>
public class SessionReplyCacheTests
{
    [Theory]
    [InlineData(1, 1, true)]
    [InlineData(1, 2, true)]
    [InlineData(2, 1, false)]
    [InlineData(1, 0, false)]
    [InlineData(0, 5, false)]
    [InlineData(-3, 5, false)]
    [InlineData(int.MaxValue, 1, true)]
    [InlineData(int.MaxValue - 1_000, 24, true)]
    [InlineData(1, int.MaxValue, false)]
    [InlineData(24, int.MaxValue - 1_000, false)]
    public void IsUpTo_compares_write_numbers_correctly_across_the_wraparound(int number, int last, bool isUpTo) =>
        Assert.Equal(isUpTo, WriteSequenceNumber.IsUpTo(number, last));

    [Fact]
    public void Cached_replies_are_found_across_the_wraparound_of_write_numbers()
    {
        var results = new SessionReplyCache(4);
        results.Append(int.MaxValue - 1, Result(1));
        var number = int.MaxValue - 1;
        for (var zxid = 2; zxid <= 4; zxid++)
        {
            results.Add(number = WriteSequenceNumber.Next(number), Result(zxid));
        }

        Assert.Equal(2, results.LastWrite);
        Assert.Equal([1L, 2L, 3L, 4L], new[] { int.MaxValue - 1, int.MaxValue, 1, 2 }.Select(n => results.Find(n)!.Value.Zxid.Value));
        Assert.Null(results.Find(3));
        Assert.Null(results.Find(0));
    }

    [Fact]
    public void Reply_cache_is_limited_by_count_and_bytes_but_always_keeps_the_newest_reply()
    {
        var results = new SessionReplyCache(3);
        for (var i = 1; i <= 5; i++)
        {
            results.Add(i, Result(i));
        }

        Assert.Equal((3, 5), (results.Count, results.LastWrite));
        Assert.Equal([null, null, 3L, 4L, 5L], Enumerable.Range(1, 5).Select(n => results.Find(n)?.Zxid.Value));

        results.Add(6, Result(6, (CachedReplies.MaxBytes / 2) + 1));
        results.Add(7, Result(7, CachedReplies.MaxBytes / 2));
        Assert.Equal([7L], Enumerable.Range(0, results.Count).Select(i => results[i].Zxid.Value));
        results.Add(8, Result(8, CachedReplies.MaxBytes * 2));
        Assert.Equal([8L], Enumerable.Range(0, results.Count).Select(i => results[i].Zxid.Value));
    }

    [Fact]
    public void Cached_reply_is_not_replaced_and_a_gap_in_write_numbers_throws()
    {
        var results = new SessionReplyCache(3);
        results.Add(1, Result(7));
        results.Add(1, Result(9));
        Assert.Equal(7, results.Find(1)!.Value.Zxid.Value);
        Assert.Throws<InvariantViolationException>(() => results.Add(3, Result(10)));
    }

    private static CachedReply Result(int zxid, int bytes = 0) => new(new Zxid(zxid), ErrorCode.Ok, new byte[bytes]);
}
