using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election.Authenticated;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Election.Polling;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Election;

/// <summary>
/// One server's part in a leader election: a deterministic state machine without clock, thread or I/O. It is not thread-safe. There are three
/// algorithms: <c>electionAlg</c> 0 (LeaderElection), 2 (AuthFastLeaderElection) and 3 (FastLeaderElection, the default). Messages may be lost,
/// repeated or forged; invalid ones are ignored and counted.
/// </summary>
internal interface IElection
{
    /// <summary>This server.</summary>
    ServerId Self { get; }

    /// <summary>The role of this server.</summary>
    ReplicaRole State { get; }

    /// <summary>
    /// The number of the current round. If the server has a leader, it is the round in which that leader was elected, which may be lower than a round
    /// in which this server was looking. An election never uses a round twice.
    /// </summary>
    long Round { get; }

    /// <summary>
    /// The vote that this server sends now, or the leader's vote if it has a leader. It contains the default id while an observer, or a server of
    /// weight 0, knows no candidate.
    /// </summary>
    Vote CurrentVote { get; }

    /// <summary>The monotonic time in ms at which a <see cref="ElectionInput.Tick"/> is due, or null.</summary>
    long? NextDeadline { get; }

    /// <summary>The messages ignored so far.</summary>
    ElectionCounters Counters { get; }

    /// <summary>Handles one input and appends the effects, in the order in which they must be carried out.</summary>
    void Step(ElectionInput input, Now now, List<Effect> effects);
}

/// <summary>
/// Counts the messages that an election has ignored since its creation, by reason. An increasing number suggests a wrong configuration or an attack.
/// </summary>
/// <param name="UnknownSenders">From a server outside the configuration, or from this server itself.</param>
/// <param name="Malformed">With values out of range, or a vote for a server that may not lead.</param>
/// <param name="OtherAlgorithm">Of another electionAlg: the servers have different configurations.</param>
/// <param name="Unsigned">Without a signature where one is required (electionAlg 2).</param>
/// <param name="Forged">With a wrong signature: the sender does not know the secret.</param>
/// <param name="Replayed">With a valid signature, but seen before, out of order, or meant for an earlier incarnation of this server.</param>
/// <param name="Unchallenged">With a valid signature, but the sender did not know this server's challenge yet. This is normal at first contact.</param>
internal readonly record struct ElectionCounters(
    long UnknownSenders,
    long Malformed,
    long OtherAlgorithm,
    long Unsigned,
    long Forged,
    long Replayed,
    long Unchallenged);

/// <summary>An effect of an election, which its host must carry out.</summary>
internal abstract record ElectionEffect : Effect
{
    private ElectionEffect()
    {
    }

    /// <summary>Sends a message to a peer. The host need not guarantee delivery, because the election resends its messages.</summary>
    /// <param name="To">The peer.</param>
    /// <param name="Message">The message.</param>
    public sealed record Send(ServerId To, ElectionMessage Message) : ElectionEffect;

    /// <summary>Reports the result of a round. The host passes it to the server's replica, which becomes leader, follower or observer.</summary>
    /// <param name="Leader">The elected server, which may be this server.</param>
    /// <param name="Round">The round (logical clock) in which it was elected.</param>
    public sealed record Elected(ServerId Leader, long Round) : ElectionEffect;

    /// <summary>This server was elected, but has not established its epoch, and a leader has a later one.</summary>
    /// <param name="Leader">That leader.</param>
    public sealed record Superseded(ServerId Leader) : ElectionEffect;
}

