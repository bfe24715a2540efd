using System.Buffers;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Servers;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Platform.Calls;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Serves the ensemble's trees and their leaders.</summary>
internal sealed class TreeRoutes(DashboardAuthentication dashboardAuthentication, TreeMonitor monitor, ServerFanOut round, IServerQueries queries) : IAdminRoutes
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan _transferLimit = TimeSpan.FromSeconds(8);
    private static readonly TimeSpan _samplePause = TimeSpan.FromMilliseconds(200);

    public void Map(IEndpointRouteBuilder routes)
    {
        routes.MapMethods("/api/trees", [HttpMethods.Get], dashboardAuthentication.Authenticate(async (context, _) => await DashboardJson.SendAsync(context, await monitor.GetAsync(), DashboardJson.Default.TreesView)));
        routes.MapMethods("/api/tree/leader", [HttpMethods.Post], dashboardAuthentication.RequireAdministrator(TransferLeadershipAsync));
    }

    private async Task TransferLeadershipAsync(HttpContext context, Credentials caller)
    {
        var tree = NodeTarget.Query(context, "tree");
        if (!int.TryParse(NodeTarget.Query(context, "server"), NumberStyles.None, CultureInfo.InvariantCulture, out var successor))
        {
            await AdminResponse.TextAsync(context, StatusCodes.Status400BadRequest, "server: give the id of the new leader.");
            return;
        }

        var leader = await FindLeaderAsync(tree, successor);
        var refusal = leader is null ? "The tree has no leader at present." : null;
        if (leader is { } present && present != successor)
        {
            // Without a pause, the servers would move the leadership back when they rebalance leaders.
            await round.QueryAllAsync(async server =>
            {
                await queries.PauseRebalancingAsync(server, caller);
                return string.Empty;
            });
            refusal = await queries.TransferLeadershipAsync(new ServerId(present), caller, tree, successor).WaitAsync(_timeout);
            refusal ??= await CompleteAsync(caller, tree, present, successor);
        }

        if (refusal is null)
        {
            await AwaitSamplesAsync(tree, successor);
        }

        await (refusal is null ? DashboardJson.DoneAsync(context) : AdminResponse.TextAsync(context, StatusCodes.Status409Conflict, refusal));
    }

    /// <summary>Asks a server for the present leader, because the monitor may still name the previous one.</summary>
    private async Task<int?> FindLeaderAsync(string tree, int successor)
    {
        if ((await monitor.GetAsync()).Trees.FirstOrDefault(t => t.Name == tree) is not { } known)
        {
            return null;
        }

        var (_, status) = await TryAsync(queries.StatusAsync(new ServerId(known.Leader ?? successor), tree));
        return status is { Phase: ServerPhase.Broadcast } ? status.Leader : known.Leader;
    }

    /// <summary>Waits until the list of trees names a leader. The servers sample their status once a second.</summary>
    private async Task AwaitSamplesAsync(string tree, int leader)
    {
        var clock = Stopwatch.StartNew();
        while (!(await monitor.GetAsync(maxAge: 0)).Trees.Any(t => t.Name == tree && t.Leader == leader)
            && clock.Elapsed < _timeout)
        {
            await Task.Delay(_samplePause);
        }
    }

    private async Task<string?> CompleteAsync(Credentials caller, string tree, int asked, int successor)
    {
        var elected =
            await RepeatedTransfer.CompleteAsync(asked, successor, ReadAsync, RepeatAsync, _transferLimit, default);
        return elected is null || elected == successor ? null : $"Server {elected} was elected instead: try again.";

        async Task<ServerStatus?> ReadAsync(int server) =>
            (await TryAsync(queries.StatusAsync(new ServerId(server), tree))).Answer;

        async Task<bool> RepeatAsync(int leader) =>
            await TryAsync(queries.TransferLeadershipAsync(new(leader), caller, tree, successor)) is (true, null);
    }

    private static async Task<(bool IsAnswered, T? Answer)> TryAsync<T>(Task<T> call)
    {
        call.Ignore();
        await ((Task)call).WaitAsync(_timeout).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return call.IsCompletedSuccessfully ? (true, await call) : default;
    }
}

