using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Election.Authenticated;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Tests.Election.ElectionProbe;

namespace GrainKeeper.Core.Tests.Election;

public sealed class AuthFastLeaderElectionTests
{
    private static readonly QuorumConfiguration Three = ElectionNetwork.Ensemble(3);
    private static readonly ElectionOptions Options = new() { Secret = "the ensemble's secret"u8.ToArray() };

    [Fact]
    public void Secret_below_16_bytes_is_rejected_and_options_never_print_it()
    {
        var error = Assert.Throws<ArgumentException>(() => Probe(1, new ElectionOptions { Secret = new byte[15] }));
        Assert.Contains("at least 16 bytes", error.Message, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", Options.ToString().Replace("Secret = ", string.Empty, StringComparison.Ordinal), StringComparison.Ordinal);
    }

    [Fact]
    public void First_notification_counts_only_after_its_sender_has_signed_the_challenge()
    {
        var (one, two) = (Probe(1).StartLooking(), Probe(2).StartLooking());
        var hello = Assert.IsType<SignedNotification>(two.Sent[0].Message);
        Assert.Equal(hello.Notification, new VoteNotification(VoteFor(2), 1, ReplicaRole.Looking));

        one.Receive(2, hello);
        Assert.Equal(VoteFor(1), one.Election.CurrentVote);
        var electionChallenge = Assert.IsType<ElectionChallenge>(Assert.Single(one.Sent).Message);

        two.Receive(1, electionChallenge);
        one.Receive(2, Assert.Single(two.Sent).Message);
        Assert.Equal(VoteFor(2), one.Election.CurrentVote);
        Assert.Equal(new ElectionCounters() with { Unchallenged = 1 }, one.Election.Counters);
    }

    [Fact]
    public void Unsigned_notification_is_ignored_and_increments_its_counter()
    {
        var one = Probe(1).StartLooking();
        Assert.Empty(one.Receive(2, VoteFor(3, 9, 9), 7).Sent);
        Assert.Equal((1L, VoteFor(1)), (one.Election.Round, one.Election.CurrentVote));
        Assert.Equal(new ElectionCounters() with { Unsigned = 1 }, one.Election.Counters);
    }

    [Fact]
    public void Notification_signed_with_another_secret_is_ignored_as_forged()
    {
        var (one, two) = (Probe(1).StartLooking(), Probe(2, Options with { Secret = "some other secret"u8.ToArray() }).StartLooking());
        Assert.Empty(one.Receive(2, two.Sent[0].Message).Sent);
        Assert.Equal(new ElectionCounters() with { Forged = 1 }, one.Election.Counters);
    }

    [Fact]
    public void Change_of_any_byte_invalidates_a_signed_notification()
    {
        var (one, two) = AuthenticatedPair(1, 2);
        var genuine = Encode(NextNotification(two, 1));
        for (var i = 0; i < genuine.Length; i++)
        {
            var bytes = (byte[])genuine.Clone();
            bytes[i] ^= 1;
            var before = one.Election.Counters;
            try
            {
                Assert.Empty(one.Receive(2, ElectionMessageCodec.Decode(bytes)).Sent);
            }
            catch (FormatException)
            {
                continue;
            }

            Assert.Equal(before.Forged + 1, one.Election.Counters.Forged);
        }
    }

    [Fact]
    public void Notification_signed_for_another_sender_or_receiver_is_ignored_as_forged()
    {
        var (one, two) = AuthenticatedPair(1, 2);
        var genuine = NextNotification(two, 1);
        one.Receive(3, genuine);
        var three = Probe(3).StartLooking();
        three.Receive(2, genuine);
        Assert.Equal((1L, 1L), (one.Election.Counters.Forged, three.Election.Counters.Forged));
    }

    [Fact]
    public void Replayed_notification_is_ignored_and_increments_its_counter()
    {
        var (one, two) = AuthenticatedPair(1, 2);
        var first = NextNotification(two, 1);
        var second = NextNotification(two, 1);
        one.Receive(2, second);
        var before = one.Election.Counters;

        Assert.Empty(one.Receive(2, second).Sent);
        Assert.Empty(one.Receive(2, first).Sent);

        Assert.Equal(before with { Replayed = before.Replayed + 2 }, one.Election.Counters);
    }

    [Fact]
    public void Notification_recorded_before_a_restart_of_the_receiver_is_ignored()
    {
        var (_, two) = AuthenticatedPair(1, 2);
        var recorded = NextNotification(two, 1);

        var reborn = Probe(1, seed: 99).StartLooking();
        reborn.Receive(2, recorded);

        Assert.Equal(VoteFor(1), reborn.Election.CurrentVote);
        Assert.Equal(1, reborn.Election.Counters.Replayed);
        Assert.IsType<ElectionChallenge>(Assert.Single(reborn.Sent).Message);
    }

    [Fact]
    public void Notification_recorded_before_a_restart_of_the_sender_is_ignored()
    {
        var (one, two) = AuthenticatedPair(1, 2);
        var recorded = NextNotification(two, 1);
        var reborn = Probe(2, seed: 99).StartLooking(zxid: 5);
        ExchangeMessages(one, 1, reborn, 2);
        Assert.Equal(VoteFor(2, 5), one.Election.CurrentVote);
        var before = one.Election.Counters;

        one.Receive(2, recorded);

        Assert.Equal(before with { Replayed = before.Replayed + 1 }, one.Election.Counters);

        // Messages of the new incarnation are accepted as before.
        one.Receive(2, NextNotification(reborn, 1));
        Assert.Equal(before with { Replayed = before.Replayed + 1 }, one.Election.Counters);
    }

    [Fact]
    public void Challenge_for_an_earlier_incarnation_or_with_an_invalid_MAC_is_ignored()
    {
        var (one, two) = (Probe(1).StartLooking(), Probe(2).StartLooking());
        one.Receive(2, two.Sent[0].Message);
        var electionChallenge = Assert.IsType<ElectionChallenge>(Assert.Single(one.Sent).Message);

        var reborn = Probe(2, seed: 99).StartLooking();
        Assert.Empty(reborn.Receive(1, electionChallenge).Sent);
        Assert.Empty(reborn.Receive(1, electionChallenge with { Mac = new byte[32] }).Sent);
        Assert.Equal(new ElectionCounters() with { Replayed = 1, Forged = 1 }, reborn.Election.Counters);
    }

    [Fact]
    public void Forged_and_replayed_notifications_do_not_change_the_election_result()
    {
        var network = new ElectionNetwork(2, ElectionNetwork.Ensemble(3), seed: 1);
        var recorded = new List<ElectionMessage>();
        network.Interceptor = (_, _, message) =>
        {
            recorded.Add(message);
            return message;
        };
        for (var id = 1; id <= 3; id++)
        {
            network.Start(id);
        }

        for (var i = 0; i < 200; i++)
        {
            foreach (var server in network.Running.ToList())
            {
                var from = new ServerId((server.Id.Value % 3) + 1);
                network.Step(server, new ElectionInput.MessageReceived(from, new VoteNotification(VoteFor(1, 99, 99), 40, ReplicaRole.Looking)));
                network.Step(server, new ElectionInput.MessageReceived(from, recorded[i % recorded.Count]));
            }

            network.RunFor(5);
        }

        Assert.Equal(new ServerId(3), network.AgreedLeader());
        Assert.All(network.Running, server => Assert.Equal((new ServerId(3), 1L), Assert.Single(server.Elections)));
        Assert.All(network.Running, server => Assert.Equal(200, server.Election!.Counters.Unsigned));
    }

    private static ElectionProbe Probe(int self, ElectionOptions? options = null, int seed = 1) => new(self, Three, algorithm: 2, options ?? Options, seed);

    private static (ElectionProbe, ElectionProbe) AuthenticatedPair(int one, int two)
    {
        var (first, second) = (Probe(one).StartLooking(), Probe(two).StartLooking());
        ExchangeMessages(first, one, second, two);
        return (first, second);
    }

    /// <summary>Exchanges their messages until both are idle.</summary>
    private static void ExchangeMessages(ElectionProbe one, int first, ElectionProbe two, int second)
    {
        var toOne = new Queue<ElectionMessage>(two.Step(new ElectionInput.PeerConnected(new ServerId(first))).Sent.Select(s => s.Message));
        var toTwo = new Queue<ElectionMessage>(one.Step(new ElectionInput.PeerConnected(new ServerId(second))).Sent.Select(s => s.Message));
        while (toOne.Count + toTwo.Count > 0)
        {
            if (toOne.TryDequeue(out var message))
            {
                Collect(one.Receive(second, message), second, toTwo);
            }

            if (toTwo.TryDequeue(out message))
            {
                Collect(two.Receive(first, message), first, toOne);
            }
        }
    }

    private static void Collect(ElectionProbe sender, int to, Queue<ElectionMessage> queue)
    {
        foreach (var sent in sender.Sent.Where(s => s.To == to))
        {
            queue.Enqueue(sent.Message);
        }
    }

    private static ElectionMessage NextNotification(ElectionProbe sender, int to) =>
        Assert.Single(sender.Step(new ElectionInput.PeerConnected(new ServerId(to))).Sent).Message;

    private static byte[] Encode(ElectionMessage message)
    {
        var output = new ArrayBufferWriter<byte>();
        ElectionMessageCodec.Encode(output, message);
        return output.WrittenSpan.ToArray();
    }
}
