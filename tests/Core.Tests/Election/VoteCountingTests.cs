using System.Buffers;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Election.Authenticated;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Election.Polling;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Quorum.ReplicaRole;
using static GrainKeeper.Core.Tests.Election.ElectionProbe;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>Tests which notifications server 1 counts and answers in the fast election.</summary>
public sealed class VoteCountingTests
{
    private const int NoServer = ServerId.Max + 1;
    private static readonly Vote Own = VoteFor(1, 5, 1);
    private static readonly Vote Best = VoteFor(3, 5, 1);
    private static readonly ElectionInput.StartLooking Start = new(new(5), new(1));

    [Fact]
    public void Followers_of_different_leaders_are_no_quorum()
    {
        var server = Begin("ppppp").Receive(3, Best, 7, Leading).Receive(4, VoteFor(5, 5, 1), 7, Following);

        Assert.Null(server.Receive(2, Best, 7, Following).Elected);
        Assert.Equal((3, 7L), server.Receive(4, Best, 7, Following).Elected);
        Assert.Equal(8, server.Step(Start).Election.Round);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(7)]
    public void Report_ends_with_its_connection_its_round_or_the_vote_of_its_sender(long round)
    {
        Func<ElectionProbe, ElectionProbe>[] events =
        [
            s => s.Lose(3), s => s.Step(Start), s => s.Step(Start with { FailedToLead = true }),
            s => s.Reconfigure("ppo").Reconfigure("ppp"), s => s.Reconfigure("ppw").Reconfigure("ppp"),
        ];
        var vote = VoteFor(3, 5, 2);

        foreach (var happen in events)
        {
            Assert.Null(happen(Begin().Receive(3, vote, round, Leading)).Receive(2, vote, round, Following).Elected);
        }

        Assert.Null(Begin().Receive(2, Own, round).Reconfigure("pop").Reconfigure("ppp").Wait(50).Elected);
    }

    [Theory]
    [InlineData(1, 5, true)]
    [InlineData(7, 5, false)]
    [InlineData(1, 4, false)]
    public void Looking_server_backs_a_leader_only_with_its_vote_and_round(long round, long zxid, bool joins)
    {
        Assert.Equal(
            joins,
            Begin().Receive(2, VoteFor(3, zxid, 1), 1).Receive(3, Best, round, Leading).Elected.HasValue);
    }

    [Fact]
    public void Followers_of_this_round_elect_this_server_but_it_does_not_count_itself_twice()
    {
        var server = FirstOf("ppp").Step(Start with { IsAfterLoad = true });
        var outdated = VoteFor(1, 4, 1);

        Assert.Null(server.Receive(2, outdated, 1, Following).Wait(50).Wait(50).Elected);
        Assert.Equal((1, 1L), server.Receive(3, outdated, 1, Following).Elected);
        Assert.Equal((1, 1L), Begin("pp").Receive(2, Own, 1, Following).Elected);
    }

    [Fact]
    public void Finalize_wait_ends_with_the_last_open_vote_and_restarts_with_a_new_quorum()
    {
        Assert.Equal((1, 1L), Begin("pp0").Receive(2, Own, 1).Elected);
        Assert.Equal((1, 1L), Begin().Receive(2, Own, 1).Lose(3).Elected);
        Assert.Null(
            Begin("pppp").Receive(2, Own, 1).Receive(3, Own, 1).Lose(3).Wait(50).Connect(3).Receive(4, Own, 1).Elected);
        Assert.Equal(
            (1, 1L),
            Begin("pp").Lose(1).Lose(3).Reconfigure("ppp").Receive(2, Own, 1).Wait(49).Wait(1).Elected);
        Assert.Null(Begin().Lose(3).Reconfigure("pp").Reconfigure("ppp").Receive(2, Own, 1).Elected);
        Assert.Null(Begin().Receive(2, Own, 1).Wait(200).Wait(5_000).Election.NextDeadline);
    }

    [Fact]
    public void Winner_that_was_seen_looking_is_joined_on_its_own_report()
    {
        ElectionProbe Seen(ElectionProbe server) => server.Receive(3, Best, 1);
        var server = Seen(Begin("ppppp"));

        Assert.Null(server.Receive(2, Best, 1, Following).Elected);
        Assert.Equal([3], server.Receive(3, Best, 1, Leading).Receivers);
        Assert.Null(server.Step(Start).Receive(3, Best, 1, Leading).Elected);
        Assert.Null(Seen(FirstOf("ppp").StartLooking()).Receive(3, Best, 7, Leading).Elected);
        Assert.Null(Seen(Begin()).Step(Start with { FailedToLead = true }).Receive(3, Best, 7, Leading).Elected);
        Assert.Null(Seen(Rejecting()).Receive(3, Best, 1, Leading).Elected);
    }

