using System.Collections.Concurrent;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Transactions.Acceptors;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// This server's hosts of transaction roles: one for each tree, active while this server leads the tree, and one for its acceptor. They run on their own; grains forward calls to them.
/// </summary>
internal sealed class TransactionHosts : ILifecycleParticipant<ISiloLifecycle>, IAsyncDisposable
{
    private readonly ConcurrentDictionary<string, TransactionHost> _hosts = new(StringComparer.Ordinal);
    private readonly Lock _gate = new();

    private readonly GrainKeeperServerOptions _options;
    private readonly TreeHosts _trees;
    private readonly EnsembleDirectory _ensemble;
    private readonly IPeerLiveness _liveness;
    private readonly IServerFailureHandler _failures;
    private readonly ILogger _logger;
    private readonly IGrainFactory _grains;
    private volatile AcceptorHorizonTracker? _horizon;
    private TransactionHost? _acceptor;
    private AcceptorLog? _acceptorLog;
    private bool _stopped;

    public TransactionHosts(
        GrainKeeperServerOptions options,
        TreeHosts trees,
        ParticipantRegistry kinds,
        EnsembleDirectory ensemble,
        IPeerLiveness liveness,
        IGrainFactory grains,
        IServerFailureHandler failures,
        ILogger<TransactionHosts> logger)
    {
        (_options, _trees, ParticipantRegistry, _ensemble, _liveness, _failures, _logger) = (options, trees, kinds, ensemble, liveness, failures, logger);
        _grains = grains;
        Router = new TransactionMessageRouter(
            options, LeaderOf, HostOf, kinds, ensemble, liveness, grains, trees.Capacity.Transactions, logger);
        Existence = new TreeExistenceChecker(options.Self, trees, grains, liveness, CallTimeout, logger);
        trees.ReplicaStarted = OnReplicaStarted;
        trees.TreeDeleted = RemoveAsync;
    }

    /// <summary>The participants.</summary>
    public ParticipantRegistry ParticipantRegistry { get; }

    /// <summary>Sends and receives the messages of all hosts.</summary>
    public TransactionMessageRouter Router { get; }

    /// <summary>Checks which trees exist.</summary>
    public TreeExistenceChecker Existence { get; }

    /// <summary>The timeout of a call.</summary>
    public TimeSpan CallTimeout => TimeSpan.FromMilliseconds(_options.Transactions.CallTimeout);

    /// <summary>The host of the acceptor; null before the silo has started and after it has stopped.</summary>
    public TransactionHost? Acceptor => _acceptor;

    /// <summary>Decides when the acceptor abstains; null until it runs.</summary>
    public AcceptorHorizonTracker? Horizon => _horizon;

    /// <summary>The log of the acceptor; null until it runs.</summary>
    public AcceptorLog? AcceptorLog => _acceptor is null ? null : _acceptorLog;

    /// <summary>Whether the acceptor has capacity only for the transactions that have already begun.</summary>
    public bool IsAcceptorNearlyFull => _options.Transactions.MaxParties is var limit
        && (_acceptor?.RoleCount >= limit - Math.Min(limit / 4, 1_000)
            || _trees.Capacity.Transactions.IsFull(TransactionStage.Begin));

    /// <summary>Whether a grain may vote while its last commit is being stored. Thread-safe.</summary>
    /// <remarks>A pair exchanges no version, and its other ensemble may take over at any moment.</remarks>
    public bool OrdersVotes => !_trees.Standby.IsPaired;

    /// <summary>All hosts of transaction roles on this server.</summary>
    public IReadOnlyList<TransactionHost> Hosts => [.. _hosts.Values, .. _acceptor is { } acceptor ? new[] { acceptor } : []];

    /// <summary>For tests, see <see cref="TransactionHostContext.CrashesBefore"/>.</summary>
    public Func<TransactionStateMachine, TransactionEffect, bool>? CrashesBefore { get; set; }

    /// <summary>For tests, see <see cref="TransactionHostContext.StopsRoleBefore"/>.</summary>
    public Func<TransactionStateMachine, TransactionEffect, bool>? StopsRoleBefore { get; set; }

