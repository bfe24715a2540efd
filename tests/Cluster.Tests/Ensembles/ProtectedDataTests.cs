using System.Text;
using System.Text.RegularExpressions;
using GrainKeeper.Client;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Testing;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>What <c>gk</c>, HTTP and the audit log show after restarts and failures of servers.</summary>
[Trait("Tier", "Full")]
public sealed partial class ProtectedDataTests
{
    private static readonly AclList Own = new([new AclEntry(Permissions.All, "auth", string.Empty)]);

    private static readonly string[] Entries =
    [
        "history -r / -o json", "export / -", "tree /", "locks -o json", "top --by reads -o json",
        "sessions show SESSION -o json", "/api/node/history?path=/&below=1", "/api/sessions", "/api/locks", "/api/top",
        "/api/session?id=SESSION", "/commands/dump", "/commands/watches", "/commands/watches_by_path",
    ];

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public async Task Commands_and_routes_show_protected_names_and_values_only_to_the_administrator(int seed)
    {
        var (random, port) = (new Random(seed), LoopbackPorts.Take());
        await using var silo =
            await TestSilo.StartNewAsync(change: c => c with { Clients = c.Clients with { AdminPort = port } });
        await using var owner = await ConnectAsync(silo.ClientOptions);
        for (var i = 0; i < 12; i++)
        {
            await StageAsync(owner, $"/team{i}", isDeleted: i > 0 && random.Next(2) == 0, random);
        }

        await AskAsync("/commands/snapshot?streaming=false", isAdministrator: true);
        await silo.StopAsync();
        await silo.StartAsync();
        await owner.CreateAsync("/open", "harmless"u8.ToArray());
        await owner.CreateAsync("/open/harmless-lock-", mode: CreateMode.EphemeralSequential);
        for (var i = 0; i < 100; i++)
        {
            await owner.GetDataAsync("/team0/SECRET", _ => { });
        }

        await Assert.AllAsync(Entries, async entry =>
        {
            var (all, shown) = (await AskAsync(entry, true), await AskAsync(entry, isAdministrator: false));
            Assert.True(Secret().IsMatch(all), $"{entry} for the administrator: {all}");
            Assert.False(Secret().IsMatch(shown), $"{entry}: {shown}");
        });

        Assert.Contains("/before0", await AskAsync(Entries[0], false), StringComparison.Ordinal);
        Assert.Contains("harmless", await AskAsync("/commands/dump", false), StringComparison.Ordinal);

        async Task<string> AskAsync(string entry, bool isAdministrator)
        {
            entry = entry.Replace("SESSION", $"0x{owner.SessionId:x}", StringComparison.Ordinal);
            var login = isAdministrator ? "super:password" : "stranger:pw";
            if (entry[0] == '/')
            {
                using var http = new HttpClient { DefaultRequestHeaders = { Authorization = new("digest", login) } };
                return await http.GetStringAsync(new Uri($"http://127.0.0.1:{port}{entry}"));
            }

            var (_, output, error) =
                await Gk.RunAsync(silo.Address(["--auth", "digest:" + login, .. entry.Split(' ')]));
            return output + error;
        }
    }

    [Fact]
    public async Task Undo_that_needs_a_hidden_change_is_refused_and_the_owner_can_perform_it()
    {
        await using var silo = await TestSilo.StartNewAsync();
        await using var owner = await ConnectAsync(silo.ClientOptions);
        var created = (await owner.CreateAsync("/n", "one"u8.ToArray())).Stat.Czxid;
        await owner.SetAclAsync("/n", Own);
        var hidden = (await owner.SetDataAsync("/n", "two"u8.ToArray())).Mzxid;
        await owner.SetAclAsync("/n", AclList.Open);
        await owner.SetDataAsync("/n", "three"u8.ToArray());
        Assert.Contains("ACLs hide changes", await UndoAsync("stranger", hidden, "three"), StringComparison.Ordinal);

        await owner.SetAclAsync("/n", Own);
        await owner.DeleteAsync("/n");
        var again = (await owner.CreateAsync("/n", "four"u8.ToArray())).Stat.Czxid;
        Assert.Contains("ACLs hide changes", await UndoAsync("stranger", created, "four"), StringComparison.Ordinal);
        await owner.DeleteAsync("/n");
        await UndoAsync("stranger", again, "four");
        await owner.DeleteAsync("/n");
        await UndoAsync("owner", hidden, "two");

        async Task<string> UndoAsync(string user, long at, string expected)
        {
            var (_, _, error) = await Gk.RunAsync(
                silo.Address("--auth", $"digest:{user}:pw", "restore", "/n", "--at", $"0x{at:x}", "--yes"));
            Assert.Equal(expected, Encoding.UTF8.GetString((await owner.GetDataAsync("/n")).Data.Span));
            return error;
        }
    }