    [Theory]
    [InlineData("ppp", 999, Looking, Looking)]
    [InlineData("ppp", 1_000, Looking, Following)]
    [InlineData("wpp", 0, Following, Following)]
    internal void Candidate_with_more_history_lets_a_new_leader_establish_its_epoch(
        string roles, int wait, ReplicaRole alone, ReplicaRole withQuorum)
    {
        var behind = VoteFor(3, 4, 1);
        var server = Begin(roles).Receive(3, behind, 1).Wait(wait);

        Assert.Equal(alone, server.Receive(3, behind, 1, Leading).Election.State);
        Assert.Equal(withQuorum, server.Receive(2, behind, 1, Following).Election.State);
    }

    [Fact]
    public void Abstaining_server_joins_no_leader_of_its_own_epoch_and_stays_while_the_others_are_a_quorum()
    {
        var server = FirstOf("ppppp").Step(Start with { FailedToLead = true }).Lose(5);

        server.Receive(3, Best, 1, Leading).Receive(2, Best, 1, Following).Receive(4, Best, 1, Following);

        Assert.Equal((Looking, default), (server.Election.State, server.Election.CurrentVote));
    }

    [Theory]
    [InlineData(false, 1, false, false)]
    [InlineData(false, 0, false, false)]
    [InlineData(false, 2, false, true)]
    [InlineData(true, 0, true, false)]
    [InlineData(true, 1, false, false)]
    [InlineData(true, 2, false, false)]
    public void Only_a_leader_without_an_epoch_yields_and_only_to_a_later_one(
        bool isEstablished, int epoch, bool answers, bool yields)
    {
        var server = Begin().Receive(2, Own, 1).Wait(50);
        server = isEstablished ? server.Establish(1) : server;

        server.Receive(3, VoteFor(3, 5, epoch), 1, Leading);
        Assert.Equal((answers, yields), (server.Sent.Count > 0, server.IsSuperseded));
        server.Receive(2, VoteFor(3, 5, epoch), 1, Following);
        Assert.Equal((0, false), (server.Sent.Count, server.IsSuperseded));
    }

    [Fact]
    public void Established_epoch_goes_to_looking_servers_and_from_a_leader_to_its_present_rivals()
    {
        var follower = Begin().Follow(Best).Receive(2, Best, 1).Receive(3, VoteFor(3, 5, 2), 1, Leading);
        Assert.False(follower.IsSuperseded);

        Assert.Equal([2], follower.Establish(2).Receivers);
        Assert.Empty(follower.Lose(2).Establish(2).Receivers);
        Assert.Empty(follower.Step(Start).Receive(2, Own, 2, Following).Wait(50).Establish(3).Receivers);
        var idle = FirstOf("ppp").Establish(2).Reconfigure("pp").Election;
        Assert.Equal((Looking, default), (idle.State, idle.CurrentVote));
    }

    [Fact]
    public void Foreign_leader_supersedes_no_server_until_it_has_looked_again()
    {
        var server = FirstOf("ppp").Step(Start with { ForeignLeader = new(3) }).Connect(2).Receive(2, Own, 1).Wait(50);
        var foreign = VoteFor(3, 5, 9);

        Assert.False(server.Receive(3, foreign, 1, Leading).IsSuperseded);
        Assert.True(server.Receive(3, foreign, 2).Receive(3, foreign, 2, Leading).IsSuperseded);
    }

    [Fact]
    public void Server_outside_the_list_is_answered_while_it_looks_with_valid_votes()
    {
        var server = FirstOf("ppp").Receive(9, Best, 1).Step(Start);

        Assert.Equal([9], server.Receive(9, Best, 1).Receivers);
        Assert.Equal([9], server.Receive(9, Best, 2).Receivers);
        Assert.Equal([9], server.Lose(9).Receive(9, Best, 2).Receivers);
        Assert.Equal([9], server.Follow(Best).Receive(9, Best, 2).Receivers);
        server.Receive(9, Best, 2, Observing).Receive(9, Best, 0).Receive(9, VoteFor(NoServer), 1);
        Assert.Empty(server.Receive(1, Best, 1).Receive(NoServer, Best, 1).Establish(2).Receivers);
    }

