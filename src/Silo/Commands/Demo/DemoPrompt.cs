using GrainKeeper.Common.Servers;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Platform.Native;
using static GrainKeeper.Silo.Commands.Demo.DemoException;
using static GrainKeeper.Silo.Commands.Demo.DemoOutput;

namespace GrainKeeper.Silo.Commands.Demo;

/// <summary>Lets the user repeat the steps of the demo, in a terminal or from a script.</summary>
internal sealed class DemoPrompt(DemoEnsemble ensemble, DemoWrites writes, DemoCommits commits)
{
    private const string Help = "Try: status, kill N, start N, write, tx 2pc|3pc|paxos [crash|no], quit";

    /// <summary>Runs until <c>quit</c> or Ctrl-D. At the end of a pipe or file it waits for Ctrl-C.</summary>
    public async Task RunAsync()
    {
        if (DemoInput.IsTerminal)
        {
            Console.WriteLine(StandardHandles.IsInBackground == true ? $"'fg' shows the prompt. {Help}" : Help);
        }

        var input = new DemoInput();
        while (true)
        {
            var line = await input.ReadLineAsync(ensemble.Token);
            if (line is null && !DemoInput.IsTerminal)
            {
                await Task.Delay(Timeout.Infinite, ensemble.Token);
            }

            var words = line?.ToLowerInvariant().Split([' ', '\t'], StringSplitOptions.RemoveEmptyEntries);
            if (words is null or ["quit" or "exit"])
            {
                Console.Write(words is null ? Environment.NewLine : null);
                return;
            }

            var before = ensemble.Running;
            try
            {
                await ExecuteAsync(words);
            }
            catch (Exception e) when (IsResult(e) && !ensemble.Token.IsCancellationRequested)
            {
                Step($"error: {e.Message}");
            }

            foreach (var server in before.Except(ensemble.Running))
            {
                Step($"Server {server} is {ServerStateName.Down}. Use 'start {server}' to restart it.");
            }
        }
    }

    private static int ServerOf(string word) => word is [>= '1' and <= '5' and var digit]
        ? digit - '0'
        : throw new DemoException("give the number of a server, 1 to 5");

    private static CommitProtocol ProtocolOf(string word) => word switch
    {
        "2pc" => CommitProtocol.TwoPhase,
        "3pc" => CommitProtocol.ThreePhase,
        "paxos" => CommitProtocol.PaxosCommit,
        _ => throw new DemoException("give a protocol: 2pc, 3pc or paxos"),
    };

    private Task ExecuteAsync(string[] words) => words switch
    {
        [] => Task.CompletedTask,
        ["status"] => ShowStatusAsync(),
        ["kill", var server] => ChangeAsync(ServerOf(server), starts: false),
        ["start", var server] => ChangeAsync(ServerOf(server), starts: true),
        ["write"] when ensemble.Running.Length < DemoEnsemble.Majority => writes.WriteToMinorityAsync(),
        ["write"] => writes.WriteAsync(),
        ["tx", var protocol] => commits.RunAsync(ProtocolOf(protocol), DemoFault.None),
        ["tx", var protocol, "no"] => commits.RunAsync(ProtocolOf(protocol), DemoFault.No),
        ["tx", var protocol, "crash"] => commits.RunAsync(ProtocolOf(protocol), DemoFault.Crash),
        _ => Console.Out.WriteLineAsync(Help),
    };

    private async Task ChangeAsync(int server, bool starts)
    {
        ThrowUnless(
            ensemble.Running.Contains(server) != starts,
            $"server {server} is {(starts ? "already" : "not")} running");
        await (starts ? ensemble.StartAsync(server) : ensemble.KillAsync(server));
        foreach (var tree in DemoCommits.AllTrees)
        {
            if (ensemble.Running.Length >= DemoEnsemble.Majority)
            {
                await ensemble.AwaitLeaderAsync(tree);
                continue;
            }

            foreach (var number in ensemble.Running)
            {
                await ensemble.UntilAsync(
                    $"the end of the leadership of {tree}",
                    async () => !(await ensemble.StatusAsync(number, tree)).Serves);
            }
        }

        await ShowStatusAsync();
    }

    private async Task ShowStatusAsync()
    {
        Step($"server  {string.Concat(DemoCommits.AllTrees.Select(tree => $"tree {tree,-10}"))}dashboard");
        for (var number = 1; number <= DemoEnsemble.Size; number++)
        {
            var row = $"{number,-8}";
            if (!ensemble.Running.Contains(number))
            {
                Step(row + ServerStateName.Down);
                continue;
            }

            foreach (var tree in DemoCommits.AllTrees)
            {
                var status = await ensemble.StatusAsync(number, tree);
                row += $"{ServerStateName.Of(status.Role, status.Phase),-15}";
            }

            Step(row + ensemble.Options.DashboardOf(number));
        }
    }
}
