using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Server;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// Carries out the less frequent effects of a replica's core: snapshots, log reads, leadership, lists and reports. The <see cref="ReplicaEventLoop"/> carries out the frequent ones itself, and calls this class
/// only in its own rounds, never inline. Long operations run concurrently with the loop, and their results return as inputs. Each generation of the replica (one load from disk) has its own instance.
/// </summary>
/// <param name="context">The tree.</param>
/// <param name="core">The core.</param>
/// <param name="storage">The replica's storage.</param>
/// <param name="generation">The number of the generation.</param>
/// <param name="queue">Receives the results of concurrent operations.</param>
/// <param name="clients">The client connections.</param>
/// <param name="roles">Passes results to the hosts of atomic commit.</param>
/// <param name="standby">Receives answers about the pair of active and standby ensembles.</param>
/// <param name="leadership">Is notified of the replica's role.</param>
/// <param name="replicaMetrics">The replica's metrics.</param>
/// <param name="treesListed">See <see cref="ReplicaHost"/>.</param>
/// <param name="logger">The logger.</param>
internal sealed class ReplicaEffectExecutor(
    TreeContext context,
    ReplicaCore core,
    ReplicaStorage storage,
    int generation,
    InputQueue<object> queue,
    ClientConnections clients,
    TransactionLogClient roles,
    StandbyCalls standby,
    LeadershipCoordinator leadership,
    ReplicaMetrics replicaMetrics,
    Action<TreeListing> treesListed,
    ILogger logger)
{
    /// <summary>Milliseconds between two log lines about refused reads.</summary>
    private const int RefusalInterval = 10_000;

    private readonly SnapshotChunkWriter _snapshot = new(
        storage,
        isAbandoned => queue.Add(new ReplicaEvent.GenerationInput(new ReplicaInput.ContinueSnapshot { IsAbandoned = isAbandoned }, generation)),
        error => queue.Add(new ReplicaEvent.BackgroundFailure(error, generation)),
        () => context.Capacity.IsDiskShort,
        TimeProvider.System);

    private readonly ILogger _audit = context.Loggers.CreateLogger(ReplicaHost.AuditCategory);
    private ReplicaEffect.TreesListed? _trees;
    private bool _mustReportTrees;
    private long _nextRefusal;
    private IDisposable? _keptLog;
    private string? _loggedWait;
    private Task _witnessQuery = Task.CompletedTask;

    /// <summary>Whether this server leads, or is about to.</summary>
    public bool Leads { get; private set; }

    /// <summary>Why the replica must be loaded from disk again; null if it need not be.</summary>
    public string? RestartReason { get; set; }

    /// <summary>Carries out one effect.</summary>
    public void Execute(Effect effect)
    {
        switch (effect)
        {
            case ZabEffect.BeginSnapshotInstall begin:
                context.Standby.ChangeMark(
                    m => m.OnStateReceived(context.Tree, core.Status.Standby, MonotonicClock.Milliseconds));
                storage.Execute(begin);
                break;
            case ReplicaEffect.CopyJudged(var mayBeNewer):
                context.Standby.ChangeMark(m => m.OnJudged(context.Tree, mayBeNewer, MonotonicClock.Milliseconds));
                break;
            case ReplicaEffect.TreeOvertook overtook:
                context.Standby.ChangeMark(m => m.OnOvertaken(overtook.At));
                break;
            case ZabEffect.TruncateLog or ZabEffect.WriteAcceptedEpoch or ZabEffect.WriteCurrentEpoch
                or ZabEffect.WriteHistoryId or ZabEffect.WriteLoss
                or ZabEffect.SnapshotInstallChunk or ZabEffect.CommitSnapshotInstall or ZabEffect.AbandonSnapshotInstall:
                storage.Execute((ZabEffect)effect);
                break;
            case ZabEffect.ReadLog read:
                _ = ReadAsync(async () => new ReplicaInput.Zab(new ZabInput.LogRead(read.RequestId, await storage.ReadLogAsync(read.After, read.UpTo, read.MaxBytes))));
                break;
            case ReplicaEffect.ReadHistory history:
                _ = ReadAsync(async () => new ReplicaInput.HistoryRead(await Task.Run(() => NodeHistoryReader.SearchLogAsync(storage, history.Query))));
                break;
            case ZabEffect.VotersAwaited voters:
                OnVotersAwaited(voters);
                break;
            case ZabEffect.Restart restart:
                RestartReason = restart.Reason;
                break;
            case ZabEffect.PeerProtocolViolation fault:
                GrainKeeperMetrics.PeerAtFault(context.Tree);
                logger.LogError(
                    "Tree {Tree}: closed the channel to server {Peer}, which is at fault: {Problem}. Run the same version on every server",
                    context.Tree,
                    fault.Peer,
                    fault.Problem);
                break;
            case ZabEffect.RoleChanged change:
                Become(change);
                break;
            case ReplicaEffect.Authenticate asked:
                clients.Authenticate(asked);
                break;
            case ReplicaEffect.SnapshotChunk chunk:
                _snapshot.Write(chunk);
                break;
            case ReplicaEffect.Reconfigured reconfigured:
                logger.LogInformation("Tree {Tree}: configuration {Version} is in force:\n{Servers}", context.Tree, reconfigured.Membership.Quorum.Version, Encoding.UTF8.GetString(reconfigured.Membership.Text.Span));
                context.Ensemble.Learn(reconfigured.Membership);
                break;
            case ReplicaEffect.ReconfigurationRefused refused:
                logger.LogWarning("The server list is not changed: {Reason}", refused.Reason);
                break;
            case ReplicaEffect.DescribeLedTrees(var asker, var number):
                _ = ReadAsync(async () => new ReplicaInput.LedTreesDescribed(asker, number, await context.LedTrees()));
                break;
            case ReplicaEffect.TreeHashed(var zxid, var hash):
                context.OutsideLeader?.Verify(zxid, hash);
                break;
            case ReplicaEffect.Audited audited:
                _audit.LogInformation("{Entry}", audited.Entry);
                break;
            case ReplicaEffect.SoftQuotaExceeded exceeded:
                // ZooKeeper's wording, so that searches in logs find it.
                logger.LogWarning(
                    "Tree {Tree}: Quota exceeded: {Path} [current {Kind}={Used}, soft{Limited}Limit={Limit}]. Nothing was refused; raise the limit (setquota) or delete nodes",
                    context.Tree,
                    exceeded.Path,
                    exceeded.IsBytes ? "bytes" : "count",
                    exceeded.Used,
                    exceeded.IsBytes ? "Byte" : "Count",
                    exceeded.Limit);
                break;
            case ReplicaEffect.ReadRefused refused:
                LogRefusal(refused);
                break;
            case ReplicaEffect.TransactionLogNotification transactionLogNotification:
                roles.HandleEvent(transactionLogNotification.Event);
                break;
            case ReplicaEffect.AskRemote asked:
                _ = context.Standby.AskAsync(context, asked, answer => queue.Add(answer), logger);
                break;
            case ReplicaEffect.AnswerRemote answer:
                standby.OnAnswered(answer);
                break;
            case ReplicaEffect.StandbyCommandCompleted completed:
                standby.OnCompleted(completed);
                break;
            case ReplicaEffect.AwaitTransactions awaited:
                _ = ReadAsync(async () => new ReplicaInput.TransactionsReached(awaited.Ticket, await context.Standby.AwaitAsync(context.Tree, awaited, logger)));
                break;
            case ReplicaEffect.KeepLog keep:
                var kept = _keptLog;
                _keptLog = keep.After is { } after ? storage.LeaseLog(after) : null;
                kept?.Dispose();
                break;
            case ReplicaEffect.SaveAlone save:
                _ = ReadAsync(() => SaveAloneAsync(save));
                break;
            case ReplicaEffect.StandbyChanged changed:
                var before = context.Standby.State;
                if (before.Record != changed.State.Record || before.Generation != changed.State.Generation || before.ServesUntil > 0 != changed.State.ServesUntil > 0)
                {
                    logger.LogInformation(
                        "The pair of ensembles: {Record}, {Permission}", changed.State.Record?.ToString() ?? "none", changed.State.Record is null || changed.State.ServesUntil > 0 ? "this server may serve clients" : "this server serves no clients");
                }

                context.Standby.Set(changed.State);
                break;
            case ReplicaEffect.TreesListed listed:
                _trees = listed;
                context.Standby.ListedTrees = listed.Trees;
                treesListed(TreeListing.Of(listed, core, storage.Recovered));
                break;
            default:
                throw new InvariantViolationException($"unknown effect {effect.GetType().Name} of a replica");
        }
    }

    /// <summary>
    /// Called when all effects of a step have been carried out. The committed list of trees is passed on only now, because the last effects of the
    /// step may still add trees to a replica that is being rebuilt. With an incomplete list, the data of the missing trees would be moved away.
    /// </summary>
    public void EndStep()
    {
        if (_mustReportTrees)
        {
            _mustReportTrees = false;
            if (_trees is not null)
            {
                treesListed(TreeListing.Of(_trees, core, storage.Recovered));
            }
        }
    }

    private void OnVotersAwaited(ZabEffect.VotersAwaited awaited)
    {
        if (awaited.Reason != _loggedWait)
        {
            _loggedWait = awaited.Reason;
            logger.LogWarning("Tree {Tree} has no leader yet: {Reason}", context.Tree, awaited.Reason);
        }

        if (awaited.Witness is { } witness && _witnessQuery.IsCompleted)
        {
            _witnessQuery = AskWitnessAsync(witness, awaited.Epoch);
        }
    }

    private async Task AskWitnessAsync(ServerId witness, Epoch epoch)
    {
        if (await EnsembleStatusPoll.HasLostHistoryAsync(context, witness))
        {
            var answer = new ReplicaInput.Zab(new ZabInput.WitnessIsEmpty(witness, epoch));
            queue.Add(new ReplicaEvent.GenerationInput(answer, generation));
        }
    }

    private void LogRefusal(ReplicaEffect.ReadRefused refused)
    {
        var now = Environment.TickCount64;
        if (now >= _nextRefusal)
        {
            _nextRefusal = now + RefusalInterval;
            logger.LogWarning(
                "Tree {Tree}: a read of session 0x{Session:x} was refused: {Reason}. Read fewer nodes at once. If it is ClickHouse's, add memory or raise clientMemory: a reply to ClickHouse may have a quarter of it, up to 128 MiB",
                context.Tree,
                refused.Session,
                refused.Reason);
        }
    }

    private async Task<ReplicaInput> SaveAloneAsync(ReplicaEffect.SaveAlone save)
    {
        try
        {
            var (path, wasPurged) = await AloneFile.WriteAsync(storage, context.Options.DataDirectory, context.Tree, save.After, save.UpTo, CopyStateAsync);
            logger.LogWarning(
                "Tree {Tree}: the other ensemble has replaced this one and lacks its transactions after {After}. They are in {Path}{Missing}",
                context.Tree,
                save.After,
                path,
                wasPurged ? ", which begins with nodes of operation \"state\": the log no longer has the transactions that have changed them" : string.Empty);
            return new ReplicaInput.AloneSaved(save.Ticket);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            var problem = $"the transactions that the other ensemble lacks cannot be saved, so copying has not started: {e.Message}";
            logger.LogError("Tree {Tree}: {Problem}", context.Tree, problem);
            return new ReplicaInput.AloneSaved(save.Ticket, problem);
        }
    }

    private async Task<ReplicaState?> CopyStateAsync() =>
        context.Standby.Find(context.Tree) is { } replica ? await ReplicaStateCopier.CopyAsync(replica, CancellationToken.None, needsClients: false) : null;

    /// <summary>Reads from disk and queues the result as an input.</summary>
    private async Task ReadAsync(Func<Task<ReplicaInput>> read)
    {
        try
        {
            queue.Add(new ReplicaEvent.GenerationInput(await read(), generation));
        }
        catch (Exception error)
        {
            queue.Add(new ReplicaEvent.BackgroundFailure(error, generation));
        }
    }

    private void Become(ZabEffect.RoleChanged change)
    {
        Leads = change.Role == ReplicaRole.Leading;
        replicaMetrics.Invalidate();
        var isOutside = change.Leader is { } leader && leader == context.OutsideLeader?.Id;
        leadership.UpdateLeader(isOutside ? change with { Leader = null } : change);
        logger.LogInformation(
            "Tree {Tree}: server {Self} is {Role} in {Phase}, leader {Leader}, epoch {Epoch}, last zxid {LastLogged}: {Reason}",
            context.Tree,
            context.Self,
            change.Role,
            change.Phase,
            isOutside ? "ZooKeeper" : change.Leader?.ToString(),
            change.CurrentEpoch,
            change.LastLogged,
            context.OutsideLeader is { } outside ? change.Reason.Replace($"server {outside.Id}", "ZooKeeper's leader", StringComparison.Ordinal) : change.Reason);
        _mustReportTrees |= change.Condition == ReplicaCondition.Foreign;
        if (change.Phase == ZabPhase.Broadcast && !isOutside)
        {
            roles.OnLeaderAvailable();
            _mustReportTrees = true;
            _loggedWait = null;
        }

        leadership.HandleInput(new QuorumPeerInput.RoleChanged(change, core.Status.IsHistoryLost));
    }
}
