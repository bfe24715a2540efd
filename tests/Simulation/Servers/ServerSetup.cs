using System.Text;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Servers;

/// <summary>Creates the cores of one ensemble, all with the same configuration.</summary>
public sealed class ServerSetup
{
    private static readonly byte[] _secret = Encoding.ASCII.GetBytes("a secret of the simulated ensemble");

    private readonly SimulationProfile _profile;
    private readonly ReplicaOptions _options;

    /// <summary>Creates the configuration.</summary>
    public ServerSetup(SimulationProfile profile)
    {
        _profile = profile;
        Configuration = new QuorumConfiguration(
            Zxid.Zero,
            Enumerable.Range(1, profile.Servers).Select(id => new Member(
                profile.IdOf(id),
                profile.IsWitness(profile.IdOf(id)) ? MemberRole.Witness : id <= profile.Participants ? MemberRole.Participant : MemberRole.Observer,
                id <= profile.Weights.Count ? profile.Weights[id - 1] : 1,
                profile.Groups > 0 && id <= profile.Participants ? id % profile.Groups : null)));
        _options = new ReplicaOptions
        {
            TickTime = profile.TickTime,
            Secret = _secret,
            ThrottleAbove = profile.ThrottleAbove,
            SnapshotEvery = profile.SnapshotEvery,
            SnapshotSliceBytes = profile.SnapshotSlice,
            MaxBytesBesideCopy = profile.SnapshotsKept == 1 ? 0 : new ReplicaOptions().MaxBytesBesideCopy,
            MaxUntakenBytes = profile.SnapshotSlice,
            Zab = ShippedOptions.Zab with
            {
                RecentTxns = profile.RecentTxns,
                MaxOutstanding = profile.MaxOutstanding,
                MaxOutstandingBytes = 32L * profile.MaxOutstanding,
                LastCounter = profile.LastCounter,
                MaxBatchBytes = profile.MaxBatchBytes,
                MaxDiffBytes = profile.MaxDiffBytes,
                SnapshotWindow = 2,
                ThriftyDelay = profile.ThriftyDelay,
                LearnsSilence = profile.LearnsSilence,
                InitTimeout = 5_000,
            },
        };
    }

    /// <summary>The configuration of the ensemble.</summary>
    public QuorumConfiguration Configuration { get; }

    /// <summary>Creates an election core.</summary>
    public IElection MakeElection(ServerId id, int incarnation) => ElectionFactory.Create(
        _profile.ElectionAlgorithm,
        id,
        Configuration,
        new ElectionOptions { Secret = _secret, ResendMax = 2_000 },
        (incarnation * 1000) + id.Value);

    /// <summary>Creates a replica from the data on a disk.</summary>
    public ICheckedReplica MakeReplica(ServerId id, DiskImage image, int recent, int start, int seed, Func<bool> bareWorkload)
    {
        var history = DiskImageRecovery.Begin(image, recent);
        var firstChannel = (long)start << 20;
        var options = _profile.IsWitness(id) ? _options with { Zab = _options.Zab with { IsWitness = true, RecentBytes = _profile.MaxDiffBytes / 4 } } : _options;
        options = options.WithNewHistoryId(id.Value, start);
        if (_profile.Bare)
        {
            var bare = new BareState();
            DiskImageRecovery.Load(image, bare.BeginRestore, bare.Apply);
            return new BareReplica(id, Configuration, options, history, bare, firstChannel, seed, bareWorkload);
        }

        var state = new ReplicaState { IsWitness = options.Zab.IsWitness };
        DiskImageRecovery.Load(image, state.BeginRestore, state.Replay);

        // By default only subtrees of at least 1,000 nodes are removed at once, and no simulated request removes so many. With a threshold of 1, a multi that
        // deletes a single node runs the code for large subtrees.
        state.Tree.SmallestSubtree = 1;
        return new CheckedReplica(new ReplicaCore(id, Configuration, options, history, state, firstChannel, seed), state);
    }
}
