using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Postgres;
using Xunit.Abstractions;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>
/// Transfers money between a tree and a PostgreSQL database, or between two databases, on real silos. Runs without failures record the steps of such a transaction. Then PostgreSQL is killed before each of these steps
/// in turn, and restarted.
/// </summary>
[Trait("Tier", "Full")]
public sealed class DatabaseCrashTests(VaultBankFixture bank, ITestOutputHelper output) : IClassFixture<VaultBankFixture>
{
    private const string DatabaseBank = PostgresOptions.Prefix + "bank";
    private const string BankToDatabase = DatabaseBank + " to its database";
    private static readonly int[] FromTill = [-1, 1, 0];
    private static readonly int[] BetweenDatabases = [0, -1, 1];

    /// <param name="protocol">The protocol.</param>
    /// <param name="betweenDatabases">Whether the money is transferred between two databases instead of from a tree to a database.</param>
    /// <param name="refused">Whether the tree votes No, after the database has voted Yes.</param>
    /// <param name="min">The minimum number of steps.</param>
    [Theory]
    [InlineData(CommitProtocol.TwoPhase, false, false, 28)]
    [InlineData(CommitProtocol.TwoPhase, false, true, 20)]
    [InlineData(CommitProtocol.TwoPhase, true, false, 36)]
    [InlineData(CommitProtocol.ThreePhase, false, false, 35)]
    [InlineData(CommitProtocol.PaxosCommit, false, false, 45)]
    public async Task Transactions_stay_atomic_when_PostgreSQL_crashes_at_any_protocol_step(CommitProtocol protocol, bool betweenDatabases, bool refused, int min)
    {
        int[] changes = betweenDatabases ? BetweenDatabases : FromTill;
        var steps = await StepsAsync(protocol, changes, refused);
        output.WriteLine($"{steps.Count} steps");
        Assert.True(steps.Count >= min, $"only {steps.Count} steps: the test no longer kills where it should\n{string.Join('\n', steps)}");
        var committed = 0;
        foreach (var step in TestDepth.Of(steps, every: 7))
        {
            var outcome = await DieAsync(protocol, changes, refused, step);
            committed += outcome is TransactionOutcome.Committed ? 1 : 0;

            // A database that crashes after its Yes vote executes the decision after its restart.
            Assert.True(refused || !(IsDecided(step) || (!betweenDatabases && IsPrepared(step))) || outcome is TransactionOutcome.Committed, $"{step}: {outcome}");
        }

        output.WriteLine($"{committed} committed");
    }

    /// <summary>PostgreSQL crashes before it commits its prepared transaction. Before it is restarted, the silo that hosts the coordinator and the database's participant loses the leadership.</summary>
    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    public async Task Next_leader_completes_commit_and_timeline_after_a_PostgreSQL_crash(CommitProtocol protocol)
    {
        var before = await bank.BalancesAsync();
        var (transaction, watch) = await DieBeforeCommitAsync(protocol);
        var next = await bank.Trees.MoveLeadershipAsync(TreeName.Root);
        await bank.Databases.StartAgainAsync();
        watch.Resume();
        await bank.SettleAsync(transaction.Id);
        Assert.Equal(new TransactionOutcome.Committed(transaction.Id), await transaction.TryCommitAsync());
        Assert.Equal([before[0] - 1, before[1] + 1, before[2]], await bank.BalancesAsync());

        var timeline = await bank.Client.Transactions.ShowAsync(transaction.Id);
        Assert.Empty(timeline.Problems);
        var vote = protocol == CommitProtocol.TwoPhase ? "→ coordinator: Vote Yes" : "→ acceptor";
        (string Party, string What)[] flow =
        [
            ("coordinator", "submitted, " + protocol),
            ("coordinator", $"→ {DatabaseBank}: Prepare"),
            (DatabaseBank, "durable: announced"),
            (DatabaseBank, "resource executes, keeping undo and redo"),
            (DatabaseBank, "resource votes Yes"),
            (DatabaseBank, "durable: prepared"),
            (DatabaseBank, vote),
            ("coordinator", "decides Commit"),
            ("coordinator", "reply to the caller: committed"),
            ("coordinator", $"→ {DatabaseBank}: Commit"),
            (DatabaseBank, "durable: commit"),
            (DatabaseBank, "resource applies"),
            (DatabaseBank, "resource applies"),
            (DatabaseBank, "resource has finished, its locks are free"),
            (DatabaseBank, "→ "),
        ];
        AssertFlow(timeline.Lines, flow);
        var finished = Assert.Single(timeline.Lines, l => l.Party == DatabaseBank && l.What.StartsWith("resource has finished", StringComparison.Ordinal));
        Assert.Equal(next, finished.Server);
        Assert.DoesNotContain(timeline.Lines, l => l.Server == next && l.Party == DatabaseBank && l.What.StartsWith("resource votes", StringComparison.Ordinal));
    }

    private static bool IsPrepared(TransactionStep step) => step is { Party: BankToDatabase, What: nameof(PostgresStep.Answer) };

    private static bool IsDecided(TransactionStep step) =>
        step is { Party: BankToDatabase, What: nameof(PostgresStep.Commit) or nameof(PostgresStep.Committed) } or { What: nameof(TransactionEffect.Apply) };

    private static void AssertFlow(IReadOnlyList<TransactionLine> lines, IEnumerable<(string Party, string What)> flow)
    {
        var at = -1;
        var all = lines.ToList();
        foreach (var (role, what) in flow)
        {
            var next = all.FindIndex(at + 1, l => l.Party == role && l.What.StartsWith(what, StringComparison.Ordinal));
            Assert.True(next > at, $"'{role}: {what}' does not follow line {at} of\n{string.Join('\n', all.Select(l => $"{l.Server} {l.Party}: {l.What}"))}");
            at = next;
        }
    }

