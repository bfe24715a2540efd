using GrainKeeper.Common;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Server;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.TestClusters;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// The event loop of one tree's replica. It loads the replica's core from disk, passes it one input at a time, and carries out the effects that the core returns. It contains no rule of the protocol: those are
/// in <see cref="ReplicaCore"/>.
/// </summary>
/// <remarks>
/// <para>
/// <b>Threads.</b> Inputs come from peers, clients, the disk, the election and the clock. The loop handles them in rounds, each of which is one turn on the scheduler of the tree's grain. While the loop sleeps,
/// the thread that delivers a small input calls the core itself (an inline step), because waking the loop costs more than most steps.
/// </para>
/// <para>
/// <b>Ownership.</b> The core, the client connections and all other state of the replica belong to one thread at a time: the loop, or the thread that runs inline in its place. Members that are safe on any thread
/// are marked "From any thread".
/// </para>
/// <para>
/// <b>Order of effects.</b> A step appends to the log, and buffers peer messages and client replies, in the order of the core's effects. The loop sends the messages and then the replies, no later than
/// the end of the round. An inline step carries out only appends, messages, replies and effects that control a connection. At the first effect of another kind, or after <see cref="MaxUnsentReplies"/>
/// replies, it defers all remaining effects. The loop carries them out at the start of its next round
/// (<see cref="ReplicaEffectExecutor"/>).
/// </para>
/// <para>
/// <b>Generations.</b> When the core requests a restart, the loop closes the replica with all its connections, and loads it from disk again. Each load begins a new generation, and inputs for an earlier one no
/// longer reach the core.
/// </para>
/// </remarks>
internal sealed class ReplicaEventLoop : CoreEventLoop<object>, IDeferredOutput
{
    /// <summary>Limits the bytes that are handled inline at a time, because the same thread must also deliver the messages of other trees.</summary>
    private const int MaxInlineBytes = 64 * 1024;

    /// <summary>
    /// The maximum number of replies that a step buffers before it sends them. So the first of thousands of watchers receives its event while later events are still being buffered.
    /// Also, a client's data is still in the processor's caches when its reply is sent.
    /// </summary>
    private const int MaxUnsentReplies = 64;

    private readonly TreeContext _context;
    private readonly Action<TreeListing> _treesListed;
    private readonly ILogger _logger;
    private readonly InputBudget _peerBudget;
    private readonly EnsembleChangeNotifier _ensemble;
    private readonly ReplicaLoader _loader;
    private readonly LeadershipCoordinator _leadership;
    private readonly ReplicaWarnings _warnings;
    private readonly List<object> _inlineInputs = [];
    private readonly List<Effect> _stepEffects = [];
    private readonly List<Effect> _deferredEffects = [];

    // The resources of the current generation: null until it is loaded, and never null while the loop sleeps.
    private LoadedReplica? _loaded;
    private StorageListener? _storageListener;
    private ReplicaCore? _core;
    private ReplicaPeers? _peers;
    private ReplicaEffectExecutor? _effects;
    private PeerSurveyor? _surveyor;
    private volatile int _generation;
    private volatile bool _serving;

    /// <summary>See <see cref="ReplicaHost"/>.</summary>
    public ReplicaEventLoop(TreeContext context, IReplicaElection election, Action<TreeListing> treesListed, ReplicaLoadTask? loading, ILogger logger)
    {
        _context = context;
        _ensemble = new EnsembleChangeNotifier(context, Queue);
        _treesListed = treesListed;
        _logger = logger;
        _warnings = new ReplicaWarnings(context, logger);
        _peerBudget = new InputBudget(context.Options.MaxQueuedPeerBytes);
        _loader = new ReplicaLoader(context, loading, RejectQueued, logger);
        _leadership = new LeadershipCoordinator(context, election, _loader, Queue, zabInput => Step(new ReplicaInput.Zab(zabInput)), logger, Stopping);
        Standby = new StandbyCalls(Queue.Add);
        Clients = new ClientConnections(context.Options, context.Memory, Queue, logger);
        Metrics = new ReplicaMetrics(context.Tree, context.Memory, new DataCapacity.Tree(context.Capacity, context.Memory, context.Self, () => context.Ensemble.Quorum, Post));
        TransactionLogClient = new TransactionLogClient(
            context.Tree, request => Queue.Add(new ReplicaEvent.LogRequestReceived(request, _generation)), host => Queue.Add(new ReplicaEvent.ListenerAdded(host)), logger);
    }

