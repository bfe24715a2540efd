using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>One server of an <see cref="ElectionNetwork"/>: its election, its durable state, and the state of its replica.</summary>
internal sealed class ElectionServer(ServerId id) : INetworkEndpoint
{
    internal ServerId Id => id;

    internal IElection? Election { get; set; }

    public string Name => $"{id}";

    public bool Running => Election is not null;

    /// <summary>Changes with each start and each stop.</summary>
    public int Incarnation { get; set; }

    internal Zxid LastZxid { get; set; }

    internal Epoch Epoch { get; set; }

    /// <summary>Whether a leader has its quorum, or a learner its leader.</summary>
    internal bool Synchronized { get; set; }

    internal long UnsynchronizedSince { get; set; }

    internal List<(ServerId Leader, long Round)> Elections { get; } = [];

    internal ReplicaRole State => Election?.State ?? throw new InvalidOperationException($"server {id} is down");

    internal ServerId VotedLeader => Election?.CurrentVote.Leader ?? throw new InvalidOperationException($"server {id} is down");
}