/// <summary>Creates and deletes trees for the administrator. Trees are nodes of the root tree, as for <c>gk trees</c>.</summary>
internal sealed class TreeAdministrationRoutes(DashboardAuthentication dashboardAuthentication, ITreeEditor editor) : IAdminRoutes
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(5);

    public void Map(IEndpointRouteBuilder routes)
    {
        routes.MapMethods("/api/tree/create", [HttpMethods.Post], dashboardAuthentication.RequireAdministrator((context, caller) => ChangeAsync(context, caller, OpCode.Create, (writer, path) =>
        {
            var acl = new ArrayBufferWriter<byte>();
            AclJuteConverter.Write(new JuteWriter(acl), AclList.ReadOnly);
            var reader = new JuteReader(acl.WrittenSpan);
            new CreateRequest(path, [], dataIsNull: false, AclVector.Read(ref reader), (int)CreateMode.Persistent).Write(writer, OpCode.Create);
        })));
        routes.MapMethods("/api/tree/delete", [HttpMethods.Post], dashboardAuthentication.RequireAdministrator((context, caller) => ChangeAsync(context, caller, OpCode.Delete, (writer, path) => new PathVersionRequest(path, -1).Write(writer))));
    }

    private async Task ChangeAsync(HttpContext context, Credentials caller, OpCode type, Action<JuteWriter, byte[]> write)
    {
        var name = NodeTarget.Query(context, "tree");
        if (!TreeName.IsValid(name) || name == TreeName.Root)
        {
            await AdminResponse.TextAsync(
                context, StatusCodes.Status400BadRequest, $"A tree's name has 1 to {TreeName.MaxLength} lower-case letters, digits, '-', '_' or '.', and begins with a letter or digit. The tree root always exists.");
            return;
        }

        var request = new ArrayBufferWriter<byte>();
        write(new JuteWriter(request), Encoding.UTF8.GetBytes($"{TreeName.ListPath}/{name}"));
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(context.RequestAborted);
        limit.CancelAfter(_timeout);
        await NodeChangeResponse.SendAsync(context, await editor.ChangeAsync(TreeName.Root, caller, type, request.WrittenMemory, limit.Token), ReasonOf);
    }

    private static string ReasonOf(ErrorCode error) => error switch
    {
        ErrorCode.NodeExists => "The tree already exists.",
        ErrorCode.NoNode => "The tree no longer exists.",
        ErrorCode.NotEmpty => "The tree has unfinished transactions: wait until they end. If one can never end, delete the tree with gk trees delete --force.",
        ErrorCode.QuotaExceeded => "The leader cannot run another tree: raise its limit of open files (LimitNOFILE) or of trees (maxTrees), or delete trees.",
        ErrorCode.SystemError => "The servers have no capacity left for more data: delete unused nodes, or add memory or disk space.",
        _ => $"The server refused the change: {error}.",
    };
}

/// <summary>Combines the status of trees from all servers.</summary>
internal static class TreeStatusAggregator
{
    /// <param name="statuses">The status of all trees of all servers that responded.</param>
    public static IReadOnlyList<TreeView> Of(IEnumerable<ServerStatus> statuses) =>
    [
        .. statuses.GroupBy(s => s.Tree, StringComparer.Ordinal)
            .OrderBy(g => g.Key != HealthProbe.Root)
            .ThenBy(g => g.Key, StringComparer.Ordinal)
            .Select(g => Of(g.Key, [.. g])),
    ];

    private static TreeView Of(string name, ServerStatus[] servers)
    {
        // The leader is taken from any serving replica, including followers, because the leader itself may run a version that does not support this query.
        var serving = servers.Where(s => s is { Phase: ServerPhase.Broadcast, Leader: not null }).ToArray();
        var newest = serving.MaxBy(s => s.CurrentEpoch);
        var damaged = servers.Where(s => s.Damage is not null).Select(s => s.Server).Order().ToArray();
        return new TreeView(
            name,
            newest is null ? HealthLevel.Down : damaged.Length > 0 ? HealthLevel.Weakened : HealthLevel.Well,
            newest?.Leader,
            servers.Max(s => s.CurrentEpoch),
            [.. serving.Select(s => s.Server).Order()],
            damaged,
            servers.Max(s => s.Nodes),
            servers.Max(s => s.Sessions),
            servers.Sum(s => s.Watches),
            servers.Sum(s => s.Outstanding));
    }
}

