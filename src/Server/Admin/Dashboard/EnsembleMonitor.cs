using System.Collections.Concurrent;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Standby;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Queries the state of all servers when a page requests it. Concurrent requests share one query. Thread-safe.</summary>
internal sealed class EnsembleMonitor(ServerConfiguration configuration, EnsembleDirectory ensemble, PeerDowntime downtime, TreeMonitor trees, IServerQueries questions, IServiceProvider services)
{
    /// <summary>The time in ms for which the result of a query is reused. Pages refresh every second.</summary>
    private const long MaxAge = 500;

    /// <summary>
    /// A server that does not respond within this time is shown with its last state. Its late response is used by the next query.
    /// </summary>
    private static readonly TimeSpan _timeout = TimeSpan.FromMilliseconds(300);

    private static readonly string _version = typeof(EnsembleMonitor).Assembly.GetName().Version?.ToString(3) ?? "unknown";

    private readonly ConcurrentDictionary<ServerId, ServerStatusPoller> _pollers = new();
    private readonly ReplacedLeaderFilter _replacedLeaders = new();
    private readonly Lock _gate = new();
    private readonly long _started = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
    private Task<EnsembleView>? _query;
    private long _queriedAt;

    /// <summary>The time of the last query that found a leader, by <see cref="Environment.TickCount64"/>. Tests set it.</summary>
    internal long LedAt { get; set; } = Environment.TickCount64;

    /// <summary>Returns the state of the ensemble, at most half a second old.</summary>
    public Task<EnsembleView> GetAsync()
    {
        lock (_gate)
        {
            if (_query is null || (_query.IsCompleted && (Environment.TickCount64 - _queriedAt > MaxAge || _query.IsFaulted)))
            {
                _queriedAt = Environment.TickCount64;
                _query = MakeAsync();
            }

            return _query;
        }
    }

    private async Task<EnsembleView> MakeAsync()
    {
        var entries = ensemble.List.Servers;
        var liveness = services.GetRequiredService<IPeerLiveness>();
        var asked = Task.WhenAll(entries.Where(e => liveness.IsUp(e.Id)).Select(e => GetPoller(e.Id).RefreshAsync(HealthProbe.Root, liveness.DownToken(e.Id))));
        var rest = trees.GetAsync();
        var pair = services.GetService<StandbyService>()?.FindReportAsync() ?? Task.FromResult<StandbyReport?>(null);
        await Task.WhenAny(Task.WhenAll(asked, rest, pair), Task.Delay(_timeout));
        var answers = rest.IsCompletedSuccessfully ? rest.Result.Answers : [];
        var now = Environment.TickCount64;
        var servers = _replacedLeaders.Apply([.. entries.Select(e => StateOf(e.Id))], now);
        var leader = servers.Where(s => s.Leads).MaxBy(s => s.Current!.CurrentEpoch);
        LedAt = leader is null ? LedAt : now;
        var root = new ObservedTree(HealthProbe.Root, servers, Math.Min(now - LedAt, LeaderlessHereFor()));
        var (summary, findings) = EnsembleDiagnostics.Diagnose(
            [root, .. OtherTrees(servers, answers.Values)],
            ensemble.Quorum,
            leader is not null && pair.IsCompletedSuccessfully ? pair.Result : null);
        return new EnsembleView(
            DateTimeOffset.UtcNow.ToUnixTimeMilliseconds(),
            configuration.Self.Value,
            _started,
            configuration.ClusterId,
            _version,
            findings.Count == 0 ? HealthLevel.Well : findings[0].Condition,
            summary,
            findings,
            [.. servers.Zip(entries, (s, e) => ServerView.Of(s, e, e.Id == configuration.Self ? configuration.Clients.ClientPort : null, leader?.Current))]);
    }

    /// <summary>
    /// The time in ms for which this server's replica has had no leader. <see cref="LedAt"/> alone is not sufficient, because queries run only when a
    /// page requests them, so the last one that found a leader may be days old.
    /// </summary>
    private long LeaderlessHereFor() => services.GetRequiredService<ITreeStatusSource>().GetLatestSample(HealthProbe.Root)?.Status switch
    {
        { Serving: true } => 0,
        { LeaderlessSince: { } since } => MonotonicClock.Milliseconds - since,
        _ => long.MaxValue,
    };