    [Theory]
    [InlineData("/app/other", "one")]
    [InlineData("/app/n", "two")]
    [InlineData("/app", "two")]
    public async Task Earlier_hidden_change_prevents_an_undo_only_if_the_restored_node_was_protected(
        string hidden, string expected)
    {
        await using var silo = await TestSilo.StartNewAsync();
        await using var owner = await ConnectAsync(silo.ClientOptions);
        foreach (var path in new[] { "/app", "/app/n", "/app/other" })
        {
            await owner.CreateAsync(path, "one"u8.ToArray());
        }

        await owner.SetAclAsync(hidden, Own);
        await owner.SetDataAsync(hidden, "secret"u8.ToArray());
        await owner.SetAclAsync(hidden, AclList.Open);
        var at = (await owner.SetDataAsync("/app/n", "two"u8.ToArray())).Mzxid - 1;

        var (_, _, error) = await Gk.RunAsync(silo.Address("restore", "-r", "/app", "--at", $"0x{at:x}", "--yes"));

        Assert.Equal(expected, Encoding.UTF8.GetString((await owner.GetDataAsync("/app/n")).Data.Span));
        Assert.Equal(expected == "two", error.Contains("ACLs hide changes", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Next_leader_repeats_an_audit_line_with_its_user_and_zxid()
    {
        using var log = new RecordingLoggerProvider();
        await using var ensemble = await GrainKeeperTestEnsemble.StartAsync(3, new()
        {
            Configure = c => c with { Replica = c.Replica with { Audit = true } },
            ConfigureLogging = l => l.AddProvider(log),
            Patience = TimeSpan.FromMinutes(2),
        });
        var leader = await ensemble.WaitForLeaderAsync();
        await using var client =
            await ConnectAsync(new() { Servers = ConnectString.Parse($"127.0.0.1:{ensemble.PortOf(leader)}") });

        // The servers' copies of the client's record are not awaited, so a failover is repeated until they have them.
        var round = 0;
        await Eventually.Is(RepeatsUserAsync, log.ToString, 120_000);

        async Task<bool> RepeatsUserAsync()
        {
            var node = await client.CreateAsync($"/n{round++}");
            var end = $"create\tznode={node.Path}\tznode_type=persistent\tresult=success\tzxid=0x{node.Stat.Czxid:x}";
            await ensemble.KillAsync(leader);
            await Eventually.Is(() => Count(end) >= 2, log.ToString);
            var hasUser = Count($"\tuser=127.0.0.1,owner\tip=127.0.0.1\toperation={end}") >= 2;
            await ensemble.RestartAsync(leader);
            return hasUser;
        }

        int Count(string text) => log.ToString().AsSpan().Count(text);
    }

    private static async Task StageAsync(GrainKeeperClient owner, string path, bool isDeleted, Random random)
    {
        var secret = Encoding.UTF8.GetBytes("SECRET");
        await owner.CreateAsync(path.Replace("team", "before", StringComparison.Ordinal));
        await owner.CreateAsync(path, secret, acl: random.Next(2) == 0 ? Own : AclList.Open);
        await owner.CreateAsync(path + "/SECRET", secret, acl: random.Next(2) == 0 ? Own : AclList.Open);
        var entry = await owner.CreateAsync(path + "/SECRET/lock-", secret, CreateMode.EphemeralSequential);
        await owner.SetAclAsync(path, Own);
        if (isDeleted)
        {
            await owner.DeleteAsync(entry.Path);
            await owner.DeleteAsync(path + "/SECRET");
            await owner.DeleteAsync(path);
            await (random.Next(2) == 0 ? owner.CreateAsync(path) : Task.CompletedTask);
        }
    }

    private static Task<GrainKeeperClient> ConnectAsync(GrainKeeperClientOptions options) =>
        GrainKeeperClient.ConnectAsync(options with
        {
            SessionTimeout = TimeSpan.FromSeconds(40),
            Credentials = [ClientCredentials.Parse("digest:owner:pw")],
        });

    /// <summary>The secret as text, and in base64.</summary>
    [GeneratedRegex("SECRET|U0VDUkVU")]
    private static partial Regex Secret();
}