    /// <summary>Receives the names and identities of clients.</summary>
    public ClientJournal? Journal { get; init; }

    /// <summary>Receives repeated audit entries; null without an audit log.</summary>
    public AuditRepeater? Audit { get; init; }

    /// <summary>The client connections.</summary>
    public ClientConnections Clients { get; }

    /// <summary>Access to the tree's log for atomic commit.</summary>
    public TransactionLogClient TransactionLogClient { get; }

    /// <summary>Commands and queries about the pair of active and standby ensembles.</summary>
    public StandbyCalls Standby { get; }

    /// <summary>The replica's counters since the process started.</summary>
    public ReplicaCounters Counters { get; } = new();

    /// <summary>The replica's metrics.</summary>
    public ReplicaMetrics Metrics { get; }

    /// <summary>Whether clients may connect. From any thread.</summary>
    public bool IsServing => _serving;

    /// <summary>See <see cref="LeadershipCoordinator.Leader"/>.</summary>
    public ServerId? Leader => _leadership.Leader;

    /// <summary>See <see cref="ReplicaLoader.Damage"/>.</summary>
    public string? Damage => _loader.Damage;

    /// <inheritdoc cref="ReplicaLoader.Condition"/>
    public ReplicaCondition Condition => _loader.Condition;

    /// <summary>What this server has of the tree. On the activation's scheduler only.</summary>
    public ReplicaSummary Summary => _loader.Summarize(ReadBetweenRounds(() => _core?.Summary));

    /// <summary>The loaded replica; null while loading.</summary>
    public LoadedReplica? Loaded => _loaded;

    /// <summary>The connections to peers; null while loading.</summary>
    public ReplicaPeers? Peers => _peers;

    /// <summary>The status of the core; null while loading. On the activation's scheduler only.</summary>
    public ReplicaStatus? Status => ReadBetweenRounds(() => _core?.Status);

    protected override long? NextDeadline => _core?.NextDeadline;

    /// <summary>Queues an input that the server itself has produced: an input of the core, or a <see cref="ReplicaEvent"/>. From any thread.</summary>
    /// <returns>False when the replica has ended.</returns>
    public bool Post(object input) => Queue.Add(input);

    /// <summary>Handles a client's frames inline if this server can answer all of them alone. From any thread.</summary>
    /// <returns>False when the frames must be queued.</returns>
    public bool TryHandleInline(ReplicaConnection connection, IReadOnlyList<ReadOnlyMemory<byte>> frames) =>
        LocalRequestClassifier.All(frames) && TryRunInline((Loop: this, connection.Id, frames), static request => request.Loop.TryStepInline(request.Id, request.frames));

    void IDeferredOutput.Flush()
    {
        var isSent = TryRunInline(this, static loop =>
        {
            loop.Flush();
            return true;
        });
        if (!isSent)
        {
            // The loop is awake, and sends the output at the end of a round. Request one more round, because the current round may already have sent its output.
            Wake();
        }
    }

