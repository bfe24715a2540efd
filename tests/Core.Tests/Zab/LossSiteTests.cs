using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

public sealed class LossSiteTests
{
    private static readonly LossRecord _loss = new(new(5), new(900), LossStage.Recorded);

    [Theory]
    [InlineData("a b c", "a b c", true)]
    [InlineData("a b c", "A x y", true)]
    [InlineData("x b c", "a b c", false)]
    [InlineData("0.0.0.0 b c", "0.0.0.0 b c", true)]
    [InlineData("0.0.0.0 x y", "0.0.0.0 b c", false)]
    public void Loss_is_final_only_at_the_address_that_has_served_it(string served, string now, bool isFinal)
    {
        var stored = LossSite.Of(_loss, new(1), ListOf(served));

        Assert.Equal(isFinal, LossSite.Announce(_loss, stored, new(1), ListOf(now)).IsFinal);
        Assert.False(LossSite.Announce(_loss with { Epoch = new(901) }, stored, new(1), ListOf(now)).IsFinal);
        Assert.False(LossSite.Announce(_loss, null, new(1), ListOf(now)).IsFinal);
    }

    private static ServerEntry[] ListOf(string hosts) =>
        [.. hosts.Split(' ').Select((host, i) => new ServerEntry(new(i + 1), host, 1, 2, MemberRole.Participant))];
}
