using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests how the servers' lists of transactions are merged when some servers host parties and others only have logs.</summary>
public sealed class TransactionListMergerTests
{
    private static readonly Dictionary<int, string> None = [];

    [Fact]
    public void Transactions_of_a_leaderless_tree_are_listed_from_the_longest_log()
    {
        var shorter = new LoggedTransactions([Logged("root:7:1", 1) with { State = "announced" }], [new TreeStanding("root", 1, 0, 4_000, 70, false)], false);
        var longer = new LoggedTransactions([Logged("root:7:1", 2), Logged("root:7:2", 2)], [new TreeStanding("root", 2, 0, 5_000, 71, false)], true);
        var list = TransactionListMerger.Merge([([], shorter), ([], longer), ([], null)], 10, None);
        Assert.Equal(["root:7:1", "root:7:2"], list.Transactions.Select(t => t.Id));
        Assert.All(list.Transactions, t => Assert.True(t.IsInDoubt && !t.IsFinished && t.Parties is [{ Server: 2, IsFromLog: true, Locks: ["/a"] }]));
        Assert.Equal(longer.Trees, list.Leaderless);
        Assert.True(list.IsCut);
    }

    [Fact]
    public void Standby_lists_its_copied_transactions_and_is_not_leaderless()
    {
        var tree = new TreeStanding("root", 1, 0, 4_000, 70, false) { IsStandby = true };
        var list = TransactionListMerger.Merge([([], new([Logged("root:7:1", 1)], [tree], false))], 10, None);
        Assert.Equal(("root:7:1", true, 0), (list.Transactions.Single().Id, list.IsStandby, list.Leaderless.Count));
    }

    [Fact]
    public void Leader_state_takes_precedence_and_logs_add_the_locks()
    {
        // The follower lags slightly: on the leader the second transaction has finished.
        var follower = new LoggedTransactions([Logged("root:7:1", 1), Logged("root:7:2", 1)], [new TreeStanding("root", 1, 2, 0, 70, false)], false);
        var leader = new LoggedTransactions([Logged("root:7:1", 2) with { Age = 9 }], [new TreeStanding("root", 2, 2, 0, 72, false)], false);
        var list = TransactionListMerger.Merge([([], follower), ([Hosted("root:7:1", "tree.root", "root")], leader)], 10, None);
        var role = Assert.Single(Assert.Single(list.Transactions).Parties);
        Assert.Equal(("Prepared", 9L, 1, false), (role.State, role.Age, role.LockCount, role.IsFromLog));
        Assert.Empty(list.Leaderless);
        var zero = new LoggedTransactions([], [new TreeStanding("root", 1, 0, 0, 70, false) { IsLeaderZero = true }], false);
        Assert.Empty(TransactionListMerger.Merge([([], zero)], 10, None).Leaderless);
        Assert.False(list.IsCut);
    }

    [Fact]
    public void Tree_that_is_still_loading_is_listed_as_leaderless()
    {
        var loading = new TreeStanding("root", 3, 0, 0, 0, true);
        Assert.Equal([loading], TransactionListMerger.Merge([([], new LoggedTransactions([], [loading], false))], 10, None).Leaderless);
    }

    [Fact]
    public void Transaction_known_only_to_an_acceptor_is_in_doubt_until_decided()
    {
        var acceptor = Hosted("root:7:1", "acceptor 2", "") with { InDoubt = false, Protocol = 3 };
        Assert.True(TransactionListMerger.Merge([([acceptor], null)], 10, None).Transactions[0].IsInDoubt);
        Assert.False(TransactionListMerger.Merge([([acceptor with { Decision = (int)Decision.Commit, Finished = true }], null)], 10, None).Transactions[0].IsInDoubt);
        Assert.False(TransactionListMerger.Merge([([acceptor, Hosted("root:7:1", "coordinator", "root") with { InDoubt = false }], null)], 10, None).Transactions[0].IsInDoubt);
    }

    [Fact]
    public void List_is_marked_as_truncated_when_a_server_exceeds_the_limit()
    {
        var list = TransactionListMerger.Merge([([Hosted("root:7:1", "a.b", "root"), Hosted("root:7:2", "a.b", "root")], null)], 1, None);
        Assert.True(list.IsCut);
        Assert.Single(list.Transactions);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void List_of_unfinished_transactions_is_complete_if_only_finished_parties_are_omitted(bool isFinished)
    {
        var omitted = Hosted("root:7:2", "a.b", "root") with { Finished = isFinished };
        var list = MergedTransactionSummaries.Of([([Hosted("root:7:1", "a.b", "root"), omitted], null)], 1);
        Assert.Equal((true, isFinished), (list.IsCut, list.HasAllUnfinished));
    }

    private static TransactionSummary Hosted(string id, string role, string host) => new(id, 2, role, 1, "Prepared", true, false, 1_000, ["tree.root"]) { Host = host };

    private static TransactionSummary Logged(string id, int server) =>
        new(id, server, "tree.root", 1, "prepared", true, false, 1_000, ["tree.root"]) { Host = "root", Locks = ["/a"], LockCount = 1, Age = 7, IsFromLog = true };
}