    protected override async ValueTask OpenAsync()
    {
        var generation = ++_generation;
        (_loaded, _storageListener) = await _loader.LoadAsync(l => l.Connect(OnStorageProgress, error => Queue.Add(new ReplicaEvent.BackgroundFailure(error, generation))), Stopping);
        _core = _loaded.MakeCore(_context);
        Metrics.Reset();
        var received = new StreamHandler(this, generation);
        _peers = new ReplicaPeers(_context.Transport, _context.Tree, _context.Created, received, new GrainCallTransport(_context, _loaded.Incarnation, received, _logger));
        _effects = new ReplicaEffectExecutor(_context, _core, _loaded.Storage, generation, Queue, Clients, TransactionLogClient, Standby, _leadership, Metrics, _treesListed, _logger);
        _surveyor = new PeerSurveyor(_context, _core, Queue, Step);
        _loader.OnLoaded(_core.Summary, _core.Status.StateDifference);
        _ensemble.Begin();
        _leadership.HandleInput(new QuorumPeerInput.Loaded(_loaded.Storage.Recovered.LastLogged, _loaded.Storage.Recovered.CurrentEpoch, _core.Status.IsHistoryLost));
        if (_context.IsRoot && _context.Standby.State.IsRestoring
            && _core.Summary is { Loss.Stage: LossStage.None, Condition: not ReplicaCondition.Complete })
        {
            // The operator has discarded that history, and an empty root tree reports no state.
            _context.Standby.Set(_context.Standby.State with { IsRestoring = false });
        }

        if (_context.Standby.State.IsNeededAfterLoad(_context.IsRoot))
        {
            // Pass the standby state to the core first, because the tree must not serve clients while another ensemble serves them.
            Step(new ReplicaInput.RootStandbyChanged(_context.Standby.State));
        }

        Step(new ReplicaInput.Tick());
        _serving = true;
    }

    protected override ValueTask BeginRoundAsync()
    {
        if (_deferredEffects.Count > 0)
        {
            foreach (var effect in _deferredEffects)
            {
                Execute(effect);
            }

            _deferredEffects.Clear();
            _effects!.EndStep();
        }

        return ReloadIfNeededAsync();
    }

    protected override bool TryProcessInline() => !DeferredWork.ShouldWakeLoop(this) && TryRunInline(this, static loop => loop.TryStepQueueInline());

    protected override ValueTask HandleAsync(object input)
    {
        switch (input)
        {
            case PeerMessageBatch or ReplicaInput.ClientFrames:
                StepReceived(input, isInline: false, MoreInputs);
                break;
            case ReplicaInput plain:
                Step(plain);
                break;
            case ReplicaEvent replicaEvent:
                HandleEvent(replicaEvent);
                break;
            default:
                throw new InvariantViolationException($"unknown input {input.GetType().Name} of a replica");
        }

        return ReloadIfNeededAsync();
    }

    protected override async ValueTask EndRoundAsync()
    {
        if (TakeStorageProgress() is { } done)
        {
            Step(done);
            await ReloadIfNeededAsync();
        }

        Flush();
        UpdateMetrics();
    }

    protected override ValueTask TickAsync()
    {
        Step(new ReplicaInput.Tick());
        return ReloadIfNeededAsync();
    }

    protected override void Discard(object input)
    {
        switch (input)
        {
            case PeerMessageBatch received:
                _peerBudget.Return(received.Bytes);
                break;
            case ReplicaInput.ClientFrames frames:
                Clients.Release(frames);
                break;
            case ReplicaEvent.ClientConnected(var connection) when connection.End():
                connection.Sink.Close("the server stops");
                break;
            case ReplicaEvent.LogRequestReceived asked:
                TransactionLogClient.Reject(asked.Request);
                break;
            default:
                break;
        }
    }

    protected override async ValueTask CloseAsync()
    {
        _serving = false;
        _leadership.End();
        var (peers, loaded) = (_peers, _loaded);
        (_core, _effects, _peers, _loaded, _storageListener) = (null, null, null, null, null);
        _surveyor = null;
        _inlineInputs.Clear();
        _stepEffects.Clear();
        _deferredEffects.Clear();
        Clients.CloseAll("the server stops");
        TransactionLogClient.Close();
        Metrics.Reset();
        if (peers is not null)
        {
            await peers.DisposeAsync();
        }

        if (loaded is not null)
        {
            await loaded.DisposeAsync();
        }
    }

