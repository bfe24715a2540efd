using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Silo.Tests;

/// <summary>A sample of each record that clients and servers exchange in grain calls, with all fields of version 0.1.0.</summary>
internal static class MessageSamples
{
    private static readonly PreparedInDatabase _prepared = new("gid", "root:1:2", 3, 4, "prepared");

    internal static readonly object[] All =
    [
        new ServerDescription(2, true, "host", 3, 4, 5),
        new ServerInfo(1, [new ServerDescription(2, false, "host", 3, 4, 5)], ["root", "orders"], "0.1.0"),
        new ServerStatus
        {
            Tree = "root", Server = 1, Role = ServerRole.Leading, Phase = ServerPhase.Broadcast, Leader = 1, AcceptedEpoch = 2, CurrentEpoch = 3, LastZxid = 4, LastCommitted = 5, Nodes = 6, Watches = 7,
            Sessions = 8, Connections = 9, Outstanding = 10, Incarnation = 11, Round = 12, SyncedByDiff = 13, SyncedByTruncation = 14, SyncedBySnapshot = 15, Trees = ["root"], Reloads = 16,
        },
        _prepared,
        new DatabaseSummary("postgres.a", "down", [_prepared, _prepared]) { LogTree = "root", IsDriven = true, Server = 1, MaxPrepared = 2, LookedAt = 3 },
        new TransactionNo("tree.a", "no"),
        new TransactionAnswer(TransactionStatus.Aborted, "root:1:2", "why", [new TransactionNo("tree.a", "no")], 3, 4) { Sites = [1, 2, 3], Until = 5, Seal = [6, 7] },
        new TransactionProof("digest", [1, 2]),
        new TransactionQuery("root:1:2", 3, [4], [new TransactionProof("digest", [1, 2])]),
        new TransactionSubmission("root:1:2", 1, ["tree.a"], [[1, 2], []], [3]) { Proofs = [new TransactionProof("digest", [1, 2])], Until = 4, Seal = [5], LockWait = 6, VoteTimeout = 7 },
        new TransactionSummary("root:1:2", 1, "tree.a", 2, "prepared", true, false, 3, ["tree.a", "tree.b"]) { Host = "a", Decision = 1, ByHand = true },
        new TransactionLine(1, 2, "coordinator", "decides") { Host = "root" },
    ];
}
