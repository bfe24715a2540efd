using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Console.Tests;

/// <summary>The target revision has three servers.</summary>
public sealed class RollbackCheckTests
{
    private const string Votes = "server 3 still votes: first run 'gk reconfig --remove 3'";

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public async Task Rollback_that_keeps_all_pods_needs_no_server(int pods) => Assert.Null(await CheckAsync(pods));

    [Fact]
    public async Task Rollback_may_drop_observers() => Assert.Null(await CheckAsync(5, Answer(0, 3), Answer(1, 3)));

    [Theory]
    [InlineData(5)]
    [InlineData(0)]
    public async Task Voter_in_any_list_prevents_the_rollback(int lines)
    {
        Assert.Equal(Votes, await CheckAsync(lines, Answer(0, 3), Answer(1, 4)));
        Assert.Equal(Votes, await CheckAsync(lines, Answer(0, 3), Answer(1, 3) with { Proposed = Voters(4) }));
    }

    [Fact]
    public async Task Minority_with_data_does_not_prove_that_a_server_has_no_vote() => Assert.Equal(
        "the voters of tree root are unknown, because no majority with data answers: start more servers",
        await CheckAsync(5, Answer(0, 3), Answer(1, 3) with { Condition = ReplicaCondition.Empty }, Answer(4, 3)));

    [Fact]
    public Task Rollback_that_drops_pods_needs_an_answer() =>
        Assert.ThrowsAsync<ConnectionLossException>(() => CheckAsync(5));

    [Theory]
    [InlineData(0, true, true)]
    [InlineData(1, true, true)]
    [InlineData(2, true, false)]
    [InlineData(0, false, false)]
    public async Task Rollback_must_not_restart_a_server_that_the_majority_needs(int down, bool serves, bool isRefused)
    {
        var others = Enumerable.Range(0, 3).Except([down]).Select(n => Answer(n, 3) with { Serves = serves });
        Assert.Equal(
            isRefused ? $"a restart would end the majority, because server {down} does not serve" : null,
            (await CheckAsync(3, [.. others]))?.Split(':')[0]);
    }

    private static QuorumConfiguration Voters(int count) => new(
        Zxid.Zero,
        Enumerable.Range(0, 5)
            .Select(n => new Member(new(n), n < count ? MemberRole.Participant : MemberRole.Observer)));

    private static ReplicaSummary Answer(int server, int voters) =>
        new(new(server), ReplicaCondition.Complete) { Configuration = Voters(voters) };

    private static Task<string?> CheckAsync(int lines, params ReplicaSummary?[] answers)
    {
        var variables = Enumerable.Range(0, lines).ToDictionary(n => $"GRAINKEEPER_SERVER_{n}", _ => "host:1:2");
        variables[RollbackCheck.Variable] = "3";
        return RollbackCheck.FindObstacleAsync(variables.GetValueOrDefault, () => answers is []
            ? throw new ConnectionLossException("no server answers")
            : Task.FromResult(answers.Append(null).ToLookup(_ => "root")));
    }
}
