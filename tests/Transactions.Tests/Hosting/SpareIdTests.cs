using GrainKeeper.Common.Transactions;

namespace GrainKeeper.Transactions.Tests.Hosting;

public sealed class SpareIdTests
{
    [Theory]
    [InlineData(-1, 0)]
    [InlineData(3, 3)]
    [InlineData(int.MaxValue, TransactionAnswer.MaxSpareIds)]
    public async Task Caller_receives_a_limited_number_of_distinct_spare_ids(int wanted, int count)
    {
        await using var rig = new TransactionHostHarness();
        await rig.AllotAsync();
        var answer = await rig.Home.Submissions.AllocateIdAsync(wanted);
        Assert.Equal(count + 1, answer.SpareIds.Append(answer.Transaction).Distinct().Count());
    }

    [Fact]
    public async Task Transfer_of_the_leadership_waits_until_spare_ids_have_expired()
    {
        await using var rig = new TransactionHostHarness();
        await rig.AllotAsync();
        var before = Environment.TickCount64;
        await rig.Home.Submissions.AllocateIdAsync(spare: 1);
        await rig.Home.Submissions.DrainAsync(timeout: 60_000);
        Assert.InRange(Environment.TickCount64 - before, TransactionAnswer.SpareIdLifetime, long.MaxValue);
    }
}
