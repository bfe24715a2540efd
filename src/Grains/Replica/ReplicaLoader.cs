using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// Loads a replica from its disk. If its data is damaged, the replica is unavailable, while the server's other trees continue to work. As soon as other servers serve the tree without this replica, its files are set aside
/// and it receives all data from their leader. Until then it has no vote and promises no epoch, because it no longer knows what it has acknowledged.
/// </summary>
/// <remarks>
/// If acceptedEpoch is unreadable or outdated, or the owner's file is unreadable, the highest acceptedEpoch of all
/// other voters bounds this replica's promises. It waits for them at most two init timeouts, after which no candidate
/// counts such a promise.
/// </remarks>
/// <param name="context">The tree.</param>
/// <param name="begun">A load that is already in progress, and that the first call of <see cref="LoadAsync"/> uses; null to begin loading in that call.</param>
/// <param name="turnAway">Rejects everything that waits for the replica, which may be unavailable for days.</param>
/// <param name="logger">The logger.</param>
internal sealed class ReplicaLoader(TreeContext context, ReplicaLoadTask? begun, Action turnAway, ILogger logger) : IAsyncDisposable
{
    /// <summary>The polling interval in milliseconds, for conditions that raise no event when they change.</summary>
    public const int RetryInterval = 500;

    private static readonly DiskFileSystem Files = DiskFileSystem.Instance;

    private ReplicaLoadTask? _begun = begun;
    private volatile State _state = new(new ReplicaSummary(context.Self, ReplicaCondition.Unknown), null);
    private RecoveryOrder? _order;
    private RecoveryOrder? _logged;
    private string? _failure;
    private long _stamp;

    /// <summary>The problem with the replica's data; null if the data is intact. From any thread.</summary>
    public string? Damage => _state.Problem;

    /// <summary>The condition of the replica's data. From any thread.</summary>
    public ReplicaCondition Condition => _state.Files.Condition;

    /// <summary>Whether the files of the loaded replica must be replaced, which needs a further load.</summary>
    public bool MustReload => _order is not null || Condition == ReplicaCondition.Diverged;

    private StorageOptions Options => LoadedReplica.StorageOf(context);

    private QuorumConfiguration Quorum => context.Ensemble.Quorum;

    private bool MayWait => ReplicaStart.MayWait(context.Self, Quorum, context.IsRoot, context.Options.Replica.Zab);

    /// <summary>Loads the replica as soon as its data is usable.</summary>
    /// <param name="connect">Connects the storage's listener to the event loop, before the storage is opened.</param>
    /// <param name="stopping">Cancelled when the replica is no longer needed.</param>
    /// <exception cref="StorageException">The disk has failed or belongs to another server: this server cannot repair that.</exception>
    public async Task<(LoadedReplica Replica, StorageListener Listener)> LoadAsync(Action<StorageListener> connect, CancellationToken stopping)
    {
        while (true)
        {
            _stamp = BitConverter.ToInt64(RandomNumberGenerator.GetBytes(sizeof(long)));
            if (DiscardsRoot(_order))
            {
                await Task.Run(DistrustOtherData, stopping);
            }

            Set(ReplicaCondition.Unknown, Damage);
            if (_order is { } order)
            {
                _order = null;
                await Task.Run(() => TryChangeFiles(order.Promised, order), stopping);
            }

            var loading = Interlocked.Exchange(ref _begun, null) ?? new ReplicaLoadTask(context);
            connect(loading.Listener);
            try
            {
                var loaded = await loading.Result;
                context.HadData = true;
                return (loaded, loading.Listener);
            }
            catch (EmptyWitnessException error)
            {
                logger.LogInformation("Tree {Tree}: {Reason}", context.Tree, error.Message);
                await WaitUntilMendedAsync(new(context.Self, ReplicaCondition.HistoryLost), error.Message, stopping);
            }
            catch (StorageException error)
                when (error is StorageCorruptException or WrongDirectoryException { IsDamaged: true } && MayWait)
            {
                var isEmpty = error is WrongDirectoryException { IsForeign: true };
                var found = await Task.Run(() => ReplicaSalvage.Inspect(Files, Options), stopping);
                context.HadData |= !isEmpty;
                found = isEmpty ? found with { Condition = ReplicaCondition.Empty } : found;
                logger.LogCritical(
                    "Tree {Tree}: this server's replica is damaged and unavailable; other trees are not affected. As soon as a quorum of the other servers serves the tree, the replica is rebuilt from their leader. {Damage}",
                    context.Tree, error.Message);
                await WaitUntilMendedAsync(found, error.Message, stopping);
            }
            catch (DirectoryInUseException) when (Damage is not null)
            {
                // An administrator is repairing the data manually.
                turnAway();
                await Task.Delay(RetryInterval, stopping);
            }
            catch (Exception error) when (error is not StorageException and (IOException or UnauthorizedAccessException))
            {
                throw new StorageException($"the data of tree {context.Tree} in {context.Directory} cannot be used: {error.Message}", error);
            }
        }
    }

