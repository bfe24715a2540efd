using System.Security.Cryptography;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Election;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Server;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Election;

/// <summary>
/// Runs one tree's election core on this server: passes it messages, time and configurations, sends its messages, and notifies the replica when a leader is elected. It starts when it is created.
/// </summary>
/// <remarks>
/// It keeps the order of messages on a connection, and reports a lost peer before it reports a new connection.
/// Malformed messages, those of another algorithm and those without a valid signature are counted and ignored.
/// </remarks>
internal sealed class ElectionHost : IPeerLinkListener, IAsyncDisposable
{
    private const long MaxQueuedBytes = 1024 * 1024;

    private readonly InputBudget _budget = new(MaxQueuedBytes);
    private readonly List<Effect> _effects = [];
    private readonly SerialExecutor _executor;
    private readonly TreeContext _context;
    private readonly Action<QuorumPeerInput> _report;
    private readonly ILogger _logger;
    private readonly IElection _core;
    private readonly PeerReceiver<ElectionMessage> _receiver;
    private readonly PeerLinkIdentity _identity;
    private PeerLinks<ElectionMessage>? _links;
    private long _lookingSince;
    private long _ticket;
    private long _decisions;
    private QuorumConfiguration _configuration;

    /// <param name="context">The tree.</param>
    /// <param name="report">Receives results, with the ticket of their request (see <see cref="Post"/>).</param>
    public ElectionHost(TreeContext context, Action<QuorumPeerInput> report)
    {
        _context = context;
        _report = report;
        _logger = context.Loggers.CreateLogger<ElectionHost>();
        History = new ElectionHistory(context.Tree, context.Self);
        var options = context.Options;
        _executor = new SerialExecutor(Tick, Fail);

        // The election starts while the replica is still loading, possibly before the replica has stored its new incarnation number. Any number above the
        // last stored one is sufficient. The random part distinguishes this start from earlier starts that ended before the replica stored its number.
        var started = IncarnationFile.After(IncarnationFile.Last(context.Directory), DateTimeOffset.UtcNow.ToUnixTimeMilliseconds()) + RandomNumberGenerator.GetInt32(1, 1_000);
        _core = ElectionFactory.Create(
            options.ElectionAlgorithm, options.Self, _configuration = context.Ensemble.Quorum, options.Election, RandomNumberGenerator.GetInt32(int.MaxValue));
        _identity = new PeerLinkIdentity(options.Self, started, context.Created, context.SignerOf("election"));
        _receiver = new PeerReceiver<ElectionMessage>(
            _identity, context.IsPeer, ElectionMessageCodec.Decode, TryEnqueue, _logger);
        _executor.Post(Open);
    }

    /// <summary>The last elections, round by round.</summary>
    public ElectionHistory History { get; }

    /// <summary>The logical clock, as of the last step.</summary>
    public long Round => _core.Round;

    /// <summary>The state between two steps. From any thread.</summary>
    public Task<ElectionStatus> GetStatusAsync() => _executor.InvokeAsync(() =>
    {
        var vote = _core.CurrentVote;
        return new ElectionStatus(
            _context.Tree,
            _context.Self.Value,
            _context.Options.ElectionAlgorithm,
            ServerStatusBuilder.RoleOf(_core.State),
            _core.Round,
            Math.Max(0, vote.Leader.Value),
            vote.LastZxid.Value,
            vote.PeerEpoch.Value,
            _decisions);
    });

    /// <summary>Takes a peer's batch. On the activation's scheduler only.</summary>
    public PeerBatchAck Deliver(PeerBatch batch) => _receiver.Deliver(batch);

    /// <summary>Passes an input of the tree's replica to the election. From any thread.</summary>
    /// <param name="input">The input.</param>
    /// <param name="ticket">
    /// With <see cref="ElectionInput.StartLooking"/>: identifies the request. The ticket is returned with the elected
    /// leader, so that a replica that has restarted ignores the result of an earlier request.
    /// </param>
    public void Post(ElectionInput input, long ticket) => _executor.Post(() =>
    {
        if (input is ElectionInput.StartLooking)
        {
            _ticket = ticket;
            _lookingSince = MonotonicClock.Milliseconds;
            GrainKeeperMetrics.Count(RootTreeEvent.Looking, _context.Tree);
            History.Begin();
        }

        Step(input);
    });

