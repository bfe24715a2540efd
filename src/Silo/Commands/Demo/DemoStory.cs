using System.Diagnostics;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Silo.Admin.Dashboard;
using static GrainKeeper.Silo.Commands.Demo.DemoException;
using static GrainKeeper.Silo.Commands.Demo.DemoOutput;

namespace GrainKeeper.Silo.Commands.Demo;

/// <summary>The steps of the demo. Each throws a <see cref="DemoException"/> if its result is wrong.</summary>
internal sealed class DemoStory(DemoEnsemble ensemble, DemoWrites writes, DemoCommits commits)
{
    public async Task RunAsync()
    {
        var watch = Stopwatch.StartNew();
        Console.WriteLine("Five servers: Orleans silos, one per process. Each ✓ is checked against them.");

        Heading("1. Leader election", "FastLeaderElectionGrain");
        for (var number = 1; number <= DemoEnsemble.Size; number++)
        {
            await ensemble.StartAsync(number);
            var result = await (number < DemoEnsemble.Majority ? ReadVotesAsync(number) : ReadLeaderAsync(number));
            Result($"Server {number} starts. {result}");
        }

        Heading("2. Atomic broadcast", "ZNodeTreeGrain");
        var written = await writes.WriteAsync();

        Heading("3. Failover", "FastLeaderElectionGrain, ZNodeTreeGrain");
        var before = await ensemble.AwaitLeaderAsync();
        Step($"The leader, server {before.Leader}, is killed.");
        await ensemble.KillAsync(before.Leader);
        var (leader, epoch) = await ensemble.AwaitLeaderAsync();
        ThrowUnless(epoch > before.Epoch, $"server {leader} leads without a new epoch");
        await writes.CheckAsync(leader, written);
        Result($"Server {leader} is elected for epoch {epoch}, and has {written.Path}.");
        await writes.WriteWithoutMajorityAsync();

        Heading("4. Two-phase commit over two trees", "TransactionGrain");
        await commits.CreateTreesAsync();
        await commits.RunAsync(CommitProtocol.TwoPhase, DemoFault.None);
        await commits.RunAsync(CommitProtocol.TwoPhase, DemoFault.No);

        Heading("5. The coordinator dies before it decides", "TransactionGrain, AcceptorGrain");
        await commits.RunAsync(CommitProtocol.TwoPhase, DemoFault.Crash);
        await RestartAsync();
        await commits.RunAsync(CommitProtocol.ThreePhase, DemoFault.Crash);
        await commits.RunAsync(CommitProtocol.PaxosCommit, DemoFault.Crash);
        await RestartAsync();
        Console.WriteLine();
        Console.WriteLine($"All checks passed in {watch.Elapsed.TotalSeconds:0} s.");
    }

    private async Task<string> ReadVotesAsync(int newest)
    {
        await ensemble.UntilAsync($"the votes for server {newest}", async () =>
        {
            var events = (await ensemble.GetAsync("elections", DashboardJson.Default.TraceView)).Events;
            return ensemble.Running.All(n => events.Any(
                e => e.Server == n && e.What.Contains($"votes ({newest},", StringComparison.Ordinal)));
        });
        foreach (var number in ensemble.Running)
        {
            var role = ServerRole.Stopped;
            await ensemble.UntilAsync(
                $"the role of server {number}",
                async () => (role = (await ensemble.StatusAsync(number)).Role) != ServerRole.Stopped);
            ThrowUnless(role == ServerRole.Looking, $"server {number} is {role} without a majority");
        }

        return newest == 1
            ? "It votes for itself, and keeps looking for a leader."
            : $"Both vote for {newest}, the higher id, but {newest} of 5 are no majority.";
    }

    private async Task<string> ReadLeaderAsync(int newest)
    {
        var (leader, epoch) = await ensemble.AwaitLeaderAsync();
        ThrowUnless(leader == DemoEnsemble.Majority, $"server {leader} was elected instead of server 3");
        return newest == leader
            ? $"With 3 of 5 votes, it is leading in epoch {epoch}."
            : $"It is following server {leader}, although its own id is higher.";
    }

    private async Task RestartAsync()
    {
        Step($"Servers {Join(ensemble.Stopped)} restart from their disks.");
        await ensemble.StartAsync(ensemble.Stopped);
        foreach (var tree in DemoCommits.AllTrees)
        {
            await ensemble.AwaitLeaderAsync(tree);
        }
    }
}
