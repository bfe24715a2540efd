using System.Text.Json;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Tests transactions over two trees with different leaders and a PostgreSQL database.</summary>
[Trait("Tier", "Full")]
public sealed class TreesAndDatabaseTests : IAsyncLifetime
{
    private static readonly CommitProtocol[] Protocols = [CommitProtocol.TwoPhase, CommitProtocol.PaxosCommit];
    private BankDatabase _database = null!;
    private TreeBankCluster _bank = null!;

    public async Task InitializeAsync()
    {
        _database = await BankDatabase.OpenAsync();
        _bank = await TreeBankCluster.OpenWithLongTimeoutsAsync(_database.Options);
    }

    public async Task DisposeAsync()
    {
        await _bank.DisposeAsync();
        await _database.DisposeAsync();
    }

    /// <summary>Either all changes of a transfer are applied (1 from the left account to the right one, and 1 added to the vault), or none is.</summary>
    [Fact]
    public async Task Two_trees_and_a_database_commit_or_abort_together_despite_crashes()
    {
        foreach (var protocol in Protocols)
        {
            await RunAsync(protocol, version: 0, vault: 1, TransactionStatus.Committed, null);
            await RunAsync(protocol, version: 7, vault: 1, TransactionStatus.Aborted, "tree.right");
            await RunAsync(protocol, version: 0, vault: -1_000, TransactionStatus.Aborted, BankDatabase.Participant);
        }

        await ShowTheDatabaseAsync();
        foreach (var protocol in Protocols)
        {
            await SurviveAsync(protocol);
        }
    }

    [Fact]
    public async Task Concurrent_transactions_on_the_same_row_and_nodes_all_commit()
    {
        var account = (await _bank.OpenAccountsAsync(1))[0];
        var (before, set) = (await _database.VaultAsync(), TreeBankCluster.Set((account, "100", -1)));
        var answers = await Task.WhenAll(Enumerable.Range(0, 12).Select(async i =>
        {
            var trees = TreeBankCluster.Submission(await _bank.AllotAsync(), (CommitProtocol)(1 + (i % 3)), set, set);
            return await _bank.RunAsync(i % 4 == 0 ? trees : TreeBankCluster.WithVault(trees, 1));
        }));

        Assert.All(answers, answer => Assert.True(answer.Status == TransactionStatus.Committed, answer.Reason));
        await AgreeAsync(account, before + 9, committed: false);
    }

    private static TransactionSubmission Payment(TransactionAnswer id, CommitProtocol protocol, string account, int version, int vault) =>
        TreeBankCluster.WithVault(TreeBankCluster.Submission(id, protocol, TreeBankCluster.Set((account, "98", 0)), TreeBankCluster.Set((account, "101", version))), vault);

    private async Task RunAsync(CommitProtocol protocol, int version, int vault, TransactionStatus expected, string? refusing)
    {
        var account = (await _bank.OpenAccountsAsync(1))[0];
        var before = await _database.VaultAsync();
        var answer = await _bank.RunAsync(Payment(await _bank.AllotAsync(), protocol, account, version, vault));
        Assert.True(answer.Status == expected, $"{protocol}: {answer}");
        Assert.Equal(refusing is null ? [] : [refusing], answer.Votes.Select(v => v.Participant));
        Assert.All(answer.Votes, vote => Assert.Equal(NoVoteCause.Refusal, vote.Cause));
        await AgreeAsync(account, before, expected == TransactionStatus.Committed);
    }

    private async Task AgreeAsync(string account, int vault, bool committed)
    {
        await _bank.SettleAsync();
        var moved = committed ? 1 : 0;
        int[] held = [(await _bank.BalancesAsync(TreeBankCluster.Left, [account]))[0], (await _bank.BalancesAsync(TreeBankCluster.Right, [account]))[0], await _database.VaultAsync()];
        Assert.Equal([100 - (2 * moved), 100 + moved, vault + moved], held);
        Assert.Equal(200 + vault, held.Sum());
        await Eventually.Is(async () => await _database.PreparedAsync() == 0, () => $"a transaction remains prepared in the database\n{_bank.Cluster.Describe()}", Ensemble.TimeoutMilliseconds);
    }

    /// <summary>
    /// Stops a tree until the database has prepared. Then the database and the tree's leader are killed. The next leader votes Yes, and the transaction commits while the database is down. The database executes the
    /// decision after its restart.
    /// </summary>
    private async Task SurviveAsync(CommitProtocol protocol)
    {
        for (var attempt = 1; !await TryToSurviveAsync(protocol); attempt++)
        {
            // On a loaded machine the coordinator may have changed as well. Then it must abort.
            Assert.True(attempt < 5, $"{protocol} never commits\n{_bank.Cluster.Describe()}");
        }
    }

