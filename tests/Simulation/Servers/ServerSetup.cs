using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Simulation.Servers;

/// <summary>Derives the configuration of an ensemble from the parameters of a run.</summary>
internal static class ServerSetup
{
    private static readonly byte[] _secret = Encoding.ASCII.GetBytes("a secret of the simulated ensemble");

    /// <summary>Returns the server list.</summary>
    public static QuorumConfiguration ConfigurationOf(SimulationProfile profile) => new(
        Zxid.Zero,
        Enumerable.Range(1, profile.Servers).Select(id => new Member(
            profile.IdOf(id),
            profile.IsWitness(profile.IdOf(id)) ? MemberRole.Witness
                : id <= profile.Participants ? MemberRole.Participant : MemberRole.Observer,
            id <= profile.Weights.Count ? profile.Weights[id - 1] : 1,
            profile.Groups > 0 && id <= profile.Participants ? id % profile.Groups : null)));

    /// <summary>Returns the shipped options with the limits of the run.</summary>
    public static ReplicaOptions OptionsOf(SimulationProfile profile) => new()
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
