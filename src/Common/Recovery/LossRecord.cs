using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Common.Recovery;

/// <summary>The last recovery or restore that a replica knows. The default value stands for none.</summary>
/// <param name="History">The history that has lost transactions. A restore of its backup has another identity.</param>
/// <param name="Epoch">The first epoch after the loss.</param>
/// <param name="Stage">How far the event has come.</param>
internal readonly record struct LossRecord(HistoryId History, Epoch Epoch, LossStage Stage)
{
    /// <summary>A random number of its first leader, because a drill can choose the same epoch.</summary>
    public HistoryId Tag { get; init; }

    /// <summary>Whether a quorum has continued after the loss.</summary>
    public bool IsFinal => Stage is LossStage.Recorded or LossStage.Abandoned;

    /// <summary>Whether no leader may have taken it up. Version 0.6.0 keeps such a declaration for good.</summary>
    public bool MayBeVoidIn(Epoch current) => Stage != LossStage.None && !IsFinal && Tag == default && Epoch <= current;

    /// <summary>Whether a leader whose log ends with a zxid must still record the loss.</summary>
    public bool IsDueAfter(Zxid last) =>
        !IsFinal && last.Epoch < Epoch && (Stage != LossStage.Restoring || last == Zxid.Zero);

    internal static LossRecord Read(ref FixedWidthReader reader)
    {
        var (id, epoch, stage) = (reader.Long("history"), reader.Int("epoch"), (LossStage)reader.Byte("stage"));
        return new HistoryId(id).Value == id && epoch >= 0 && Enum.IsDefined(stage)
            ? new(new HistoryId(id), new Epoch(epoch), stage)
            : throw reader.CreateError("loss", $"history 0x{id:x}, epoch {epoch} or stage {stage} is out of range");
    }

    internal void Write(ref FixedWidthWriter writer)
    {
        writer.Long(History.Value);
        writer.Int(Epoch.Value);
        writer.Byte((int)Stage);
    }
}

/// <summary>The stages of a <see cref="LossRecord"/>. The values are stored and sent.</summary>
internal enum LossStage
{
    /// <summary>No loss is known.</summary>
    None = 0,

    /// <summary>The next leader must record the loss in its first transaction.</summary>
    Declared = 1,

    /// <summary>The same, and all sessions end, because clients were served after the loss.</summary>
    RolledBack = 2,

    /// <summary>The same, and no client is served until a backup is restored.</summary>
    Restoring = 3,

    /// <summary>That transaction is committed.</summary>
    Recorded = 4,

    /// <summary>Only from 0.6.0: this server has missed the loss, and has set its files aside.</summary>
    Abandoned = 5,
}