    /// <summary>Ends the election: it neither votes nor answers. Later calls do nothing.</summary>
    public async Task StopAsync()
    {
        await _executor.StopAsync(() => _context.Ensemble.Changed -= OnEnsembleChanged);
        if (_links is { } links)
        {
            await links.DisposeAsync();
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync() => await StopAsync();

    void IPeerLinkListener.LinkLost(ServerId peer, string reason) => _executor.Post(() => Step(new ElectionInput.PeerLost(peer)));

    void IPeerLinkListener.LinkConnected(ServerId peer) => _executor.Post(() => Step(new ElectionInput.PeerConnected(peer)));

    private void Open()
    {
        _links = new PeerLinks<ElectionMessage>(
            _identity,
            _configuration,
            probes: true,
            _context.Options.Peers,
            _context.Liveness,
            (peer, batch) => _context.Grains.GetGrain<IFastLeaderElectionGrain>(ServerGrainKey.Format(_context.Tree, peer)).DeliverPeerBatch(batch),
            ElectionMessageCodec.Encode,
            this,
            _logger);

        // The configuration may have changed since the core was created.
        _context.Ensemble.Changed += OnEnsembleChanged;
        OnEnsembleChanged();
    }

    private bool TryEnqueue(IncomingBatch<ElectionMessage> batch)
    {
        if (!_budget.TryTake(batch.Bytes))
        {
            return false;
        }

        _executor.Post(() => Receive(batch));
        return true;
    }

    private void Receive(IncomingBatch<ElectionMessage> batch)
    {
        _budget.Return(batch.Bytes);
        if (batch.FirstContact)
        {
            // The peer has restarted, and may lack what was sent to its earlier incarnation.
            Step(new ElectionInput.PeerConnected(batch.From));
        }

        foreach (var message in batch.Messages)
        {
            _context.Trace.Received(_context.Tree, _context.Self, batch.From, message);
            History.Received(_core.State, batch.From, message);
            Step(new ElectionInput.MessageReceived(batch.From, message));
        }
    }

    private long? Tick()
    {
        if (_core.NextDeadline <= MonotonicClock.Milliseconds)
        {
            Step(new ElectionInput.Tick());
        }

        return _core.NextDeadline;
    }

    private void Fail(Exception error) =>
        _context.Failures.Fatal($"server {_context.Self} cannot continue the election of tree {_context.Tree}: {error.Message}", error);

    private void OnEnsembleChanged() => _executor.Post(() => Follow(_context.Ensemble.Quorum));

    private void Follow(QuorumConfiguration configuration)
    {
        if (configuration.Version <= _configuration.Version)
        {
            return;
        }

        _configuration = configuration;
        _links!.OpenMissingLinks(configuration);
        _logger.LogInformation("Tree {Tree}: elections follow configuration {Version}", _context.Tree, configuration.Version);
        Step(new ElectionInput.ConfigurationChanged(configuration));
    }

    private void Step(ElectionInput input)
    {
        _core.Step(input, SerialExecutor.Now, _effects);
        History.RecordState(_core);
        foreach (var effect in _effects)
        {
            switch (effect)
            {
                case ElectionEffect.Send send:
                    _links!.Send(send.To, send.Message);
                    break;
                case ElectionEffect.Elected elected:
                    _decisions++;
                    GrainKeeperMetrics.Elected(_context.Tree, MonotonicClock.Milliseconds - _lookingSince);
                    _logger.LogInformation(
                        "Tree {Tree}: server {Leader} is elected in round {Round}", _context.Tree, elected.Leader, elected.Round);
                    History.Elected(elected);
                    _report(new QuorumPeerInput.Elected(elected.Leader, _ticket));
                    break;
                case ElectionEffect.Superseded(var leader):
                    _report(new QuorumPeerInput.Superseded(leader, _ticket));
                    break;
                default:
                    throw new InvariantViolationException($"unknown effect {effect.GetType().Name} of an election");
            }
        }

        _effects.Clear();
        _executor.WakeAt(_core.NextDeadline);
    }
}
