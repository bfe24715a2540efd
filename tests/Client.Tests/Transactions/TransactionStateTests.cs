using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The state of a transaction as the console and the dashboard show it.</summary>
public sealed class TransactionStateTests
{
    [Theory]
    [InlineData("running", "coordinator", "tree.a")]
    [InlineData("in doubt", "coordinator", "tree.a doubt")]
    [InlineData("in doubt", "acceptor 1", "acceptor 2")]
    [InlineData("running", "acceptor 1", "coordinator")]
    [InlineData("committing", "coordinator commit", "tree.a doubt")]
    [InlineData("committing", "acceptor 1", "acceptor 2 commit")]
    [InlineData("committed", "coordinator commit finished", "tree.a commit finished")]
    [InlineData("aborting", "coordinator abort", "tree.a doubt")]
    [InlineData("aborted", "coordinator abort finished", "tree.a abort finished")]
    [InlineData("contradictory", "coordinator abort finished", "tree.a commit finished")]
    public void Transaction_state_follows_from_decisions_and_doubts_of_its_roles(string expected, params string[] roles) =>
        Assert.Equal(expected, TransactionState.Of([.. roles.Select(Role)]));

    private static TransactionSummary Role(string text)
    {
        var words = text.Split(' ');
        var isAcceptor = words[0] == "acceptor";
        return new TransactionSummary("root:7:1", 1, isAcceptor ? $"{words[0]} {words[1]}" : words[0], 1, "any", words.Contains("doubt"), words.Contains("finished"), 1, ["tree.a"])
        {
            Host = isAcceptor ? string.Empty : "root",
            Decision = words.Contains("commit") ? 1 : words.Contains("abort") ? 2 : 0,
        };
    }
}
