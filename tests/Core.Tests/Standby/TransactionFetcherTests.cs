using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

public class TransactionFetcherTests
{
    private const int Committed = 2_000;

    [Fact]
    public void Ranges_are_used_in_order_whatever_the_order_of_the_answers()
    {
        var random = new Random(5);
        var fetcher = new TransactionFetcher(rangeBytes: 3_000);
        var (last, asked, now) = (At(0), new List<TransactionFetcher.Range>(), 0L);
        var (max, committed) = (0, Zxid.Zero);
        while (last < At(Committed))
        {
            asked.AddRange(fetcher.Plan(last, committed, now += 10));
            max = Math.Max(max, asked.Count);
            if (asked.Count == 0)
            {
                // The remaining questions were lost, and will be repeated.
                now += 10_000;
                continue;
            }

            var range = asked[random.Next(asked.Count)];
            asked.Remove(range);
            if (!fetcher.IsPending(range) || random.Next(20) == 0)
            {
                // Lost, or answered already.
                continue;
            }

            // The other ensemble limits an answer by its size, too.
            var count = Math.Min(random.Next(1, 40), Committed - (int)range.After.Counter);
            var txns = Enumerable.Range(1, range.MaxTxns == 0 ? count : Math.Min(count, range.MaxTxns)).Select(i => new Txn(new Zxid(range.After.Value + i), TxnKind.Application, new byte[100])).ToList();
            committed = At(Committed);
            foreach (var txn in fetcher.Take(range, txns, last, now))
            {
                Assert.Equal(last.Value + 1, txn.Zxid.Value);
                last = txn.Zxid;
                fetcher.Release(txn);
            }
        }

        Assert.InRange(max, 4, 16);
    }

    [Theory]
    [InlineData(499, "1000 2000 4000 8000 10000 1000")]
    [InlineData(4_000, "1000 1000 1000 1000 1000 1000")]
    public void Timeout_grows_until_a_response_arrives_unless_the_leader_is_silent(int silence, string expected)
    {
        var (fetcher, now, timeouts) = (new TransactionFetcher(rangeBytes: 3_000), 0L, new List<long>());
        for (var i = 0; i < 6; i++)
        {
            var range = Assert.Single(fetcher.Plan(At(0), At(0), now, now - silence));
            if (i == 5)
            {
                fetcher.Take(range, [], At(0), now);
                fetcher.Plan(At(0), At(0), now, now);
            }

            timeouts.Add(fetcher.NextDeadline!.Value - now);
            now += timeouts[^1];
        }

        Assert.Equal(expected, string.Join(' ', timeouts));
    }

    private static Zxid At(int counter) => Zxid.Of(new Epoch(3), (uint)counter);
}
