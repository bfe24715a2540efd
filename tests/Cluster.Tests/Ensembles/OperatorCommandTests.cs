using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests commands of <c>gk</c> in unusual states of an ensemble.</summary>
[Trait("Tier", "Full")]
public sealed class OperatorCommandTests
{
    [Fact]
    public async Task Status_describes_a_killed_server_without_the_message_of_Orleans()
    {
        await using var cluster = await Ensemble.StartAsync(2);
        await cluster.WaitForFullMeshAsync();
        await cluster.KillAsync(2);

        var output = string.Empty;
        await Eventually.Is(
            async () =>
            {
                (_, output, _) = await Gk.RunAsync(cluster.Address("status", "-o", "json"));
                return output.Contains("it is down, starting or unreachable", StringComparison.Ordinal);
            },
            () => output,
            Ensemble.TimeoutMilliseconds);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Transfer_is_repeated_if_another_server_than_the_named_one_is_elected(bool byProgram)
    {
        var (leader, other, transfers) = (0, 0, 0);
        await using var cluster = new MiniCluster(3, WithAdministrator, withGrains: true, configureSilo: silo =>
            silo.AddIncomingGrainCallFilter(call =>
            {
                if (call.TargetId.Key.ToString() == $"root/{leader}" && call.Request.GetArgumentCount() == 1
                    && call.Request.GetArgument(0) is LeadershipTransferRequest request && transfers++ == 0)
                {
                    call.Request.SetArgument(0, request with { Successor = other });
                }

                return call.Invoke();
            }));
        await cluster.StartAsync(1, 2, 3);
        leader = await cluster.WaitForLeaderAsync();
        await cluster.WaitUntilSynchronizedAsync();
        (other, var named) = (cluster.Ids.First(id => id != leader), cluster.Ids.Last(id => id != leader));
        if (byProgram)
        {
            await using var client = await cluster.ConnectAsync(cluster.Ids);
            await client.AddAuthAsync("digest", "super:password"u8.ToArray());
            var elected = await client.Administration.HandOverAsync("root", named, TimeSpan.FromMinutes(2), default);
            Assert.Equal((named, named, true), (elected, await cluster.WaitForLeaderAsync(), transfers > 0));
            return;
        }

        var (code, output, error) = await Gk.RunAsync(cluster.Address(
            "--auth", "digest:super:password", "--timeout", "240", "move-leader", $"{named}", "-o", "json"));

        Assert.True(code == 0 && transfers > 0, error);
        using var moves = JsonDocument.Parse(output);
        Assert.Equal(named, moves.RootElement[0].GetProperty("to").GetInt32());
    }

    [Fact]
    public async Task Server_and_gk_find_a_tree_in_the_directory_that_older_Windows_needs()
    {
        await using var cluster = await Ensemble.StartAsync(1, WithAdministrator);
        await using (var root = await cluster.ConnectAsync(1))
        {
            await root.AddAuthAsync("digest", "super:password"u8.ToArray());
            await new TreeDirectory(root).CreateAsync("aux.jobs");
            await using var jobs = await cluster.ConnectAsync(1, "aux.jobs");
            await jobs.CreateAsync("/kept");
        }

        await cluster.StopAsync(1);
        var trees = new DirectoryInfo(Path.Combine(cluster.ConfigurationOf(1).LogDirectory, "trees"));
        var tree = Assert.Single(trees.GetDirectories("aux.jobs@*"));
        tree.MoveTo(Path.Combine(trees.FullName, "_" + tree.Name));

        var (_, output, error) = await Gk.RunAsync(["--tree", "aux.jobs", "log", "show", trees.FullName]);
        Assert.Contains("/kept", output + error, StringComparison.Ordinal);
        await cluster.StartAsync(1);
        Assert.Contains("kept", await cluster.ChildrenAsync(1, "/", "aux.jobs"));
    }

    private static ServerConfiguration WithAdministrator(ServerConfiguration server) =>
        server with { Replica = server.Replica with { SuperDigest = "super:DyNYQEQvajljsxlhf5uS4PJ9R28=" } };
}
