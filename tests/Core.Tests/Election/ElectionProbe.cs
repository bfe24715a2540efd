using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>One election. The test plays the role of all its peers.</summary>
internal sealed class ElectionProbe
{
    private readonly List<Effect> _effects = [];
    private long _time;

    internal long Time => _time;

    internal ElectionProbe(int self, QuorumConfiguration configuration, int algorithm = 3, ElectionOptions? options = null, int seed = 1) =>
        Election = ElectionFactory.Create(algorithm, new ServerId(self), configuration, options ?? new ElectionOptions(), seed);

    internal IElection Election { get; }

    internal static Vote VoteFor(int leader, long zxid = 0, int epoch = 0) => new(new ServerId(leader), new Zxid(zxid), new Epoch(epoch));

    internal IReadOnlyList<(int To, ElectionMessage Message)> Sent =>
        [.. _effects.OfType<ElectionEffect.Send>().Select(s => (s.To.Value, s.Message))];

    internal (int Leader, long Round)? Elected =>
        _effects.OfType<ElectionEffect.Elected>().Select(e => ((int, long)?)(e.Leader.Value, e.Round)).SingleOrDefault();

    /// <summary>Processes an input. <see cref="Sent"/> and <see cref="Elected"/> then contain the result.</summary>
    internal ElectionProbe Step(ElectionInput input)
    {
        _effects.Clear();
        Election.Step(input, new Now(_time, _time), _effects);
        return this;
    }

    internal ElectionProbe StartLooking(long zxid = 0, int epoch = 0, bool failedToLead = false, bool isAfterLoad = false) =>
        Step(new ElectionInput.StartLooking(new Zxid(zxid), new Epoch(epoch), FailedToLead: failedToLead, IsAfterLoad: isAfterLoad));

    internal ElectionProbe Receive(int from, ElectionMessage message) => Step(new ElectionInput.MessageReceived(new ServerId(from), message));

    internal ElectionProbe Receive(int from, Vote vote, long round, ReplicaRole state = ReplicaRole.Looking) =>
        Receive(from, new VoteNotification(vote, round, state));

    /// <summary>The servers to which the last step has sent a message.</summary>
    internal int[] Receivers => [.. Sent.Select(sent => sent.To)];

    internal bool IsSuperseded => _effects.Exists(effect => effect is ElectionEffect.Superseded);

    /// <summary>Creates server 1 of a list in the notation of <see cref="Zab.ZabSteps.Servers"/>.</summary>
    internal static ElectionProbe FirstOf(string roles, int algorithm = 3) =>
        new(1, Zab.ZabSteps.Servers(roles), algorithm);

    internal ElectionProbe Reconfigure(string roles) =>
        Step(new ElectionInput.ConfigurationChanged(Zab.ZabSteps.Servers(roles)));

    internal ElectionProbe Connect(int peer) => Step(new ElectionInput.PeerConnected(new(peer)));

    internal ElectionProbe Lose(int peer) => Step(new ElectionInput.PeerLost(new(peer)));

    internal ElectionProbe Establish(int epoch) => Step(new ElectionInput.EpochEstablished(new(epoch)));

    internal ElectionProbe Follow(Vote vote, long round = 1) =>
        Step(new ElectionInput.FollowEstablishedLeader(vote, round));

    internal ElectionProbe Wait(long ms)
    {
        _time += ms;
        return Step(new ElectionInput.Tick());
    }
}