    protected override async ValueTask EndedAsync()
    {
        await _loader.DisposeAsync();
        _ensemble.Dispose();
        _context.Use.Set(_context.Tree, false);
        _context.Use.SetEpoch(_context.Created, null);
    }

    protected override void Fail(Exception error) =>
        _context.Failures.Fatal($"server {_context.Self} cannot continue with tree {_context.Tree}: {error.Message}", error);

    /// <summary>Whether an inline step carries out an effect. Other effects are left to the loop.</summary>
    private static bool IsInline(Effect effect) => effect is ZabEffect.Send or ZabEffect.Append
        or ReplicaEffect.SendToClient or ReplicaEffect.PauseReading or ReplicaEffect.NotifyWhenDrained
        or ReplicaEffect.CloseConnection
            or ReplicaEffect.ClientIdentified;

    /// <summary>Whether all inputs come from peers or clients, and are small.</summary>
    private static bool CanRunInline(IReadOnlyList<object> inputs)
    {
        var bytes = 0L;
        for (var i = 0; i < inputs.Count && bytes <= MaxInlineBytes; i++)
        {
            bytes += inputs[i] switch
            {
                PeerMessageBatch received => received.Bytes,
                ReplicaInput.ClientFrames frames => ReplicaConnection.BytesOf(frames.Frames),
                _ => MaxInlineBytes + 1,
            };
        }

        return bytes <= MaxInlineBytes;
    }

    private void Step(ReplicaInput input) => Step(input, isInline: false, MoreInputs);

    /// <summary>Passes an input to the core, and carries out the effects in order.</summary>
    /// <param name="input">The input.</param>
    /// <param name="isInline">True if the thread that delivered the input runs this step while the loop sleeps; false if the loop runs it.</param>
    /// <param name="moreFollows">Whether another input follows immediately.</param>
    private void Step(ReplicaInput input, bool isInline, bool moreFollows)
    {
        // A pending confirmation of a disk write counts as a further input: the core receives it at the end of the round.
        _core!.Step(input, new Now(MonotonicClock.Milliseconds, _context.Clock.Now), _stepEffects, moreFollows || _storageListener!.HasProgress);
        var replies = 0;
        foreach (var effect in _stepEffects)
        {
            var isReply = effect is ReplicaEffect.SendToClient;
            if (isReply)
            {
                replies++;
            }

            if (isInline && (_deferredEffects.Count > 0 || replies > MaxUnsentReplies || !IsInline(effect)))
            {
                // To keep the order, everything after a deferred effect is deferred, too.
                _deferredEffects.Add(effect is ReplicaEffect.SendToClient send ? send with { Bytes = send.Bytes.ToArray() } : effect);
                continue;
            }

            Execute(effect);
            if (!isInline && isReply && replies % MaxUnsentReplies == 0)
            {
                // The step's messages to peers are already buffered, and Flush sends them before the replies.
                Flush();
            }
        }

        _stepEffects.Clear();
        if (!isInline)
        {
            _effects!.EndStep();
        }
        else if (_deferredEffects.Count > 0)
        {
            Wake();
        }
    }

    private void Execute(Effect effect)
    {
        switch (effect)
        {
            case ZabEffect.Send send when send.To == _context.OutsideLeader?.Id:
                _context.OutsideLeader.Receive(send.Envelope);
                break;
            case ZabEffect.Send send:
                _peers!.Send(send.To, send.Envelope);
                break;
            case ZabEffect.Append append:
                Append(append, _loaded!);
                break;
            case ReplicaEffect.SendToClient send:
                Clients.Send(send);
                break;
            case ReplicaEffect.PauseReading pause:
                Clients.Pause(pause);
                break;
            case ReplicaEffect.NotifyWhenDrained drained:
                Clients.NotifyWhenDrained(drained.Connection);
                break;
            case ReplicaEffect.ClientIdentified identified:
                Journal?.Add(identified.Client);
                break;
            case ReplicaEffect.AuditRepeated repeated:
                Audit?.Add(repeated.Entries);
                break;
            case ReplicaEffect.CloseConnection close:
                Clients.Close(close.Connection, close.Reason, close.Cause);
                break;
            default:
                _effects!.Execute(effect);
                break;
        }
    }

