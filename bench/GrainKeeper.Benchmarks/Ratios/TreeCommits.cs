using GrainKeeper.Benchmarks.Databases;
using GrainKeeper.Benchmarks.Transactions;
using GrainKeeper.Client;
using GrainKeeper.Client.Status;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.AtomicCommit;
using Operation = System.Func<int, System.Threading.CancellationToken, System.Threading.Tasks.Task>;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>Loads whose transactions change one node in each of two trees. The coordinator is in a third one.</summary>
internal sealed class TreeCommits(ConnectString servers, ITransactions shared) : IAsyncDisposable
{
    private const int ContendedNodes = 4;
    private const int RefusalInterval = 100;
    private const int MaxPause = 30;
    private const int MaxAttempts = 100;
    private const int AttemptPause = 200;
    private static readonly List<string> Trees = ["bench-tx-1", "bench-tx-2"];

    // The loads differ in whether they wait for the tree of their session. None waits for the other tree.
    private static readonly TransactionSettings Unawaited = new() { WaitForParticipants = false };
    private readonly byte[] _value = new byte[128];
    private GrainKeeperClient? _session;

    /// <summary>Each client has its own nodes, and waits only for the decision.</summary>
    public async Task<Operation> PlainAsync(CommitProtocol protocol, int clients, CancellationToken token)
    {
        await PrepareAsync(clients, token);
        var settings = Unawaited with { Protocol = protocol };
        return (client, stop) => CommitAsync(shared, settings, client, stop);
    }

    /// <summary>The clients share a session in the first tree, so each commit waits until that tree has it.</summary>
    public async Task<Operation> AwaitedAsync(int clients, CancellationToken token)
    {
        await PrepareAsync(clients, token);
        var options = new GrainKeeperClientOptions { Servers = servers, Tree = Trees[0] };
        var session = _session ??= await GrainKeeperClient.ConnectAsync(options, token);
        return (client, stop) => CommitAsync(session.Transactions, null, client, stop);
    }

    /// <summary>Every other client awaits its commits.</summary>
    public async Task<Operation> MixedAsync(int clients, CancellationToken token)
    {
        var awaited = await AwaitedAsync(clients, token);
        return (client, stop) => client % 2 == 0 ? awaited(client, stop) : CommitAsync(shared, null, client, stop);
    }

    /// <summary>The clients await their commits, and pause for a random time after each.</summary>
    public async Task<Operation> PausingAsync(int clients, CancellationToken token)
    {
        var awaited = await AwaitedAsync(clients, token);
        return async (client, stop) =>
        {
            await awaited(client, stop);
            await Task.Delay(Random.Shared.Next(MaxPause), stop);
        };
    }

    /// <summary>All clients change the same few nodes.</summary>
    public async Task<Operation> ContendedAsync(CancellationToken token)
    {
        await PrepareAsync(ContendedNodes, token);
        return (client, stop) => CommitAsync(shared, null, client % ContendedNodes, stop);
    }

    /// <summary>The second tree refuses some transactions. They count as operations.</summary>
    public async Task<Operation> RefusedAsync(int clients, CancellationToken token)
    {
        await PrepareAsync(clients, token);
        var count = 0;
        return (client, stop) => Interlocked.Increment(ref count) % RefusalInterval == 0
            ? FailAsync(client, stop)
            : CommitAsync(shared, null, client, stop);
    }

    public ValueTask DisposeAsync() => _session?.DisposeAsync() ?? ValueTask.CompletedTask;

    private async Task CommitAsync(
        ITransactions transactions, TransactionSettings? settings, int node, CancellationToken token)
    {
        var change = new TreeOperation.SetData(TxBenchmark.PathOf(node), _value);
        var transaction = await transactions.BeginAsync(settings ?? Unawaited, token);
        transaction.Tree(Trees[0], change).Tree(Trees[1], change);
        DatabasesBenchmark.RequireCommitted(await transaction.TryCommitAsync(token));
    }

    private async Task FailAsync(int node, CancellationToken token)
    {
        var change = new TreeOperation.SetData(TxBenchmark.PathOf(node), _value);
        var transaction = await shared.BeginAsync(null, token);
        transaction.Tree(Trees[0], change).Tree(Trees[1], change with { Version = int.MaxValue });
        if (await transaction.TryCommitAsync(token) is var outcome and not TransactionOutcome.Aborted)
        {
            throw new InvalidOperationException($"a transaction with a wrong version was not aborted: {outcome}");
        }
    }

    private async Task PrepareAsync(int nodes, CancellationToken token)
    {
        var options = new TxOptions(
            servers, [], TxEnsemble.Credentials, [], [], [nodes], [], _value.Length, default, default);
        await TxBenchmark.PrepareAsync(options, Trees, token);
        await SpreadLeadersAsync(token);
    }

    /// <summary>The servers would do this in the middle of the measurement.</summary>
    private async Task SpreadLeadersAsync(CancellationToken token)
    {
        var options = new GrainKeeperClientOptions
        {
            Servers = servers, Credentials = [ClientCredentials.Parse("digest:" + TxEnsemble.Credentials)],
        };
        await using var client = await GrainKeeperClient.ConnectAsync(options, token);
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            var report = await EnsembleStatusReader.ReadAsync(options, allTrees: true, token);
            var all = report.Servers.Select(s => s.Status).OfType<ServerStatus>().ToList();
            var leaders = all.FindAll(s => s is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast });
            var idle = all.Find(s => !leaders.Exists(leader => leader.Server == s.Server));
            var moved = leaders.Find(s => Trees.Contains(s.Tree) && leaders.Count(l => l.Server == s.Server) > 1);
            if (leaders.Count > Trees.Count)
            {
                if (idle is null || moved is null)
                {
                    return;
                }

                // It fails if the servers have just moved that leader themselves. The next report shows the result.
                await ((Task)client.Administration.HandOverAsync(moved.Tree, idle.Server, token))
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }

            await Task.Delay(AttemptPause, token);
        }

        throw new TimeoutException("the trees have no leaders on different servers: see the servers' logs");
    }
}