    [Theory]
    [InlineData("ppp", 9, 1)]
    [InlineData("ppp", 1, 0)]
    [InlineData("ppp", NoServer, 0)]
    [InlineData("opp", 2, 1)]
    [InlineData("opp", 9, 0)]
    public void New_connection_gets_the_vote_unless_neither_side_has_one(string roles, int peer, int messages)
    {
        Assert.Equal(messages, Begin(roles).Connect(peer).Sent.Count);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(3)]
    public void Found_leader_must_be_another_candidate_and_ends_the_election(int algorithm)
    {
        var server = FirstOf("pwp", algorithm).Step(Start).Receive(2, Own, 1);

        Assert.Equal(Looking, server.Follow(Own).Follow(VoteFor(2)).Election.State);
        Assert.Empty(server.Follow(Best).Wait(5_000).Sent);
        Assert.Equal((Following, null), (server.Election.State, server.Election.NextDeadline));
        Assert.Equal(Looking, Begin().Follow(Best, round: 0).Election.State);
    }

    [Theory]
    [InlineData("opp", "ppp", 2)]
    [InlineData("opp", "oppp", 1)]
    [InlineData("ppp", "pppp", 1)]
    public void New_list_starts_a_round_if_this_server_has_become_a_better_candidate(
        string before, string after, int round)
    {
        Assert.Equal(round, Begin(before).Reconfigure(after).Election.Round);
    }

    [Fact]
    public void Only_a_witness_may_vote_for_no_candidate()
    {
        var server = Begin("pwp");

        Assert.Equal(0, server.Receive(2, default, 1).Election.Counters.Malformed);
        Assert.Equal(2, server.Receive(3, default, 1).Receive(2, VoteFor(2), 1).Election.Counters.Malformed);
    }

    [Fact]
    public void Successor_is_named_only_if_it_can_win()
    {
        var handover = Start with { Successor = new(3) };

        Assert.Equal(Own, FirstOf("ppw").Step(handover).Election.CurrentVote);
        Assert.Equal(Own, Rejecting().Step(handover).Election.CurrentVote);
        Assert.Equal(
            Own.Leader,
            FirstOf("ppp").Step(handover with { LastZxid = new(uint.MaxValue) }).Election.CurrentVote.Leader);
    }

    [Fact]
    public void Passed_vote_is_adopted_with_the_first_message_of_its_candidate()
    {
        var server = Begin("ppppp").Receive(2, VoteFor(3, 6, 1), 1).Receive(4, VoteFor(3, 7, 1), 1, Following);

        Assert.Equal(VoteFor(3, 6, 1), server.Receive(3, Best, 1).Election.CurrentVote);
        Assert.Equal(VoteFor(4, 9, 1), server.Receive(4, VoteFor(4, 9, 1), 1).Election.CurrentVote);
    }

    [Fact]
    public void Rejection_ends_with_a_connection_an_epoch_or_the_fourth_failed_leader()
    {
        static bool Adopts(ElectionProbe s) => s.Receive(3, Best, s.Election.Round).Election.CurrentVote == Best;
        var server = Begin().Step(Start with { UnresponsiveLeader = new(3) }).Step(Start).Step(Start).Step(Start);

        Assert.False(Adopts(server));
        Assert.True(Adopts(server.Step(Start)));
        Assert.True(Adopts(Rejecting().Connect(3)));
        Assert.True(Adopts(Rejecting().Follow(VoteFor(2)).Establish(2).Step(Start)));
    }

    [Fact]
    public void Rejection_that_prevents_a_decision_is_given_up_and_the_next_one_takes_longer()
    {
        var server = Rejecting();
        Assert.Equal(1, server.Wait(5_000).Election.Round);

        AssertRoundLasts(server.Receive(3, Best, 1), 1_200);
        AssertRoundLasts(server.Receive(3, Best, 2).Receive(2, Best, 2), 3_600);
        AssertRoundLasts(server.Receive(3, Best, 3).Receive(2, VoteFor(2, 5, 1), 3), 2_400);
        server.Follow(Best).Establish(2).Step(Start);
        AssertRoundLasts(server.Receive(3, Best, 5).Receive(2, Best, 5), 600);
    }

    [Fact]
    public void Server_waits_longer_for_a_new_sender_and_for_one_with_a_better_candidate()
    {
        var server = Begin("ppppp").Receive(3, Best, 1).Receive(2, Best, 1).Receive(4, Best, 1).Wait(100);
        AssertRoundLasts(server.Receive(5, Best, 1).Wait(100).Receive(5, Best, 1), 500);

        server = Begin("ppppppp").Receive(3, Best, 1).Receive(2, Best, 1).Receive(4, Best, 1).Receive(5, Best, 1);
        AssertRoundLasts(server.Receive(6, VoteFor(7, 5, 1), 1), 900);
    }

