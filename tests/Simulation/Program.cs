using System.Diagnostics;
using GrainKeeper.Simulation;
using GrainKeeper.Simulation.AtomicCommit;
using GrainKeeper.Simulation.Pairs;

RunnerOptions options;
try
{
    options = RunnerOptions.Parse(args);
}
catch (ArgumentException e)
{
    Console.Error.WriteLine(e.Message);
    Console.Error.WriteLine(RunnerOptions.Usage);
    return 2;
}

if (options.Hashes)
{
    TraceHashes.Print(options);
    return 0;
}

if (options.Explored is { } world)
{
    var explored = world.Explore(options.Bound, options.Threads, options.Part - 1, options.Sample);
    Console.WriteLine(options.Sample > 1 ? $"{explored} (sample {options.Part} of {options.Sample})" : $"{explored}");
    return explored.Holds ? 0 : 1;
}

if (options.Acls)
{
    return SeedCommand.Acls.Run(options);
}

if (options.Grains)
{
    return SeedCommand.Grains.Run(options);
}

if (options.Failover)
{
    return SeedCommand.Failover.Run(options);
}

if (options.Migration || options.Liveness)
{
    return (options.Migration ? SeedCommand.Migration : SeedCommand.Liveness).Run(options);
}

if (options.Combined is { } required)
{
    return PairSimulationCommand.Run(required, options);
}

if (options.Reads)
{
    return SeedCommand.Reads.Run(options);
}

if (options.Restores || options.Carts)
{
    return (options.Restores ? SeedCommand.Restores : SeedCommand.Carts).Run(options);
}

if (options.Client || options.Applications)
{
    return (options.Client ? SeedCommand.Client : SeedCommand.Applications).Run(options);
}

if (options.Commit is { } protocol)
{
    return CommitSimulationCommand.Run(protocol, options);
}

if (options.Seed is { } only)
{
    var result = Simulation.Run(only, options.Trace ? Console.WriteLine : null, options.Bare, options.Damage, options.Witness);
    Console.WriteLine(result.Failure is null ? $"seed {only} holds: {result.Statistics}" : FailureReport.Make(result));
    return result.Failure is null ? 0 : 1;
}

var clock = Stopwatch.StartNew();
var first = options.First;
var reported = 0L;
var ran = 0L;
var (failed, seen) = Runner.Run(first, options.Count, options.Threads, options.Limit, options.KeepGoing, options.Bare, options.Damage, options.Witness, result =>
{
    ran++;
    if (result.Failure is not null)
    {
        Console.WriteLine($"seed {result.Seed} fails: {result.Failure.Message}");
    }

    if (clock.Elapsed.TotalSeconds > reported + 30)
    {
        reported = (long)clock.Elapsed.TotalSeconds;
        Console.WriteLine($"{reported} s: {ran} seeds");
    }
});
foreach (var result in failed.Take(5))
{
    Console.WriteLine(FailureReport.Make(result));
}

Console.WriteLine($"seeds {first}… in {clock.Elapsed.TotalSeconds:F1} s: {seen}");
Console.WriteLine($"{seen.Runs - failed.Count} seeds hold, {failed.Count} fail");
foreach (var group in failed.GroupBy(f => f.Property).OrderByDescending(g => g.Count()))
{
    Console.WriteLine($"  {group.Count()} × {group.Key}: seeds {string.Join(", ", group.Take(8).Select(f => f.Seed))}");
}

return failed.Count == 0 ? 0 : 1;
