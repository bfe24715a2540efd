using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>The parts of a server that the administration port uses, with a state that the test sets.</summary>
internal sealed class FakeServer : IReplicaConnections, ITreeStatusSource, ITreeTransfer, IPeerLiveness
{
    public event Action<PeerLivenessChange>? PeerUp
    {
        add { }
        remove { }
    }

    public event Action<PeerLivenessChange>? PeerDown
    {
        add { }
        remove { }
    }

    /// <summary>The status of the root tree's replica; null for a replica that does not respond.</summary>
    public ReplicaStatus? Status { get; set; } = StatusOf(ReplicaRole.Leading, ZabPhase.Broadcast, leader: 1);

    public string? Damage { get; set; }

    /// <summary>Called for each request of a snapshot.</summary>
    public Action? SnapshotRequested { get; set; }

    public bool Loaded { get; set; } = true;

    public HashSet<int> Up { get; } = [1, 2, 3];

    public IReadOnlyList<string> Trees { get; set; } = ["root"];

    public static ReplicaStatus StatusOf(ReplicaRole role, ZabPhase phase, int? leader) => new(
        "root", new ServerId(1), role, phase, leader is { } id ? new ServerId(id) : null, new Epoch(1), new Epoch(1), new Zxid(5), new Zxid(5), new Zxid(5), 5, 0, 100, 0, 0, 0, 0, 0, phase == ZabPhase.Broadcast);

    public bool IsLoaded(string tree) => Loaded;

    /// <summary>The last sample of the replica.</summary>
    public TreeSample? Latest { get; set; }

    public TreeSample? GetLatestSample(string tree) => Latest;

    public string? GetDamage(string tree) => Damage;

    public IReplicaConnection? Open(string tree, IPAddress address, string? certificate, IConnectionSink sink, int keptResults = 0) => null;

    public Task<ReplicaView?> InspectAsync(string tree, ReplicaReportParts parts, int limit, CancellationToken cancellationToken) =>
        Status is null ? new TaskCompletionSource<ReplicaView?>().Task : Task.FromResult<ReplicaView?>(new ReplicaView(Status, new ReplicaReport()));

    public Task<ReplicaState?> CopyAsync(string tree, CancellationToken cancellationToken) => Task.FromResult<ReplicaState?>(null);

    public void BeginSnapshot(string tree) => SnapshotRequested?.Invoke();

    public IReplicaConnection? OpenInternal(string tree, IConnectionSink sink) => null;

    public bool IsUp(ServerId peer) => Up.Contains(peer.Value);

    public CancellationToken DownToken(ServerId peer) => CancellationToken.None;
}
