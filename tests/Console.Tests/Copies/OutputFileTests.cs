using System.Diagnostics;

namespace GrainKeeper.Console.Tests.Copies;

/// <summary>Tests exports and backups with files, links and pipes.</summary>
public sealed class OutputFileTests(SharedSilo silo) : IClassFixture<SharedSilo>, IAsyncLifetime, IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private string _servers = string.Empty;

    public static TheoryData<string> Commands => ["backup", "export /"];

    public async Task InitializeAsync() => _servers = await silo.NewChrootAsync();

    public Task DisposeAsync() => Task.CompletedTask;

    public void Dispose() => _directory.Dispose();

    internal static void AssertIsPrivate(string file) => Assert.True(
        OperatingSystem.IsWindows() || File.GetUnixFileMode(file) == (UnixFileMode.UserRead | UnixFileMode.UserWrite),
        $"others can use {file}");

    [Theory]
    [MemberData(nameof(Commands))]
    [Trait("Tier", "Full")]
    public async Task Link_stays_and_only_the_owner_can_read_its_target(string command)
    {
        var (link, target) = (_directory.Below("latest"), _directory.Below("monday"));
        File.CreateSymbolicLink(link, "monday");
        Assert.Equal(0, (await GkAsync([.. command.Split(' '), link])).Code);
        AssertIsPrivate(target);

        File.Delete(target);
        await File.WriteAllTextAsync(target, "old");
        Assert.Equal(2, (await GkAsync([.. command.Split(' '), link])).Code);
        Assert.Equal("old", await File.ReadAllTextAsync(target));
        Assert.Equal(0, (await GkAsync([.. command.Split(' '), link, "--force"])).Code);
        AssertIsPrivate(target);
        Assert.Equal("monday", new FileInfo(link).LinkTarget);
        Assert.StartsWith("{\"gk\":", await File.ReadAllTextAsync(target), StringComparison.Ordinal);
        Assert.Equal([link, target], Directory.GetFiles(_directory.Path).Order(StringComparer.Ordinal));
    }

    [Theory]
    [InlineData("backup", "restore --overwrite")]
    [InlineData("export /", "import")]
    [Trait("Tier", "Full")]
    public async Task Named_pipe_carries_the_file_and_is_not_replaced(string writer, string reader)
    {
        _servers = writer == "backup" ? _servers.Split('/')[0] : _servers;
        var pipe = _directory.Below("pipe");
        using (var mkfifo = Process.Start("mkfifo", [pipe]))
        {
            await mkfifo.WaitForExitAsync();
        }

        var reading = Task.Run(() => File.ReadAllBytes(pipe));
        Assert.Equal(0, (await GkAsync([.. writer.Split(' '), pipe, "--force"])).Code);
        var content = await reading;
        Assert.Equal(0, new FileInfo(pipe).Length);

        var writing = Task.Run(() =>
        {
            using var stream = new FileStream(pipe, FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
            stream.Write(content);
        });
        var (code, _, error) = await GkAsync([.. reader.Split(' '), pipe, "--yes"]);
        await writing;
        Assert.Equal((0, string.Empty), (code, error));
    }

    [Fact]
    public async Task Restore_rejects_a_stream_that_is_truncated_or_no_backup()
    {
        var backup = (await GkAsync(["backup", "-"])).Output;
        string[] restore = ["--server", _servers, "--cluster", TestSilo.Cluster, "restore", "-", "--yes"];
        Assert.Equal(
            (1, string.Empty, "gk: -: this file was not written by 'gk backup', or is compressed\n"),
            await Gk.RunAsync(restore, "something else"));
        var (code, _, error) = await Gk.RunAsync(restore, backup[..^9]);
        Assert.Equal(1, code);
        Assert.StartsWith("gk: -: the backup is truncated or damaged", error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Backup_can_be_verified_and_is_never_written_to_a_terminal()
    {
        var file = _directory.Below("backup");
        var nodes = (await GkAsync(["backup", file])).Output.Split(' ')[0];

        var verified = await Gk.RunAsync(["verify", file]);
        var (code, output, error) = await Gk.RunAsync(
            ["--server", _servers, "--cluster", TestSilo.Cluster, "backup", "-", "--force"], interactive: true);

        Assert.StartsWith($"{file} is intact: {nodes} nodes, made at 2", verified.Output, StringComparison.Ordinal);
        Assert.Equal((2, string.Empty), (code, output));
        Assert.StartsWith("gk: a terminal would damage the backup", error, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Export_through_a_terminal_can_be_imported()
    {
        string[] server = ["--server", _servers, "--cluster", TestSilo.Cluster];
        await GkAsync(["create", "/a", "one\ntwo"]);
        var (_, lines, remark) = await Gk.RunAsync([.. server, "export", "/a", "-"], interactive: true);
        var received = "\e[?1h\e=" + (lines + remark).ReplaceLineEndings("\r\n");

        Assert.Equal(0, (await Gk.RunAsync([.. server, "import", "-", "--to", "/b"], received)).Code);
        Assert.Equal(await GkAsync(["get", "/a"]), await GkAsync(["get", "/b"]));
    }

    private Task<(int Code, string Output, string Error)> GkAsync(string[] args) =>
        SharedSilo.RunAsync(_servers, ["--auth", TestSilo.Administrator, "--timeout", "60", .. args]);
}