    /// <summary>Called when the core is created.</summary>
    public void OnLoaded(ReplicaSummary loaded, string? difference) => Set(
        loaded.Condition,
        loaded.Condition != ReplicaCondition.HistoryLost ? difference
        : Damage ?? "its history is lost and must be copied from a leader");

    /// <summary>Stores an exclusion or its end, so that a restart does not change it. A failure is fatal.</summary>
    public void OnRoleChanged(ZabEffect.RoleChanged change)
    {
        var (before, condition, reason) = (Condition, change.Condition, change.Reason);
        if (condition == ReplicaCondition.Diverged)
        {
            DamagedReplicaQuarantine.MarkDiverged(context.Directory);
        }
        else if (condition == ReplicaCondition.Foreign || before == ReplicaCondition.Foreign)
        {
            OriginFiles.WriteRivals(Files, context.Directory, change.Rivals);
        }
        else if (context.IsRoot && change.Phase == ZabPhase.Broadcast)
        {
            context.Ensemble.Loss.OnServing();
        }

        var isLost = condition == ReplicaCondition.HistoryLost;
        Set(condition, change.IsExcluded ? reason : isLost ? Damage ?? reason : null);
        if (change.IsExcluded)
        {
            logger.LogCritical("Tree {Tree}: this server cannot join the others: {Reason}", context.Tree, reason);
        }
    }

    /// <summary>Returns what this server has of the tree.</summary>
    /// <param name="ofCore">The summary of the core; null while none runs.</param>
    public ReplicaSummary Summarize(ReplicaSummary? ofCore)
    {
        var state = _state;
        var summary = ofCore ?? (state.IsWaiting ? state.Files : new(context.Self, ReplicaCondition.Unknown));
        return summary with { Created = context.Created, Stamp = _stamp ^ summary.CurrentEpoch.Value };
    }

    /// <summary>Accepts an order for the present state. The next load carries out a change of files.</summary>
    public bool TryAccept(RecoveryOrder order, ReplicaSummary? ofCore)
    {
        if (order.Stamp != Summarize(ofCore).Stamp || (DiscardsRoot(order) && !context.Ensemble.Loss.AreTreesSuspended))
        {
            return false;
        }

        if (order != _logged)
        {
            logger.LogWarning(
                "Tree {Tree}: the operator orders {Step}, to continue with the data of server {Leader}",
                context.Tree,
                order.Step,
                order.Leader);
        }

        (_logged, _order) = (order, order.ChangesFiles ? order : _order);
        return true;
    }

    /// <summary>Releases the load that was passed to the constructor, if <see cref="LoadAsync"/> has not used it.</summary>
    public ValueTask DisposeAsync() => Interlocked.Exchange(ref _begun, null)?.DisposeAsync() ?? default;

    /// <summary>
    /// The other trees and the acceptor are from the same disk as a discarded root tree. The trees are suspended, and
    /// must stay stopped if the new root tree lists them too: such copies could otherwise form a quorum.
    /// </summary>
    private void DistrustOtherData()
    {
        var data = context.Options.DataDirectory;
        context.Ensemble.Loss.Discarding?.Invoke();
        var own = OriginFiles.FindId(context.Directory);
        var isBranch = OriginFiles.ReadRivals(Files, context.Directory).Any(rival => rival.History == own);
        foreach (var directory in TreeDirectories.Find(data).Select(t => TreeDirectories.Of(data, t.Name, t.Created)))
        {
            if (isBranch && OriginFiles.FindId(directory) is var id && id != HistoryId.None)
            {
                OriginFiles.WriteRivals(Files, directory, [new StoredRival(context.Self, id, Prevails: true)]);
            }
        }
    }

