using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Lab.World;

/// <summary>The durable data of a server: exactly this survives a crash.</summary>
internal sealed class DiskImage
{
    private readonly List<SnapshotFile> _snapshots = [];
    private readonly List<Txn> _log = [];
    private Epoch _currentEpoch;

    /// <summary>The content of the file with the accepted epoch.</summary>
    public Epoch AcceptedEpoch { get; set; }

    /// <summary>The content of the file with the current epoch.</summary>
    public Epoch CurrentEpoch
    {
        get => _currentEpoch;
        set
        {
            // The current epoch is written only after the leader's whole history is on the disk. So a damaged disk is complete again at this point.
            _currentEpoch = value;
            Lost = null;
            IsReplaced = false;
        }
    }

    /// <summary>The data before the disk was damaged; null if the disk was not damaged or is complete again.</summary>
    public DiskImage? Lost { get; private set; }

    /// <summary>Whether the data is <see cref="Lost"/> without a trace, so that the server looks new.</summary>
    public bool IsReplaced { get; private set; }

    /// <summary>The content of the file with the identity of the history.</summary>
    public HistoryId HistoryId { get; set; }

    /// <summary>What the server knows about the reason why it has no data.</summary>
    public EmptyReason EmptyReason { get; set; }

    /// <summary>The stored servers with another history, because of which the replica has stopped.</summary>
    public IReadOnlyList<StoredRival> Rivals { get; set; } = [];

    /// <summary>The last loss that the server has stored.</summary>
    internal LossRecord Loss { get; set; }

    /// <summary>Where the server has served a loss, or null.</summary>
    internal LossSite? Site { get; set; }

    /// <summary>The log contains all transactions after this one.</summary>
    public Zxid LogStart { get; private set; }

    /// <summary>The log.</summary>
    public IReadOnlyList<Txn> Log => _log;

    /// <summary>The snapshots, oldest first.</summary>
    public IReadOnlyList<SnapshotFile> Snapshots => _snapshots;

    /// <summary>The last zxid after a restart.</summary>
    public Zxid Last => _log.Count > 0 ? _log[^1].Zxid : LastSnapshot;

    /// <summary>The zxid of the newest snapshot, or zero.</summary>
    public Zxid LastSnapshot => _snapshots.Count > 0 ? _snapshots[^1].Zxid : Zxid.Zero;

    /// <summary>Whether the transaction is in the log or before the log's start.</summary>
    public bool Covers(Zxid zxid) => zxid <= LogStart || (zxid <= Last && IndexOf(zxid) >= 0);

