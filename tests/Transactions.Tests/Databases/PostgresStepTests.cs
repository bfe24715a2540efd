using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Postgres;
using Xunit.Abstractions;

namespace GrainKeeper.Transactions.Tests.Databases;

/// <summary>
/// Transfers money between a user's account and a PostgreSQL database while one party fails at each of its steps in turn. Both accounts must show the same outcome, no party may stay in doubt, and no transaction may stay
/// prepared in the database.
/// </summary>
[Trait("Tier", "Full")]
public sealed class PostgresStepTests(PostgresServer server, ITestOutputHelper output) : IClassFixture<PostgresServer>
{
    private const int AtOnce = 12;

    public static TheoryData<CommitProtocol, string> Hosts => new()
    {
        { CommitProtocol.TwoPhase, "home" },
        { CommitProtocol.TwoPhase, "db" },
        { CommitProtocol.ThreePhase, "db" },
        { CommitProtocol.PaxosCommit, "home" },
        { CommitProtocol.PaxosCommit, "db" },
    };

    [Theory]
    [MemberData(nameof(Hosts))]
    public async Task Database_and_other_participants_agree_when_host_fails_at_any_step(CommitProtocol protocol, string host)
    {
        var steps = 0;
        for (var from = 1; ; from += AtOnce)
        {
            var died = await Task.WhenAll(Enumerable.Range(from, AtOnce).Select(step => Task.Run(() => DieAsync(protocol, host, step))));
            steps += died.Count(d => d);
            if (!died.Contains(true))
            {
                break;
            }
        }

        output.WriteLine($"{protocol}, {host}: {steps} steps");
        Assert.True(steps >= 4, $"only {steps} steps: the test no longer kills where it should");
    }

    /// <summary>The leader is replaced before it sends a call to the database, and sends it after its successor has read the state.</summary>
    [Theory]
    [InlineData(CommitProtocol.TwoPhase, 70)]
    [InlineData(CommitProtocol.PaxosCommit, 70)]
    [InlineData(CommitProtocol.TwoPhase, 700)]
    public async Task Late_requests_of_replaced_leader_do_not_change_the_outcome(CommitProtocol protocol, int amount)
    {
        var seen = await Task.WhenAll(Enum.GetValues<PostgresStep>().Select(step => Task.Run(async () =>
        {
            await using var rig = await PostgresTransactionHarness.OpenAsync(server);
            await rig.WaitUntilClaimedAsync();
            rig.VoteLast();
            var first = rig.Database;
            var reached = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            var late = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            rig.At = async (incarnation, at) =>
            {
                if (incarnation == first && at == step && reached.TrySetResult())
                {
                    await late.Task;
                }
            };
            var id = await rig.Rig.AllotAsync();
            var pendingOutcome = rig.Rig.Home.Submissions.SubmitAsync(id, rig.Transfer(protocol, amount), 20_000);
            var calm = CalmAsync(rig, pendingOutcome);
            var isReached = await Task.WhenAny(reached.Task, calm) == reached.Task;
            if (isReached)
            {
                rig.Rig.Replace("db");
                await rig.WaitUntilClaimedAsync();
                late.SetResult();
            }

            var answer = await rig.Rig.RunAsync(id, rig.Transfer(protocol, amount));
            await rig.AssertOutcomeAsync(answer, amount, $"late at {step}");
            return isReached;
        })));
        Assert.True(seen.Count(s => s) >= 6, $"only {seen.Count(s => s)} steps were reached");
    }

    /// <summary>All of PostgreSQL's processes are killed before each step that calls it, and it restarts.</summary>
    [Theory]
    [InlineData(CommitProtocol.TwoPhase, 70)]
    [InlineData(CommitProtocol.PaxosCommit, 70)]
    [InlineData(CommitProtocol.TwoPhase, 700)]
    public async Task Database_and_other_participants_agree_when_PostgreSQL_fails_at_any_step(CommitProtocol protocol, int amount)
    {
        var deaths = 0;
        foreach (var step in Enum.GetValues<PostgresStep>())
        {
            await using var rig = await PostgresTransactionHarness.OpenAsync(server);
            await rig.WaitUntilClaimedAsync();
            rig.VoteLast();
            var died = false;
            rig.At = async (_, at) =>
            {
                if (at == step && !died)
                {
                    died = true;
                    server.Store.Kill();
                    await server.Store.StartAgainAsync();
                    deaths++;
                }
            };
            var id = await rig.Rig.AllotAsync();
            var answer = await rig.Rig.RunAsync(id, rig.Transfer(protocol, amount));
            server.Source.Clear();
            await rig.AssertOutcomeAsync(answer, amount, $"PostgreSQL dies at {step}");
        }

        Assert.True(deaths >= (amount == 70 ? 8 : 6), $"only {deaths} deaths");
    }

    private async Task<bool> DieAsync(CommitProtocol protocol, string host, int step)
    {
        await using var rig = await PostgresTransactionHarness.OpenAsync(server);
        await rig.WaitUntilClaimedAsync();
        var (left, gate, armed) = (step, new Lock(), true);
        var dead = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        rig.Rig.CrashesBefore = (name, _, _) =>
        {
            lock (gate)
            {
                return armed && name == host && --left == 0 && dead.TrySetResult();
            }
        };
        var id = await rig.Rig.AllotAsync();
        var pendingOutcome = rig.Rig.Home.Submissions.SubmitAsync(id, rig.Transfer(protocol, 70), 20_000);
        await Task.WhenAny(dead.Task, CalmAsync(rig, pendingOutcome));
        lock (gate)
        {
            // No further crashes from here on.
            armed = false;
        }

        if (dead.Task.IsCompleted)
        {
            rig.Rig.Replace(host);
        }

        var answer = await rig.Rig.RunAsync(id, rig.Transfer(protocol, 70));
        await rig.AssertOutcomeAsync(answer, 70, $"step {step}");
        if (!dead.Task.IsCompleted)
        {
            Assert.True(answer.Status == TransactionStatus.Committed, $"no host crashed: {answer}\n{await rig.Rig.DescribeAsync()}");
        }

        return dead.Task.IsCompleted;
    }

    private static async Task CalmAsync(PostgresTransactionHarness rig, Task pendingOutcome)
    {
        await pendingOutcome;
        await rig.Rig.WaitUntilIdleAsync();
    }
}