    private bool DiscardsRoot(RecoveryOrder? order) =>
        context.IsRoot && Condition == ReplicaCondition.Foreign && order?.Step == RecoveryStep.SetAside;

    private void Set(ReplicaCondition condition, string? problem) =>
        _state = new State(new ReplicaSummary(context.Self, condition), problem);

    /// <summary>Salvages the files if an order says so, and otherwise sets them aside.</summary>
    private bool TryChangeFiles(Epoch promised, RecoveryOrder? order)
    {
        try
        {
            if (order?.Step == RecoveryStep.Salvage)
            {
                ReplicaSalvage.Keep(Files, Options, logger, Quorum.Participants.Any(Quorum.IsWitness));
                var next = order.Declares is null ? LossEpoch.Choose(context.Clock.Now, order.Lost) : order.Lost.Next();
                RestoredReplica.Declare(context.Directory, next);
                return true;
            }

            using var held = Files.Lock(context.Directory);
            DamagedReplicaQuarantine.SetAside(Files, Options, promised, logger, isOrdered: order is not null);
            return true;
        }
        catch (StorageException error)
        {
            var level = order is null && _failure == error.Message ? LogLevel.Debug : LogLevel.Critical;
            _failure = error.Message;
            logger.Log(level, "Tree {Tree}: the replica's files cannot be set aside: {Reason}", context.Tree, _failure);
            return false;
        }
    }

    private async Task WaitUntilMendedAsync(ReplicaSummary readable, string problem, CancellationToken stopping)
    {
        var directory = context.Directory;
        var found = Directory.GetLastWriteTimeUtc(directory);
        var start = new ReplicaStart(context.Options.Replica.Zab, Environment.TickCount64);
        _state = new State(readable, problem, IsWaiting: true);
        while (true)
        {
            turnAway();
            var askedAt = Environment.TickCount64;
            var reports = await EnsembleStatusPoll.RunAsync(context, stopping);
            var files = new DamagedFiles(
                reports.Leader is null ? null : DamagedReplicaQuarantine.FindPromisedEpoch(Options),
                _order is not null
                    || (Directory.GetLastWriteTimeUtc(directory) != found && Directory.Exists(directory)));
            var step = start.Step(files, reports, askedAt);
            if (step is StartStep.Load || (step is StartStep.SetAside(var promised)
                && await Task.Run(() => TryChangeFiles(promised, order: null), stopping)))
            {
                return;
            }

            found = step is StartStep.SetAside ? Directory.GetLastWriteTimeUtc(directory) : found;
            await Task.Delay(RetryInterval, stopping);
        }
    }

    /// <param name="Files">The condition, and what is readable of files that cannot be loaded.</param>
    /// <param name="Problem">The text for the operator.</param>
    /// <param name="IsWaiting">Whether the load has failed, and waits for a leader or the operator.</param>
    private sealed record State(ReplicaSummary Files, string? Problem, bool IsWaiting = false);
}

/// <summary>A replica that was loaded from disk.</summary>
/// <param name="Storage">Its storage, open and locked.</param>
/// <param name="State">The contents of snapshot and log.</param>
/// <param name="Incarnation">The number of this start.</param>
internal sealed record LoadedReplica(ReplicaStorage Storage, ReplicaState State, long Incarnation) : IAsyncDisposable
{
    // The first channel number is the incarnation, shifted left by this many bits. An incarnation is a Unix time in ms, which needs 41 bits until 2039 and 42 until 2109;
    // ZAB allows 55 bits for the first channel number.
    private const int ChannelBits = 13;

    /// <summary>Writes pending data to disk on the calling thread.</summary>
    public Action Write { get; } = Storage.WriteOnCallingThread;

