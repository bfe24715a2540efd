using System.Security.Cryptography;
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Common.Recovery;

/// <summary>An order of <c>gk recover</c> or <c>gk init</c> for one replica.</summary>
/// <param name="Step">What the replica must do.</param>
/// <param name="Stamp">The <see cref="ReplicaSummary.Stamp"/> on which the plan is based.</param>
/// <param name="Leader">The server that must lead.</param>
/// <param name="Promised">The highest known accepted epoch, for a replica that cannot read its own.</param>
internal sealed record RecoveryOrder(RecoveryStep Step, long Stamp, ServerId Leader, Epoch Promised)
{
    private const int Length = 28;

    /// <summary>The highest epoch that a lost history is known to have had.</summary>
    public Epoch Lost { get; init; }

    /// <summary>Whether the operator states that the empty voters have never had data.</summary>
    public bool AreEmptyVotersNew { get; init; }

    /// <summary>The kind of loss, if the tree must continue in the epoch after <see cref="Lost"/>.</summary>
    public LossStage? Declares { get; init; }

    /// <summary>With <see cref="LossStage.Restoring"/>: the history of the backup, if it is known.</summary>
    public HistoryId Replaces { get; init; }

    /// <summary>Whether the next load of the replica carries the order out. Otherwise its core does.</summary>
    public bool ChangesFiles => Step is RecoveryStep.SetAside or RecoveryStep.Salvage;

    /// <summary>Decodes an order; null if it is malformed.</summary>
    public static RecoveryOrder? Decode(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length is not (Length or Length + sizeof(long)))
        {
            return null;
        }

        var reader = new CallReader(bytes);
        var (step, stamp, leader, promised) = ((RecoveryStep)reader.Int(), reader.Long(), reader.Int(), reader.Int());
        var (lost, flags) = (reader.Int(), reader.Int());
        var stage = (LossStage)(flags >> 1);
        return Enum.IsDefined(step) && leader is >= 0 and <= ServerId.Max && promised is >= 0 and < int.MaxValue
            && lost is >= 0 and < int.MaxValue && stage is >= LossStage.None and < LossStage.Recorded
            ? new RecoveryOrder(step, stamp, new ServerId(leader), new Epoch(promised))
            {
                Lost = new Epoch(lost),
                AreEmptyVotersNew = (flags & 1) == 1,
                Declares = stage == LossStage.None ? null : stage,
                Replaces = new HistoryId(bytes.Length > Length ? reader.Long() : 0),
            }
            : null;
    }

    /// <summary>Proves knowledge of the ensemble's secret. The stamp binds the proof to one replica.</summary>
    public static byte[] Sign(ReadOnlySpan<byte> secret, ReadOnlySpan<byte> order) =>
        HMACSHA256.HashData(secret, [.. "GrainKeeper recovery order\n"u8, .. order]);

    public byte[] Encode()
    {
        var writer = new CallWriter();
        writer.Int((int)Step);
        writer.Long(Stamp);
        writer.Int(Leader.Value);
        writer.Int(Promised.Value);
        writer.Int(Lost.Value);
        writer.Int((AreEmptyVotersNew ? 1 : 0) | ((int)(Declares ?? LossStage.None) << 1));
        if (Replaces != HistoryId.None)
        {
            writer.Long(Replaces.Value);
        }

        return writer.Written.ToArray();
    }
}