    private IEnumerable<ObservedTree> OtherTrees(ObservedServer[] servers, IEnumerable<ServerTrees> answers) =>
        answers.SelectMany(a => a.Trees).Where(s => s.Tree != HealthProbe.Root)
            .GroupBy(s => s.Tree).OrderBy(tree => tree.Key, StringComparer.Ordinal)
            .Select(tree => new ObservedTree(
                tree.Key,
                [.. servers.Select(s => s with { Status = tree.FirstOrDefault(t => t.Server == s.Id.Value) })],
                trees.UnsettledFor(tree.Key),
                IsSampled: true));

    private ObservedServer StateOf(ServerId server)
    {
        var (status, age) = GetPoller(server).Last;
        return new ObservedServer(server, status, age, downtime.Of(server));
    }

    private ServerStatusPoller GetPoller(ServerId server) => _pollers.GetOrAdd(server, id => new ServerStatusPoller(id, questions));
}

/// <summary>
/// Omits the status of a leader that a later epoch has replaced, for a limited time. A suspended leader's last status
/// counts for some seconds, and the server still reports that role for a moment when it resumes. Not thread-safe.
/// </summary>
internal sealed class ReplacedLeaderFilter
{
    /// <summary>The time in ms after which a replaced leader must have stepped down.</summary>
    private const long Grace = 5_000;

    private Dictionary<(ServerId Server, int NewestEpoch), long> _since = [];

    /// <param name="servers">The result of a query.</param>
    /// <param name="now">The time in ms.</param>
    public ObservedServer[] Apply(ObservedServer[] servers, long now)
    {
        var newest = servers.Where(s => s.Leads).Max(s => s.Current?.CurrentEpoch) ?? 0;
        _since = servers.Where(s => s.Leads && s.Current!.CurrentEpoch < newest)
            .ToDictionary(s => (s.Id, newest), s => _since.GetValueOrDefault((s.Id, newest), now));
        return Array.ConvertAll(servers, s =>
            _since.TryGetValue((s.Id, newest), out var since) && now - since < Grace ? s with { Status = null } : s);
    }
}

/// <summary>Records since when other servers have been disconnected from this one. Thread-safe.</summary>
internal sealed class PeerDowntime
{
    private readonly ConcurrentDictionary<ServerId, long> _since = new();
    private readonly long _began = Environment.TickCount64;
    private readonly IServiceProvider _services;

    public PeerDowntime(IServiceProvider services, IHostApplicationLifetime lifetime)
    {
        _services = services;

        // Subscribed only after the start: earlier there are no peers, and resolving the service would create the connections to them.
        lifetime.ApplicationStarted.Register(() => services.GetRequiredService<IPeerLiveness>().PeerDown += OnPeerDown);
    }

    /// <summary>Returns the time in ms for which a server has been disconnected; null while it is connected.</summary>
    public long? Of(ServerId server) =>
        _services.GetRequiredService<IPeerLiveness>().IsUp(server) ? null : Environment.TickCount64 - _since.GetValueOrDefault(server, _began);

    private void OnPeerDown(PeerLivenessChange change) => _since[change.Peer] = Environment.TickCount64;
}

/// <summary>Queries the status of one server. At most one query is pending, regardless of the number of open pages. Thread-safe.</summary>
internal sealed class ServerStatusPoller(ServerId server, IServerQueries questions)
{
    private readonly Lock _gate = new();
    private Task<ServerStatus>? _asked;
    private ServerStatus? _last;
    private long _lastAt = Environment.TickCount64;

    /// <summary>
    /// The last status and its age in ms. Before the first response, the status is null and the age is the time since the first query.
    /// </summary>
    public (ServerStatus? Status, long Age) Last
    {
        get
        {
            lock (_gate)
            {
                return (_last, Environment.TickCount64 - _lastAt);
            }
        }
    }

    /// <summary>Sends a query unless one is pending. Completes when the query has succeeded or failed.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="down">Cancels the wait when the server goes down: Orleans never completes a call to a dead server.</param>
    public async Task RefreshAsync(string tree, CancellationToken down)
    {
        Task<ServerStatus> asked;
        lock (_gate)
        {
            if (_asked is null or { IsCompleted: true })
            {
                _asked = questions.StatusAsync(server, tree).WaitAsync(down);
            }

            asked = _asked;
        }

        try
        {
            var status = await asked;
            lock (_gate)
            {
                (_last, _lastAt) = (status, Environment.TickCount64);
            }
        }
        catch (Exception)
        {
            // The server is down or starting. Its last status is shown with its age.
        }
    }
}
