namespace GrainKeeper.Core.Election.Authenticated;

/// <summary>The nonces, challenges and sequence numbers that this server and one peer use in their present incarnations.</summary>
internal sealed class PeerAuthenticationState(byte[] expected)
{
    private static readonly byte[] Zeros = new byte[SignedNotification.NonceLength];
    private byte[] _ownChallenge = expected;
    private byte[]? _previousOwnChallenge;
    private byte[]? _nonce;
    private byte[] _peerChallenge = Zeros;
    private long _received;
    private long _sent;

    internal enum Freshness
    {
        /// <summary>The message is new and meant for this incarnation.</summary>
        Fresh,

        /// <summary>The message is fresh and the first of a new incarnation of the peer. A new challenge must be set.</summary>
        FreshFromNewIncarnation,

        /// <summary>The peer does not know the challenge yet.</summary>
        Unchallenged,

        /// <summary>The message contains a challenge that is no longer valid.</summary>
        Outdated,

        /// <summary>The message was received before, or after a later one.</summary>
        Replayed,
    }

    /// <summary>The challenge that the peer must sign.</summary>
    internal ReadOnlyMemory<byte> OwnChallenge => _ownChallenge;

    /// <summary>The challenge that this server must sign for the peer; zeros until the peer has sent it.</summary>
    internal ReadOnlyMemory<byte> PeerChallenge => _peerChallenge;

    internal long NextSequence() => ++_sent;

    /// <summary>Stores the peer's challenge.</summary>
    /// <returns>Whether the challenge has changed.</returns>
    internal bool SetPeerChallenge(ReadOnlyMemory<byte> challenge)
    {
        if (challenge.Span.SequenceEqual(_peerChallenge))
        {
            return false;
        }

        _peerChallenge = challenge.ToArray();
        return true;
    }

    /// <summary>Checks the freshness of a genuine message. Nonce and challenge are no secrets, so the comparison need not take constant time.</summary>
    internal Freshness CheckFreshness(SignedNotification message)
    {
        var sameLife = _nonce is not null && message.Nonce.Span.SequenceEqual(_nonce);
        var current = message.Challenge.Span.SequenceEqual(_ownChallenge);

        // The previous challenge stays valid for the peer's incarnation that caused the new challenge, because messages of that incarnation may be in transit.
        if (!current && !(sameLife && _previousOwnChallenge is not null && message.Challenge.Span.SequenceEqual(_previousOwnChallenge)))
        {
            return message.Challenge.Span.SequenceEqual(Zeros) ? Freshness.Unchallenged : Freshness.Outdated;
        }

        if (!sameLife)
        {
            _nonce = message.Nonce.ToArray();
            _received = message.Sequence;
            return Freshness.FreshFromNewIncarnation;
        }

        if (message.Sequence <= _received)
        {
            return Freshness.Replayed;
        }

        _received = message.Sequence;
        return Freshness.Fresh;
    }

    /// <summary>Sets a new challenge, so that no message from an earlier incarnation of the peer can be accepted again.</summary>
    internal void SetOwnChallenge(byte[] challenge)
    {
        _previousOwnChallenge = _ownChallenge;
        _ownChallenge = challenge;
    }
}
