using System.Diagnostics;
using GrainKeeper.Simulation.Failover;
using GrainKeeper.Simulation.Grains;
using GrainKeeper.Simulation.Library;
using GrainKeeper.Simulation.Liveness;
using GrainKeeper.Simulation.Migration;

namespace GrainKeeper.Simulation;

/// <summary>Runs the seeds of a simulation that has no statistics.</summary>
/// <param name="option">The runner's option that selects the simulation.</param>
/// <param name="run">Runs a seed, passes each event to a listener, and throws if a property is violated.</param>
public sealed class SeedCommand(string option, Action<long, Action<string>?> run)
{
    private const int LastLines = 60;

    /// <summary>The .NET client with its recipes.</summary>
    public static SeedCommand Client { get; } = new("--client", (seed, to) => LibrarySimulation.Run(seed, to));

    /// <summary>Applications with locks and transactions.</summary>
    public static SeedCommand Applications { get; } =
        new("--applications", (seed, to) => ApplicationSimulation.Run(seed, to));

    /// <summary>Orders in databases that crash, and are restored.</summary>
    public static SeedCommand Restores { get; } = new("--restores", (seed, to) => RestoreSimulation.Run(seed, to));

    /// <summary>Carts of several calls to a service with <c>Continues</c>.</summary>
    public static SeedCommand Carts { get; } = new("--carts", (seed, to) => CartSimulation.Run(seed, to));

    /// <summary>Works that release and repeat their reads of grains.</summary>
    public static SeedCommand Reads { get; } = new("--reads", (seed, to) => ReadSimulation.Run(seed, to));

    /// <summary>An ensemble whose clients use ACLs.</summary>
    public static SeedCommand Acls { get; } = new("--acls", (seed, to) => Simulation.RunWithAcls(seed, to));

    /// <summary>A bank of participant grains.</summary>
    public static SeedCommand Grains { get; } = new("--grains", BankSimulation.Run);

    /// <summary>A migration from ZooKeeper.</summary>
    public static SeedCommand Migration { get; } = new("--migration", (seed, to) => MigrationSimulation.Run(seed, to));

    /// <summary>Progress despite permanent faults.</summary>
    public static SeedCommand Liveness { get; } = new("--liveness", (seed, to) => LivenessSimulation.RunSeed(seed, to));

    /// <summary>New leaders that crash at once.</summary>
    public static SeedCommand Failover { get; } = new("--failover", FailoverSimulation.RunTwice);

    /// <summary>Runs one seed or several.</summary>
    /// <returns>The exit code.</returns>
    public int Run(RunnerOptions options)
    {
        var clock = Stopwatch.StartNew();
        var first = options.Seed ?? options.From ?? 1;
        var count = options.Seed is null ? options.Seeds : 1;
        var failed = 0;
        for (var seed = first; seed < first + count && (failed == 0 || options.KeepGoing); seed++)
        {
            if (Try(seed, options.Trace ? Console.WriteLine : null) is { } problem)
            {
                failed++;
                Console.WriteLine(problem);
            }
        }

        Console.WriteLine($"seeds {first} to {first + count - 1} in {clock.Elapsed.TotalSeconds:F1} s, {failed} fail");
        return failed == 0 ? 0 : 1;
    }

    /// <summary>Runs one seed.</summary>
    /// <returns>The failure with its last events; null if all properties hold.</returns>
    public string? Try(long seed, Action<string>? trace = null)
    {
        // Formatting the events takes most of the time, so only a seed that fails is repeated with a listener.
        if (trace is null && Holds(seed))
        {
            return null;
        }

        var last = new Queue<string>();
        try
        {
            run(seed, line =>
            {
                trace?.Invoke(line);
                last.Enqueue(line);
                if (last.Count > LastLines)
                {
                    last.Dequeue();
                }
            });
            return trace is null ? $"seed {seed} failed, but its replay holds: the run is not deterministic" : null;
        }
        catch (Exception e)
        {
            return $"seed {seed}: {(e is PropertyViolatedException ? e.Message : e)}\n{string.Join('\n', last)}\n"
                + $"replay: dotnet run -c Release --project tests/Simulation -- {option} --seed {seed} --trace";
        }
    }

    private bool Holds(long seed)
    {
        try
        {
            run(seed, null);
            return true;
        }
        catch (Exception)
        {
            return false;
        }
    }
}
