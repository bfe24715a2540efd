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
    /// <param name="keepsServers">Whether all servers must run after the last step, which kills two.</param>
    public async Task RunAsync(bool keepsServers)
    {
        var watch = Stopwatch.StartNew();
        Console.WriteLine("Five servers: Orleans silos, one per process. Each ✓ is checked against them.");

        Heading("1. Leader election", "FastLeaderElectionGrain");
        await ElectAsync();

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
        if (keepsServers)
        {
            await RestartAsync();
        }

        Console.WriteLine();
        Console.WriteLine($"All checks passed in {watch.Elapsed.TotalSeconds:0} s.");
    }

    /// <summary>A start keeps one processor busy for seconds, so servers with the same part start together.</summary>
    private async Task ElectAsync()
    {
        await ensemble.StartAsync(1, 2);
        await CheckVotesAsync();
        Result("Servers 1 and 2 start. Each votes for itself, and looks for a leader.");
        Result("Then both vote for 2, the higher id, but 2 of 5 are no majority.");

        await ensemble.StartAsync(3);
        Result($"Server 3 starts. With 3 of 5 votes, it is leading in epoch {await CheckLeaderAsync()}.");

        await ensemble.StartAsync(4, 5);
        await CheckLeaderAsync();
        Result("Servers 4 and 5 start. They follow server 3, although their ids are higher.");
    }

    private async Task CheckVotesAsync()
    {
        (int Voter, int Candidate)[] votes = [(1, 1), (2, 2), (1, 2)];
        await ensemble.UntilAsync("the votes of servers 1 and 2", async () =>
        {
            var events = (await ensemble.GetAsync("elections", DashboardJson.Default.TraceView)).Events;
            return votes.All(v => events.Any(
                e => e.Server == v.Voter && e.What.Contains($"votes ({v.Candidate},", StringComparison.Ordinal)));
        });
        foreach (var number in ensemble.Running)
        {
            var role = ServerRole.Stopped;
            await ensemble.UntilAsync(
                $"the role of server {number}",
                async () => (role = (await ensemble.StatusAsync(number)).Role) != ServerRole.Stopped);
            ThrowUnless(role == ServerRole.Looking, $"server {number} is {role} without a majority");
        }
    }

    /// <returns>The epoch in which server 3 leads.</returns>
    private async Task<int> CheckLeaderAsync()
    {
        var (leader, epoch) = await ensemble.AwaitLeaderAsync();
        ThrowUnless(leader == DemoEnsemble.Majority, $"server {leader} was elected instead of server 3");
        return epoch;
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
