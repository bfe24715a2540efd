using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>When a client creates, uses and deletes records ahead, and what they prove.</summary>
public sealed class RecordsAheadTests
{
    private const int Lifetime = RecordsAhead.Lifetime;
    private readonly RecordsAhead _core = new();

    [Fact]
    public void Only_a_busy_client_creates_records_ahead()
    {
        List<bool> wanted = [];
        foreach (var now in new[] { 0, 1, 2, 3, Lifetime, Lifetime + 2, 9 * Lifetime })
        {
            _core.NoteDemand(now);
            wanted.Add(_core.IsWanted(now));
        }

        Assert.Equal([false, false, false, true, true, false, false], wanted);
    }

    [Fact]
    public void Transaction_takes_the_newest_record_of_its_session_and_the_others_expire()
    {
        RecordAhead[] all = [new("old", default, 7, 0), new("new", default, 7, 10)];
        Array.ForEach(all, _core.Add);

        Assert.Equal((null, null), (_core.Take(8, 20), _core.Take(7, 10 + Lifetime)));
        Assert.Equal(all[1], _core.Take(7, 20));
        Assert.Empty(_core.TakeExpired(Lifetime - 1));
        Assert.Equal([all[0]], _core.TakeExpired(Lifetime));
        Assert.True(_core.IsEmpty);
    }

    [Theory]
    [InlineData(3, false, 0, true)]
    [InlineData(4, false, 29, false)]
    [InlineData(4, true, 0, true)]
    [InlineData(4, false, 31, true)]
    public void Worker_keeps_a_record_that_a_snapshot_may_have_brought_back(
        int endedIn, bool mayBeLost, int days, bool deletes) =>
        Assert.Equal(deletes, RecordsAhead.MayDelete(3, endedIn, mayBeLost, TimeSpan.FromDays(days)));

    [Fact]
    public void Unused_record_is_in_doubt_without_its_owner_and_is_listed_when_a_database_is()
    {
        var unused = EnlistedTransactionRecord.Decode(EnlistedTransactionRecord.Unused.Encode())!;

        Assert.Equal(EnlistedTransactionState.InDoubt, EnlistedTransactionRecord.StateOf(unused, false, false));
        Assert.Equal((true, false), (unused.IsUnused, unused.WithDoubtIn(new("orders", "1"))!.IsUnused));
    }
}