    /// <summary>Appends to the log. If the disk is fast and the calling thread is allowed to block, that thread writes the transactions itself, after it has sent its messages and replies.</summary>
    private void Append(ZabEffect.Append append, LoadedReplica loaded)
    {
        Metrics.Appended(append.Token, append.Txns.Count, _effects!.Leads);
        loaded.Storage.Execute(append, wakesWriter: !(loaded.Storage.IsFlushFast && DeferredWork.TryDefer(loaded.Write)));
    }

    /// <summary>Handles an input from a peer or a client after it has left the queue.</summary>
    private void StepReceived(object input, bool isInline, bool moreFollows)
    {
        if (input is PeerMessageBatch batch)
        {
            _peerBudget.Return(batch.Bytes);
            if (batch.Generation == _generation)
            {
                StepMessages(batch, isInline, moreFollows);
            }
        }
        else if (input is ReplicaInput.ClientFrames frames && Clients.TryTake(frames))
        {
            Step(frames, isInline, moreFollows);
        }
    }

    private void StepMessages(PeerMessageBatch batch, bool isInline, bool moreFollows)
    {
        // This method does not check whether the transport link is new. Reporting a new link as PeerLost would make the core close a channel that was just opened over it.
        // The core detects lost messages by their numbers.
        // If the core requests a restart, skip the remaining messages: they belong to a channel of the old core.
        for (var i = 0; i < batch.Messages.Count && _effects!.RestartReason is null; i++)
        {
            Step(Read(batch, i), isInline, moreFollows || i < batch.Messages.Count - 1);
        }
    }

    /// <summary>Converts a peer's message to an input of the core, counts it, and records it while message tracing is on.</summary>
    private ReplicaInput.Zab Read(PeerMessageBatch batch, int index)
    {
        var envelope = batch.Messages[index];
        Counters.Count(envelope.Message, _context.Tree);
        if (_context.Trace.IsEnabled)
        {
            var quorum = _context.Ensemble.Quorum;
            _context.Trace.Received(
                _context.Tree,
                _context.Self,
                batch.From,
                envelope.Message,
                isFromLeader: !_effects!.Leads,
                isWithObserver: !quorum.IsParticipant(batch.From) || !quorum.IsParticipant(_context.Self));
        }

        return new ReplicaInput.Zab(new ZabInput.MessageReceived(batch.From, envelope));
    }

    /// <summary>Called when a disk write has completed. Runs on the thread that performed the write.</summary>
    private void OnStorageProgress()
    {
        if (!TryRunInline(this, static loop => loop.TryStepStorageProgressInline()))
        {
            Wake();
        }
    }

    private bool TryStepInline(ConnectionId connection, IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        if (!Clients.Has(connection))
        {
            return false;
        }

        Step(new ReplicaInput.ClientFrames(connection, frames), isInline: true, moreFollows: false);
        EndInline();
        return true;
    }

    private bool TryStepQueueInline()
    {
        if (_loaded!.Storage.IsBusy || !Queue.TryTakeAll(_inlineInputs, CanRunInline))
        {
            return false;
        }

        for (var i = 0; i < _inlineInputs.Count; i++)
        {
            StepReceived(_inlineInputs[i], isInline: true, moreFollows: i < _inlineInputs.Count - 1);
        }

        _inlineInputs.Clear();
        EndInline();
        return true;
    }

    private bool TryStepStorageProgressInline()
    {
        // If more disk writes are pending, skip this step: a later step confirms all writes together.
        if (_loaded!.Storage is { HasPendingWritesOnCallingThread: true } or { IsBusy: true })
        {
            return false;
        }

        if (TakeStorageProgress() is { } done)
        {
            Step(done, isInline: true, moreFollows: false);
            EndInline();
        }

        return true;
    }

