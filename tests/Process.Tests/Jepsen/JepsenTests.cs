using System.Diagnostics;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests.Jepsen;

/// <summary>Tests that histories of concurrent clients are linearizable and locks exclusive while five real servers are killed, stopped and partitioned.</summary>
/// <remarks>
/// <para>Eight clients work on shared nodes and on sequential nodes, four others take two locks. <see cref="Nemesis"/> injects four faults per seed. After each one, all clients must make progress within 45 s. The checks:</para>
/// <list type="bullet">
/// <item>The history of each node has a linear order. An operation with an unknown outcome may have taken effect at any time after its call, or never. An aborted search counts as a failure.</item>
/// <item>The numbers of created sequential nodes and the counts of listed ones have a linear order too. No number is skipped except by a create with an unknown outcome.</item>
/// <item>A read after a sync is never older than an earlier read of the same session, and shows only what was written.</item>
/// <item>At most one client at a time believes that it holds a lock. A holder believes this until <c>Lost</c> is cancelled. Fencing tokens grow, and the resource rejects no current holder.</item>
/// <item>In the end all servers have the same nodes, including every acknowledged sequential node.</item>
/// </list>
/// </remarks>
[Trait("Tier", "Full")]
public sealed class JepsenTests(ITestOutputHelper output)
{
    [Fact]
    public async Task Histories_are_linearizable_and_locks_exclusive_under_kills_pauses_and_partitions()
    {
        var settings = JepsenSettings.FromEnvironment();
        var clock = Stopwatch.StartNew();
        var seed = settings.Seed;
        do
        {
            output.WriteLine($"seed {seed}, {settings.Reads} reads");
            try
            {
                var run = new JepsenRun(seed, settings.Reads, output);
                var faults = await run.RunAsync();
                if (faults.Count > 0)
                {
                    Assert.Fail($"histories are in {run.Keep()}{Environment.NewLine}{string.Join(Environment.NewLine, faults)}");
                }
            }
            catch (Exception e)
            {
                throw new InvalidOperationException($"seed {seed} failed; run it again with{Environment.NewLine}{settings.Replay(seed)}{Environment.NewLine}{e.Message}", e);
            }

            seed++;
        }
        while (clock.Elapsed.TotalMinutes < settings.Minutes);
    }
}
