using GrainKeeper.Core.Election;
using GrainKeeper.Core.Election.Authenticated;
using GrainKeeper.Core.Election.Polling;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Quorum.ReplicaRole;
using static GrainKeeper.Core.Tests.Election.ElectionProbe;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>Tests the challenges and senders that server 1 accepts in the authenticated election.</summary>
public sealed class SignedVoteTests
{
    private static readonly ElectionOptions Options = new() { Secret = "sixteen or more bytes"u8.ToArray() };
    private static readonly NotificationSigner Signer = new(Options.Secret);
    private static readonly byte[] Zeros = new byte[SignedNotification.NonceLength];
    private static readonly byte[] Wrong = "another sixteen!"u8.ToArray();
    private readonly ElectionProbe _server =
        new ElectionProbe(1, ElectionNetwork.Ensemble(3), 2, Options).StartLooking();

    [Fact]
    public void Previous_challenge_stays_valid_for_new_messages_of_the_same_incarnation()
    {
        var challenge = Challenge(2, Zeros);
        _server.Receive(2, Signed(2, challenge, 5)).Receive(2, Signed(2, challenge, 5));
        Assert.Equal(1, _server.Election.Counters.Replayed);

        Assert.Equal(1, _server.Receive(2, Signed(2, challenge, 6)).Election.Counters.Replayed);
        Assert.Equal(2, _server.Receive(2, Signed(2, challenge, 6)).Election.Counters.Replayed);
        Assert.NotEqual(challenge, Challenge(2, Wrong));
        Assert.Equal(3, _server.Election.Counters.Replayed);
    }

    [Fact]
    public void Signed_vote_of_an_added_server_counts()
    {
        var challenge = Challenge(4, Zeros);

        Assert.Equal((1, 1L), _server.Reconfigure("poop").Receive(4, Signed(4, challenge, 1)).Elected);
        Assert.Equal(1, _server.Election.Counters.UnknownSenders);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(ServerId.Max + 1)]
    public void Impossible_sender_gets_no_challenge(int sender)
    {
        Assert.Empty(_server.Receive(sender, Signed(sender, Zeros, 1)).Sent);
        Assert.Equal(new() { UnknownSenders = 1 }, _server.Election.Counters);
    }

    [Fact]
    public void Only_a_new_challenge_is_answered_and_only_while_the_server_votes()
    {
        var nonce = ((SignedNotification)_server.Sent[0].Message).Nonce;
        ElectionProbe Ask(byte[] value) => _server.Receive(2, Signer.Sign(new(2), new(1), value, nonce));

        Assert.Equal([2], Ask(Wrong).Receivers);
        Assert.Empty(Ask(Wrong).Sent);
        _server.Step(new ElectionInput.Withdraw());
        Assert.Empty(Ask(Zeros).Sent);
    }

    [Theory]
    [InlineData(15, 16)]
    [InlineData(16, 15)]
    public void Fields_of_another_length_are_not_genuine_even_with_a_signature(int first, int second)
    {
        var vote = Signed(2, Zeros, 1).Notification;

        _server.Receive(2, Signer.Sign(new(2), new(1), vote, new byte[first], new byte[second], 1));
        _server.Receive(2, Signer.Sign(new(2), new(1), new byte[first], new byte[second]));

        Assert.Equal(
            new() { Forged = 2, OtherAlgorithm = 1 },
            _server.Receive(2, new VoteRequest(1)).Election.Counters);
    }

    [Fact]
    public void Nonce_differs_for_each_server_and_each_start()
    {
        byte[][] nonces =
        [
            Signer.Nonce(new(1), 1, new(1, 1), 1), Signer.Nonce(new(2), 1, new(1, 1), 1),
            Signer.Nonce(new(1), 2, new(1, 1), 1), Signer.Nonce(new(1), 1, new(2, 1), 1),
            Signer.Nonce(new(1), 1, new(1, 2), 1), Signer.Nonce(new(1), 1, new(1, 1), 2),
        ];

        Assert.Distinct(nonces.Select(Convert.ToHexString));
    }

    private static SignedNotification Signed(int from, byte[] challenge, long sequence) =>
        Signer.Sign(new(from), new(1), new(VoteFor(1), 1, Looking), Wrong, challenge, sequence);

    private byte[] Challenge(int from, byte[] tried) =>
        ((ElectionChallenge)_server.Receive(from, Signed(from, tried, 9)).Sent.Single().Message).Value.ToArray();
}
