using System.Text.Json;
using GrainKeeper.Client;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests the inspection of a server's data directory while the server runs and after it has stopped.</summary>
public sealed class DataDirectoryTests : IAsyncLifetime
{
    private TestSilo _silo = null!;

    public async Task InitializeAsync() => _silo = await TestSilo.StartNewAsync();

    public async Task DisposeAsync() => await _silo.DisposeAsync();

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Log_commands_show_segments_and_entries_and_detect_damage()
    {
        await using (var client = await GrainKeeperClient.ConnectAsync(_silo.ClientOptions))
        {
            await client.CreateAsync("/a", "secret"u8.ToArray());
            await client.TryMultiAsync(
                [new TreeOperation.Create("/a/b", default), new TreeOperation.Create("/c", default)]);
            Assert.Equal(0, (await Gk.RunAsync(["log", "list", _silo.DataDirectory])).Code);
            await client.SetDataAsync("/a", default);
        }

        await _silo.StopAsync();
        var (code, output, error) = await Gk.RunAsync(["log", "show", _silo.DataDirectory, "--path", "/a", "-o", "json"]);
        Assert.Equal((0, string.Empty), (code, error));
        Assert.DoesNotContain("secret", output, StringComparison.Ordinal);
        using (var shown = JsonDocument.Parse(output))
        {
            Assert.Equal(["create2", "multi", "setData"], shown.RootElement.EnumerateArray().Select(e => e.GetProperty("operation").GetString()));
            Assert.Equal(["/a/b", "/c"], shown.RootElement[1].GetProperty("paths").EnumerateArray().Select(p => p.GetString()));
            var zxid = shown.RootElement[1].GetProperty("zxid").GetString()!;
            (code, output, error) = await Gk.RunAsync(["log", "show", _silo.DataDirectory, "--until", zxid, "-n", "1"]);
            Assert.Equal(0, code);
            Assert.Contains(zxid, output, StringComparison.Ordinal);
            Assert.Contains("earlier entries are not shown", error, StringComparison.Ordinal);
        }

        (code, output, error) = await Gk.RunAsync(["log", "list", _silo.DataDirectory, "-o", "json"]);
        Assert.Equal((0, string.Empty), (code, error));
        using (var listed = JsonDocument.Parse(output))
        {
            var segment = listed.RootElement[0];
            Assert.Equal(("segment 1", "sound"), (segment.GetProperty("holds").GetString(), segment.GetProperty("state").GetString()));
            Damage(segment.GetProperty("file").GetString()!);
        }

        (code, output, error) = await Gk.RunAsync(["log", "list", _silo.DataDirectory]);
        Assert.Equal(1, code);
        Assert.Contains("damaged", output, StringComparison.Ordinal);
        Assert.Contains("offset 64", error, StringComparison.Ordinal);
        Assert.Equal(1, (await Gk.RunAsync(["log", "show", _silo.DataDirectory])).Code);
    }

    [Fact]
    public async Task Log_commands_reject_a_missing_directory_or_tree_and_an_invalid_zxid()
    {
        Assert.Equal(0, (await Gk.RunAsync(_silo, ["ls"])).Code);
        Assert.Equal(2, (await Gk.RunAsync(["log", "list", "/nowhere"])).Code);
        var (code, _, error) = await Gk.RunAsync(["--tree", "orders", "log", "show", _silo.DataDirectory]);
        Assert.Equal((2, $"gk: {_silo.DataDirectory} does not contain the tree 'orders', only root: select one with --tree\n"), (code, error));
        Assert.Equal(2, (await Gk.RunAsync(["log", "show", _silo.DataDirectory, "--from", "x"])).Code);
    }

    private static void Damage(string file)
    {
        using var stream = new FileStream(file, FileMode.Open, FileAccess.ReadWrite);
        stream.Position = 64 + 24;
        var value = stream.ReadByte();
        stream.Position--;
        stream.WriteByte((byte)(value ^ 1));
    }
}
