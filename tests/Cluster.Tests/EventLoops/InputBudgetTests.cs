using GrainKeeper.Grains.EventLoops;

namespace GrainKeeper.Cluster.Tests.EventLoops;

public sealed class InputBudgetTests
{
    [Theory]
    [InlineData(50, 1_000, true)]
    [InlineData(51, 49, true)]
    [InlineData(51, 50, false)]
    public void Input_is_refused_only_after_senders_were_asked_to_pause(int used, int cost, bool isAdmitted)
    {
        var budget = new InputBudget(100);
        budget.TryTake(used);

        Assert.Equal((isAdmitted, isAdmitted ? used + cost : used), (budget.TryTake(cost), budget.Used));
    }
}