    private void EndInline()
    {
        // Replies wait until the thread has handled its other inputs, and are then sent together.
        if (!DeferredWork.TryDefer(this))
        {
            Flush();
        }

        UpdateMetrics();
    }

    /// <summary>Sends messages, and then replies.</summary>
    private void Flush()
    {
        _peers!.Flush();
        Clients.Flush();
    }

    /// <summary>Returns what has become durable since the last call; null if nothing has.</summary>
    private ReplicaInput.Zab? TakeStorageProgress()
    {
        if (!_storageListener!.TryTake(out var token))
        {
            return null;
        }

        Metrics.Persisted(token);
        return new ReplicaInput.Zab(new ZabInput.Persisted(token, _context.Options.IsWitness ? _loaded!.Storage.Oldest : default));
    }

    private void UpdateMetrics()
    {
        Metrics.Waiting(_core!.WaitingBytes);
        _loaded!.Storage.Engine.NoteCommitted(_core.LastCommitted);
        Metrics.Sample(_core, _loaded.Storage, Environment.TickCount64);
        _warnings.CheckReplicas(Metrics.Latest?.Status);
        _warnings.CheckDisk(_loaded.Storage.UnfinishedWriteTime);
        if (!_context.IsRoot)
        {
            _context.Use.Set(_context.Tree, _core.IsNeededByTransactions);
            var bound = DeletedTreeFloor.BoundOf(_core.Peer.AcceptedEpoch, _core.Peer.Phase == ZabPhase.Broadcast);
            if (bound != _context.Use.Epochs.GetValueOrDefault(_context.Created))
            {
                _context.Use.SetEpoch(_context.Created, bound);
            }
        }
    }

    private ValueTask ReloadIfNeededAsync() => _effects!.RestartReason is { } reason ? ReloadAsync(reason)
        : _loader.MustReload ? ReloadAsync("its files must be set aside")
        : ValueTask.CompletedTask;

    private async ValueTask ReloadAsync(string reason)
    {
        _logger.LogWarning("Tree {Tree}: loading from disk again: {Reason}", _context.Tree, reason);
        Counters.Reloads++;
        _leadership.HandleInput(new QuorumPeerInput.Unloaded());
        var listener = _storageListener;
        await CloseAsync();
        if (listener?.Failure is { } failure and not StorageCorruptException)
        {
            // Closing runs the last disk operations. Throw if one failed, because its BackgroundFailure event would be ignored after the reload.
            throw new ReplicaFailedException(failure.Message, failure);
        }

        await OpenAsync();
    }

    /// <summary>Rejects queued inputs while the replica's data is damaged. Only <see cref="ReplicaEvent.ListenerAdded"/> is queued again. The replica may be unavailable for days, so callers must not wait for it, and the queue must not grow.</summary>
    private void RejectQueued()
    {
        foreach (var input in Queue.Drain())
        {
            switch (input)
            {
                case ReplicaEvent.ListenerAdded:
                    Queue.Add(input);
                    break;
                case ReplicaEvent.InspectionRequested inspectionRequested:
                    inspectionRequested.Look(null);
                    break;
                case ReplicaEvent.RecoveryOrdered(var order):
                    _loader.TryAccept(order, ofCore: null);
                    break;
                case ReplicaEvent.ShutdownRequested shutdownRequested:
                    shutdownRequested.Done.TrySetResult();
                    break;
                default:
                    Discard(input);
                    break;
            }
        }
    }

