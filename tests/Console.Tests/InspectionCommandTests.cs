using System.Text.Json.Nodes;
using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Console.Tests;

public sealed class InspectionCommandTests(SharedSilo silo) : IClassFixture<SharedSilo>
{
    [Fact]
    public async Task History_has_the_identities_of_each_change_after_many_later_sessions()
    {
        var servers = await silo.NewChrootAsync();
        await using (var client = await GrainKeeperClient.ConnectAsync(silo.Options(servers)))
        {
            await client.CreateAsync("/n");
            await client.AddAuthAsync("digest", "ann:pw"u8.ToArray());
            await FillFilesAsync();
            await client.SetDataAsync("/n", "1"u8.ToArray());
        }

        const string Transaction = """{"participants":[{"tree":"root","operations":[{"setData":"/n","data":"2"}]}]}""";
        var run = await SharedSilo.RunAsync(servers, ["--auth", "digest:bob:pw", "tx", "run", "-"], Transaction);
        Assert.True(run.Code == 0, run.Output + run.Error);
        await FillFilesAsync();

        var changes = JsonNode.Parse((await SharedSilo.RunAsync(servers, ["history", "/n", "-o", "json"])).Output)!;
        Assert.Equal(
            ["[]", """["digest:ann"]""", """["digest:bob"]"""],
            changes["changes"]!.AsArray().Select(c => c!["client"]?["identities"]!.ToJsonString()));

        // Each of these sessions has 8 KiB of records.
        Task FillFilesAsync() => Parallel.ForAsync(0, 70, async (_, token) =>
        {
            var logins = "abcdefgh".Select(c => ClientCredentials.Parse($"digest:{new string(c, 200)}:pw"));
            await using var other = await GrainKeeperClient.ConnectAsync(
                silo.Options(servers) with { Credentials = [.. logins] }, token);
            await other.ExistsAsync("/n", cancellationToken: token);
        });
    }

    [Fact]
    public async Task Locks_names_an_election_and_warns_of_a_kazoo_client_in_it()
    {
        var servers = await silo.NewChrootAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(silo.Options(servers));
        await using var leadership = await new LeaderElection(client, "/e").CampaignAsync("web");
        await client.CreateAsync("/e/1__lock__", mode: CreateMode.EphemeralSequential);

        Assert.Matches(
            @"warning: kazoo .*extra_lock_patterns.*\n  holds \(leader\) .*\n  may hold ",
            (await SharedSilo.RunAsync(servers, ["locks", "/e"])).Output);
    }

    [Theory]
    [InlineData("du /missing", 1, "/missing does not exist")]
    [InlineData("locks /a//b", 1, "is not a valid path")]
    [InlineData("locks a", 2, "is not a valid path")]
    [InlineData("du -n 0", 2, "10")]
    [InlineData("--tree other sessions", 1, "has no tree 'other'")]
    [InlineData("sessions show billing", 2, "is not a session id")]
    [InlineData("sessions end 0x1 --yes", 1, "session 0x1 has ended")]
    public async Task Mistakes_are_named(string command, int code, string message)
    {
        var result = await SharedSilo.RunAsync(await silo.NewChrootAsync(), command.Split(' '));
        Assert.Contains(message, result.Error, StringComparison.Ordinal);
        Assert.Equal((code, string.Empty), (result.Code, result.Output));
    }
}
