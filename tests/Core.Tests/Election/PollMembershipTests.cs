using GrainKeeper.Core.Election;
using GrainKeeper.Core.Election.Polling;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Quorum.ReplicaRole;
using static GrainKeeper.Core.Tests.Election.ElectionProbe;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>Tests which peers server 1 polls, awaits and counts while connections and lists change.</summary>
public sealed class PollMembershipTests
{
    private static readonly VoteReply ForFirst = new(1, VoteFor(1), Looking);

    [Fact]
    public void Poll_neither_awaits_nor_counts_a_lost_server()
    {
        Assert.Equal((1, 1L), Begin().Receive(2, ForFirst).Lose(3).Elected);
        Assert.Null(Begin().Receive(2, ForFirst).Lose(2).Wait(200).Elected);
        Assert.Equal(400, Begin().Wait(200).Lose(2).Lose(3).Election.NextDeadline);
    }

    [Fact]
    public void Lost_server_is_awaited_again_after_any_sign_of_it()
    {
        Func<ElectionProbe, ElectionProbe>[] signs =
        [
            s => s.Connect(3), s => s.Receive(3, new VoteRequest(1)), s => s.Receive(3, ForFirst with { Poll = 0 }),
        ];

        Assert.All(signs, sign => Assert.Null(sign(Begin().Lose(3)).Receive(2, ForFirst).Elected));
        var readded = Begin().Lose(3).Reconfigure("pp").Lose(3).Lose(1).Reconfigure("ppp");
        Assert.Null(readded.Receive(2, ForFirst with { Poll = 3 }).Elected);
    }

    [Fact]
    public void New_connection_is_asked_only_for_a_missing_vote()
    {
        var server = Begin("ppp0").Receive(2, ForFirst);

        Assert.Equal([(3, (ElectionMessage)new VoteRequest(1))], server.Connect(3).Sent);
        Assert.Empty(server.Connect(2).Sent);
        Assert.Empty(server.Connect(4).Sent);
        Assert.Equal(1, server.Receive(4, ForFirst).Election.Counters.Malformed);
    }

    [Theory]
    [InlineData("pppp", 3, 2, 3, 4)]
    [InlineData("ppo", 1, 2)]
    public void New_list_starts_a_poll_and_keeps_only_a_possible_candidate(
        string roles, int candidate, params int[] asked)
    {
        var server = Begin().Receive(3, new VoteReply(1, VoteFor(3), Looking)).Wait(200);

        Assert.Equal(asked, server.Reconfigure(roles).Receivers);
        Assert.Equal(VoteFor(candidate), server.Establish(9).Election.CurrentVote);
    }

    [Fact]
    public void New_list_changes_the_role_of_a_follower_and_does_not_start_an_election()
    {
        Assert.Equal(Observing, Begin().Follow(VoteFor(3)).Reconfigure("opp").Election.State);

        var idle = FirstOf("ppp", 0).Establish(9).Reconfigure("pp").Lose(2).Wait(1).Election;
        Assert.Equal((Looking, default, null), (idle.State, idle.CurrentVote, idle.NextDeadline));
    }

    [Theory]
    [InlineData(9, 1)]
    [InlineData(1, 0)]
    [InlineData(ServerId.Max + 1, 0)]
    public void Server_outside_the_list_may_ask_for_the_vote(int sender, int answers)
    {
        var server = Begin().Receive(sender, new VoteRequest(1));

        Assert.Equal((answers, 1), (server.Sent.Count, server.Election.Counters.UnknownSenders));
    }

    [Fact]
    public void Candidate_that_backs_another_server_is_not_elected()
    {
        var server = Begin("ppppp").Receive(5, ForFirst);
        Array.ForEach([2, 3, 4], id => server.Receive(id, ForFirst with { Vote = VoteFor(5) }));

        Assert.Equal(Looking, server.Election.State);
    }

    [Fact]
    public void Late_answers_elect_no_server_and_double_the_timeout_once()
    {
        var server = Begin().Wait(200).Receive(2, ForFirst).Receive(3, ForFirst).Wait(200);
        Assert.Equal((Looking, 800), (server.Election.State, server.Election.NextDeadline));

        var answer = new VoteReply(1, VoteFor(3), Looking);
        Assert.Equal(600, Begin().Receive(2, answer).Wait(200).Receive(2, answer).Wait(200).Election.NextDeadline);
    }

    [Theory]
    [InlineData(Leading, false)]
    [InlineData(Looking, true)]
    internal void Foreign_leader_counts_again_when_it_looks(ReplicaRole state, bool counts)
    {
        var start = new ElectionInput.StartLooking(default, default) { ForeignLeader = new(3) };
        var server = FirstOf("ppp", 0).Step(start);
        var reply = new VoteReply(1, VoteFor(3), Looking);

        Assert.Equal(
            counts,
            server.Connect(2).Receive(2, reply).Receive(3, reply with { State = state }).Elected.HasValue);
    }

    private static ElectionProbe Begin(string roles = "ppp") => FirstOf(roles, 0).StartLooking();
}
