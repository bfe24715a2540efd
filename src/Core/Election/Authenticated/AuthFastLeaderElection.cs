using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Election.Authenticated;

/// <summary>
/// AuthFastLeaderElection (<c>electionAlg=2</c>): a <see cref="FastLeaderElection"/> with signed notifications. The signature is an HMAC-SHA256 under
/// the ensemble's secret, over sender, receiver, vote, round, the sender's nonce, the receiver's challenge and a sequence number. Unsigned, forged
/// and replayed messages are counted and ignored. <c>docs/inside/election.md</c> explains the exchange.
/// </summary>
internal sealed class AuthFastLeaderElection : IElection
{
    private readonly FastLeaderElection _inner;
    private readonly NotificationSigner _signer;
    private readonly int _seed;
    private readonly List<Effect> _innerEffects = [];
    private readonly SortedDictionary<ServerId, PeerAuthenticationState> _peers = [];
    private QuorumConfiguration _configuration;
    private ElectionCounters _counters;
    private Now? _startedAt;
    private long _nonces;
    private byte[] _nonce = [];

    /// <summary>Creates an election. Use <see cref="ElectionFactory"/>, which checks the other arguments.</summary>
    /// <exception cref="ArgumentException">The secret is too short.</exception>
    internal AuthFastLeaderElection(ServerId self, QuorumConfiguration configuration, ElectionOptions options, int seed)
    {
        if (options.Secret.Length < ElectionOptions.MinSecretLength)
        {
            throw new ArgumentException(
                $"electionAlg 2 needs a secret of at least {ElectionOptions.MinSecretLength} bytes, but has {options.Secret.Length}: set the same secret on all servers");
        }

        _inner = new FastLeaderElection(self, configuration, options);
        _signer = new NotificationSigner(options.Secret);
        _configuration = configuration;
        _seed = seed;
    }

    /// <inheritdoc/>
    public ServerId Self => _inner.Self;

    /// <inheritdoc/>
    public ReplicaRole State => _inner.State;

    /// <inheritdoc/>
    public long Round => _inner.Round;

    /// <inheritdoc/>
    public Vote CurrentVote => _inner.CurrentVote;

    /// <inheritdoc/>
    public long? NextDeadline => _inner.NextDeadline;

    /// <inheritdoc/>
    public ElectionCounters Counters => _counters with { Malformed = _inner.Counters.Malformed };

    /// <inheritdoc/>
    public void Step(ElectionInput input, Now now, List<Effect> effects)
    {
        if (_startedAt is null)
        {
            _startedAt = now;
            _nonce = NewNonce();
        }

        switch (input)
        {
            case ElectionInput.MessageReceived { From: var from, Message: var message }:
                Receive(from, message, now, effects);
                break;
            case ElectionInput.ConfigurationChanged(var configuration):
                Reconfigure(configuration);
                StepInner(input, now, effects);
                break;
            default:
                StepInner(input, now, effects);
                break;
        }
    }

    private void Receive(ServerId from, ElectionMessage message, Now now, List<Effect> effects)
    {
        if (from == Self || !_configuration.Contains(from))
        {
            _counters = _counters with { UnknownSenders = _counters.UnknownSenders + 1 };
            if (from == Self || !from.IsServer)
            {
                return;
            }
        }

        switch (message)
        {
            case SignedNotification signed when !_signer.IsGenuine(from, Self, signed):
            case ElectionChallenge electionChallenge when !_signer.IsGenuine(from, Self, electionChallenge):
                _counters = _counters with { Forged = _counters.Forged + 1 };
                break;
            case SignedNotification signed:
                Take(from, signed, now, effects);
                break;
            case ElectionChallenge electionChallenge:
                Take(from, electionChallenge, effects);
                break;
            case VoteNotification:
                _counters = _counters with { Unsigned = _counters.Unsigned + 1 };
                break;
            default:
                _counters = _counters with { OtherAlgorithm = _counters.OtherAlgorithm + 1 };
                break;
        }
    }

    private void Take(ServerId from, SignedNotification signed, Now now, List<Effect> effects)
    {
        var proof = StateOf(from);
        switch (proof.CheckFreshness(signed))
        {
            case PeerAuthenticationState.Freshness.Unchallenged:
                _counters = _counters with { Unchallenged = _counters.Unchallenged + 1 };
                SendChallenge(from, signed, proof, effects);
                return;
            case PeerAuthenticationState.Freshness.Outdated:
                _counters = _counters with { Replayed = _counters.Replayed + 1 };
                SendChallenge(from, signed, proof, effects);
                return;
            case PeerAuthenticationState.Freshness.Replayed:
                _counters = _counters with { Replayed = _counters.Replayed + 1 };
                return;
            case PeerAuthenticationState.Freshness.FreshFromNewIncarnation:
                proof.SetOwnChallenge(NewNonce());
                SendChallenge(from, signed, proof, effects);
                break;
            default:
                break;
        }

        StepInner(new ElectionInput.MessageReceived(from, signed.Notification), now, effects);
    }

    private void Take(ServerId from, ElectionChallenge electionChallenge, List<Effect> effects)
    {
        if (!electionChallenge.Nonce.Span.SequenceEqual(_nonce))
        {
            _counters = _counters with { Replayed = _counters.Replayed + 1 };
        }
        else if (StateOf(from).SetPeerChallenge(electionChallenge.Value) && _inner.CurrentNotification is { } reported)
        {
            SendSigned(from, reported, effects);
        }
    }

    private void StepInner(ElectionInput input, Now now, List<Effect> effects)
    {
        _innerEffects.Clear();
        _inner.Step(input, now, _innerEffects);
        foreach (var effect in _innerEffects)
        {
            if (effect is ElectionEffect.Send { To: var to, Message: VoteNotification notification })
            {
                SendSigned(to, notification, effects);
            }
            else
            {
                effects.Add(effect);
            }
        }
    }

    private void SendSigned(ServerId to, VoteNotification notification, List<Effect> effects)
    {
        var proof = StateOf(to);
        effects.Add(new ElectionEffect.Send(to, _signer.Sign(Self, to, notification, _nonce, proof.PeerChallenge, proof.NextSequence())));
    }

    private void SendChallenge(ServerId to, SignedNotification answered, PeerAuthenticationState proof, List<Effect> effects) =>
        effects.Add(new ElectionEffect.Send(to, _signer.Sign(Self, to, proof.OwnChallenge, answered.Nonce.ToArray())));

    private PeerAuthenticationState StateOf(ServerId peer)
    {
        if (!_peers.TryGetValue(peer, out var proof))
        {
            proof = new PeerAuthenticationState(NewNonce());
            _peers.Add(peer, proof);
        }

        return proof;
    }

    private void Reconfigure(QuorumConfiguration configuration)
    {
        _configuration = configuration;
    }

    private byte[] NewNonce() => _signer.Nonce(Self, _seed, _startedAt!.Value, _nonces++);
}
