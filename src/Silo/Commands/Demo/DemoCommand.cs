using System.CommandLine;
using GrainKeeper.Silo.Commands.Dev;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Commands.Demo;

/// <summary><c>demo</c>: shows and checks the protocols on five temporary servers.</summary>
internal static class DemoCommand
{
    private const int Failed = 1;
    private const int Interrupted = 130;

    public static Command Create()
    {
        var port = DevCommand.CreatePortOption();
        var exit = new Option<bool>("--exit") { Description = "Stop the servers after the last step" };
        var command = new Command(
            "demo", "Shows election, broadcast and commit on five temporary servers, which then run until Ctrl-C.")
        {
            port, exit, DemoServer.CreateCommand(),
        };
        command.SetAction((parse, _) =>
            DevCommand.SuperviseAsync(token => RunAsync(parse.GetValue(port), parse.GetValue(exit), token)));
        return command;
    }

    private static async Task<int> RunAsync(int port, bool exits, CancellationToken token)
    {
        await using var ensemble = DemoEnsemble.Create(port, token);
        var (writes, commits) = (new DemoWrites(ensemble), new DemoCommits(ensemble, showsLinks: !exits));
        var hasPassed = false;
        try
        {
            await new DemoStory(ensemble, writes, commits).RunAsync(keepsServers: !exits);
            hasPassed = true;
            if (!exits)
            {
                var server = port == DevOptions.DefaultBasePort && DevOptions.ConsoleCommand != "gk"
                    ? string.Empty
                    : $" --server {ensemble.GatewayOf(1)}";
                Console.WriteLine($"Dashboard: {ensemble.Options.DashboardOf(1)}    "
                    + $"Console: {DevOptions.ConsoleCommand}{server} status");
                Console.WriteLine("The servers run until Ctrl-C, which deletes their data.");
                await new DemoPrompt(ensemble, writes, commits).RunAsync();
            }

            return ExitCodes.Stopped;
        }
        catch (Exception) when (token.IsCancellationRequested)
        {
            Console.WriteLine();
            return hasPassed ? ExitCodes.Stopped : Interrupted;
        }
        catch (Exception e)
        {
            Console.Error.WriteLine($"error: {(DemoException.IsResult(e) ? e.Message : e)}");
            Console.Error.WriteLine($"The demo has failed. The servers' log is in {ensemble.KeepLog()}");
            return Failed;
        }
    }
}
