using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Migration;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;

namespace GrainKeeper.Cluster.Tests.Migration;

/// <summary>The state of a migration on disk, and the root tree's directories, after each decision and a crash.</summary>
public sealed class MigrationStoreTests : IDisposable
{
    private static readonly MigrationRecord Following = new()
    {
        Number = 1,
        State = MigrationStage.Following,
        Copy = 0xabc,
        Source = ["zk1:2181"],
        User = "zk",
        Password = "secret",
    };
    private readonly TemporaryDirectory _directory = new();

    public MigrationStoreTests() => Write("root", "own");

    private string Data => _directory.Path;

    public void Dispose() => _directory.Dispose();

    [Fact]
    public void Damaged_record_is_restored_from_its_copy() => Assert.All(Enum.GetValues<FileFault>(), fault =>
    {
        new MigrationStore(Data).Save(Following);
        fault.ApplyTo(Path.Combine(Data, "migration"));
        var store = new MigrationStore(Data);
        Assert.Equal(Following.Encode(), store.Record?.Encode());
        Assert.Equal((Path.Combine(Data, "migration"), null), (store.Repair(), store.Repair()));
    });

    [Fact]
    public void Tree_from_before_is_kept_while_the_servers_follow_and_restored_by_a_cancellation()
    {
        new MigrationStore(Data).Save(Following);
        Write("root@abc", "copy");
        Assert.Equal("copy", Read(new MigrationStore(Data)));

        // The server is killed before it can delete the copy.
        new MigrationStore(Data).Save(Following with { Number = 2, State = MigrationStage.None });
        Assert.Equal("own", Read(new MigrationStore(Data)));
        Assert.Equal(["migration", "migration.copy", "root"], Names());
    }

    [Fact]
    public void Copy_gets_the_usual_directory_with_the_first_start_after_the_migration()
    {
        new MigrationStore(Data).Save(Following);
        Write("root@abc", "copy");
        new MigrationStore(Data).Save(Following with { Number = 2, State = MigrationStage.Completed });
        Assert.Equal("copy", Read(new MigrationStore(Data)));
        Assert.Equal(["migration", "migration.copy", "root", "root@abc"], Names());

        new MigrationStore(Data).Save(Following with { Number = 2, State = MigrationStage.Completed, HasEnded = true });
        Assert.Equal("copy", Read(new MigrationStore(Data)));
        Assert.Equal([".deleted", "migration", "migration.copy", "root"], Names());
        Assert.Equal("copy", Read(new MigrationStore(Data)));
        Assert.Equal("own", File.ReadAllText(Path.Combine(Directory.GetDirectories(Path.Combine(Data, ".deleted")).Single(), "data")));
    }

    [Fact]
    public void Copy_stays_the_root_tree_when_another_server_has_numbered_the_end_of_the_migration_differently()
    {
        var completed = Following with { Number = 2, State = MigrationStage.Completed };
        new MigrationStore(Data).Save(Following);
        Write("root@abc", "copy");
        new MigrationStore(Data).Save(completed with { HasEnded = true });
        Assert.Equal("copy", Read(new MigrationStore(Data)));
        new MigrationStore(Data).Save(completed with { Number = 3 });
        Assert.True(new MigrationStore(Data).Record?.HasEnded);
        Assert.Equal("copy", Read(new MigrationStore(Data)));

        // The copy also stays the root tree if the stored record lacks HasEnded, which states that the replica takes part in elections again.
        File.WriteAllBytes(Path.Combine(Data, "migration"), (completed with { Number = 4 }).Encode());
        Assert.Equal("copy", Read(new MigrationStore(Data)));
    }

    [Fact]
    public void Second_migration_keeps_the_tree_of_the_first_one_for_a_cancellation()
    {
        new MigrationStore(Data).Save(Following);
        Write("root@abc", "copy");
        new MigrationStore(Data).Save(Following with { Number = 2, State = MigrationStage.Completed, HasEnded = true });
        var store = new MigrationStore(Data);
        Assert.Equal("copy", Read(store));

        var second = Following with { Number = 3, Copy = 0xdef, Before = store.Root.Value };
        store.Save(second);
        Write("root@def", "second");
        Assert.Equal("second", Read(new MigrationStore(Data)));
        new MigrationStore(Data).Save(second with { Number = 4, State = MigrationStage.None });
        Assert.Equal("copy", Read(new MigrationStore(Data)));
    }

    [Fact]
    public void Tree_from_before_never_takes_the_place_of_a_copy_that_a_crash_has_removed()
    {
        new MigrationStore(Data).Save(Following);
        Directory.Delete(Path.Combine(Data, "root@abc"));
        var store = new MigrationStore(Data);
        Assert.Equal(Path.Combine(Data, "root@abc"), TreeDirectories.Of(Data, "root", store.Root));
    }

