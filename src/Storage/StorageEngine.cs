using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Storage;

/// <summary>
/// Executes disk effects sequentially on the calling thread. This is the storage without its threads, so that tests can interrupt it at
/// every single access to the disk.
/// </summary>
internal sealed class StorageEngine : IDisposable
{
    /// <summary>The size of a batch in the log after which it is flushed even if more effects are queued, in bytes. Bounds the delay of confirmations.</summary>
    private const long FlushAfter = 4 * 1024 * 1024;

    private readonly IFileSystem _files;
    private readonly StorageOptions _options;
    private readonly ILogger _logger;
    private readonly ExtentFile _extent;
    private readonly SetAsideRecords _aside;

    /// <summary>Held while the files change, because repairs run on another thread.</summary>
    private readonly Lock _gate = new();
    private SnapshotFileWriter? _install;
    private HistoryId _id;
    private LossRecord _loss;
    private Zxid _committedBefore;
    private long _committed;
    private long _rolls;
    private volatile bool _isClosed;
    private volatile int _alarms;
    private volatile bool _hasSets;
    private Epoch _acceptedEpoch;
    private Epoch _currentEpoch;
    private long _lastToken;
    private bool _isLost;

    public StorageEngine(
        IFileSystem files, StorageOptions options, RecoveryResult recovered, Action<SegmentPreallocator, int>? prepareSpare, ILogger logger)
    {
        _files = files;
        _options = options;
        _logger = logger;
        _acceptedEpoch = recovered.History.AcceptedEpoch;
        _currentEpoch = recovered.History.CurrentEpoch;
        _isLost = recovered.History.IsLost;
        _id = recovered.History.Id;
        _loss = recovered.History.Loss;
        _aside = new SetAsideRecords(files, options.Directory, logger);
        _extent = new ExtentFile(files, options.Directory);
        CountSets();
        if (_currentEpoch != Epoch.None)
        {
            var (last, isOwn) = (recovered.History.LastLogged, _extent.Value?.Epoch >= _currentEpoch);
            _committedBefore = new Zxid(isOwn ? Math.Min(_extent.Value!.Value.Committed.Value, last.Value) : 0);
            if (isOwn && _extent.IsIntact())
            {
                _extent.Raise(ExtentAt(last), flush: true);
            }
            else
            {
                _extent.Replace(ExtentAt(last));
            }
        }

        Log = new TransactionLog(files, options, recovered.Catalog, prepareSpare);
        Snapshots = new SnapshotStore(files, options, recovered.Catalog, Log.Pool, recovered.Snapshots, logger);
    }

    public TransactionLog Log { get; }

    public SnapshotStore Snapshots { get; }

    /// <summary>All effects with a token up to this one are durable.</summary>
    public long DurableToken { get; private set; }

    /// <summary>Whether the files are released. Thread-safe.</summary>
    public bool IsClosed => _isClosed;

    /// <summary>Whether records are set aside. Thread-safe.</summary>
    public bool HasSets => _hasSets;

    /// <summary>The number of sets of them that may contain acknowledged writes. Thread-safe.</summary>
    public int Alarms => _alarms;

    private Zxid Committed => new(Math.Max(_committedBefore.Value, Volatile.Read(ref _committed)));

    /// <summary>Records how far the replica has committed since it was loaded. Thread-safe.</summary>
    public void NoteCommitted(Zxid zxid) => Volatile.Write(ref _committed, zxid.Value);

