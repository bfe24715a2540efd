using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Status;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests a leader that dies or hangs during continuous writes.</summary>
public sealed class LeaderFailureTests(ITestOutputHelper output) : IDisposable
{
    private const int WriterCount = 4;
    private static readonly int Kills = TestDepth.Of(gate: 2, whole: 20);

    // The target is 3 s on an otherwise idle machine.
    private static readonly TimeSpan Replaced = TimeSpan.FromSeconds(6);

    // The target is 1 s on an otherwise idle machine.
    private static readonly TimeSpan Returned = TimeSpan.FromSeconds(6);

    /// <summary>The kernels retransmit after 6, 13 and 25 s. A server that waited for the next retransmission would serve only about 7 s after its network has recovered.</summary>
    private static readonly TimeSpan Isolated = TimeSpan.FromSeconds(18);

    private readonly StallMeter _running = new();

    public void Dispose() => _running.Dispose();

    [Fact]
    public async Task Killed_leader_is_replaced_before_the_sync_timeout_without_losing_acknowledged_writes()
    {
        // The gate makes that timeout longer than its waits. Only a long run, on an idle machine, limits the pause.
        await using var ensemble = TestDepth.IsLong ? new Ensemble(3) : new Ensemble(3, "syncTimeout=600000");
        await ensemble.StartAllAsync();
        await using var continuousWriters = await ContinuousWriters.StartAsync(ensemble, WriterCount);
        var gaps = new List<TimeSpan>();
        for (var kill = 1; kill <= Kills; kill++)
        {
            var leader = await ensemble.LeaderAsync(60);
            var from = Stopwatch.GetTimestamp();
            await ensemble.KillAsync(leader);
            await ensemble.LeaderAsync(60, except: leader);
            await continuousWriters.WaitForWritesAsync(20, 60);
            ensemble.Start(leader);
            await ensemble.AllServeAsync();
            await continuousWriters.WaitForWritesAsync(100, 60);
            gaps.Add(continuousWriters.LongestGap(from, _running));
            output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"kill {kill}: server {leader}, {gaps[^1].TotalMilliseconds:0} ms without a write"));
        }

        await continuousWriters.StopAsync();
        var sorted = gaps.Order().ToArray();
        var median = (sorted[(Kills / 2) - 1] + sorted[Kills / 2]) / 2;
        output.WriteLine(string.Create(
            CultureInfo.InvariantCulture,
            $"median {median.TotalMilliseconds:0} ms, longest {sorted[^1].TotalMilliseconds:0} ms; {continuousWriters.Acknowledged} writes acknowledged, failures: {continuousWriters.Failures}"));
        await continuousWriters.AssertAllWritesOnAsync(ensemble.Ids);
        Assert.Equal(0, continuousWriters.Expired);
        Assert.True(!TestDepth.IsLong || median <= TimeSpan.FromSeconds(1), $"the median gap is {median}");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Hanging_leader_is_replaced_and_steps_down_when_it_resumes()
    {
        await using var ensemble = new Ensemble(3);
        var leader = await ensemble.StartAllAsync();
        var epoch = ensemble.StateOf(leader).Epoch;
        await using var continuousWriters = await ContinuousWriters.StartAsync(ensemble, WriterCount);
        await using var held = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(leader));
        var from = Stopwatch.GetTimestamp();
        ensemble[leader].Signal(Signals.Stop);
        var asked = Enumerable.Range(0, 100).Select(n => $"/asked-{n}").Select(path => (Path: path, Create: held.CreateAsync(path, ContinuousWriters.ValueOf(path)))).ToList();
        var next = await ensemble.LeaderAsync(60, except: leader);
        var replaced = _running.Between(from, ensemble.StateOf(next).Since);
        await continuousWriters.WaitForProgressOfAllAsync(60);
        ReportGap("hung", leader, next, replaced, continuousWriters.LongestGap(from, _running));

        ensemble[leader].Signal(Signals.Continue);
        await AcknowledgedAsync(asked, continuousWriters);
        await ensemble.AllServeAsync();
        Assert.True(ensemble.Leader() != leader || ensemble.StateOf(leader).Epoch > epoch, "the old leader leads in its old epoch");
        await continuousWriters.WaitForProgressOfAllAsync(60);
        await continuousWriters.StopAsync();
        await continuousWriters.AssertAllWritesOnAsync(ensemble.Ids);
        Assert.Equal(0, continuousWriters.Expired);
        Assert.True(replaced <= Replaced, $"the leader was replaced after {replaced.TotalSeconds:0.0} s");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Isolated_leader_is_replaced_and_serves_soon_after_recovery_without_its_unacknowledged_writes()
    {
        await using var ensemble = Ensemble.Networked(3);
        var leader = await ensemble.StartAllAsync();
        await using var continuousWriters = await ContinuousWriters.StartAsync(ensemble, WriterCount);

        // This client does not resend lost requests.
        await using var held = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(leader) with { MaxWritesInFlight = 0 });
        await held.CreateAsync("/before");
        var from = Stopwatch.GetTimestamp();
        ensemble.Network.CutOff(leader);

        // These writes exist only in the log of the isolated leader.
        var lost = Enumerable.Range(0, 100).Select(n => $"/lost-{n}").Select(path => (Path: path, Create: held.CreateAsync(path, ContinuousWriters.ValueOf(path)))).ToList();
        var next = await ensemble.LeaderAsync(60, except: leader);
        var replaced = _running.Between(from, ensemble.StateOf(next).Since);
        await Eventually.Is(() => !ensemble.StateOf(leader).Serves, "the isolated leader no longer serves", 60_000, () => ensemble.Tails);
        var steppedDown = _running.Between(from, ensemble.StateOf(leader).Since);
        await continuousWriters.WaitForProgressOfAllAsync(60);
        ReportGap("isolated", leader, next, replaced, continuousWriters.LongestGap(from, _running));
        output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"the isolated leader stepped down after {steppedDown.TotalSeconds:0.00} s"));
        Assert.Equal(0, await AcknowledgedAsync(lost, continuousWriters));
        await Eventually.Is(() => Stopwatch.GetElapsedTime(from) >= Isolated, "the kernels retransmit rarely");
        Assert.False(ensemble.StateOf(leader).Serves);

        var healed = Stopwatch.GetTimestamp();
        ensemble.Network.Heal();
        await ensemble.AllServeAsync();
        var returned = _running.Between(healed, ensemble.StateOf(leader).Since);
        output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"it serves {returned.TotalSeconds:0.00} s after its network has recovered"));
        await continuousWriters.WaitForProgressOfAllAsync(60);
        await continuousWriters.StopAsync();
        await continuousWriters.AssertAllWritesOnAsync(ensemble.Ids);
        foreach (var server in ensemble.Ids)
        {
            await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(server));
            await client.SyncAsync();
            Assert.NotNull(await client.ExistsAsync("/before"));
            Assert.DoesNotContain((await client.GetChildrenAsync("/")).Names, n => n.StartsWith("lost-", StringComparison.Ordinal));
        }

        ServerStatus? status = null;
        await Eventually.Is(
            async () => (status = (await EnsembleStatusReader.ReadAsync(ensemble.ClientOf(next))).Servers.Single(s => s.Server.Id == leader).Status) is not null, "the server reports its status", 60_000, () => ensemble.Tails);
        Assert.Equal(1, status!.SyncedByTruncation);
        Assert.Equal(0, continuousWriters.Expired);
        Assert.True(replaced <= Replaced, $"the leader was replaced after {replaced.TotalSeconds:0.0} s");
        Assert.True(steppedDown <= Replaced, $"the leader stepped down after {steppedDown.TotalSeconds:0.0} s");
        Assert.True(returned <= Returned, $"it served {returned.TotalSeconds:0.0} s after its network had recovered");
    }

    private void ReportGap(string what, int leader, int next, TimeSpan replaced, TimeSpan gap) => output.WriteLine(string.Create(
        CultureInfo.InvariantCulture, $"leader {leader} {what}: server {next} leads after {replaced.TotalSeconds:0.00} s, {gap.TotalSeconds:0.00} s without a write"));

    /// <summary>Waits for the responses, and records the acknowledged writes.</summary>
    private static async Task<int> AcknowledgedAsync(List<(string Path, Task<CreatedNode> Create)> writes, ContinuousWriters continuousWriters)
    {
        var count = 0;
        foreach (var (path, create) in writes)
        {
            try
            {
                await create.WaitAsync(TimeSpan.FromSeconds(90));
                continuousWriters.Acknowledge(path);
                count++;
            }
            catch (GrainKeeperException e)
            {
                Assert.True(e.IsOutcomeUnknown, $"{path}: {e.Message}");
            }
        }

        return count;
    }
}