    /// <summary>Returns the index of the first transaction after a zxid.</summary>
    public int FirstAfter(Zxid zxid)
    {
        // Most searches are for one of the last transactions.
        int high = _log.Count, low = high > 4 && _log[high - 4].Zxid <= zxid ? high - 3 : 0;
        while (low < high)
        {
            var middle = (low + high) / 2;
            if (_log[middle].Zxid <= zxid)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }

    /// <summary>Reads transactions for a learner, at least one if there is any; null if the log starts later.</summary>
    public IReadOnlyList<Txn>? Read(Zxid after, Zxid upTo, int maxBytes)
    {
        if (after < LogStart)
        {
            return null;
        }

        var found = new List<Txn>();
        var bytes = 0;
        for (var i = FirstAfter(after); i < _log.Count && _log[i].Zxid <= upTo; i++)
        {
            bytes += _log[i].Payload.Length;
            if (found.Count > 0 && bytes > maxBytes)
            {
                break;
            }

            found.Add(_log[i]);
        }

        return found;
    }

    /// <summary>Damages the disk: only the promised epoch remains.</summary>
    public void Lose()
    {
        var before = Lost ?? Copy();
        CurrentEpoch = Epoch.None;
        Lost = before;
        Empty();
    }

    /// <summary>Replaces the disk by an empty one.</summary>
    public void Replace()
    {
        Lose();
        (AcceptedEpoch, Loss, Site) = (Epoch.None, default, null);
        IsReplaced = true;
    }

    /// <summary>Deletes the log and the snapshots. After disk damage, this removes an incomplete copy of a leader's history.</summary>
    public void Empty()
    {
        _log.Clear();
        _snapshots.Clear();
        LogStart = Zxid.Zero;
        HistoryId = HistoryId.None;
        EmptyReason = EmptyReason.Unknown;
        Rivals = [];
    }

    /// <summary>Appends a transaction to the log.</summary>
    public void Append(Txn txn)
    {
        if (!Last.IsDirectlyBefore(txn.Zxid))
        {
            throw new PropertyViolatedException("no gap in any log", $"{txn.Zxid} written after {Last}");
        }

        _log.Add(txn);
    }

    /// <summary>Truncates the log, and deletes snapshots that include truncated transactions.</summary>
    public void Truncate(Zxid keep)
    {
        if (keep < LogStart)
        {
            throw new PropertyViolatedException("truncation possible", $"the log starts after {LogStart} and must be truncated after {keep}");
        }

        var from = FirstAfter(keep);
        _log.RemoveRange(from, _log.Count - from);
        _snapshots.RemoveAll(s => s.Zxid > keep);
        if (_snapshots.Count == 0 && LogStart != Zxid.Zero)
        {
            throw new PropertyViolatedException("truncation possible", $"truncated after {keep}: no snapshot is left to start from");
        }
    }

    /// <summary>Truncates the log as if a crash had interrupted the operation: files are deleted from the newest to the oldest.</summary>
    public void TruncatePartly(Zxid keep, int cut)
    {
        var from = Math.Max(FirstAfter(keep), _log.Count - cut);
        var last = from > 0 ? _log[from - 1].Zxid : LogStart;
        if (from < _log.Count)
        {
            Truncate(last > keep ? last : keep);
        }
    }

    /// <summary>Replaces all data by a leader's snapshot.</summary>
    public void Install(SnapshotFile snapshot)
    {
        _snapshots.Clear();
        _snapshots.Add(snapshot);
        _log.Clear();
        LogStart = snapshot.Zxid;
    }

    /// <summary>Adds a completed snapshot of the replica's own state, and purges the log up to the oldest retained snapshot.</summary>
    /// <returns>Whether the snapshot was added. It is not added if it is outside the log, or not newer than the last snapshot.</returns>
    public bool AddSnapshot(SnapshotFile snapshot, int keep)
    {
        if (snapshot.Zxid < LogStart || snapshot.Zxid > Last || snapshot.Zxid <= LastSnapshot)
        {
            return false;
        }

        _snapshots.Add(snapshot);
        if (_snapshots.Count > keep)
        {
            _snapshots.RemoveRange(0, _snapshots.Count - keep);
        }

        if (_snapshots.Count == keep && _snapshots[0].Zxid > LogStart)
        {
            LogStart = _snapshots[0].Zxid;
            _log.RemoveRange(0, FirstAfter(LogStart));
        }

        return true;
    }

    /// <summary>Returns a copy of the durable data.</summary>
    public DiskImage Copy()
    {
        var copy = new DiskImage();
        copy.Restore(this);
        return copy;
    }

    /// <summary>Replaces all data by that of a copy.</summary>
    public void Restore(DiskImage copy)
    {
        Empty();
        (AcceptedEpoch, CurrentEpoch, LogStart) = (copy.AcceptedEpoch, copy.CurrentEpoch, copy.LogStart);
        (HistoryId, EmptyReason, Rivals, Loss) = (copy.HistoryId, copy.EmptyReason, copy.Rivals, copy.Loss);
        Site = copy.Site;
        _log.AddRange(copy._log);
        _snapshots.AddRange(copy._snapshots);
    }

    private int IndexOf(Zxid zxid)
    {
        var index = FirstAfter(zxid) - 1;
        return index >= 0 && _log[index].Zxid == zxid ? index : -1;
    }
}

/// <summary>Executes ZAB's disk effects on an image, in order. A snapshot from a leader becomes part of the image only when it is complete.</summary>
internal sealed class DiskImageWriter
{
    private List<ReadOnlyMemory<byte>>? _installing;

    /// <summary>The durable data.</summary>
    public DiskImage Image { get; } = new();

    /// <summary>Discards an incomplete snapshot, because the process or its core has ended.</summary>
    public void Forget() => _installing = null;

