using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests a network path that silently drops packets that are too large, as in misconfigured tunnels and overlay networks. Small messages such as pings arrive, but large ones such as the transaction history do not.</summary>
[Trait("Tier", "Full")]
public sealed class PathMtuTests(ITestOutputHelper output)
{
    private const int Writes = 50;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(40);

    [Fact]
    public async Task Writes_continue_when_large_packets_of_leader_are_lost()
    {
        await using var ensemble = Ensemble.Networked(3);
        var leader = await ensemble.StartAllAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf([.. ensemble.Ids.Except([leader])]));
        var value = new byte[5_000];
        await client.CreateAsync("/before", value);

        ensemble.Network.Narrow(leader);
        var from = Stopwatch.GetTimestamp();
        for (var n = 0; n < Writes; n++)
        {
            await client.CreateAsync(Name(n), value).WaitAsync(Timeout);
        }

        output.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{Writes} writes took {Stopwatch.GetElapsedTime(from).TotalSeconds:0.0} s"));

        // The path still drops the server's large packets.
        await ensemble.AllServeAsync();
        foreach (var server in ensemble.Ids)
        {
            await using var reader = await GrainKeeperClient.ConnectAsync(ensemble.ClientOf(server));
            await reader.SyncAsync();
            var there = await reader.GetChildrenAsync("/");
            Assert.Superset(Enumerable.Range(0, Writes).Select(n => Name(n)[1..]).ToHashSet(), there.Names.ToHashSet());
        }
    }

    private static string Name(int n) => string.Create(CultureInfo.InvariantCulture, $"/n{n}");
}