    /// <summary>The time for transactions, in milliseconds since the Unix epoch. It comes from the trees' clock, because trees compare it with their own time.</summary>
    public long Time => _trees.Clock.Now;

    /// <summary>Returns the server that leads a tree, as far as this one knows; null if it knows no leader.</summary>
    public ServerId? LeaderOf(string tree) => _trees.Find(tree)?.Replica?.Leader;

    /// <summary>Whether this server is the elected leader of a tree, as far as it knows.</summary>
    public bool Leads(string tree) => LeaderOf(tree) == _options.Self;

    /// <summary>Returns the servers that can host acceptors, running ones first.</summary>
    public int[] SelectAcceptors() => [.. _ensemble.Quorum.Participants.OrderByDescending(s => s == _options.Self || _liveness.IsUp(s)).ThenBy(s => s.Value).Take(TransactionDescriptor.MaxAcceptors).Select(s => s.Value)];

    /// <summary>Returns how many of those servers a transaction uses by default.</summary>
    public int CountDefaultAcceptors()
    {
        var count = AcceptorCount.DefaultFor(_ensemble.Quorum, _liveness.IsUp);

        // Acceptors forget nothing while one of them is down, so waiting for capacity would not help.
        var isBlocked = _ensemble.Quorum.Participants.Count(IsUp) < count
            && (FindAcceptorShortage([.. SelectAcceptors().Take(count)])?.Problem
                ?? _trees.Capacity.Transactions.FindPaxosShortage(HasWitness())) is not null;
        return isBlocked ? TransactionAnswer.NoAcceptors : count;
    }

    /// <summary>Returns the host of a tree; null if the tree has not run on this server yet.</summary>
    public TransactionHost? HostOf(string tree) => _hosts.GetValueOrDefault(tree);

    /// <inheritdoc/>
    public void Participate(ISiloLifecycle observer) =>
        observer.Subscribe(nameof(TransactionHosts), ServiceLifecycleStage.Active, StartAsync, StopAsync);

    /// <inheritdoc/>
    public async ValueTask DisposeAsync() => await StopAsync(CancellationToken.None);

    private async Task StartAsync(CancellationToken cancellationToken)
    {
        AcceptorLog log;
        long incarnation;
        try
        {
            var directory = new AcceptorDirectory(_options);
            log = _acceptorLog = await Task.Factory.StartNew(
                () => directory.Open(_logger, e => _failures.Fatal(
                    $"the acceptor of server {_options.Self} cannot write its log: {e.Message}",
                    new ReplicaFailedException(e.Message, e))),
                cancellationToken,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default);
            incarnation = directory.NextIncarnation();
            _horizon = new AcceptorHorizonTracker(directory, _trees, _grains, _logger);
            _ensemble.Loss.Discarding = _horizon.Forget;
        }
        catch (Exception e) when (e is not OperationCanceledException)
        {
            _failures.Fatal($"server {_options.Self} cannot run its acceptor: {e.Message}", e);
            return;
        }

        var commit = _options.Transactions.Commit with { MayHaveLostVotes = _horizon.MayHaveLostVotes };
        var context = Context("the acceptor", null) with { Options = _options.Transactions with { Commit = commit } };
        var acceptor = _acceptor = new TransactionHost(context);
        var records = log.CopyRecords();
        acceptor.Lead(log, incarnation, StoredTransactionRole.TakeUnsettled(records), settled: records);
        _horizon.OnLeaderAvailable();
    }

    private async Task StopAsync(CancellationToken cancellationToken)
    {
        List<TransactionHost> hosts;
        lock (_gate)
        {
            if (_stopped)
            {
                return;
            }

            _stopped = true;
            hosts = [.. _hosts.Values];
        }

        if (_acceptor is { } acceptor)
        {
            _acceptor = null;
            hosts.Add(acceptor);
        }

        foreach (var host in hosts)
        {
            await host.DisposeAsync();
        }

        if (_horizon is not null)
        {
            await _horizon.DisposeAsync();
        }

        if (_acceptorLog is { } log)
        {
            await log.DisposeAsync();
        }
    }

