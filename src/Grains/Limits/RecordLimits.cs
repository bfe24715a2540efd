using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Grains.Limits;

/// <summary>
/// Limits the records of transactions where they are not packed: in snapshots, and on servers of version 0.3.0.
/// Thread-safe.
/// </summary>
/// <param name="disk">The disk of this server.</param>
internal sealed class RecordLimits(DiskCapacity disk)
{
    // When the capacity for data is used up, the files of the records may take a quarter of the disk's reserve.
    private const int PartsOfReserve = 4 * ServerLimits.DiskCopies;
    private const int Precision = 16 * 1024;

    private long _snapshotBytes;
    private int _treesAboveBegin;
    private int _treesAboveVote;
    private volatile bool _isFull;
    private volatile EarlierRelease _earlier = new(int.MaxValue, static () => PeerFeatures.Complete);

    private long SnapshotBytes => Volatile.Read(ref _snapshotBytes);

    /// <summary>Sets the limit that applies while a server runs version 0.3.0.</summary>
    /// <param name="roles">The number of roles in a tree at which no new transaction begins.</param>
    /// <param name="peers">Returns the present features of the peers.</param>
    public void LimitForEarlierRelease(int roles, Func<PeerFeatures> peers) => _earlier = new(roles, peers);

    /// <summary>Sets the bytes by which the data of a quorum of the servers may still grow.</summary>
    public void SetCapacity(long bytes) => _isFull = bytes <= 0 && SnapshotBytes > disk.Reserve / PartsOfReserve;

    /// <summary>Returns why a transaction must not enter a stage, with the remedy; null if it may.</summary>
    public string? FindShortage(TransactionStage stage)
    {
        if (stage == TransactionStage.Begin && _isFull)
        {
            return $"transactions take {SnapshotBytes} bytes in snapshots, and the servers have no capacity left: "
                + "try again later, delete data, add disk space or memory, or lower transactions.retention";
        }

        var trees = stage switch
        {
            TransactionStage.Begin => Volatile.Read(ref _treesAboveBegin),
            TransactionStage.Vote => Volatile.Read(ref _treesAboveVote),
            _ => 0,
        };
        if (trees == 0)
        {
            return null;
        }

        var peers = _earlier.Peers();
        var lacking = peers.Lacking(PeerFeature.PackedRoles);
        if (lacking.Where(peers.IsKnown).ToList() is [var server, ..])
        {
            return $"a tree has reached {_earlier.Roles} roles of transactions, the limit while server {server} runs "
                + "version 0.3.0: try again later, or upgrade that server";
        }

        // A tree grows far beyond the limit only after all servers have announced a later version. A restart must not
        // stop the transactions of such an ensemble.
        return Volatile.Read(ref _treesAboveVote) == 0 && lacking is [var unknown, ..]
            ? $"a tree has reached {_earlier.Roles} roles of transactions, the limit while server {unknown} may run "
                + "version 0.3.0: try again later, or start or remove that server"
            : null;
    }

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
        private (int Begin, int Vote) _above;

        /// <summary>Sets their size.</summary>
        public void Set(RecordTableSize size)
        {
            _snapshot.Set(size.SnapshotBytes);
            var stage = (long)size.Roles * (int)TransactionStage.Begin / all._earlier.Roles;
            (int Begin, int Vote) above =
                (stage >= (int)TransactionStage.Begin ? 1 : 0, stage >= (int)TransactionStage.Vote ? 1 : 0);
            if (above != _above)
            {
                Interlocked.Add(ref all._treesAboveBegin, above.Begin - _above.Begin);
                Interlocked.Add(ref all._treesAboveVote, above.Vote - _above.Vote);
                _above = above;
            }
        }
    }

    private sealed record EarlierRelease(int Roles, Func<PeerFeatures> Peers);
}
