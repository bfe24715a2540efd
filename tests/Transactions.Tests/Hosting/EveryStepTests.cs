using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using Xunit.Abstractions;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>
/// One host crashes before each of its effects in turn, and another one continues from the log. The outcome that the caller received must be final, all participants must agree, no party may stay in doubt or
/// locked, and the sum of all accounts must not change.
/// </summary>
[Trait("Tier", "Full")]
public sealed class EveryStepTests(ITestOutputHelper output)
{
    private const int AtOnce = 32;

    public static TheoryData<CommitProtocol, string> Cases
    {
        get
        {
            var cases = new TheoryData<CommitProtocol, string>();
            foreach (var protocol in Enum.GetValues<CommitProtocol>())
            {
                foreach (var host in (string[])["home", "a", "both"])
                {
                    cases.Add(protocol, host);
                }
            }

            cases.Add(CommitProtocol.PaxosCommit, "acceptor 1");
            return cases;
        }
    }

    [Theory]
    [MemberData(nameof(Cases))]
    public async Task All_participants_agree_when_a_host_fails_at_any_step(CommitProtocol protocol, string host)
    {
        var steps = 0;
        for (var from = 1; ; from += AtOnce)
        {
            var died = await Task.WhenAll(Enumerable.Range(from, AtOnce).Select(step => Task.Run(() => RunAsync(protocol, host, step))));
            steps += died.Count(d => d);
            if (!died.Contains(true))
            {
                break;
            }
        }

        output.WriteLine($"{protocol}, {host}: {steps} steps");
        Assert.True(steps >= 4, $"only {steps} steps: the test no longer kills where it should");
    }

    /// <returns>Whether the run had this step.</returns>
    private static async Task<bool> RunAsync(CommitProtocol protocol, string host, int step)
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.FastOptions);
        var (left, gate, armed) = (step, new Lock(), true);
        var dead = new TaskCompletionSource<string>(TaskCreationOptions.RunContinuationsAsynchronously);
        rig.CrashesBefore = (name, machine, _) =>
        {
            lock (gate)
            {
                if (!armed || !(host == "both" ? name is "home" or "a" : name == host) || --left != 0)
                {
                    return false;
                }

                dead.TrySetResult(name);
                return true;
            }
        };
        var id = await rig.AllotAsync();
        var request = TransactionHostHarness.Request(protocol, ("a", -30), ("b", 10), ("c", 20));
        var pendingOutcome = rig.Home.Submissions.SubmitAsync(id, request, 20_000);
        await await Task.WhenAny(dead.Task, WaitForLastStepAsync(rig, protocol, pendingOutcome, dead.Task));
        lock (gate)
        {
            // No further crashes from here on.
            armed = false;
        }

        if (dead.Task.IsCompleted)
        {
            foreach (var name in host == "both" ? ["home", "a"] : new[] { dead.Task.Result })
            {
                rig.Replace(name);
            }
        }

        var answer = await rig.RunAsync(id, request);
        Assert.True(answer.Status is TransactionStatus.Committed or TransactionStatus.Aborted, $"step {step}: {answer}\n{await rig.DescribeAsync()}");
        await rig.WaitUntilIdleAsync();
        var expected = answer.Status == TransactionStatus.Committed ? new[] { 70, 110, 120 } : [100, 100, 100];
        var balances = TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance).ToArray();
        Assert.True(expected.SequenceEqual(balances), $"step {step}, {answer.Status}: {string.Join(',', balances)}\n{await rig.DescribeAsync()}");
        if (pendingOutcome.IsCompletedSuccessfully && pendingOutcome.Result.Status is TransactionStatus.Committed or TransactionStatus.Aborted)
        {
            Assert.Equal(answer.Status, (await pendingOutcome).Status);
        }

        return dead.Task.IsCompleted;
    }

    private static async Task WaitForLastStepAsync(TransactionHostHarness rig, CommitProtocol protocol, Task pendingOutcome, Task crashed)
    {
        await pendingOutcome;
        await rig.WaitUntilIdleAsync();
        if (protocol == CommitProtocol.PaxosCommit)
        {
            // Acceptors store the decision only after all participants have finished.
            var acceptor = TransactionRole.Acceptor(1).ToString();
            await Eventually.Is(
                async () => crashed.IsCompleted || (await rig["acceptor 1"].ListAsync(1000)).Any(s => s.Party == acceptor && s.Finished), "the decision in the log of acceptor 1");
        }
    }
}
