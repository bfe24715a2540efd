using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Tests;

[Trait("Tier", "Full")]
public sealed class LeaderCodeWarmUpTests
{
    [Fact]
    public void Warm_up_answers_all_writes_in_its_second_leadership() => Assert.Equal(6, LeaderCodeWarmUp.Run());
}