    /// <returns>Whether the transaction has committed.</returns>
    private async Task<bool> TryToSurviveAsync(CommitProtocol protocol)
    {
        await _bank.SeparateLeadersAsync();
        var coordinatorId = await _bank.Cluster.WaitForLeaderAsync();
        var branch = await _bank.Cluster.WaitForLeaderAsync(TreeBankCluster.Left) != coordinatorId ? TreeBankCluster.Left : TreeBankCluster.Right;
        var there = await _bank.Cluster.WaitForLeaderAsync(branch);
        var account = (await _bank.OpenAccountsAsync(1))[0];
        var vault = await _database.VaultAsync();
        var id = await _bank.AllotAsync();
        var simulatedRoleCrashes = new SimulatedRoleCrashes();
        simulatedRoleCrashes.Attach(_bank);

        // The second effect of a tree's participant forces its prepared record.
        simulatedRoleCrashes.Plan(TransactionId.Parse(id.Transaction!), TreeBankCluster.GetRole(branch), 2);
        var payment = Payment(id, protocol, account, 0, 1);
        await _bank.GetCoordinator(coordinatorId).SubmitTransaction(payment, 0);
        await Eventually.Is(
            async () => (await _bank.HostOf(coordinatorId, TreeName.Root).ListAsync(10_000)).Any(p => p is { Party: BankDatabase.Participant, InDoubt: true } && p.Transaction == id.Transaction),
            () => $"the database does not vote Yes\n{_bank.Cluster.Describe()}",
            Ensemble.TimeoutMilliseconds);
        Assert.Equal(1, await _database.PreparedAsync());
        Assert.True(await simulatedRoleCrashes.CalmAsync(min: 1, calm: 100, timeout: Ensemble.TimeoutMilliseconds), simulatedRoleCrashes.Describe());
        simulatedRoleCrashes.End();
        _database.Kill();
        await _bank.Cluster.KillAsync(there);
        await _bank.Cluster.WaitForLeaderAsync(branch);
        var answer = await _bank.RunAsync(payment);
        Assert.True(answer.Status is TransactionStatus.Committed or TransactionStatus.Aborted, $"{answer}\n{_bank.Cluster.Describe()}");
        await _database.StartAgainAsync();
        await _bank.Cluster.StartAsync(there);
        await AgreeAsync(account, vault, answer.Status == TransactionStatus.Committed);
        return answer.Status == TransactionStatus.Committed;
    }

    /// <summary>While its tree does not answer, the transaction remains prepared in the database, and its age increases.</summary>
    private async Task ShowTheDatabaseAsync()
    {
        var account = (await _bank.OpenAccountsAsync(1))[0];
        var vault = await _database.VaultAsync();
        var id = await _bank.AllotAsync();
        var coordinatorId = await _bank.Cluster.WaitForLeaderAsync();
        var simulatedRoleCrashes = new SimulatedRoleCrashes();
        simulatedRoleCrashes.Attach(_bank);
        simulatedRoleCrashes.Plan(TransactionId.Parse(id.Transaction!), TreeBankCluster.GetRole(TreeBankCluster.Left), 2);
        await _bank.GetCoordinator(coordinatorId).SubmitTransaction(Payment(id, CommitProtocol.TwoPhase, account, 0, 1), 0);
        JsonElement reported = default;
        await Eventually.Is(
            async () =>
            {
                reported = await DatabaseAsync();

                // The server reports the result of its last check, which may still contain an earlier transaction.
                return reported.GetProperty("prepared").EnumerateArray().Select(p => p.GetProperty("transaction").GetString()).SequenceEqual([id.Transaction]);
            },
            () => reported.ToString(),
            Ensemble.TimeoutMilliseconds);
        Assert.Equal(
            (BankDatabase.Participant, "root", true, 100, id.Transaction),
            (reported.GetProperty("participant").GetString(), reported.GetProperty("logTree").GetString(), reported.GetProperty("takesPart").GetBoolean(), reported.GetProperty("maxPreparedTransactions").GetInt32(), reported.GetProperty("prepared")[0].GetProperty("transaction").GetString()));
        Assert.InRange(reported.GetProperty("oldestAgeMilliseconds").GetInt64(), 0, Ensemble.TimeoutMilliseconds);
        var age = reported.GetProperty("oldestAgeMilliseconds").GetInt64();
        await Eventually.Is(async () => (await DatabaseAsync()).GetProperty("oldestAgeMilliseconds").GetInt64() > age, () => $"its age does not exceed {age} ms", Ensemble.TimeoutMilliseconds);
        await IsInTableAsync(ExitCode.Ok, id.Transaction!);
        simulatedRoleCrashes.End();
        await _bank.MoveLeadershipAsync(TreeBankCluster.Left);
        await AgreeAsync(account, vault, (await _bank.RunAsync(Payment(id, CommitProtocol.TwoPhase, account, 0, 1))).Status == TransactionStatus.Committed);

        // The list states why a database cannot be reached, and the command fails.
        // A check that runs during the kill reports a lost connection. The next one finds the port closed.
        _database.Kill();
        await Eventually.Is(
            async () => !(reported = await DatabaseAsync()).GetProperty("takesPart").GetBoolean()
                && reported.GetProperty("problem").GetString()!
                    .Contains("the database cannot be reached", StringComparison.Ordinal),
            () => reported.ToString(),
            Ensemble.TimeoutMilliseconds);
        await IsInTableAsync(ExitCode.Failed, "cannot be reached");
        await _database.StartAgainAsync();
        await Eventually.Is(async () => (await DatabaseAsync()).GetProperty("takesPart").GetBoolean(), () => _bank.Cluster.Describe(), Ensemble.TimeoutMilliseconds);
    }

    /// <summary>Returns the status of the database once all servers have answered. If the machine pauses, a server may not answer in time.</summary>
    private async Task<JsonElement> DatabaseAsync()
    {
        var (output, error) = ("", "");
        await Eventually.Is(
            async () =>
            {
                (_, output, error) = await Gk.RunAsync(_bank.Cluster.Address("tx", "databases", "--output", "json"));
                return error.Length == 0;
            },
            () => output + error,
            Ensemble.TimeoutMilliseconds);
        using var reported = JsonDocument.Parse(output);
        return reported.RootElement[0].Clone();
    }

    private async Task IsInTableAsync(int code, string text)
    {
        (int Code, string Output, string Error) printed = default;
        await Eventually.Is(
            async () => (printed = await Gk.RunAsync(_bank.Cluster.Address("tx", "databases"))).Code == code && printed.Output.Contains(text, StringComparison.Ordinal), () => $"{printed}", Ensemble.TimeoutMilliseconds);
    }
}
