using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Tests;

public sealed class LeaderCodeWarmUpTests
{
    [Fact]
    public void Warm_up_answers_all_writes_after_its_change_of_the_leader() => Assert.Equal(6, LeaderCodeWarmUp.Run());
}