    [Fact]
    public void Copy_is_discarded_only_before_the_servers_have_joined()
    {
        var store = new MigrationStore(Data);
        (MigrationRecord, bool)[] cases =
        [
            (Following, false), (Following with { State = MigrationStage.Joined, HasJoined = true }, true),
            (Following with { HasJoined = true }, true), (Following with { HasJoined = true, HasLeft = true }, false),
        ];
        foreach (var (record, expected) in cases)
        {
            store.Save(record);
            Write("root@abc", "copy");
            store.DiscardCopy();
            Assert.Equal(expected, File.Exists(Path.Combine(Data, "root@abc", "data")));
        }
    }

    [Fact]
    public void Servers_that_decide_at_the_same_time_agree_and_the_end_of_ZooKeeper_always_counts()
    {
        var completed = Following with { Number = 5, State = MigrationStage.Completed };
        MigrationRecord[] records =
        [
            Following, Following with { Number = 5 }, Following with { Number = 5, State = MigrationStage.Joined },
            Following with { Number = 5, State = MigrationStage.None }, completed,
            Following with { Number = 6, State = MigrationStage.None }, Following with { Number = 6, Copy = 0xdef },
        ];
        Assert.All(records, r => Assert.False(r.Replaces(r)));
        Assert.All(records, a => Assert.All(records.Where(b => b != a), b => Assert.NotEqual(a.Replaces(b), b.Replaces(a))));
        Assert.All(records[..6].Where(r => r != completed), r => Assert.True(completed.Replaces(r)));
        Assert.True(records[6].Replaces(completed));
    }

    [Fact]
    public void Password_of_ZooKeeper_is_readable_only_by_the_server_and_kept_only_while_it_follows()
    {
        var (store, file) = (new MigrationStore(Data), Path.Combine(Data, "migration"));
        store.Save(Following);
        Assert.True(OperatingSystem.IsWindows() || File.GetUnixFileMode(file) == (UnixFileMode.UserRead | UnixFileMode.UserWrite));
        Assert.Equal("secret", new MigrationStore(Data).Record?.Password);
        foreach (var state in new[] { MigrationStage.Completed, MigrationStage.None })
        {
            store.Save(Following with { Number = 2, State = state });
            Assert.Equal((string.Empty, string.Empty), (store.Record?.User, store.Record?.Password));
            Assert.DoesNotContain("secret", File.ReadAllText(file), StringComparison.Ordinal);
        }
    }

    [Fact]
    public void Damaged_file_is_reported_with_its_name_and_the_remedy()
    {
        File.WriteAllText(Path.Combine(Data, "migration"), "{");
        var error = Assert.Throws<StorageException>(() => new MigrationStore(Data).Record);
        Assert.Contains(Path.Combine(Data, "migration"), error.Message, StringComparison.Ordinal);
        Assert.Contains("Copy the file of another server", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Server_list_of_ZooKeeper_has_all_quorum_addresses_and_free_ids()
    {
        const string Text = """
            server.1=0.0.0.0:2888:3888:participant;0.0.0.0:2181
            server.254=zk2:2888:3888|zk2b:2889:3889:observer;2181
            server.3=[fd00::3]:2888:3888:participant
            version=100000000
            """;
        var servers = ZooKeeperServers.Parse(Text, new Epoch(5), "zk1");
        Assert.Equal([("zk1", 2888), ("zk2", 2888), ("zk2b", 2889), ("fd00::3", 2888)], servers.Quorum);
        Assert.Equal([("zk1", 3888), ("zk2", 3888), ("zk2b", 3889), ("fd00::3", 3888)], servers.Election);
        Assert.Equal([("zk1", 2181), ("zk2b", 2181)], servers.Clients);
        Assert.Equal([253, 252, 251], servers.FreeIds().Take(3));
        Assert.Throws<FormatException>(() => ZooKeeperServers.Parse("server.x=a", default, "zk1"));
        Assert.DoesNotContain("secret", Following.ToString(), StringComparison.Ordinal);
    }

    private string Read(MigrationStore store) => File.ReadAllText(Path.Combine(TreeDirectories.Of(Data, "root", store.Root), "data"));

    private void Write(string directory, string content)
    {
        Directory.CreateDirectory(Path.Combine(Data, directory));
        File.WriteAllText(Path.Combine(Data, directory, "data"), content);
    }

    private string[] Names() => [.. Directory.EnumerateFileSystemEntries(Data).Select(e => Path.GetFileName(e)).Order(StringComparer.Ordinal)];
}
