using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Tests.Copies;

/// <summary>Tests that no copy turns the nodes of unused locks into permanent ones.</summary>
[Trait("Tier", "Full")]
public sealed class LockNodeCopyTests
{
    private static readonly string[] _omitted = ["/top/a", "/top/a/unused", "/top/b/unused"];
    private static readonly string[] _kept =
        ["/top/b/parent/data", "/top/c/written", "/top/d/created", "/top/e/guarded", "/top/f"];

    [Theory]
    [InlineData("backup")]
    [InlineData("export")]
    [InlineData("snapshot")]
    [InlineData("undo")]
    public async Task Copy_keeps_the_node_of_a_lock_only_if_a_program_needs_it(string way)
    {
        var port = LoopbackPorts.Take();
        await using var silo = await TestSilo.StartNewAsync(withClientPort: true, change: c => c with
        {
            Clients = c.Clients with { AdminPort = port },
            Replica = c.Replica with { ContainerCheckInterval = 3_600_000 },
        });
        await using var client = await GrainKeeperClient.ConnectAsync(silo.ClientOptions);
        foreach (var name in "a/unused b/unused b/parent c/written d/created e/guarded f/gone".Split(' '))
        {
            await (await new DistributedLock(client, $"/top/{name}").AcquireAsync()).DisposeAsync();
        }

        await client.CreateAsync("/top/b/parent/data");
        await client.SetDataAsync("/top/c/written", "x");
        await client.CreateIfMissingAsync("/top/d/created");
        await client.SetAclAsync("/top/e", AclList.ReadOnly);

        // An ancestor whose last child was data stays for good.
        await client.CreateAsync("/top/f/job");
        await client.DeleteAsync("/top/f/gone");
        await client.DeleteAsync("/top/f/job");
        var moment = $"0x{(await client.SetDataAsync("/", "x")).Mzxid:x}";
        var (backup, export) = (await RunAsync(silo, "backup -"), await RunAsync(silo, "export /top -"));
        using var http = new HttpClient();
        http.DefaultRequestHeaders.Add("Authorization", "digest super:password");
        using var snapshot = new ByteArrayContent(await http.GetByteArrayAsync(UriOf("snapshot")));
        await RunAsync(silo, "deleteall /top --yes");

        Task restore = way switch
        {
            "backup" => RunAsync(silo, "restore - --yes --keep-epoch --overwrite", backup),
            "export" => RunAsync(silo, "import -", export),
            "undo" => RunAsync(silo, $"restore /top -r --at {moment} --yes"),
            _ => http.PostAsync(UriOf("restore"), snapshot),
        };
        await restore;

        foreach (var path in _kept.Concat(_omitted))
        {
            Assert.Equal((path, _kept.Contains(path)), (path, await client.ExistsAsync(path) is not null));
        }

        Uri UriOf(string command) => new($"http://127.0.0.1:{port}/commands/{command}");
    }

    [Fact]
    public async Task Backup_keeps_the_node_of_a_lock_that_its_clients_could_not_create_again()
    {
        await using var silo = await TestSilo.StartNewAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(silo.ClientOptions);
        await using var held = await new DistributedLock(client, "/locks/report").AcquireAsync();
        Assert.DoesNotContain("/locks", await RunAsync(silo, "backup -"), StringComparison.Ordinal);

        await client.SetAclAsync("/locks", AclList.ReadOnly);

        Assert.Contains("/locks/report", await RunAsync(silo, "backup -"), StringComparison.Ordinal);
    }

    private static async Task<string> RunAsync(TestSilo silo, string command, string input = "")
    {
        var (code, output, error) = await Gk.RunAsync(
            silo, ["--auth", TestSilo.Administrator, "--timeout", "60", .. command.Split(' ')], input);
        Assert.True(code == 0, error);
        return output;
    }
}
