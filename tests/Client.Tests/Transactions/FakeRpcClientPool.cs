using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Three servers without a network. Clients connect to them in order.</summary>
internal sealed class FakeRpcClientPool : IRpcClientPool
{
    private int _next;

    public FakeRpcClientPool()
    {
        foreach (var server in Coordinators.Keys)
        {
            Coordinators[server].Allocate = () => Task.FromResult(NotLeader());
            Coordinators[server].Submit = (_, _) => Task.FromResult(NotLeader());
            Coordinators[server].Query = _ => Task.FromResult(NotLeader());
        }
    }

    public Dictionary<int, FakeTransactionCoordinator> Coordinators { get; } = new() { [1] = new(), [2] = new(), [3] = new() };

    /// <summary>The servers with an unreachable gateway.</summary>
    public HashSet<int> Down { get; } = [];

    /// <summary>Whether the connection ends when a server is asked for the transactions in its logs. Otherwise that call fails as on an earlier version.</summary>
    public bool LosesConnectionAtLogs { get; set; }

    /// <summary>The server that answers the query of its logs with an error, over a connection that stays open; 0 for none.</summary>
    public int FailsAtLogs { get; set; }

    /// <summary>The server that all servers name as the leader; 0 for none.</summary>
    public int Leader { get; set; } = 1;

    public int Count => Coordinators.Count;

    /// <summary>The calls and connections, in order.</summary>
    public List<string> Log { get; } = [];

    /// <summary>Sets the leader. Its coordinator allocates root:7:1 and knows three acceptors.</summary>
    public FakeTransactionCoordinator SetLeader(int server)
    {
        Leader = server;
        Coordinators[server].Allocate = () => Task.FromResult(TransactionAnswer.Of(TransactionStatus.Allotted, "root:7:1") with { Sites = [3, 1, 2], Until = 1_900_000_000_000, Seal = [1, 2, 3] });
        return Coordinators[server];
    }

    public Task<IRpcClientLease> ConnectAsync(TimeSpan timeout, CancellationToken cancellationToken)
    {
        var server = (_next++ % Count) + 1;
        Log.Add($"connect {server}");
        return Down.Contains(server) ? Task.FromException<IRpcClientLease>(new ServerConnectionException($"server {server} is down")) : Task.FromResult<IRpcClientLease>(new FakeRpcClientLease(this, server));
    }

    public ValueTask CloseAsync() => ValueTask.CompletedTask;

    private TransactionAnswer NotLeader() => TransactionAnswer.Of(TransactionStatus.NotLeader, reason: "not the leader", leader: Leader);

    private sealed class FakeRpcClientLease(FakeRpcClientPool servers, int server) : IRpcClientLease
    {
        public ServerInfo Info => new(server, [.. servers.Coordinators.Keys.Select(k => new ServerDescription(k, Observer: false))], ["root"], "test");

        public bool IsLost => servers.LosesConnectionAtLogs;

        public Task<ServerStatus> GetStatusAsync(int asked, string tree, TimeSpan deadline, CancellationToken cancellationToken) => throw new NotSupportedException("not used by these tests");

        public async Task<T> CallCoordinatorAsync<T>(int called, string tree, Func<ITransactionCoordinator, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken)
        {
            servers.Log.Add($"{tree}/{called}");
            return servers.Down.Contains(called) ? throw new ServerConnectionException($"server {called} is down") : await call(servers.Coordinators[called]).WaitAsync(deadline, cancellationToken);
        }

        public Task<T> CallMonitorAsync<T>(int called, Func<ITransactionMonitor, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
            servers.Down.Contains(called) ? Task.FromException<T>(new ServerConnectionException($"server {called} is down")) : call(new FakeMonitor(servers, called));

        public Task<T> CallAdministrationAsync<T>(int called, string tree, Func<ITreeAdministration, Task<T>> call, TimeSpan deadline, CancellationToken cancellationToken) =>
            throw new NotSupportedException("not used by these tests");

        public void Discard() => servers.Log.Add($"discard {server}");

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }

    private sealed class FakeMonitor(FakeRpcClientPool servers, int server) : ITransactionMonitor
    {
        public Task<TransactionSummary[]> ListTransactions(
            int limit, TransactionProof[] transactionProof) => Task.FromResult<TransactionSummary[]>(
            [new TransactionSummary("root:7:1", server, server == 1 ? "coordinator" : $"account.{server}", 1, "Prepared", server != 1, false, 1_000 - server, ["account.2"]) { Host = "root", Decision = server == 1 ? 1 : 0 }]);

        public Task<LoggedTransactions> ListLogged(int limit, TransactionProof[] transactionProof) =>
            servers.LosesConnectionAtLogs ? FailAsync("the connection was reset")
            : servers.FailsAtLogs == server ? FailAsync("the call has timed out")
            : Task.FromResult(new LoggedTransactions([], [], IsCut: false));

        private static Task<LoggedTransactions> FailAsync(string reason) =>
            Task.FromException<LoggedTransactions>(new ServerConnectionException(reason));

        public Task<DatabaseSummary[]> ListDatabases(
            TransactionProof[] transactionProof) => Task.FromResult<DatabaseSummary[]>(
        [
            new DatabaseSummary("postgres.orders", null, []) { LogTree = "ledger", Server = server },
            server == 2
                ? new DatabaseSummary("postgres.bank", null, [new PreparedInDatabase("gk:x:7:root:7:1", "root:7:1", 1_000, 90_000, "Prepared"), new PreparedInDatabase("gk:x:7:root:7:2", "root:7:2", 90_000, 500, "Preparing")])
                {
                    LogTree = "root", Server = 2, IsDriven = true, MaxPrepared = 100, LookedAt = 91_000,
                }
                : new DatabaseSummary("postgres.bank", null, []) { LogTree = "root", Server = server },
        ]);

        public Task<TransactionLine[]> ShowTransaction(TransactionQuery query) => Task.FromResult<TransactionLine[]>([new TransactionLine(1_000 - server, server, "p", query.Transaction)]);
    }
}