    /// <summary>Executes one effect.</summary>
    /// <returns>The token to confirm, or null.</returns>
    /// <exception cref="PropertyViolatedException">The effect is not a disk effect, or is invalid in the current state.</exception>
    public long? Write(ZabEffect effect)
    {
        switch (effect)
        {
            case ZabEffect.Append append:
                foreach (var txn in append.Txns)
                {
                    Image.Append(txn);
                }

                return append.Token;
            case ZabEffect.TruncateLog truncate:
                Image.Truncate(truncate.KeepUpTo);
                return truncate.Token;
            case ZabEffect.WriteAcceptedEpoch accepted:
                Image.AcceptedEpoch = accepted.Epoch;
                return accepted.Token;
            case ZabEffect.WriteCurrentEpoch current:
                Image.CurrentEpoch = current.Epoch;
                return current.Token;
            case ZabEffect.WriteHistoryId history:
                Image.HistoryId = history.Id;
                return history.Token;
            case ZabEffect.WriteLoss loss:
                Image.Loss = loss.Loss;
                return loss.Token;
            case ZabEffect.BeginSnapshotInstall when _installing is null:
                _installing = [];
                return null;
            case ZabEffect.SnapshotInstallChunk chunk when _installing is not null:
                _installing.Add(chunk.Data);
                return null;
            case ZabEffect.AbandonSnapshotInstall when _installing is not null:
                Forget();
                return null;
            case ZabEffect.CommitSnapshotInstall install when _installing is not null:
                Image.Install(new SnapshotFile(install.Zxid, _installing));
                Forget();
                return install.Token;
            default:
                throw new PropertyViolatedException("disk effects are valid", $"{effect} while {(_installing is null ? "no" : "a")} state is being received");
        }
    }
}

/// <summary>A complete snapshot on disk.</summary>
/// <param name="Zxid">The log is replayed after this transaction.</param>
/// <param name="Chunks">The slices, in order.</param>
internal sealed record SnapshotFile(Zxid Zxid, IReadOnlyList<ReadOnlyMemory<byte>> Chunks);

/// <summary>Recovers a replica from a disk: the newest snapshot, then the log.</summary>
internal static class DiskImageRecovery
{
    /// <summary>Adds the identity that a server offers for a new history. A real server draws it at random.</summary>
    /// <param name="options">The options of all servers.</param>
    /// <param name="server">A number below 2^20 that no other server has.</param>
    /// <param name="start">The number of the server's start.</param>
    public static ReplicaOptions WithNewHistoryId(this ReplicaOptions options, int server, int start) =>
        ShippedOptions.For(options, options.Tree, new HistoryId(((start + 1L) << 20) + server));

    /// <summary>Loads the state from the disk.</summary>
    /// <param name="image">The disk.</param>
    /// <param name="beginRestore">Starts to build a state from a snapshot.</param>
    /// <param name="replay">Applies a transaction of the log.</param>
    public static void Load(DiskImage image, Func<IStateWriter> beginRestore, Action<Txn> replay)
    {
        if (image.Snapshots.Count > 0)
        {
            var snapshot = image.Snapshots[^1];
            var writer = beginRestore();
            foreach (var chunk in snapshot.Chunks)
            {
                writer.Write(chunk.Span);
            }

            writer.Complete(snapshot.Zxid);
        }

        for (var i = image.FirstAfter(image.LastSnapshot); i < image.Log.Count; i++)
        {
            replay(image.Log[i]);
        }
    }

    /// <summary>
    /// Returns the history that the core needs. If the disk was damaged and is not complete again, first deletes the incomplete copy of a leader's history.
    /// </summary>
    public static RecoveredHistory Begin(DiskImage image, int recent)
    {
        var isLost = image is { Lost: not null, IsReplaced: false };
        if (isLost)
        {
            image.Empty();
        }

        return new(
            image.AcceptedEpoch,
            image.CurrentEpoch,
            image.Last,
            image.LogStart,
            [.. image.Log.Skip(Math.Max(0, image.Log.Count - recent))],
            IsLost: isLost)
        {
            Id = image.HistoryId,
            EmptyReason = image.EmptyReason,
            Rivals = image.Rivals,
            Loss = image.Loss,
        };
    }
}
