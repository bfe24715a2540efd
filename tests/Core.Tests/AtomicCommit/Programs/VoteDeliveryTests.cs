using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>When a service abandons a branch that has voted.</summary>
public sealed class VoteDeliveryTests
{
    private readonly VoteDelivery _delivery = new();

    [Theory]
    [InlineData(200, true, false)]
    [InlineData(299, true, false)]
    [InlineData(199, true, true)]
    [InlineData(300, true, true)]
    [InlineData(200, false, true)]
    public void Branch_stays_only_if_its_vote_leaves_with_a_success(int status, bool hasVote, bool abandons) =>
        Assert.Equal((abandons, abandons), (_delivery.Start(status, hasVote), _delivery.Complete(status, hasVote)));

    [Fact]
    public void Abort_before_the_headers_abandons_the_branch() => Assert.Equal(
        (true, true, true), (_delivery.Abort(), _delivery.Start(200, true), _delivery.Complete(200, true)));

    [Fact]
    public void Abort_after_the_headers_keeps_the_branch() => Assert.Equal(
        (false, false, false), (_delivery.Start(200, true), _delivery.Abort(), _delivery.Complete(200, true)));

    [Fact]
    public void Response_without_a_start_abandons_the_branch() => Assert.True(_delivery.Complete(200, true));

    [Fact]
    public void Failure_after_the_start_abandons_the_branch() =>
        Assert.Equal((false, true), (_delivery.Start(200, true), _delivery.Complete(500, true)));
}
