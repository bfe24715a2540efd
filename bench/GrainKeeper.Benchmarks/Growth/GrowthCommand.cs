using System.CommandLine;

namespace GrainKeeper.Benchmarks.Growth;

/// <summary><c>growth</c>: measures a case at its usual size, and at ten times that size.</summary>
internal static class GrowthCommand
{
    private static readonly GrowthCase[] Cases =
    [
        // An undo reads the history of the whole tree, so it must precede the cases that write much.
        new("undo-node", 2_000, ConsoleCases.UndoNodeAsync),
        new("quotas", 30, ConsoleCases.UseQuotasAsync),
        new("undo-acls", 300, ConsoleCases.UndoAclsAsync),
        new("caches", 50, CacheCases.CatchUpCachesAsync),
        new("watches", 2_000, CacheCases.CatchUpWatchesAsync),
        new("configuration", 900, CacheCases.ChangeKeyAsync),
        new("cache", 5_000, CacheCases.UseCacheAsync),
        new("oversized-cache", 2_000, CacheCases.ExceedLimitAsync),
        new("lock", 30, RecipeCases.TakeTurnsAsync),
        new("shared-locks", 100, RecipeCases.ShareAsync),
        new("queue", 50, RecipeCases.ProcessItemAsync),
        new("barrier", 20, RecipeCases.LeaveLateAsync),
        new("deep-lock", 20, RecipeCases.LockDeepPathAsync),
        new("orleans", 10_000, HostCases.UseProvidersAsync),
        new("schedules", 10, HostCases.RunSchedulesAsync),
        new("discovery", 100, HostCases.DiscoverAsync),
    ];

    public static RootCommand Create()
    {
        var name = new Argument<string>("case").AcceptOnlyFromAmong([.. Cases.Select(c => c.Name)]);
        var port = new Option<int>("--port") { Description = "The client port of a local server", Required = true };
        var pid = new Option<int>("--pid") { Description = "That server's process", Required = true };
        var silo = new Option<int>("--silo-port") { Description = "A free port", DefaultValueFactory = _ => 11_111 };
        var list = new Command("list", "Prints the names of the cases.");
        list.SetAction(_ => Console.WriteLine(string.Join('\n', Cases.Select(c => c.Name))));
        var run = new Command("run", "Prints a line of JSON for each operation and size.") { name, port, pid, silo };
        run.SetAction(async (parse, _) =>
        {
            var chosen = Cases.Single(c => c.Name == parse.GetValue(name));
            foreach (var size in (int[])[chosen.Size, 10 * chosen.Size])
            {
                await using var trial = new Trial(parse.GetValue(port), parse.GetValue(silo), size);
                await chosen.RunAsync(trial, new Meter(trial.Port, parse.GetValue(pid), size));
            }
        });
        return new RootCommand("Measures how costs grow, on a new server with enforceQuota and the user super:bench.")
        {
            list, run,
        };
    }

    private sealed record GrowthCase(string Name, int Size, Func<Trial, Meter, Task> RunAsync);
}