    [Fact]
    public void Round_stays_unless_a_quorum_without_the_candidate_could_agree()
    {
        Assert.Equal(1, Begin().Receive(3, Best, 1).Wait(5_000).Election.Round);
        Assert.Equal(1, Begin().Receive(2, VoteFor(2), 1).Wait(5_000).Election.Round);
        Assert.Equal(1, FirstOf("ppppp").StartLooking().Lose(3).Receive(2, Best, 1).Wait(5_000).Election.Round);
    }

    [Fact]
    public void Messages_are_formatted_with_their_candidate_and_their_round()
    {
        var vote = new VoteNotification(default, 2, Looking);
        ElectionMessage[] messages =
        [
            vote with { Vote = Best }, new VoteNotification(Best, 2, Leading), new VoteNotification(Best, 2, Following),
            new SignedNotification(vote, default, default, 1, default), new VoteRequest(4),
            new VoteReply(4, default, Looking), new VoteReply(4, Best, Following),
            new ElectionChallenge(default, default, default), new UnknownMessage(),
        ];

        Assert.Equal(
            [
                $"vote (3, {Best.LastZxid}) round 2", "I lead, round 2", "3 leads, round 2",
                "signed: vote (none) round 2", "vote request (poll 4)", "vote (none) (poll 4)", "3 leads (poll 4)",
                "challenge: sign with this", "UnknownMessage",
            ],
            messages.Select(ElectionMessageFormatter.Format));
        Assert.Throws<ArgumentNullException>(() => ElectionMessageFormatter.Format(null!));
        Assert.Throws<ArgumentException>(
            () => ElectionMessageCodec.Encode(new ArrayBufferWriter<byte>(), messages[^1]));
    }

    [Theory]
    [InlineData(4)]
    [InlineData(5)]
    [InlineData(6)]
    public void Votes_are_ordered_by_their_zxids(int zxid)
    {
        Assert.Equal((zxid <= 5, zxid >= 5), (VoteFor(1, zxid, 1) <= Own, VoteFor(1, zxid, 1) >= Own));
    }

    [Fact]
    public void Vote_of_another_round_does_not_complete_a_quorum()
    {
        var server = Begin().Receive(2, Own, 7, Following).Wait(50);

        Assert.Equal(Looking, server.Election.State);
        Assert.Equal(Best, server.Receive(2, Best, 1).Receive(3, VoteFor(3), 1).Election.CurrentVote);
    }

    [Fact]
    public void Rejection_beside_another_one_does_not_wait_for_the_others_to_give_up()
    {
        var rejected = new RejectedCandidates(new());
        rejected.GiveUp();
        rejected.Add(new(2));

        Assert.Equal(1_200, rejected.TimeToReject(isOutvoted: false));
    }

    [Fact]
    public void Followers_do_not_make_a_round_undecided()
    {
        Assert.Equal(1, Rejecting().Receive(2, Best, 1, Following).Wait(5_000).Election.Round);
    }

    [Fact]
    public void Times_that_contradict_each_other_are_refused()
    {
        ElectionOptions[] wrong =
        [
            new() { PollTimeout = 0 }, new() { ResendMax = 199 }, new() { FinalizeWait = 201 },
            new() { PollIntervalMax = 99 },
        ];

        foreach (var options in wrong)
        {
            Assert.Throws<ArgumentOutOfRangeException>(
                () => new ElectionProbe(1, ElectionNetwork.Ensemble(3), 3, options));
        }
    }

    [Fact]
    public void Message_needs_a_known_format_and_the_shortest_one_for_its_id()
    {
        Assert.Throws<FormatException>(() => ElectionMessageCodec.Decode((byte[])[3, 2, .. new byte[8]]));
        Assert.Throws<FormatException>(() => ElectionMessageCodec.Decode((byte[])[2, 1, 0, 0, 1, .. new byte[19], 1]));
    }

    private static ElectionProbe Begin(string roles = "ppp") => FirstOf(roles).Step(Start);

    private static ElectionProbe Rejecting() => FirstOf("ppp").Step(Start with { UnresponsiveLeader = new(3) });

    private static void AssertRoundLasts(ElectionProbe server, int ms)
    {
        var round = server.Election.Round;
        Assert.Equal((round, round + 1), (server.Wait(ms - 1).Election.Round, server.Wait(1).Election.Round));
    }

    private sealed record UnknownMessage : ElectionMessage;
}