    private void HandleEvent(ReplicaEvent replicaEvent)
    {
        switch (replicaEvent)
        {
            case ReplicaEvent.ClientConnected(var connection):
                Clients.Add(connection);
                Step(new ReplicaInput.ConnectionOpened(connection.Id, connection.Address, connection.Certificate)
                {
                    ReplyCacheSize = connection.KeptResults,
                    Credentials = connection.VerifiedCredentials,
                    Name = connection.Name,
                });
                break;
            case ReplicaEvent.ClientActive(var connection):
                Step(new ReplicaInput.ClientFrames(connection, []));
                break;
            case ReplicaEvent.ClientDisconnected(var connection):
                if (Clients.Remove(connection))
                {
                    Step(new ReplicaInput.ConnectionClosed(connection.Id));
                }

                break;
            case ReplicaEvent.LeadershipInput(var input):
                _leadership.HandleInput(input);
                break;
            case ReplicaEvent.GenerationInput loaded when loaded.Generation == _generation:
                Step(loaded.Input);
                break;
            case ReplicaEvent.BackgroundFailure(StorageCorruptException damage, var of) when of == _generation:
                // Damage stops only this replica. The next load finds it, and copies the leader.
                _effects!.RestartReason = damage.Message;
                break;
            case ReplicaEvent.BackgroundFailure backgroundFailure when backgroundFailure.Generation == _generation:
                throw new ReplicaFailedException(backgroundFailure.Error.Message, backgroundFailure.Error);
            case ReplicaEvent.LogRequestReceived asked when asked.Generation == _generation:
                Step(new ReplicaInput.TransactionLogCall(asked.Request));
                break;
            case ReplicaEvent.LogRequestReceived late:
                TransactionLogClient.Reject(late.Request);
                break;
            case ReplicaEvent.ListenerAdded(var host):
                TransactionLogClient.Add(host, _core!.StoredTransactionRecords);
                break;
            case ReplicaEvent.InspectionRequested inspectionRequested:
                inspectionRequested.Look(_core!);
                break;
            case ReplicaEvent.TreeUsageChanged:
                Step(new ReplicaInput.TreesInUse(_context.Use.TreesInUse)
                {
                    CanAddTree = _context.Use.CanAddTree,
                    Epochs = _context.Use.Epochs,
                });
                break;
            case ReplicaEvent.RootStandbyChanged:
                Step(new ReplicaInput.RootStandbyChanged(_context.Standby.State));
                break;
            case ReplicaEvent.PeerAnswered(var query, var summary):
                _surveyor!.OnAnswered(query, summary);
                break;
            case ReplicaEvent.RecoveryOrdered(var order):
                if (_loader.TryAccept(order, _core!.Summary) && !order.ChangesFiles)
                {
                    Step(new ReplicaInput.RecoveryOrdered(order.Step, order.ToInput()));
                }

                break;
            case ReplicaEvent.PeersChanged:
                _surveyor!.OnPeersChanged();
                Step(new ReplicaInput.ServerAddressesChanged(_context.Silos.All.ToDictionary(s => s.Key, s => s.Value.Endpoint.Address)));
                Step(new ReplicaInput.PeersChanged(_context.Liveness.Features));
                break;
            case ReplicaEvent.ShutdownRequested(var done):
                Step(new ReplicaInput.ShutDown());
                done.TrySetResult();
                break;
            default:
                _logger.LogDebug("Tree {Tree}: ignored {Event} of an earlier generation", _context.Tree, replicaEvent.GetType().Name);
                break;
        }
    }

    private sealed class StreamHandler(ReplicaEventLoop loop, int generation) : IReplicaStreamHandler
    {
        public bool HasBacklog => loop._peerBudget.IsHalfUsed;

        public bool TryReceiveMessages(ServerId from, IReadOnlyList<ZabEnvelope> messages, int bytes) =>
            loop.Queue.TryAdd(new PeerMessageBatch(from, messages, bytes, generation), loop._peerBudget, bytes);

        public void OnPartialMessage(ServerId from) => loop.Queue.Add(new ReplicaEvent.GenerationInput(new ReplicaInput.Zab(new ZabInput.PartialMessageReceived(from)), generation));

        public void OnStreamLost(ServerId peer, string reason) => loop.Queue.Add(ReplicaEvent.GenerationInput.LinkLost(peer, generation));
    }
}

/// <summary>Storage, or an operation that runs concurrently with a replica's event loop, has failed.</summary>
internal sealed class ReplicaFailedException(string message, Exception inner) : Exception(message, inner);