    /// <summary>Executes one effect. Appended transactions may be durable only after <see cref="Sync"/>.</summary>
    public void Execute(ZabEffect effect)
    {
        using var held = _gate.EnterScope();
        switch (effect)
        {
            case ZabEffect.Append append:
                TakeToken(append.Token);
                foreach (var txn in append.Txns)
                {
                    Log.Append(txn);
                }

                if (Log.UnsyncedBytes >= FlushAfter)
                {
                    Sync();
                }

                break;

            case ZabEffect.TruncateLog truncate:
                Sync();
                TakeToken(truncate.Token);
                Truncate(truncate.KeepUpTo);
                DurableToken = truncate.Token;
                break;

            case ZabEffect.WriteAcceptedEpoch accepted:
                Sync();
                TakeToken(accepted.Token);
                WriteAcceptedEpoch(accepted.Epoch);
                DurableToken = accepted.Token;
                break;

            case ZabEffect.WriteCurrentEpoch current:
                // The log is flushed before the epoch is written: a vote must never contain an epoch whose history is not on disk yet.
                Sync();
                TakeToken(current.Token);
                WriteCurrentEpoch(current.Epoch);
                DurableToken = current.Token;
                break;

            case ZabEffect.WriteHistoryId history:
                Sync();
                TakeToken(history.Token);
                OriginFiles.WriteId(_files, _options.Directory, history.Id);
                _id = history.Id;
                RecordExtent(flush: true);
                _logger.LogInformation("{Directory} belongs to history {Id}", _options.Directory, history.Id);
                DurableToken = history.Token;
                break;

            case ZabEffect.WriteLoss(var loss, var lossToken):
                Sync();
                TakeToken(lossToken);
                RecordExtent(flush: true);
                OriginFiles.WriteLoss(_files, _options.Directory, _loss = loss);
                DurableToken = lossToken;
                break;

            case ZabEffect.BeginSnapshotInstall begin:
                AbandonInstall();
                _install = new SnapshotFileWriter(_files, Path.Combine(_options.Directory, FileNames.InstallTemporary), begin.Zxid);
                break;

            case ZabEffect.SnapshotInstallChunk chunk:
                Invariant.That(_install is not null, $"a chunk of {chunk.Data.Length} bytes of a snapshot that was never started");
                _install.Append(chunk.Data.Span);
                break;

            case ZabEffect.CommitSnapshotInstall commit:
                Sync();
                TakeToken(commit.Token);
                Install(commit.Zxid);
                DurableToken = commit.Token;
                break;

            case ZabEffect.AbandonSnapshotInstall:
                AbandonInstall();
                break;

            default:
                throw new ArgumentException($"{effect.GetType().Name} is not a disk effect", nameof(effect));
        }
    }

    /// <summary>Makes all executed effects durable.</summary>
    public void Sync()
    {
        using var held = _gate.EnterScope();
        Log.Sync();
        if (_rolls != Log.Rolls)
        {
            _rolls = Log.Rolls;
            RecordExtent(flush: true);
        }

        DurableToken = _lastToken;
    }

    /// <summary>Records inside and outside the log that it is durable, in an idle moment or before a stop.</summary>
    public void MarkDurable()
    {
        using var held = _gate.EnterScope();
        Log.AppendDurabilityMark();
        RecordExtent(flush: true);
    }

    /// <summary>Stores how far the log is durable.</summary>
    public void RecordExtent(bool flush)
    {
        using var held = _gate.EnterScope();
        if (_currentEpoch != Epoch.None)
        {
            _extent.Raise(ExtentAt(Log.Catalog.LastDurable), flush);
        }
    }

    /// <summary>Reads the small files, and writes those again that differ from memory. Thread-safe.</summary>
    /// <param name="damaged">Receives the name of each.</param>
    public void RepairSmallFiles(Action<string> damaged)
    {
        var directory = _options.Directory;
        Repair(FileNames.Extent, _extent.IsIntact, () => _extent.Replace(ExtentAt(Log.Catalog.LastDurable)));
        Dictionary<SmallFile, Func<string?>> remembered = new()
        {
            [SmallFiles.AcceptedEpoch] = () => AtLeast(FileNames.AcceptedEpoch, _acceptedEpoch),
            [SmallFiles.CurrentEpoch] = () => AtLeast(FileNames.CurrentEpoch, _currentEpoch),
            [SmallFiles.History] = () => _id == HistoryId.None ? null : _id.ToString(),
            [SmallFiles.Loss] = () => OriginFiles.Format(_loss),
            [SmallFiles.Branch] = () => OriginFiles.FormatTag(_loss),
            [SmallFiles.Identity] = () => ServerIdentity.Format(_options),
        };

        // A directory that belongs to another server now must not be changed. This throws then.
        _ = ServerIdentity.IsSound(_files, _options);
        foreach (var (file, content) in remembered)
        {
            Repair(
                file.Name,
                () => file.Holds(_files, directory, content()),
                () => file.Write(_files, directory, content()));
        }

        // The content of the other rows is not in memory, so they can only be reported.
        foreach (var file in SmallFiles.All.Except([.. remembered.Keys, SmallFiles.Extent, SmallFiles.ExtentMark]))
        {
            _files.DropFromCache(Path.Combine(directory, file.Name));
            if (file.Exists(_files, directory) && file.Find(_files, directory) is null
                && file.Exists(_files, directory))
            {
                _logger.LogError("{File} is damaged. Check the disk", Path.Combine(directory, file.Name));
            }
        }

        string AtLeast(string name, Epoch epoch) =>
            Epoch.Max(epoch, EpochFile.Find(_files, directory, name) ?? epoch).ToString();

        // The first check reads the disk without delaying writes. It may overlap with one, and is then repeated.
        void Repair(string name, Func<bool> isIntact, Action write)
        {
            _files.DropFromCache(Path.Combine(directory, name));
            if (!isIntact())
            {
                WhileOpen(() =>
                {
                    if (_currentEpoch != Epoch.None && !isIntact())
                    {
                        damaged(name);
                        write();
                    }
                });
            }
        }
    }

