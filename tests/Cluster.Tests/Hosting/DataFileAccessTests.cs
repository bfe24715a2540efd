using System.Runtime.Versioning;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>Tests that other users of the machine cannot read the files of the trees.</summary>
[Trait("Tier", "Full")]
[Trait("Needs", "Linux")]
[UnsupportedOSPlatform("windows")]
public sealed class DataFileAccessTests : IDisposable
{
    private const UnixFileMode Others = UnixFileMode.OtherRead | UnixFileMode.OtherWrite | UnixFileMode.OtherExecute;

    private readonly TemporaryDirectory _directory = new();

    private ServerConfiguration Configuration => new()
    {
        Self = new(1),
        Servers = [new(new(1), "127.0.0.1", 1, 2)],
        ClusterId = "files",
        Secret = default,
        Replica = new(),
        DataDirectory = _directory.Below("data"),
        LogDirectory = _directory.Below("logs"),
    };

    public void Dispose() => _directory.Dispose();

    [Fact]
    public void New_directory_of_the_trees_is_protected_as_soon_as_the_lock_is_taken()
    {
        using var held = ServerLock.Take(Configuration);

        var parent = File.GetUnixFileMode(_directory.Below("logs"));
        Assert.Equal(parent & ~Others, File.GetUnixFileMode(_directory.Below("logs", "trees")));
    }

    [Fact]
    public async Task Each_start_removes_only_the_permissions_of_others()
    {
        await using var silo = await TestSilo.StartNewAsync();
        await silo.StopAsync();
        var shared = File.GetUnixFileMode(silo.DataDirectory) | UnixFileMode.GroupWrite | UnixFileMode.SetGroup;
        var parent = Path.GetDirectoryName(silo.DataDirectory)!;
        File.SetUnixFileMode(silo.DataDirectory, shared | Others);
        File.SetUnixFileMode(parent, shared | Others);

        await silo.StartAsync();

        Assert.Equal(shared & ~Others, File.GetUnixFileMode(silo.DataDirectory));
        Assert.Equal(shared | Others, File.GetUnixFileMode(parent));
    }

    [Fact]
    public async Task Failure_to_protect_the_trees_causes_a_warning()
    {
        Directory.CreateDirectory(_directory.Below("logs"));
        var trees = File.CreateSymbolicLink(_directory.Below("logs", "trees"), "missing").FullName;
        using var log = new RecordingLoggerProvider();
        using var loggers = new LoggerFactory([log]);

        using var held = ServerLock.Take(Configuration);
        await new TreeAccessService(Configuration, loggers.CreateLogger<TreeAccessService>()).StartingAsync(default);

        Assert.Contains($"read all nodes in {trees}, because", Assert.Single(log.Problems), StringComparison.Ordinal);
    }
}
