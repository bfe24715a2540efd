using GrainKeeper.Simulation.Failover;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Tests;

/// <summary>Simulates leader changes under clients whose connections are held.</summary>
public sealed class FailoverTests
{
    private static readonly int _seeds = TestDepth.Of(gate: 16, whole: 600);

    [Fact]
    [Trait("Tier", "Full")]
    public void Clients_of_surviving_servers_stay_connected()
    {
        var pending = 0;
        ForEachSeed(seed => pending += FailoverSimulation.RunPlain(seed));
        Assert.True(pending > 3 * _seeds, $"only {pending} writes were pending during the changes");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Clients_stay_connected_if_the_new_leader_crashes_at_once() =>
        ForEachSeed(seed => FailoverSimulation.RunTwice(seed));

    [Fact]
    [Trait("Tier", "Full")]
    public void Held_connections_are_safe_while_clients_move_and_servers_are_cut_off() =>
        ForEachSeed(seed => FailoverSimulation.RunRough(seed));

    private static void ForEachSeed(Action<long> run)
    {
        var failures = Enumerable.Range(1, _seeds).Select(seed => (seed, error: Record.Exception(() => run(seed))))
            .Where(result => result.error is not null).Select(result => $"seed {result.seed}: {result.error!.Message}")
            .Take(10).ToList();
        Assert.True(failures.Count == 0, string.Join("\n", failures));
    }
}
