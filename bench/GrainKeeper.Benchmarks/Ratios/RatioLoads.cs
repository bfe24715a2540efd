using GrainKeeper.Benchmarks.Databases;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using Operation = System.Func<int, System.Threading.CancellationToken, System.Threading.Tasks.Task>;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>
/// Creates the loads of <see cref="RatiosCommand"/>, and owns their connections. An operation receives the number of
/// its client. An operation throws unless it has committed.
/// </summary>
/// <param name="servers">The gateways.</param>
/// <param name="postgres">The connection string of a superuser; null if no load needs it.</param>
internal sealed class RatioLoads(ConnectString servers, string? postgres) : IAsyncDisposable
{
    public const string Kinds = "set, 2pc, 3pc, paxos, awaited, mixed, pausing, contended, refused; "
        + "with --postgres bare, own, scope, local, guarded, outbox, dual, "
        + "hot-outbox, services, attributes, enlisted, unsafe, carts, continued-carts, run, begins, endpoint, grain; "
        + "last-grain if GK_BENCH_STOCK connects to a PostgreSQL without prepared transactions; "
        + "on servers that were started with 'serve' new-grains, old-grains, orleans, eight-grains, eight-orleans, "
        + "hot-grains, hot-orleans";

    private const int BlockedThreads = 64;
    private readonly byte[] _value = new byte[128];
    private readonly List<GrainKeeperClient> _sessions = [];
    private readonly TransactionClient _transactions = new(new GrainKeeperClientOptions { Servers = servers });
    private readonly Transfers _transfers = new(servers);
    private readonly List<OutboxTransfers> _clusters = [];
    private DatabasesBenchmark? _databases;
    private LocalCommits? _local;
    private CheckoutServices? _checkout;
    private TreeCommits? _trees;

    private TreeCommits Trees => _trees ??= new(servers, _transactions);

    public async Task<Operation> CreateAsync(string kind, int clients, CancellationToken token) => kind switch
    {
        "set" => await SetAsync(clients, token),
        "2pc" => await Trees.PlainAsync(CommitProtocol.TwoPhase, clients, token),
        "3pc" => await Trees.PlainAsync(CommitProtocol.ThreePhase, clients, token),
        "paxos" => await Trees.PlainAsync(CommitProtocol.PaxosCommit, clients, token),
        "awaited" => await Trees.AwaitedAsync(clients, token),
        "mixed" => await Trees.MixedAsync(clients, token),
        "pausing" => await Trees.PausingAsync(clients, token),
        "contended" => await Trees.ContendedAsync(token),
        "refused" => await Trees.RefusedAsync(clients, token),
        "bare" => Of((await DatabasesAsync(token)).CommitPreparedAsync),
        "own" => Of((await DatabasesAsync(token)).CommitOwnAsync),
        "scope" => Of((await DatabasesAsync(token)).CommitScopeAsync),
        "local" or "guarded" when postgres is not null =>
            await (_local ??= new(servers, postgres)).CreateAsync(kind == "guarded", clients, token),
        "outbox" or "dual" when postgres is not null =>
            await StartClusterAsync(new(servers, postgres, isAtomic: kind == "outbox"), clients, token),
        "hot-outbox" when postgres is not null =>
            await StartClusterAsync(new(servers, postgres, isAtomic: true) { IsHot = true }, clients, token),
#if !EARLIER_RELEASE
        "run" when postgres is not null => await (_local ??= new(servers, postgres)).CreateWorkAsync(clients, token),
        "grain" when postgres is not null =>
            await StartClusterAsync(new(servers, postgres, isAtomic: true) { HasOneGrain = true }, clients, token),
        "last-grain" when Environment.GetEnvironmentVariable("GK_BENCH_STOCK") is { } stock =>
            await StartClusterAsync(new(servers, stock, isAtomic: true) { HasOneGrain = true }, clients, token),
#endif
        "services" or "attributes" or "enlisted" or "unsafe" or "carts" or "continued-carts" or "begins" or "endpoint"
            when postgres is not null => await (_checkout ??= new(servers, postgres)).CreateAsync(kind),
        "new-grains" => Transfers.ByGrainKeeper(_transactions, AccountGrain.NewPrefix, clients),
        "old-grains" => Transfers.ByGrainKeeper(_transactions, AccountGrain.OldPrefix, clients),
        "orleans" => await _transfers.ByOrleansAsync(clients, token),
        "eight-grains" => Transfers.ByGrainKeeper(_transactions, Transfers.AmongEight),
        "eight-orleans" => await _transfers.ByOrleansAsync(Transfers.AmongEight, token),
        "hot-grains" => Transfers.ByGrainKeeper(_transactions, Transfers.ToOne),
        "hot-orleans" => await _transfers.ByOrleansAsync(Transfers.ToOne, token),
        _ => throw new ArgumentException($"there is no load '{kind}': choose from {Kinds}", nameof(kind)),
    };

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(_sessions.Select(s => s.DisposeAsync().AsTask()));
        await (_trees?.DisposeAsync() ?? ValueTask.CompletedTask);
        await _transactions.DisposeAsync();
        await _transfers.DisposeAsync();
        await Task.WhenAll(_clusters.Select(c => c.DisposeAsync().AsTask()));
        await (_checkout?.DisposeAsync() ?? ValueTask.CompletedTask);
        await (_local?.DisposeAsync() ?? ValueTask.CompletedTask);
        await (_databases?.DisposeAsync() ?? ValueTask.CompletedTask);
    }

    private static Operation Of(Func<long, CancellationToken, Task> change) => (client, token) => change(client, token);

    private Task<Operation> StartClusterAsync(OutboxTransfers cluster, int clients, CancellationToken token)
    {
        _clusters.Add(cluster);
        return cluster.StartAsync(clients, token);
    }

    private async Task<Operation> SetAsync(int clients, CancellationToken token)
    {
        var paths = new string[clients];
        for (var i = 0; i < clients; i++)
        {
            if (i == _sessions.Count)
            {
                var options = new GrainKeeperClientOptions { Servers = servers };
                _sessions.Add(await GrainKeeperClient.ConnectAsync(options, token));
            }

            const CreateMode Mode = CreateMode.EphemeralSequential;
            paths[i] = (await _sessions[i].CreateAsync("/set-", _value, Mode, cancellationToken: token)).Path;
        }

        return (i, stop) => _sessions[i].SetDataAsync(paths[i], _value, cancellationToken: stop);
    }

    private async Task<DatabasesBenchmark> DatabasesAsync(CancellationToken token)
    {
        if (_databases is null)
        {
            // The end of a scope blocks its thread.
            ThreadPool.SetMinThreads(BlockedThreads, BlockedThreads);
            _databases = await DatabasesBenchmark.CreateAsync(
                postgres ?? throw new InvalidOperationException("this load needs --postgres"), token);
            await _databases.ConnectAsync(servers, token);
        }

        return _databases;
    }
}