/// <summary>Creates the election that a configuration requests.</summary>
internal static class ElectionFactory
{
    /// <summary>Creates an election. It does nothing until its first <see cref="ElectionInput.StartLooking"/>.</summary>
    /// <param name="electionAlg">ZooKeeper's key: 0 LeaderElection, 2 AuthFastLeaderElection, 3 FastLeaderElection (the default).</param>
    /// <param name="self">This server. If the configuration does not contain it, it has no vote and only looks for a leader to follow.</param>
    /// <param name="configuration">The configuration in force.</param>
    /// <param name="options">The times, and the secret for algorithm 2.</param>
    /// <param name="seed">A value that differs between starts of a server. Only algorithm 2 uses it, to create nonces.</param>
    /// <exception cref="ArgumentException">The algorithm is unknown, an option is out of range or the secret is too short.</exception>
    public static IElection Create(int electionAlg, ServerId self, QuorumConfiguration configuration, ElectionOptions options, int seed)
    {
        options.Validate();
        return electionAlg switch
        {
            0 => new PollingElection(self, configuration, options),
            2 => new AuthFastLeaderElection(self, configuration, options, seed),
            3 => new FastLeaderElection(self, configuration, options),
            1 => throw new ArgumentException("electionAlg 1 (unauthenticated UDP election) is not offered: use 3, or 2 for authenticated votes"),
            _ => throw new ArgumentException($"electionAlg {electionAlg} is unknown: use 0, 2 or 3"),
        };
    }
}

/// <summary>An input of an election.</summary>
internal abstract record ElectionInput
{
    private ElectionInput()
    {
    }

    /// <summary>The server has no leader, or has lost it. The election starts a new round.</summary>
    /// <param name="LastZxid">The last zxid in the server's log.</param>
    /// <param name="CurrentEpoch">The server's current epoch.</param>
    /// <param name="Successor">The successor chosen by a leader that hands over, or null. FastLeaderElection only.</param>
    /// <param name="FailedToLead">Whether the server was elected last time, but could not synchronize a quorum with its history. Another server may succeed as
    /// leader. FastLeaderElection only.</param>
    /// <param name="IsAfterLoad">Whether the server has just loaded its data from disk, and has not abandoned a leader. It may then count itself toward the
    /// quorum of an existing leader. FastLeaderElection only.</param>
    public sealed record StartLooking(
        Zxid LastZxid,
        Epoch CurrentEpoch,
        ServerId? Successor = null,
        bool FailedToLead = false,
        bool IsAfterLoad = false) : ElectionInput
    {
        /// <summary>The server that was elected last time, but did not answer. FastLeaderElection only.</summary>
        public ServerId? UnresponsiveLeader { get; init; }

        /// <summary>A leader of another history, which is ignored while it leads.</summary>
        public ServerId? ForeignLeader { get; init; }
    }

    /// <summary>
    /// The server follows a leader that it has found without an election, because its history was lost. It reports this to the other servers, and
    /// takes part in the next election.
    /// </summary>
    /// <param name="Vote">The leader's own vote.</param>
    /// <param name="Round">The leader's round.</param>
    public sealed record FollowEstablishedLeader(Vote Vote, long Round) : ElectionInput;

    /// <summary>A message from a peer has arrived.</summary>
    /// <param name="From">The sender, as identified by the connection, not by the message.</param>
    /// <param name="Message">The message.</param>
    public sealed record MessageReceived(ServerId From, ElectionMessage Message) : ElectionInput;

    /// <summary>A connection to the peer is established. The election sends its current vote without waiting for the next resend.</summary>
    /// <param name="Peer">The peer.</param>
    public sealed record PeerConnected(ServerId Peer) : ElectionInput;

    /// <summary>The connection to the peer is lost.</summary>
    /// <param name="Peer">The peer.</param>
    public sealed record PeerLost(ServerId Peer) : ElectionInput;

    /// <summary>The epoch of the elected leader is established with a quorum. Votes contain it from now on.</summary>
    /// <param name="Epoch">The new epoch.</param>
    public sealed record EpochEstablished(Epoch Epoch) : ElectionInput;

    /// <summary>The replica is unloaded. The server neither votes nor reports a leader until it looks again.</summary>
    public sealed record Withdraw : ElectionInput;

    /// <summary>Another configuration is in force.</summary>
    /// <param name="Configuration">The configuration.</param>
    public sealed record ConfigurationChanged(QuorumConfiguration Configuration) : ElectionInput;

    /// <summary><see cref="IElection.NextDeadline"/> has passed.</summary>
    public sealed record Tick : ElectionInput;
}