    /// <summary>Changes files between two effects, unless the files are released. Thread-safe.</summary>
    public void WhileOpen(Action change)
    {
        using var held = _gate.EnterScope();
        if (!_isClosed)
        {
            change();
        }
    }

    /// <summary>See <see cref="TransactionLog.TryClose"/>. Thread-safe.</summary>
    public bool TryClose(LogSegment segment)
    {
        using var held = _gate.EnterScope();
        return !_isClosed && Log.TryClose(segment);
    }

    /// <summary>Deletes the damaged snapshots, and the log up to a damaged segment. Thread-safe.</summary>
    /// <param name="segment">The segment, which is closed; or null.</param>
    /// <param name="replacement">An intact later snapshot, which no truncation can reach.</param>
    public bool TryRemoveDamaged(LogSegment? segment, SnapshotInfo replacement)
    {
        using var held = _gate.EnterScope();
        using var snapshots = Snapshots.Gate.EnterScope();
        if (_isClosed || !Snapshots.All.Contains(replacement))
        {
            return false;
        }

        Snapshots.Remove(s => s.IsDamaged || s.Zxid < segment?.Last);
        foreach (var removed in segment is null ? [] : Log.Catalog.RemoveUpTo(segment))
        {
            _files.Delete(removed.Path);
            _files.FlushDirectory(_options.Directory);
        }

        return true;
    }

    /// <summary>Reviews the records that are set aside. Thread-safe.</summary>
    /// <param name="epoch">The epoch in which the replica is synchronized.</param>
    /// <param name="gaps">The losses of its history.</param>
    /// <param name="space">The bytes that sets without an alarm may keep.</param>
    /// <param name="ends">The known ends of its epochs.</param>
    public void ReviewSets(
        Epoch epoch, IReadOnlyList<HistoryGap> gaps, long space, params IReadOnlyList<EpochEnd> ends) => WhileOpen(() =>
    {
        if (epoch == _acceptedEpoch)
        {
            _aside.Review(_id, gaps, space, ends);
            CountSets();
        }
    });

    public void Dispose()
    {
        using var held = _gate.EnterScope();
        _isClosed = true;
        _install?.Dispose();
        _install = null;
        Log.Dispose();
    }

    private DurableExtent ExtentAt(Zxid last) => new(_currentEpoch, last, Committed < last ? Committed : last, _id);

    private void CountSets()
    {
        var sets = _aside.List();
        (_hasSets, _alarms) = (sets.Count > 0, sets.Count(s => s.HasAlarm));
    }

    private void TakeToken(long token)
    {
        Invariant.That(token > _lastToken, $"disk effect with token {token} after one with token {_lastToken}");
        _lastToken = token;
    }

    private void WriteAcceptedEpoch(Epoch epoch)
    {
        Invariant.That(epoch >= _acceptedEpoch, $"accepted epoch {epoch} is behind {_acceptedEpoch}");
        EpochFile.Write(_files, _options.Directory, FileNames.AcceptedEpoch, epoch);
        _acceptedEpoch = epoch;
    }

    private void WriteCurrentEpoch(Epoch epoch)
    {
        Invariant.That(epoch >= _currentEpoch && epoch <= _acceptedEpoch, $"current epoch {epoch} is not in {_currentEpoch} to {_acceptedEpoch}");

        // The extent comes first: with an earlier epoch than the current one, a start would ignore it.
        var extent = ExtentAt(Log.LastAppended) with { Epoch = epoch };
        if (_currentEpoch != Epoch.None)
        {
            _extent.Raise(extent, flush: true);
        }
        else if (epoch != Epoch.None)
        {
            _extent.Replace(extent);
        }

        EpochFile.Write(_files, _options.Directory, FileNames.CurrentEpoch, epoch);
        _currentEpoch = epoch;
        OriginFiles.ClearVoterMark(_files, _options.Directory);
        if (_isLost)
        {
            // The leader's whole history and its epoch are on the disk.
            _isLost = false;
            DamagedReplicaQuarantine.ClearLossMark(_files, _options.Directory);
        }
    }

