using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;

namespace GrainKeeper.Grains.Limits;

/// <summary>Limits the records of transactions in snapshots, where they are not packed. Thread-safe.</summary>
/// <param name="disk">The disk of this server.</param>
internal sealed class RecordLimits(DiskCapacity disk)
{
    // When the capacity for data is used up, the files of the records may take a quarter of the disk's reserve.
    private const int PartsOfReserve = 4 * ServerLimits.DiskCopies;
    private const int Precision = 16 * 1024;

    private long _snapshotBytes;
    private volatile bool _isFull;

    private long SnapshotBytes => Volatile.Read(ref _snapshotBytes);

    /// <summary>Sets the bytes by which the data of a quorum of the servers may still grow.</summary>
    public void SetCapacity(long bytes) => _isFull = bytes <= 0 && SnapshotBytes > disk.Reserve / PartsOfReserve;

    /// <summary>Returns why a transaction must not enter a stage, with the remedy; null if it may.</summary>
    public string? FindShortage(TransactionStage stage) => stage == TransactionStage.Begin && _isFull
        ? $"transactions take {SnapshotBytes} bytes in snapshots, and the servers have no capacity left: "
            + "try again later, delete data, add disk space or memory, or lower transactions.retention"
        : null;

    private void AddSnapshotBytes(long bytes)
    {
        Interlocked.Add(ref _snapshotBytes, bytes);
        disk.AddTreeBytes(bytes);
    }

    /// <summary>Counts the records of one tree. Not thread-safe.</summary>
    /// <param name="all">The limits for all trees.</param>
    public sealed class Tree(RecordLimits all)
    {
        private readonly TransactionMemory.Account _snapshot = new(all.AddSnapshotBytes, Precision);

        /// <summary>Sets their size.</summary>
        public void Set(RecordTableSize size) => _snapshot.Set(size.SnapshotBytes);
    }
}