    private bool IsUp(ServerId server) => server == _options.Self || _liveness.IsUp(server);

    private bool HasWitness() => _ensemble.Quorum is var quorum && quorum.Participants.Any(quorum.IsWitness);

    private AcceptorShortage? FindAcceptorShortage(IReadOnlyList<int> sites) =>
        AcceptorCount.FindBlocking([.. sites.Select(s => new ServerId(s))], IsUp, Router.IsAcceptorFull)
            is [_, ..] full
            ? new AcceptorShortage(
                $"the acceptor of server {string.Join(", ", full)} is full: start or repair the other servers, "
                    + "use 2PC, or raise its memory and transactions.maxParties",
                IsLasting: !sites.All(s => IsUp(new ServerId(s))))
            : null;

    private async Task RemoveAsync(string tree)
    {
        TransactionHost? host;
        lock (_gate)
        {
            if (_stopped || !_hosts.TryRemove(tree, out host))
            {
                return;
            }
        }

        await host.DisposeAsync();
        Router.RemoveTree(tree);
    }

    private void OnReplicaStarted(TreeHost tree, ReplicaHost replica)
    {
        if (StartHostOf(tree.Context.Tree) is { } host)
        {
            tree.DrainTransactions = host.Submissions.DrainAsync;
            var log = replica.TransactionLogClient;
            log.AddHost(new TransactionHostLeadershipListener(
                host, tree.Context.Created, log, () => OnEstablished(tree.Context.Tree), _logger, _trees));
        }
    }

    // Returns the tree's host, and creates it on first use. Returns null after the silo has stopped.
    private TransactionHost? StartHostOf(string tree)
    {
        lock (_gate)
        {
            return _stopped ? null : _hosts.GetOrAdd(tree, t => new TransactionHost(Context(t, t)));
        }
    }

    // Roles that wait for an answer of this tree's leader repeat their requests at growing intervals. With the new leader they can repeat them immediately.
    private void OnEstablished(string tree)
    {
        _horizon?.OnLeaderAvailable();
        foreach (var host in Hosts)
        {
            host.NotifyLeaderAvailable((id, terms) => id.Home == tree || terms?.Participants.Any(p => ParticipantRegistry.LogTreeOf(p) == tree) == true);
        }
    }

    private Func<TransactionDelivery, TransactionDescriptor?, bool> OwnerOf(string? tree)
    {
        Func<ParticipantId, string?> logTreeOf = ParticipantRegistry.LogTreeOf;
        return (delivery, descriptor) =>
            tree is null ? delivery.FindSite(descriptor) == _options.Self.Value : delivery.FindTree(logTreeOf) == tree;
    }

    private TransactionHostContext Context(string name, string? tree) => new(
        name,
        tree,
        _options.Self.Value,
        _options.Transactions,
        OwnerOf(tree),
        Router,
        ParticipantRegistry,
        (message, error) => _failures.Fatal($"server {_options.Self} cannot run {message}", error),
        _logger)
    {
        LeadershipStarted = (host, epoch) => ParticipantRegistry.Databases.Lead(tree, host, epoch),
        LeadershipEnded = epoch => ParticipantRegistry.Databases.Resign(tree, epoch),
        FindRemovalReason = WhyGoneAsync,
        Memory = _trees.Capacity.Transactions,
        HasWitness = HasWitness,
        FindAcceptorShortage = FindAcceptorShortage,
        CountAcceptorRoles = () => _acceptor?.RoleCount ?? 0,
        NeedsTwoPhase = () => _trees.Standby.IsPaired,
        CrashesBefore = (machine, effect) => CrashesBefore?.Invoke(machine, effect) == true,
        StopsRoleBefore = (machine, effect) => StopsRoleBefore?.Invoke(machine, effect) == true,
    };

    // A participant whose kind is unknown on this server does not count as deleted, because other servers may know the kind.
    private async Task<string?> WhyGoneAsync(ParticipantId participant) => ParticipantRegistry.LogTreeOf(participant) is { } tree && await Existence.IsDeletedAsync(tree)
        ? $"tree {tree}, which keeps its records, is not in 'gk trees list'"
        : null;
}
