using System.Numerics;

namespace GrainKeeper.Core.Quorum;

/// <summary>The features that a server announces to its peers. The values are sent, and must not change.</summary>
[Flags]
internal enum PeerFeature
{
    /// <summary>Version 0.2.0.</summary>
    None = 0,

    /// <summary>Since 0.3.0: the operations of ClickHouse Keeper, witnesses, pairs and migrations.</summary>
    Extensions = 1,

    /// <summary>Since 0.4.0: logs each attach of a session, so that connections can outlast an election.</summary>
    LoggedAttaches = 2,

    /// <summary>Since 0.4.0: packs the roles of finished transactions.</summary>
    PackedRoles = 4,

    /// <summary>Since 0.5.0: answers queries about its clients, stores their names, and revokes sessions.</summary>
    Inspection = 8,

    /// <summary>Since 0.6.0: its participant grains understand watermarks in their stored states.</summary>
    GrainWatermarks = 16,

    /// <summary>Since 0.6.0: stores and exchanges the last recovery or restore.</summary>
    Losses = 32,

    /// <summary>Since 0.7.0: its participants report conflicts and withdraw votes, which prevents deadlocks.</summary>
    LockOrder = 64,

    /// <summary>Since 0.7.0: as a leader, it refuses learners whose last recovery or restore is another one.</summary>
    Branches = 128,

    /// <summary>Since 0.11.0: without a secret, it derives session passwords from a key in the tree.</summary>
    SessionKeys = 256,

    /// <summary>The features of this version.</summary>
    All = Extensions | LoggedAttaches | PackedRoles | Inspection | GrainWatermarks | Losses | LockOrder | Branches
        | SessionKeys,
}

/// <summary>The other servers' features at one moment, and which servers prevent the use of each. Immutable.</summary>
internal sealed class PeerFeatures
{
    private readonly Peer[] _peers;
    private readonly ServerId[][] _lacking;

    /// <summary>Creates the table from the listed servers and the connected ones, without this server.</summary>
    public PeerFeatures(params IEnumerable<Peer> peers)
    {
        _peers = [.. peers.OrderBy(p => p.Id)];
        _lacking = [.. Enumerable.Range(0, IndexOf(PeerFeature.All) + 1).Select(i => Find((PeerFeature)(1 << i)))];

        ServerId[] Find(PeerFeature feature) =>
            [.. _peers.Where(p => Counts(p, feature) && p.Announced?.HasFlag(feature) != true).Select(p => p.Id)];
    }

    /// <summary>No server lacks a feature.</summary>
    public static PeerFeatures Complete { get; } = new();

    internal IEnumerable<ServerId> Connected => _peers.Where(p => p.IsUp).Select(p => p.Id);

    /// <summary>Returns the servers that count for a single feature, and have not announced it, in order.</summary>
    public IReadOnlyList<ServerId> Lacking(PeerFeature feature) => _lacking[IndexOf(feature)];

    /// <summary>Whether a single feature may be used.</summary>
    public bool Allows(PeerFeature feature) => _lacking[IndexOf(feature)].Length == 0;

    /// <summary>Whether all servers with trees have announced a feature, also those that are down.</summary>
    internal bool HaveAll(PeerFeature feature) => _peers.All(p => !p.HasTrees || (p.Announced & feature) == feature);

    /// <summary>Whether a server has announced its features since this server started.</summary>
    public bool IsKnown(ServerId server) => Array.Exists(_peers, p => p.Id == server && p.Announced is not null);

    private static int IndexOf(PeerFeature feature) => BitOperations.Log2((uint)feature);

    private static bool Counts(Peer peer, PeerFeature feature) => feature switch
    {
        // A server that is down must not disable them.
        PeerFeature.Extensions => peer.IsUp,

        // Every server that can have clients. One that is not listed may have some while it is up.
        PeerFeature.LoggedAttaches => peer.HasTrees || peer is { Role: null, IsUp: true },

        // A server that is down receives the roles when it returns.
        PeerFeature.PackedRoles => peer.HasTrees,

        // Only these servers are asked.
        PeerFeature.Inspection or PeerFeature.LockOrder => peer is { HasTrees: true, IsUp: true },

        // A server that is down runs grains when it returns.
        PeerFeature.GrainWatermarks => peer.HasTrees,

        // A server that is down checks passwords when it returns.
        PeerFeature.SessionKeys => peer.HasTrees,

        // It is used with each server that has it.
        PeerFeature.Losses or PeerFeature.Branches => true,
        _ => throw new ArgumentOutOfRangeException(nameof(feature)),
    };

    /// <summary>Another server.</summary>
    /// <param name="Id">Its id.</param>
    /// <param name="Announced">Its last announcement, which remains while it is down; null without one.</param>
    /// <param name="Role">Its role; null if it is not in the server list.</param>
    /// <param name="IsUp">Whether it is connected.</param>
    public readonly record struct Peer(
        ServerId Id, PeerFeature? Announced, MemberRole? Role = MemberRole.Participant, bool IsUp = true)
    {
        internal bool HasTrees => Role is not (null or MemberRole.Witness);
    }
}
