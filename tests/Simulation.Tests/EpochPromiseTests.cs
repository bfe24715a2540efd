using GrainKeeper.Core;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Tests;

/// <summary>
/// Found by seed 1389: a restarted leader received the first messages of a channel of its earlier start, duplicated and late, and treated a follower's promise for
/// the previous epoch as one for the new epoch. Fails if the leader accepts an AckEpoch for any epoch. Seed 8374, with clients that change their timeouts, showed that the leader then reported the follower as faulty.
/// </summary>
public sealed class EpochPromiseTests
{
    private const long oldChannel = (1 << 8) | 2;
    private const long newChannel = (2 << 8) | 2;

    private readonly List<Effect> _effects = [];
    private readonly BareReplica _leader = new(
        new ServerId(1),
        new QuorumConfiguration(Zxid.Zero, Enumerable.Range(1, 3).Select(i => new Member(new ServerId(i), MemberRole.Participant))),
        new ReplicaOptions(),
        new RecoveredHistory(new Epoch(2), new Epoch(1), Zxid.Zero, Zxid.Zero, []),
        new BareState(),
        firstChannel: 1,
        seed: 1,
        () => false);

    [Fact]
    public void Leader_ignores_epoch_promise_made_to_its_previous_incarnation()
    {
        Step(new ZabInput.Elected(new ServerId(1)));
        Receive(oldChannel, 0, new ZabMessage.FollowerInfo(new Epoch(1), false, Zxid.Zero));
        Step(new ZabInput.Persisted(_effects.OfType<ZabEffect.WriteAcceptedEpoch>().Single().Token));
        Assert.Equal(new Epoch(3), _leader.Status.AcceptedEpoch);

        Receive(oldChannel, 1, new ZabMessage.AckEpoch(new Epoch(1), Zxid.Zero, Zxid.Zero, true, Promised: new Epoch(2)));
        Assert.Equal(ZabPhase.Discovery, _leader.Status.Phase);
        Assert.DoesNotContain(_effects, e => e is ZabEffect.PeerProtocolViolation);

        Receive(newChannel, 0, new ZabMessage.FollowerInfo(new Epoch(2), false, Zxid.Zero));
        Receive(newChannel, 1, new ZabMessage.AckEpoch(new Epoch(1), Zxid.Zero, Zxid.Zero, true, Promised: new Epoch(3)));
        Assert.Equal(ZabPhase.Synchronization, _leader.Status.Phase);
    }

    private void Receive(long channel, long sequence, ZabMessage message) =>
        Step(new ZabInput.MessageReceived(new ServerId(2), new ZabEnvelope(channel, sequence, message)));

    private void Step(ZabInput input) => _leader.Step(new ReplicaInput.Zab(input), new Now(1_000, 0), _effects);
}
