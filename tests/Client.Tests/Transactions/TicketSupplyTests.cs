using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

public sealed class TicketSupplyTests
{
    private static readonly TimeSpan Lifetime = TimeSpan.FromMilliseconds(TransactionAnswer.SpareIdLifetime);
    private static readonly TransactionAnswer Allotted = TransactionAnswer.Of(TransactionStatus.Allotted, "root:1:1");
    private readonly AdvanceableTimeProvider _time = new();
    private readonly TicketSupply _supply;

    public TicketSupplyTests()
    {
        _time.Stop();
        _supply = new TicketSupply(_time);
    }

    [Fact]
    public void Client_without_concurrent_transactions_requests_no_spare_ids()
    {
        for (var i = 0; i < 500; i++)
        {
            Assert.Equal((null, 0), (_supply.Take(out var wanted), wanted));
            _supply.EndCall(Allotted, _time.GetTimestamp(), wanted);
            _time.Advance(TimeSpan.FromMilliseconds(1));
        }
    }

    [Theory]
    [InlineData(false, 1)]
    [InlineData(true, 0)]
    public void Single_caller_requests_spare_ids_only_after_a_commit_without_a_coordinator(bool needs, int expected)
    {
        _supply.Take(out _);
        _supply.EndCall(Allotted, _time.GetTimestamp(), 0);
        _supply.NoteCommit(needs);
        _time.Advance(Lifetime);
        Assert.Equal((null, expected), (_supply.Take(out var wanted), wanted));
    }

    [Fact]
    public void Busy_client_uses_each_spare_id_once_with_its_seal()
    {
        Refill();
        var taken = Enumerable.Range(0, 3).Select(i => _supply.Take(out _)!).Select(a => (a.Transaction, a.Seal[0]));
        Assert.Equal([("root:1:2", 2), ("root:1:3", 3), ("root:1:4", 4)], taken);
    }

    [Fact]
    public void Spare_ids_expire()
    {
        Refill();
        _time.Advance(Lifetime);
        Assert.All(Enumerable.Range(0, 2), i => Assert.Null(_supply.Take(out _)));
    }

    [Fact]
    public void Only_one_call_at_a_time_requests_spare_ids_and_a_failed_one_is_replaced()
    {
        var wanted = BecomeBusy();
        Assert.Equal((null, 0), (_supply.Take(out var second), second));
        _supply.EndCall(null, _time.GetTimestamp(), wanted);
        Assert.Equal((null, wanted), (_supply.Take(out var third), third));
    }

    [Fact]
    public void Very_busy_client_requests_spare_ids_with_several_calls()
    {
        for (var i = 0; i < 8 * TransactionAnswer.MaxSpareIds; i++)
        {
            _supply.Take(out _);
        }

        _time.Advance(Lifetime);
        var requested = Enumerable.Range(0, 4).Select(call => _supply.Take(out var wanted) is null ? wanted : -1);
        Assert.Equal([.. Enumerable.Repeat(TransactionAnswer.MaxSpareIds, 3), 0], requested);
    }

    private int BecomeBusy()
    {
        for (var i = 0; i < TicketSupply.MinDemand; i++)
        {
            _supply.Take(out _);
        }

        _time.Advance(Lifetime);
        Assert.Equal((null, TicketSupply.MinDemand / 2), (_supply.Take(out var wanted), wanted));
        return wanted;
    }

    private void Refill()
    {
        var wanted = BecomeBusy();
        var numbers = Enumerable.Range(2, wanted).ToList();
        var answer = Allotted with
        {
            SpareIds = [.. numbers.Select(n => $"root:1:{n}")],
            SpareSeals = [.. numbers.Select(n => new[] { (byte)n })],
        };
        _supply.EndCall(answer, _time.GetTimestamp(), wanted);
    }
}