    private void Truncate(Zxid keepUpTo)
    {
        if (keepUpTo >= Log.LastAppended)
        {
            return;
        }

        lock (Snapshots.Gate)
        {
            GiveUpRecords(() =>
            {
                Snapshots.CheckTruncation(keepUpTo);
                var set = _aside.Begin(Log.LastAppended);
                if (Log.Catalog.All.FirstOrDefault(s => s.Last > keepUpTo).Segment is { } cut
                    && cut.Header.After < keepUpTo)
                {
                    CopyEnd(set, cut, keepUpTo);
                }

                LowerExtent(set, keepUpTo);
                Snapshots.RemoveTracesAfter(keepUpTo);
                Log.Truncate(keepUpTo, set);
                RecordExtent(flush: false);
            });
        }
    }

    private void CopyEnd(string set, LogSegment segment, Zxid after)
    {
        try
        {
            _aside.CopyEnd(set, segment.Path, after);
        }
        catch (DiskFullException) when (BallastFile.Delete(_files, _options.Directory))
        {
            CopyEnd(set, segment, after);
        }
        catch (DiskFullException) when (Committed <= after)
        {
            // Otherwise every election on full disks could stop the servers.
            _logger.LogWarning("The disk has no space to keep the uncommitted transactions after zxid {After}", after);
        }
    }

    /// <summary>If the change is impossible, the next load sets all files aside, and copies the leader.</summary>
    private void GiveUpRecords(Action change)
    {
        try
        {
            change();
            CountSets();
        }
        catch (StorageCorruptException)
        {
            DamagedReplicaQuarantine.MarkDiverged(_files, _options.Directory);
            throw;
        }
    }

    /// <summary>Prepares the removal of the transactions after a zxid, which go to a set.</summary>
    private void LowerExtent(string set, Zxid last)
    {
        if (Committed > last)
        {
            _aside.RaiseAlarm(set, last);
        }

        // The committed zxid stays until the next write, so that a repetition after a crash raises the alarm too.
        if (_extent.Value?.Last > last)
        {
            _extent.Lower(ExtentAt(Log.LastAppended) with { Last = last });
        }

        (_committedBefore, _committed) = (ExtentAt(last).Committed, 0);
    }

    private void AbandonInstall()
    {
        if (_install is null)
        {
            return;
        }

        _install.Dispose();
        _install = null;
        _files.Delete(Path.Combine(_options.Directory, FileNames.InstallTemporary));
    }

    private void Install(Zxid zxid)
    {
        Invariant.That(_install is not null, $"a snapshot for zxid {zxid} is complete, but was never started");
        Invariant.That(_install.Zxid == zxid, $"a snapshot started for zxid {_install.Zxid} ends with zxid {zxid}");
        _install.Finish(zxid);
        _install.Dispose();
        _install = null;
        lock (Snapshots.Gate)
        {
            // Only a later state of the same epoch certainly contains the whole log.
            var last = Log.LastAppended;
            if (_currentEpoch != Epoch.None && last != Zxid.Zero && (last > zxid || last.Epoch != zxid.Epoch))
            {
                GiveUpRecords(() =>
                {
                    var set = _aside.Begin(last);
                    _aside.KeepReplaced(set);
                    if (ExtentAt(last).Committed is { Value: > 0 } committed && committed.Epoch < zxid.Epoch)
                    {
                        _aside.NoteUnproven(set, committed);
                    }

                    LowerExtent(set, zxid);
                });
            }

            SnapshotInstaller.Commit(_files, _options.Directory);
            Log.Reset(zxid);
            _aside.MoveReplaced();
            Snapshots.RemoveAll();
            SnapshotInstaller.RemoveLeftovers(_files, _options.Directory);
            _files.FlushDirectory(_options.Directory);
            Snapshots.Publish(Path.Combine(_options.Directory, FileNames.Install), zxid, zxid);
        }

        RecordExtent(flush: true);
        _logger.LogInformation("Installed the leader's snapshot of zxid {Zxid}", zxid);
    }
}