/// <summary>A tree as the dashboard shows it.</summary>
/// <param name="Name">Its name.</param>
/// <param name="Condition">Its health.</param>
/// <param name="Leader">The leader; null without one.</param>
/// <param name="Epoch">The newest epoch that a server reports.</param>
/// <param name="Serving">The servers that serve the tree.</param>
/// <param name="Damaged">The servers with a damaged replica of the tree.</param>
/// <param name="Nodes">The number of its nodes.</param>
/// <param name="Sessions">The number of its sessions.</param>
/// <param name="Watches">The number of watches on all servers that responded.</param>
/// <param name="Waiting">The number of pending requests on these servers.</param>
internal sealed record TreeView(
    string Name, HealthLevel Condition, int? Leader, int Epoch, IReadOnlyList<int> Serving, IReadOnlyList<int> Damaged, long Nodes, long Sessions, long Watches, long Waiting);

/// <summary>The ensemble's trees.</summary>
/// <param name="Trees">The trees by name, with the root tree first.</param>
/// <param name="Problems">The problems of the servers' machines, by server.</param>
/// <param name="Silent">The servers that did not respond.</param>
internal sealed record TreesView(
    IReadOnlyList<TreeView> Trees, IReadOnlyDictionary<int, string> Problems, IReadOnlyList<int> Silent)
{
    /// <summary>The servers' answers, which the route does not send.</summary>
    internal Dictionary<int, ServerTrees> Answers { get; init; } = [];
}

/// <summary>Queries the trees of all servers when a page requests them. Concurrent requests share one query. Thread-safe.</summary>
internal sealed class TreeMonitor(ServerFanOut round, IServerQueries queries)
{
    /// <summary>
    /// The time in ms for which a result is reused. It is longer than in <see cref="EnsembleMonitor"/>, because there may be hundreds of trees.
    /// </summary>
    private const long MaxAge = 2_000;

    private readonly Lock _gate = new();
    private readonly ConcurrentDictionary<string, long> _unsettledSince = new(StringComparer.Ordinal);
    private Task<TreesView>? _query;
    private long _queriedAt;

    /// <summary>Returns the trees from a query that is pending, or has begun within the given time in ms.</summary>
    public Task<TreesView> GetAsync(long maxAge = MaxAge)
    {
        lock (_gate)
        {
            if (_query is null || (_query.IsCompleted && Environment.TickCount64 - _queriedAt > maxAge))
            {
                _queriedAt = Environment.TickCount64;
                _query = QueryAsync();
            }

            return _query;
        }
    }

    /// <summary>Returns the time in ms for which the queries have found no leader of a tree, or several.</summary>
    public long UnsettledFor(string tree) =>
        _unsettledSince.TryGetValue(tree, out var since) ? Environment.TickCount64 - since : 0;

    private async Task<TreesView> QueryAsync()
    {
        var (answers, silent) = await round.QueryAllAsync(async server => await queries.TreesAsync(server, Credentials.None) is { } reported ? (object)(server.Value, reported) : null);
        var servers = answers.Cast<(int Id, ServerTrees Status)>().ToArray();
        var trees = TreeStatusAggregator.Of(servers.SelectMany(s => s.Status.Trees));
        var unsettled = servers.SelectMany(s => s.Status.Trees)
            .Where(s => s is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast })
            .CountBy(s => s.Tree).Where(leaders => leaders.Value > 1).Select(leaders => leaders.Key)
            .Concat(trees.Where(t => t.Leader is null).Select(t => t.Name)).ToHashSet(StringComparer.Ordinal);
        foreach (var tree in unsettled)
        {
            _unsettledSince.TryAdd(tree, Environment.TickCount64);
        }

        foreach (var tree in _unsettledSince.Keys.Where(t => !unsettled.Contains(t)))
        {
            _unsettledSince.TryRemove(tree, out _);
        }

        var texts = servers.Where(s => s.Status.Problem is not null).ToDictionary(s => s.Id, s => s.Status.Problem!);
        return new TreesView(trees, texts, silent)
        {
            Answers = servers.ToDictionary(),
        };
    }
}
