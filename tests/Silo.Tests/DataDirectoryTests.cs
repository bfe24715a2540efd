using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>
/// Tests that a server does not start with an empty tree if its clients' data is in the directory. If there is no such data, or the server
/// has run there before, it starts.
/// </summary>
public sealed class DataDirectoryTests : IDisposable
{
    private readonly string _root = Directory.CreateTempSubdirectory("gk-data-tests-").FullName;

    public void Dispose() => Directory.Delete(_root, recursive: true);

    [Theory]
    [InlineData("version-2/log.1")]
    [InlineData("version-2/snapshot.300000012")]
    [InlineData("version-2/snapshot.0.gz")]
    [InlineData("log.1")]
    public void ZooKeeper_data_in_dataDir_is_rejected_with_remedies(string file)
    {
        Put("data/" + file);
        var error = Assert.Single(Errors("dataDir=DIR/data\n"));
        var place = Path.GetDirectoryName($"{_root}/data/{file}");
        Assert.Equal(
            $"dataDir: {place} contains data of ZooKeeper, which a server cannot read: clients would see an empty tree; import it with: import --from {_root}/data --data NEW --id N, "
            + $"and set dataDir=NEW (docs/use/from-zookeeper.md#import-a-stopped-ensemble); to start with an empty tree, use an empty directory or move {place} away",
            error[(error.IndexOf("zoo.cfg:", StringComparison.Ordinal) is var at and >= 0 ? at : 0)..].Replace($"zoo.cfg:1: dataDir = '{_root}/data'", "dataDir", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("data/version-2/snapshot.5", "dataDir")]
    [InlineData("logs/version-2/log.6", "dataLogDir")]
    public void ZooKeeper_data_is_detected_in_dataDir_and_dataLogDir(string file, string key)
    {
        Put(file);
        var error = Assert.Single(Errors("dataDir=DIR/data\ndataLogDir=DIR/logs\n"));
        Assert.Contains($": {key} = ", error, StringComparison.Ordinal);
        Assert.Contains($"import --from {_root}/data --log-dir {_root}/logs", error, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("data/snapshots/snapshot_100.bin.zstd", "ClickHouse Keeper")]
    [InlineData("data/coordination/log/changelog_1_100000.bin", "ClickHouse Keeper")]
    [InlineData("data/trees.import/root/server", "trees.import")]
    public void ClickHouse_Keeper_data_and_incomplete_imports_are_rejected(string file, string named)
    {
        Put(file);
        Assert.Contains(named, Assert.Single(Errors("dataDir=DIR/data\n")), StringComparison.Ordinal);
    }

    [Fact]
    public void New_dataLogDir_is_rejected_when_dataDir_has_data()
    {
        Put("data/trees/root/server");
        Assert.Contains("start empty and lose acknowledged writes", Assert.Single(Errors("dataDir=DIR/data\ndataLogDir=DIR/logs\n")), StringComparison.Ordinal);
        Put("logs/trees/root/server");
        Assert.Empty(Errors("dataDir=DIR/data\ndataLogDir=DIR/logs\n"));
    }

    [Theory]
    [InlineData("version-2/log.1", "trees/root/server")]
    [InlineData("version-2/log.1", "generation")]
    [InlineData("version-2/currentEpoch", "myid.old")]
    [InlineData("version-2/notes.txt", "logs/server.log")]
    [InlineData("base/PG_VERSION", "log.txt")]
    public void Data_directory_with_own_or_unrelated_files_is_accepted(string first, string second)
    {
        Put("data/" + first);
        Put("data/" + second);
        Directory.CreateDirectory($"{_root}/fresh/version-2");
        Assert.Empty(Errors("dataDir=DIR/data\n"));
        Assert.Empty(Errors("dataDir=DIR/fresh\n"));
    }

    private void Put(string file)
    {
        Directory.CreateDirectory(Path.GetDirectoryName($"{_root}/{file}")!);
        File.WriteAllText($"{_root}/{file}", "x");
    }

    private ServerConfiguration Load(string lines)
    {
        using var temporaryConfiguration = new TemporaryConfiguration(lines.Replace("DIR", _root, StringComparison.Ordinal) + "id=1\n" + TemporaryConfiguration.Servers);
        return temporaryConfiguration.Load();
    }

    private IReadOnlyList<string> Errors(string lines)
    {
        try
        {
            Load(lines);
            return [];
        }
        catch (ConfigurationException e)
        {
            return [.. e.Problems.Where(p => p.IsError).Select(p => p.ToString())];
        }
    }
}
