using System.Net;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Server;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// The interface of one tree's replica to the rest of the server. Unless stated otherwise, its members can be called from any thread, and queue their requests for the <see cref="ReplicaEventLoop"/>.
/// </summary>
internal sealed class ReplicaHost : IAsyncDisposable
{
    /// <summary>The log category of the audit log.</summary>
    public const string AuditCategory = "GrainKeeper.Audit";

    private readonly TreeContext _context;
    private readonly ReplicaEventLoop _loop;
    private readonly (int Requests, long Bytes) _maxQueued;

    /// <param name="context">The tree.</param>
    /// <param name="election">Elects the leader.</param>
    /// <param name="treesListed">Receives the list of trees, which only the root tree's replica has.</param>
    /// <param name="loading">A load from disk that is already in progress, and that the replica uses when it starts; null to begin loading only then.</param>
    public ReplicaHost(TreeContext context, IReplicaElection election, Action<TreeListing> treesListed, ReplicaLoadTask? loading)
    {
        var logger = context.Loggers.CreateLogger<ReplicaHost>();
        _context = context;
        _maxQueued = context.Options.Replica.QueuedPerConnection;
        Journal = new ClientJournal(context, this, logger);
        _loop = new ReplicaEventLoop(context, election, treesListed, loading, logger)
        {
            Journal = Journal,
            Audit = context.Options.Replica.Audit ? new(Journal, context.Loggers.CreateLogger(AuditCategory)) : null,
        };
        History = new NodeHistoryReader(this, logger);
        if (context.IsRoot)
        {
            context.Ensemble.Loss.Attach(report => _loop.Post(new ReplicaInput.Zab(report)));
        }
    }

    /// <summary>The tree's name.</summary>
    public string Tree => _context.Tree;

    /// <summary>Access to the tree's log for atomic commit.</summary>
    public TransactionLogClient TransactionLogClient => _loop.TransactionLogClient;

    /// <summary>Commands and queries about the pair of active and standby ensembles.</summary>
    public StandbyCalls Standby => _loop.Standby;

    /// <summary>The clients of present and past sessions.</summary>
    public ClientJournal Journal { get; }

    /// <summary>The history of nodes.</summary>
    public NodeHistoryReader History { get; }

    /// <summary>The replica's counters since the process started.</summary>
    public ReplicaCounters Counters => _loop.Counters;

    /// <summary>The incarnation number of this start of the replica; 0 while loading.</summary>
    public long Incarnation => _loop.Loaded?.Incarnation ?? 0;

    /// <summary>The replica's storage; null while loading.</summary>
    public ReplicaStorage? Storage => _loop.Loaded?.Storage;

    /// <summary>The status of the core; null while loading. On the activation's scheduler only.</summary>
    public ReplicaStatus? Status => _loop.Status;

    /// <summary>The approximate number of requests in progress.</summary>
    public long Outstanding => _loop.Metrics.Outstanding;

    /// <summary>A sample of the core's status that is about a second old at most; null while loading.</summary>
    public TreeSample? Latest => _loop.Metrics.Latest;

    /// <summary>The leader that this server follows, or this server itself if it leads; null while no leader is established.</summary>
    public ServerId? Leader => _loop.Leader;

    /// <summary>The problem with the replica's data; null if the data is intact.</summary>
    public string? Damage => _loop.Damage;

    /// <inheritdoc cref="ReplicaLoader.Condition"/>
    public ReplicaCondition Condition => _loop.Condition;

    /// <inheritdoc cref="ReplicaEventLoop.Summary"/>
    public ReplicaSummary Summary => _loop.Summary;

    /// <summary>The time in ms for which the present disk write has not finished; 0 without one.</summary>
    public long UnfinishedWriteTime => _loop.Loaded?.Storage.UnfinishedWriteTime ?? 0;

    /// <summary>Whether all messages to peers were sent.</summary>
    public bool LinksIdle => _loop.Peers?.IsIdle ?? true;

    /// <summary>Starts the replica on the caller's scheduler; later calls do nothing.</summary>
    public void Start() => _loop.Start();

    /// <summary>Stops the replica and releases its files.</summary>
    public async ValueTask DisposeAsync()
    {
        await _loop.DisposeAsync();
        await (_loop.Audit?.DisposeAsync() ?? ValueTask.CompletedTask);
        await Journal.DisposeAsync();
    }

    /// <summary>Receives a peer's batch. On the activation's scheduler only.</summary>
    public PeerBatchAck Deliver(PeerBatch batch) =>
        _loop.Peers?.GrainCalls?.Deliver(batch) ?? new PeerBatchAck(PeerBatchOutcome.NotReady, 0, "the tree is being loaded");

    /// <summary>Reports the result of an election.</summary>
    public void ReportElection(QuorumPeerInput result) => _loop.Post(new ReplicaEvent.LeadershipInput(result));

    /// <summary>This server.</summary>
    public ServerId Self => _context.Self;

    /// <summary>Whether this server has only the end of the log.</summary>
    public bool IsWitness => _context.Options.IsWitness;

    /// <summary>Passes on a message of a leader outside of this ensemble.</summary>
    public void DeliverFromOutside(ServerId leader, ZabEnvelope envelope) => _loop.Post(new ReplicaInput.Zab(new ZabInput.MessageReceived(leader, envelope)));

    /// <summary>Reports that the replica no longer follows a leader outside of this ensemble. It then takes part in elections.</summary>
    public void StopFollowingZooKeeper() => _loop.Post(new ReplicaInput.StandbyEnded());