    /// <summary>Loads snapshot and log. Takes as long as the disk needs.</summary>
    public static async Task<LoadedReplica> LoadAsync(TreeLoadContext tree, IStorageListener listener)
    {
        var state = new ReplicaState();
        var begun = Environment.TickCount64;
        var logger = tree.Loggers.CreateLogger<ReplicaStorage>();
        var storage = ReplicaStorage.Open(StorageOf(tree), new ReplicaRecoveryTarget(state), listener, logger);
        try
        {
            var incarnation = IncarnationFile.Next(tree.Directory, DateTimeOffset.UtcNow.ToUnixTimeMilliseconds());
            logger.LogInformation(
                "Tree {Tree} is loaded up to {LastLogged} in {Milliseconds} ms", tree.Tree, storage.Recovered.LastLogged, Environment.TickCount64 - begun);
            return new LoadedReplica(storage, state, incarnation);
        }
        catch
        {
            await storage.DisposeAsync();
            throw;
        }
    }

    /// <summary>The storage options of a tree.</summary>
    public static StorageOptions StorageOf(TreeLoadContext tree) =>
        (tree.Options.Storage ?? new StorageOptions { Directory = "", ClusterId = "", Server = tree.Self }) with
        {
            Directory = tree.Directory,
            ClusterId = tree.Options.ClusterId,
            Server = tree.Self,
            Tree = tree.Tree,
            IsNew = tree.IsNew,
            JoinedLater = tree.JoinedLater,
            HadData = tree.HadData,

            // Only the leader can refuse a transaction. A log that refuses one ends its server.
            MaxTxnBytes = LogFormat.MaxPayload,
        };

    /// <summary>Creates the core, which has taken no step yet. Call it once, after subscribing to changes of the ensemble.</summary>
    public ReplicaCore MakeCore(TreeLoadContext tree) => new(
        tree.Self,
        tree.Ensemble.Quorum,
        OptionsOf(tree),
        Storage.Recovered,
        State,
        Incarnation << ChannelBits,
        unchecked((int)Incarnation));

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => Storage.DisposeAsync();

    // Only the root tree has reconfigurations of its own. Other trees publish those of the root tree.
    private static ReplicaOptions OptionsOf(TreeLoadContext tree)
    {
        var largest = tree.Ensemble.Quorum.Members.Count == 1 ? LogFormat.MaxPayload : ZabEnvelopeCodec.MaxTxnPayload;
        var options = tree.Options.Replica with
        {
            FollowsZooKeeper = tree is TreeContext { OutsideLeader.IsActive: true },
            MaxTxnBytes = Math.Min(tree.Options.Replica.MaxTxnBytes, largest),
        };
        var newId = HistoryId.From(RandomNumberGenerator.GetBytes(sizeof(long)));
        options = ShippedOptions.For(options, tree.Tree, newId);
        return tree.Ensemble.Text.IsEmpty ? options : options with { Membership = Encoding.UTF8.GetBytes(MembershipListFormat.Format(tree.Ensemble.List.Servers)) };
    }
}

/// <summary>A replica that is being loaded from disk. The caller that takes the result must dispose of its storage. If the result is never taken, dispose of this object instead.</summary>
internal sealed class ReplicaLoadTask : IAsyncDisposable
{
    /// <summary>Starts to load.</summary>
    public ReplicaLoadTask(TreeLoadContext tree)
    {
        Directory = tree.Directory;

        // Not on a thread of the pool: loading may take long, and the pool starts with few threads.
        Result = Task.Factory.StartNew(
            () => LoadedReplica.LoadAsync(tree, Listener), CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default).Unwrap();
    }

    /// <summary>The directory of its data.</summary>
    public string Directory { get; }

    /// <summary>Receives the notifications of the storage.</summary>
    public StorageListener Listener { get; } = new();

    /// <summary>The loaded replica.</summary>
    public Task<LoadedReplica> Result { get; }

    /// <summary>Releases the data as soon as it is loaded. If loading fails, the reason no longer matters.</summary>
    public async ValueTask DisposeAsync() => await Result.ContinueWith(
        static loading => loading.IsCompletedSuccessfully ? loading.Result.DisposeAsync().AsTask() : Task.CompletedTask,
        CancellationToken.None,
        TaskContinuationOptions.None,
        TaskScheduler.Default).Unwrap();
}
