using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Silo.Admin.Dashboard;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>The servers of an ensemble. Server 2 is the leader.</summary>
internal sealed class FakeServerQueries : IServerQueries
{
    /// <summary>Whether the status of each server reports an election instead of the leader.</summary>
    public bool IsElecting { get; set; }

    /// <summary>The leader of the root tree.</summary>
    public int Leader { get; set; } = 2;

    /// <summary>The servers that the next transfers elect instead of the named ones.</summary>
    public Queue<int> Winners { get; } = new();

    /// <summary>The disk of server 3 is nearly full.</summary>
    public Task<ServerStatus> StatusAsync(ServerId server, string tree) =>
        Task.FromResult(StatusOf(server.Value, leader: IsElecting || tree == "shop" ? null : Leader) with
        {
            EncodedProblems = ServerProblem.Encode(
                server.Value == 3 ? [new("DiskSpace", "the disk is nearly full", "Free some")] : []),
        });

    /// <summary>Server 1 has no client. The client of the first session is connected to server 2.</summary>
    public Task<ConnectedSession[]> FindSessionsAsync(ServerId server, Credentials caller, string tree, long[] sessions) =>
        Task.FromResult<ConnectedSession[]>(server.Value == 2 ? [new ConnectedSession(sessions[0], 2, "10.0.0.7", 3, 1, ["/w"])] : []);

    /// <summary>
    /// Server 1 is the coordinator, and server 2 hosts a participant in doubt. Only the administrator receives its locked paths.
    /// </summary>
    public Task<ServerTransactions?> ListTransactionsAsync(ServerId server, Credentials caller, int limit) => Task.FromResult<ServerTransactions?>(new ServerTransactions(
        [
            server.Value == 1
                ? new TransactionSummary("root:1:1", 1, "coordinator", 1, "Asking", false, false, 1_000, ["tree.root"]) { Host = "root" }
                : new TransactionSummary("root:1:1", 2, "tree.root", 1, "InDoubt", true, false, 1_002, ["tree.root"]) { Host = "root", LockCount = 1, Locks = caller.IsSuper ? ["/a"] : [] },
        ],
        new LoggedTransactions([], [new TreeStanding("root", server.Value, 2, 0, 5, false)], false)));

    /// <summary>The clock of server 2 is behind.</summary>
    public Task<TransactionLine[]> ShowTransactionAsync(ServerId server, Credentials caller, string transaction) => Task.FromResult<TransactionLine[]>(
        transaction != "root:1:1" ? [] : server.Value == 1 ? [new(1_000, 1, "coordinator", "→ tree.root: Prepare")] : server.Value == 2 ? [new(990, 2, "tree.root", "← coordinator: Prepare")] : []);

    /// <summary>Server 2 has voted after it received server 1's vote.</summary>
    public Task<ProtocolEvent[]> ElectionsAsync(ServerId server, Credentials caller, string tree) => Task.FromResult<ProtocolEvent[]>(
        server.Value == 1 ? [new(30, tree, 1, null, true, false, "leads")] : [new(10, tree, server.Value, 1, true, false, "vote"), new(40, tree, server.Value, null, true, false, "follows 1")]);

    /// <summary>Each server has one message after the requested position.</summary>
    public Task<TracedMessages> TraceAsync(ServerId server, Credentials caller, long after) =>
        Task.FromResult(new TracedMessages([new ProtocolEvent(100 - server.Value, "root", server.Value, 2, false, false, $"after {after}")], Math.Max(0, after) + 1, server.Value));

    /// <summary>
    /// Server 2 is the leader, and answers ten reads and two updates in each of two steps. The other servers have just started.
    /// </summary>
    public Task<ServerLoad?> LoadAsync(ServerId server, Credentials caller, int max) => Task.FromResult<ServerLoad?>(new ServerLoad(
        server.Value == 2 ? 100_000 : 100_900, [.. Enumerable.Repeat(new LoadSample([0, 10], [0, 0, 0, 2], [], 2), server.Value == 2 ? Math.Min(max, 2) : 0)]));

    /// <summary>There are two trees, and the second one has no leader. The disk of server 3 is nearly full.</summary>
    public Task<ServerTrees?> TreesAsync(ServerId server, Credentials caller) => Task.FromResult<ServerTrees?>(new ServerTrees(
        [
            StatusOf(server.Value, Leader) with { Nodes = 5, Watches = server.Value },
            StatusOf(server.Value, null, damage: server.Value == 1 ? "a bad sector" : null) with { Tree = "shop" },
        ],
        server.Value == 3 ? "the disk is nearly full. Free some" : null));

    /// <summary>Server 3 cannot become the leader.</summary>
    public Task<string?> TransferLeadershipAsync(ServerId server, Credentials caller, string tree, int successor)
    {
        if (successor == 3)
        {
            var who = caller.IsSuper ? "administrator" : "anybody";
            return Task.FromResult<string?>($"asked server {server} for {tree} as {who}");
        }

        Leader = server.Value != Leader ? Leader : Winners.TryDequeue(out var winner) ? winner : successor;
        return Task.FromResult<string?>(null);
    }

    public Task PauseRebalancingAsync(ServerId server, Credentials caller) => Task.CompletedTask;

    public static ServerStatus StatusOf(int server, int? leader, long committed = 0x100000005, string? damage = null) => new()
    {
        Tree = "root",
        Server = server,
        Role = leader is null ? ServerRole.Looking : leader == server ? ServerRole.Leading : ServerRole.Following,
        Phase = leader is null ? ServerPhase.Election : ServerPhase.Broadcast,
        Leader = leader,
        CurrentEpoch = 1,
        LastCommitted = committed,
        LastZxid = committed,
        Damage = damage,
    };
}