    /// <summary>Opens a client connection. Callers within the server can pass credentials that are already verified. Returns null while the replica is not loaded.</summary>
    public IReplicaConnection? Open(
        IPAddress address,
        string? certificate,
        IConnectionSink sink,
        int keptResults = 0,
        Credentials? caller = null,
        ClientName? name = null)
    {
        if (!_loop.IsServing)
        {
            return null;
        }

        var connection = new ReplicaConnection(
            _loop, ConnectionIdGenerator.Next(), address, certificate, keptResults, sink, _context.Memory.Large,
            _maxQueued)
        {
            VerifiedCredentials = caller,
            Name = name ?? ClientName.None,
        };
        return _loop.Post(new ReplicaEvent.ClientConnected(connection)) ? connection : null;
    }

    /// <summary>Notifies the replica that the state of the pair of ensembles has changed on this server.</summary>
    public void RootStandbyChanged() => _loop.Post(new ReplicaEvent.RootStandbyChanged());

    /// <summary>Carries out an order of the operator, unless the replica has changed since its report.</summary>
    public void Recover(RecoveryOrder order) => _loop.Post(new ReplicaEvent.RecoveryOrdered(order));

    /// <summary>See <see cref="EpochAlignment"/>.</summary>
    public void AlignEpoch(Epoch highest)
    {
        if (EpochAlignment.Check(Latest?.Status, highest) is { } input)
        {
            _loop.Post(input);
        }
    }

    /// <summary>Starts a snapshot unless one is in progress.</summary>
    public void BeginSnapshot() => _loop.Post(new ReplicaInput.BeginSnapshot());

    /// <summary>Ends a session as if its client had been silent for too long, if this server leads.</summary>
    public void Expire(long session) => _loop.Post(new ReplicaInput.ExpireSession(session));

    /// <summary>See <see cref="ReplicaInput.RevokeSession"/>.</summary>
    public void Revoke(long id, bool needsLeader) => _loop.Post(new ReplicaInput.RevokeSession(id, needsLeader));

    /// <summary>Deletes the nodes that have expired, if this server leads.</summary>
    public void CollectNodes() => _loop.Post(new ReplicaInput.CollectNodes());

    /// <summary>Transfers the leadership to another server, if this one leads.</summary>
    public void TransferLeadership(ServerId successor) => _loop.Post(new ReplicaEvent.LeadershipInput(new QuorumPeerInput.TransferLeadership(successor)));

    /// <summary>Pauses clients' writes for at most a second, if this server leads.</summary>
    public void PauseWrites(long pause) => _loop.Post(new ReplicaInput.PauseWrites(pause));

    /// <summary>Ends a pause.</summary>
    public void ResumeWrites(long pause) => _loop.Post(new ReplicaInput.ResumeWrites(pause));

    /// <summary>
    /// Prepares the end of a leadership: new writes wait until earlier ones are committed and prepared transactions are completed. Completes at once if this server does not lead.
    /// </summary>
    /// <param name="timeout">The maximum duration in milliseconds.</param>
    public async Task DrainAsync(int timeout)
    {
        var pause = Random.Shared.NextInt64(1, long.MaxValue);
        PauseWrites(pause);
        for (var until = Environment.TickCount64 + timeout; Environment.TickCount64 < until; await Task.Delay(1))
        {
            if (await InspectAsync(core => core.GetPausedTree(pause, [])) is not { } tree || (tree.IsSettled && tree.Transactions.Count == 0))
            {
                return;
            }
        }
    }

    /// <summary>Prepares a shutdown: accepts no further requests, and answers those that it has accepted.</summary>
    /// <param name="timeout">The maximum duration in milliseconds.</param>
    public async Task DrainClientsAsync(int timeout)
    {
        _loop.Post(new ReplicaInput.DrainClients());
        var until = Environment.TickCount64 + timeout;
        while (await InspectAsync(static core => core.HasPendingRequests ? core : null) is not null
            && Environment.TickCount64 < until)
        {
            await Task.Delay(1);
        }
    }

    /// <summary>Shuts down the core: a leader notifies its followers. Completes when the core has produced its last messages.</summary>
    public Task ShutDownAsync()
    {
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        return _loop.Post(new ReplicaEvent.ShutdownRequested(done)) ? Task.WhenAny(done.Task, _loop.Completion) : Task.CompletedTask;
    }

    /// <summary>Returns status and lists; null if the replica has ended or is damaged.</summary>
    public Task<ReplicaView?> InspectAsync(ReplicaReportParts parts, int limit) => InspectAsync(core => new ReplicaView(core.Status, core.Report(parts, limit)));

    /// <summary>Reads from the core between two steps. Clients wait during the call.</summary>
    /// <returns>The result of the function; null if the replica has ended or is damaged.</returns>
    public async Task<T?> InspectAsync<T>(Func<ReplicaCore, T?> look)
        where T : class
    {
        if (Damage is not null)
        {
            return null;
        }

        var answer = new TaskCompletionSource<T?>(TaskCreationOptions.RunContinuationsAsynchronously);
        if (!_loop.Post(new ReplicaEvent.InspectionRequested(Answer)))
        {
            return null;
        }

        await Task.WhenAny(answer.Task, _loop.Completion);
        return answer.Task.IsCompleted ? await answer.Task : null;

        void Answer(ReplicaCore? core)
        {
            try
            {
                answer.TrySetResult(core is null ? null : look(core));
            }
            catch (Exception error) when (error is not InvariantViolationException)
            {
                // The function only reads from the core, so its failure has changed nothing, and the replica continues.
                answer.TrySetException(error);
            }
        }
    }
}
