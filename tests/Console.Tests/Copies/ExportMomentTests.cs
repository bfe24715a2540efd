using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Transfer;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Tests.Copies;

/// <summary>Tests that an export shows one moment, although its nodes change after they are copied.</summary>
public sealed class ExportMomentTests(SharedSilo silo) : IClassFixture<SharedSilo>, IAsyncLifetime, IDisposable
{
    private readonly MemoryStream _output = new();
    private string _servers = string.Empty;
    private GrainKeeperClient _client = null!;

    public async Task InitializeAsync()
    {
        _servers = await silo.NewChrootAsync();
        _client = await GrainKeeperClient.ConnectAsync(silo.Options(_servers));
        foreach (var path in "/top /top/a /top/gone /top/open /top/open/child /top/z".Split(' '))
        {
            await _client.CreateAsync(path, "old");
        }
    }

    public async Task DisposeAsync() => await _client.DisposeAsync();

    public void Dispose() => _output.Dispose();

    [Fact]
    public async Task Export_with_changes_during_its_copy_equals_a_later_one()
    {
        await ExportAsync(async () =>
        {
            await _client.MultiAsync([TreeOperation.SetText("/top/a", "new"), TreeOperation.SetText("/top/z", "new")]);
            await _client.DeleteAsync("/top/gone");
            await _client.CreateAsync("/top/z/item-", "new", CreateMode.PersistentSequential);
            await _client.SetAclAsync("/top/open", AclList.ReadOnly);
            await _client.CreateAsync("/beside");
            await _client.GetLock("/top/locks/report").AcquireAsync();
        });

        var (code, later, _) = await SharedSilo.RunAsync(_servers, ["export", "/top", "-"]);

        Assert.Equal((0, 6), (code, NodesOf(later).Count));
        Assert.Equal(NodesOf(later), NodesOf(Encoding.UTF8.GetString(_output.ToArray())));
    }

    [Fact]
    public async Task Export_writes_nothing_if_an_ACL_hides_a_change_of_a_copied_node()
    {
        var error = await Assert.ThrowsAsync<IOException>(() => ExportAsync(async () =>
        {
            await _client.MultiAsync([TreeOperation.SetText("/top/a", "new"), TreeOperation.SetText("/top/z", "new")]);
            await _client.SetAclAsync("/top/a", new AclList([new AclEntry(Permissions.Write, "world", "anyone")]));
        }));

        Assert.StartsWith("nothing was exported, because the changes of /top", error.Message, StringComparison.Ordinal);
        Assert.Equal(0, _output.Length);
    }

    [Fact]
    public async Task Export_writes_nothing_if_its_root_is_deleted()
    {
        await Assert.ThrowsAsync<NoNodeException>(
            () => ExportAsync(() => SharedSilo.RunAsync(_servers, ["deleteall", "/top", "--yes"])));

        Assert.Equal(0, _output.Length);
    }

    private static List<string> NodesOf(string export) =>
        [.. export.Split('\n').Where(l => l.StartsWith("{\"path\"", StringComparison.Ordinal)).Order()];

    private async Task ExportAsync(Func<Task> change)
    {
        await using var scratch = OutputFile.CreateScratch(Path.GetTempPath());
        var copy = new Exporter(_client, "/top", null, scratch);
        var terminal = new Terminal(() => Stream.Null, Stream.Null, TextWriter.Null, Interactive: false);
        await ConsoleProgressBar.ShowAsync(terminal, "export", async bar =>
        {
            await copy.RunAsync("root", bar, CancellationToken.None);
            return 0;
        });
        await change();
        await _client.SyncAsync();
        await new ExportWriter(copy, _output, isOnScreen: false).WriteAsync(_client, [], CancellationToken.None);
    }
}
