using System.Runtime.CompilerServices;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Storage;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Reads all files of a server again and again, at a limited rate, so that damage is repaired before a start needs
/// them. It also reviews the records that are set aside. It has its own thread, because reads may block for long.
/// </summary>
internal sealed class FileVerification(
    GrainKeeperServerOptions options,
    TreeHosts trees,
    TransactionHosts transactions,
    EnsembleDirectory ensemble,
    MigrationStore migration,
    ILogger<FileVerification> logger) : ILifecycleParticipant<ISiloLifecycle>, IDisposable
{
    /// <summary>The shortest pause between two passes, in ms.</summary>
    private const int MinPause = 20_000;

    /// <summary>A pause is this many times as long as the pass before it.</summary>
    private const int PauseFactor = 9;

    /// <summary>The time in ms between two attempts to repair.</summary>
    private const int RepairInterval = 2_000;

    /// <summary>The time in ms after which a snapshot that has replaced no damage is requested again.</summary>
    private const int SnapshotInterval = 60_000;

    /// <summary>The time in ms between two reviews, once the epoch is that old.</summary>
    private const int ReviewInterval = 60_000;

    /// <summary>The shortest wait between reads, in ms.</summary>
    private const int MinWait = 50;

    /// <summary>Above this many flushes of the logs per second, reads would delay clients noticeably.</summary>
    private const int BusyFlushes = 200;

    /// <summary>The same holds above this share of one processor, in percent. Clients' reads cause no flush.</summary>
    private const int BusyPercent = 20;

    /// <summary>The rate is then divided by this number.</summary>
    private const int BusyFactor = 8;

    private readonly TaskCompletionSource _stopping = new();
    private readonly long _rate = options.Storage?.VerifyBytesPerSecond ?? StorageOptions.UsualVerifyBytesPerSecond;
    private readonly ConditionalWeakTable<ReplicaStorage, Progress> _progress = [];
    private Task _running = Task.CompletedTask;
    private long _unpaced;
    private long _nextRepair;
    private long _nextPass;

    /// <inheritdoc/>
    public void Participate(ISiloLifecycle observer) =>
        observer.Subscribe(nameof(FileVerification), ServiceLifecycleStage.Active + 2, StartAsync, StopAsync);

    /// <summary>Ends the present pause within two seconds.</summary>
    public void BeginPass() => Volatile.Write(ref _nextPass, 0);

    /// <inheritdoc/>
    public void Dispose() => _stopping.TrySetResult();

    private Task StartAsync(CancellationToken cancellationToken)
    {
        _nextPass = Environment.TickCount64 + MinPause;
        _running = Task.Factory.StartNew(
            Run, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        return Task.CompletedTask;
    }

    private Task StopAsync(CancellationToken cancellationToken)
    {
        Dispose();
        return Task.WhenAny(_running, Task.Delay(RepairInterval, cancellationToken));
    }

    private void Run()
    {
        RepairServerFiles();
        while (!_stopping.Task.IsCompleted)
        {
            Try(() => Wait(RepairInterval));
            if (_rate > 0 && Environment.TickCount64 is var begun && begun >= Volatile.Read(ref _nextPass))
            {
                RepairServerFiles();
                Try(() => Report(transactions.AcceptorLog?.Verify(Pace)));
                trees.All.ToList().ForEach(tree => Try(() => Verify(tree)));
                var now = Environment.TickCount64;
                Volatile.Write(ref _nextPass, now + Math.Max(MinPause, PauseFactor * (now - begun)));
            }
        }
    }

    private void RepairServerFiles()
    {
        // Nothing is written to a directory whose volume has disappeared.
        if (Directory.Exists(options.DataDirectory))
        {
            Try(() => Report(ensemble.Repair()));
            Try(() => Report(migration.Repair()));
            Try(() => Report(options.RepairHostFile?.Invoke()));
        }
    }

    private void Verify(TreeHost tree)
    {
        if (tree.Replica?.Storage is { } storage)
        {
            storage.Verifier.Verify(Pace);
            if (!NumberFile.IsIntact(tree.Context.Directory, IncarnationFile.Name))
            {
                storage.Engine.WhileOpen(() => Report(IncarnationFile.Repair(tree.Context.Directory)));
            }
        }
    }

    private void Pace(long bytes)
    {
        _unpaced += bytes;
        if (_unpaced * 1_000 / _rate is >= MinWait and var time)
        {
            _unpaced = 0;
            var (flushes, used) = (CountFlushes(), Environment.CpuUsage.TotalTime);
            Pause(time);
            var isBusy = (CountFlushes() - flushes) * 1_000 / time > BusyFlushes
                || (Environment.CpuUsage.TotalTime - used).TotalMilliseconds * 100 / time > BusyPercent;
            Pause(isBusy ? (BusyFactor - 1) * time : 0);
        }
    }

    private long CountFlushes() => trees.All.Sum(tree => tree.Replica?.Storage?.Flushes ?? 0);

    private void Pause(long time)
    {
        for (; time > 0; time -= RepairInterval)
        {
            Wait((int)Math.Min(time, RepairInterval));
        }
    }

    private void Wait(int milliseconds)
    {
        if (_stopping.Task.Wait(milliseconds))
        {
            throw new OperationCanceledException();
        }

        if (Environment.TickCount64 >= _nextRepair)
        {
            _nextRepair = Environment.TickCount64 + RepairInterval - MinWait;
            foreach (var tree in trees.All)
            {
                Try(() => Repair(tree));
            }
        }
    }

    private void Repair(TreeHost tree)
    {
        if (tree.Replica is not { Storage: { } storage } replica
            || !(storage.Engine.HasSets || storage.Verifier.NeedsRepair))
        {
            return;
        }

        var progress = _progress.GetValue(storage, static _ => new Progress());
        var (now, isDiskShort) = (Environment.TickCount64, trees.Capacity.IsDiskShort);
        if (now < progress.NextReview && progress.Epoch == replica.Latest?.Status.CurrentEpoch
            && !(isDiskShort || storage.Engine.Alarms > 0 || storage.Verifier.NeedsRepair))
        {
            return;
        }

        var asked = replica.InspectAsync(core =>
            core.Status is { Phase: ZabPhase.Broadcast } status && replica.Storage == storage
                ? new History(status.CurrentEpoch, status.LastCommitted, core.Gaps, core.EpochEnds)
                : null);
        if (Task.WaitAny([asked, _stopping.Task], RepairInterval) != 0 || asked.Result is not { } history)
        {
            return;
        }

        // A leader stores a loss just after its epoch has begun. No set is deleted before that has arrived.
        (progress.Epoch, progress.Since) = (history.Epoch, progress.Epoch == history.Epoch ? progress.Since : now);
        var isSettled = now - progress.Since >= ReviewInterval;
        var space = isDiskShort && now > progress.Since ? 0
            : isSettled ? SetAsideRecords.MaxUnneededBytes
            : long.MaxValue;
        storage.Engine.ReviewSets(history.Epoch, history.Gaps, space, history.Ends);
        progress.NextReview = isSettled ? now + ReviewInterval : 0;
        if (storage.Verifier.Repair(history.Committed) && now >= progress.NextSnapshot)
        {
            progress.NextSnapshot = now + SnapshotInterval;
            replica.BeginSnapshot();
        }

        progress.NextSnapshot = storage.Verifier.NeedsRepair ? progress.NextSnapshot : 0;
    }

    private void Report(string? repaired)
    {
        if (repaired is not null)
        {
            logger.LogError("{File} was damaged, and is written again. Check the disk", repaired);
        }
    }

    private void Try(Action work)
    {
        try
        {
            if (!_stopping.Task.IsCompleted)
            {
                work();
            }
        }
        catch (Exception e)
        {
            var level = _stopping.Task.IsCompleted ? LogLevel.Debug : LogLevel.Warning;
            logger.Log(level, "The verification of files has skipped a step, and will repeat it: {Reason}", e.Message);
        }
    }

    private sealed record History(
        Epoch Epoch, Zxid Committed, IReadOnlyList<HistoryGap> Gaps, IReadOnlyList<EpochEnd> Ends);

    private sealed class Progress
    {
        public Epoch Epoch { get; set; }

        public long Since { get; set; }

        public long NextReview { get; set; }

        public long NextSnapshot { get; set; }
    }
}