    private DatabaseCrashTrigger Watch(TransactionBuilder transaction, TransactionStep? fatal, bool refused)
    {
        var watch = new DatabaseCrashTrigger(TransactionId.Parse(transaction.Id), fatal, bank.Databases.Kill) { Order = refused ? (VaultBankFixture.Tree, DatabaseBank) : null };
        watch.Attach(bank.Trees, bank.Databases.Participants);
        return watch;
    }

    /// <summary>Returns the steps that every such transaction has. On a busy machine a single run may have more steps, because its votes arrive separately.</summary>
    private async Task<IReadOnlyList<TransactionStep>> StepsAsync(CommitProtocol protocol, int[] changes, bool refused)
    {
        List<TransactionStep>? common = null;
        for (var run = 0; run < 3; run++)
        {
            var transaction = await bank.BeginAsync(new TransactionSettings { Protocol = protocol }, changes, refused);
            var watch = Watch(transaction, null, refused);
            var outcome = await transaction.TryCommitAsync();
            await bank.SettleAsync(transaction.Id);
            Assert.True(outcome is TransactionOutcome.Committed == !refused, $"nothing fails: {outcome}\n{bank.Trees.Cluster.Describe()}");
            common = [.. common?.Intersect(watch.Seen) ?? watch.Seen];
        }

        return common!;
    }

    /// <summary>Transfers money from the till to the database, which crashes before it commits. The caller is informed that the transaction is committed.</summary>
    private async Task<(TransactionBuilder Transaction, DatabaseCrashTrigger Watch)> DieBeforeCommitAsync(CommitProtocol protocol)
    {
        for (var attempt = 1; ; attempt++)
        {
            var settings = new TransactionSettings { Protocol = protocol, WaitForParticipants = false };
            var transaction = await bank.BeginAsync(settings, FromTill, refused: false);
            var watch = Watch(transaction, new TransactionStep(BankToDatabase, nameof(PostgresStep.Commit), 1), refused: false);
            var outcome = await transaction.TryCommitAsync()
                .WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds));
            if (outcome is TransactionOutcome.Committed)
            {
                await Eventually.Is(() => watch.Dead.IsCompleted, () => string.Join('\n', watch.Seen), Ensemble.TimeoutMilliseconds);
                watch.End();
                return (transaction, watch);
            }

            // On a loaded machine a timeout may have aborted the transaction before it reached the commit. The test then tries again.
            output.WriteLine($"{outcome}\n{string.Join('\n', watch.Seen)}");
            Assert.True(outcome is TransactionOutcome.Aborted && attempt < 5, $"{outcome}\n{string.Join('\n', watch.Seen)}");
            await bank.SettleAsync(transaction.Id);
        }
    }

    private async Task<TransactionOutcome> DieAsync(CommitProtocol protocol, int[] changes, bool refused, TransactionStep step)
    {
        for (var attempt = 1; ; attempt++)
        {
            var (died, outcome) = await TryToDieAsync(protocol, changes, refused, step);
            if (died)
            {
                return outcome;
            }

            // On a loaded machine a timeout may have ended the transaction before it reached the step. The test then tries again.
            Assert.True(attempt < 5, $"{step} is not reached: {outcome}\n{bank.Trees.Cluster.Describe()}");
        }
    }

    private async Task<(bool Died, TransactionOutcome Outcome)> TryToDieAsync(CommitProtocol protocol, int[] changes, bool refused, TransactionStep step)
    {
        var before = await bank.BalancesAsync();
        var settings = new TransactionSettings { Protocol = protocol };
        var transaction = await bank.BeginAsync(settings, changes, refused);
        var watch = Watch(transaction, step, refused);
        var pendingOutcome = transaction.TryCommitAsync();
        await Task.WhenAny(watch.Dead, CalmAsync(watch, transaction, pendingOutcome));
        var died = watch.End();
        if (died)
        {
            await bank.Databases.StartAgainAsync();
            watch.Resume();
        }

        var outcome = await pendingOutcome;
        if (outcome is TransactionOutcome.InDoubt)
        {
            outcome = await transaction.TryCommitAsync();
        }

        var what = $"{step}: {outcome}";
        Assert.True(outcome is TransactionOutcome.Aborted || (outcome is TransactionOutcome.Committed && !refused), $"{what}\n{bank.Trees.Cluster.Describe()}");
        await bank.SettleAsync(transaction.Id);

        // If the leader has changed on a loaded machine, only a repeated submission returns the outcome.
        var found = await bank.Client.Transactions.GetAsync(
            transaction.Ticket.ToString()) ?? await transaction.TryCommitAsync();
        Assert.True(found.GetType() == outcome.GetType(), $"{what}, by its ticket: {found}");
        var after = await bank.BalancesAsync();
        var expected = outcome is TransactionOutcome.Committed ? before.Zip(changes, (b, c) => b + c).ToArray() : before;
        Assert.True(expected.SequenceEqual(after), $"{what}: {string.Join(' ', before)} became {string.Join(' ', after)}\n{bank.Trees.Cluster.Describe()}");
        Assert.Equal(before.Sum(), after.Sum());
        return (died, outcome);
    }

    private async Task CalmAsync(DatabaseCrashTrigger watch, TransactionBuilder transaction, Task pendingOutcome)
    {
        await pendingOutcome;
        await Eventually.Is(
            async () => watch.Dead.IsCompleted || (await bank.UnfinishedAsync(transaction.Id)).Length == 0, () => $"{transaction.Id} does not end\n{bank.Trees.Cluster.Describe()}", Ensemble.TimeoutMilliseconds);
    }
}
