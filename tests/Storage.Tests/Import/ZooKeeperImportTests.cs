using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Tests.Fakes;
using GrainKeeper.Storage.ZooKeeper;

namespace GrainKeeper.Storage.Tests.Import;

/// <summary>Imports intact and damaged files of ZooKeeper.</summary>
public sealed class ZooKeeperImportTests : IDisposable
{
    private const long Ttl = unchecked((long)0xff00_0000_0000_0000) | 3_600_000;
    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    private string Source => Path.Combine(_directory.Path, "zk");

    private string Target => Path.Combine(_directory.Path, "new");

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task Import_converts_snapshot_and_log_without_sessions_and_ephemeral_nodes(bool digest, bool gzip)
    {
        var snapshot = ZooKeeperFiles.Snapshot(
            digest, ("/a", "one", 0, 3), ("/box", "", long.MinValue, 4), ("/old", "", Ttl, 5), ("/mine", "", ZooKeeperFiles.SessionOfSnapshot, 5));
        Put(gzip ? "snapshot.5.gz" : "snapshot.5", gzip ? ZooKeeperFiles.Gzip(snapshot) : snapshot);
        Put(
            "log.1",
            ZooKeeperFiles.Log(
                ZooKeeperFiles.SetData(5, "/a", "before the snapshot", 9),
                ZooKeeperFiles.SetData(6, "/a", "two", 1),
                ZooKeeperFiles.Header(7, -10, session: 8).Int(30_000).ToArray(),
                ZooKeeperFiles.Create(8, "/theirs", "", 5, ephemeral: true, session: 8),
                ZooKeeperFiles.Create(9, "/a/b", "x", 1),
                ZooKeeperFiles.Header(10, 21).Text("/ttl").Bytes(null).OpenAcl().Int(6).Long(60_000).ToArray(),
                ZooKeeperFiles.Header(11, 7).Text("/a/b").Int(1).Int(1).Text("ip").Text("10.0.0.0/8").Int(1).ToArray(),
                Multi(12, (2, new IndependentJuteWriter().Text("/old").ToArray()), (5, new IndependentJuteWriter().Text("/box").Text("m").Int(1).ToArray())),
                Multi(13, (2, new IndependentJuteWriter().Text("/a/b").ToArray()), (-1, new IndependentJuteWriter().Int(-101).ToArray())),
                ZooKeeperFiles.Header(14, -1).Int(-110).ToArray()));
        Put("log.6.bak", [1]);
        Put("snapshot.9.tmp", [1]);
        var report = await ImportAsync();
        Assert.Equal((new Zxid(14), new Epoch(1), 9L, 2, 2), (report.Last, report.Epoch, report.Replayed, report.Sessions, report.Ephemerals));
        Assert.Empty(report.Warnings);
        var (state, history) = await LoadAsync();
        Assert.Equal((new Epoch(1), new Epoch(1), new Zxid(14)), (history.AcceptedEpoch, history.CurrentEpoch, history.LastLogged));
        Assert.Empty(state.Sessions.ToSortedArray());
        Assert.Equal(
            ["/ Persistent", "/a Persistent two", "/a/b Persistent x", "/box Container m", "/ttl Ttl", "/zookeeper Persistent", "/zookeeper/config Persistent", "/zookeeper/quota Persistent", "/zookeeper/trees Persistent"],
            List(state));
        Assert.Equal((60_000L, true), (Node(state, "/ttl").Ttl, Node(state, "/ttl").DataIsNull));
        Assert.Equal("ip:10.0.0.0/8:r", Node(state, "/a/b").Acl.ToString());
        var root = Node(state, "/");
        Assert.Equal((6, 0xc), (root.InternalCVersion, (int)root.Pzxid.Value));
        Assert.Equal((3L, 6L, 1003L, 1006L, 1, 1, 9L), Numbers(Node(state, "/a")));
        Assert.Equal((9L, 9L, 1009L, 1009L, 0, 0, 9L), Numbers(Node(state, "/a/b")));
    }

    [Fact]
    public async Task Other_users_cannot_enter_the_imported_trees()
    {
        Put("snapshot.5", ZooKeeperFiles.Snapshot(true, ("/password", "secret", 0, 3)));

        await ImportAsync();

        const UnixFileMode Others = UnixFileMode.OtherRead | UnixFileMode.OtherWrite | UnixFileMode.OtherExecute;
        if (!OperatingSystem.IsWindows())
        {
            Assert.Equal(File.GetUnixFileMode(Target) & ~Others, File.GetUnixFileMode(Path.Combine(Target, "trees")));
        }
    }

    [Fact]
    public async Task Protected_parent_of_omitted_records_keeps_only_its_ACL()
    {
        const string Parent = "/grainkeeper/transactions";
        Put("snapshot.5", ZooKeeperFiles.Snapshot(
            true, ("/grainkeeper", "", 0, 3), (Parent, "prefix", 0, 4), (Parent + "/record", "", 0, 5)));
        Put("log.6", ZooKeeperFiles.Log(
            ZooKeeperFiles.Header(6, 7).Text(Parent).Int(1).Int(1).Text("ip").Text("10.0.0.1").Int(1).ToArray()));

        await ZooKeeperImport.RunAsync(
            Source, null, Target, "c", new ServerId(2), path => path.StartsWith(Parent, StringComparison.Ordinal));

        var node = Node((await LoadAsync()).State, Parent);
        Assert.Equal(("ip:10.0.0.1:r", 0, 0), (node.Acl.ToString(), node.Data.Length, node.Stat.NumChildren));
    }

    [Theory]
    [InlineData(null, false)]
    [InlineData(1, false)]
    [InlineData(2, false)]
    [InlineData(null, true)]
    [InlineData(1, true)]
    [InlineData(2, true)]
    [Trait("Tier", "Full")]
    public void Import_reads_snapshots_with_or_without_digest_and_last_zxid(int? digest, bool lastZxid)
    {
        var snapshot = ZooKeeperFiles.Snapshot(digest, lastZxid, 1, ("/a", "one", 0, 3));
        Put("snapshot.5", snapshot);
        var source = new ZooKeeperDirectory(Source, null);
        Assert.Equal(["/", "/a", "/zookeeper", "/zookeeper/quota"], Paths(source.Load()));
        Assert.Empty(source.Warnings);

        Put("snapshot.0", ZooKeeperFiles.Snapshot(false));
        Put("log.1", ZooKeeperFiles.Log([.. Enumerable.Range(1, 5).Select(z => ZooKeeperFiles.SetData(z, "/", "x", z))]));
        foreach (var at in Enumerable.Range(1, 21))
        {
            Put("snapshot.5", Flip(snapshot, snapshot.Length - at));
            source = new ZooKeeperDirectory(Source, null);
            source.Load();
            Assert.Contains("snapshot.5 is damaged", Assert.Single(source.Warnings), StringComparison.Ordinal);
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Import_takes_ACLs_that_the_snapshot_lacks_from_the_log()
    {
        // The snapshot was written while /a and /b were created and /gone was deleted: their ACL had no number yet when the list of ACLs was written.
        Put("snapshot.0", ZooKeeperFiles.Snapshot(true));
        Put("snapshot.1", ZooKeeperFiles.Snapshot(2, false, 77, ("/a", "1", 0, 2), ("/b", "2", 0, 3), ("/gone", "", 0, 4)));
        var guarded = ZooKeeperFiles.Header(2, 1).Text("/a").Text("1").Int(1).Int(31).Text("ip").Text("10.0.0.1").Bool(false).Int(1).ToArray();
        byte[][] txns =
        [
            ZooKeeperFiles.SetData(1, "/", "x", 1), guarded, ZooKeeperFiles.Create(3, "/b", "2", 2),
            ZooKeeperFiles.Header(4, 7).Text("/b").Int(1).Int(1).Text("ip").Text("10.0.0.2").Int(1).ToArray(), ZooKeeperFiles.Delete(5, "/gone"),
        ];
        Put("log.1", ZooKeeperFiles.Log(txns));
        var report = await ImportAsync();
        Assert.Empty(report.Warnings);
        var (state, _) = await LoadAsync();
        Assert.Equal(["ip:10.0.0.1:cdrwa", "ip:10.0.0.2:r"], new[] { "/a", "/b" }.Select(p => Node(state, p).Acl.ToString()));

        // No file contains the node's ACL: it must not become readable for all clients.
        Directory.Delete(Target, recursive: true);
        Put("snapshot.5", ZooKeeperFiles.Snapshot(2, false, 77, ("/a", "1", 0, 2)));
        report = await ImportAsync();
        Assert.StartsWith("the ACL of /a is neither in ", Assert.Single(report.Warnings), StringComparison.Ordinal);
        Assert.Equal("ip:10.0.0.1:cdrwa", Node((await LoadAsync()).State, "/a").Acl.ToString());
        Directory.Delete(Target, recursive: true);
        File.Delete(Path.Combine(Source, "snapshot.0"));
        File.Delete(Path.Combine(Source, "snapshot.1"));
        await Assert.ThrowsAsync<ImportException>(ImportAsync);
    }

    [Theory]
    [InlineData("9", "7", 10)]
    [InlineData("7", "9\n", 10)]
    [InlineData(null, "3", 5)]
    [InlineData(null, null, 5)]
    [Trait("Tier", "Full")]
    public async Task Imported_epoch_is_above_the_epoch_files_and_the_last_zxid(string? current, string? accepted, int epoch)
    {
        // Clients have seen these zxids, and would never accept a server with lower ones.
        Put("snapshot.400000001", ZooKeeperFiles.Snapshot(true, ("/a", "one", 0, (4L << 32) + 1)));
        foreach (var (name, text) in new[] { ("currentEpoch", current), ("acceptedEpoch", accepted) })
        {
            if (text is not null)
            {
                Put(name, Encoding.ASCII.GetBytes(text));
            }
        }

        Assert.Equal(new Epoch(epoch), (await ImportAsync()).Epoch);
        var (_, history) = await LoadAsync();
        Assert.Equal((new Epoch(epoch), new Epoch(epoch), new Zxid((4L << 32) + 1)), (history.AcceptedEpoch, history.CurrentEpoch, history.LastLogged));
    }

    [Fact]
    public async Task Import_rejects_an_invalid_epoch_file()
    {
        Put("snapshot.0", ZooKeeperFiles.Snapshot(true));
        Put("currentEpoch", "-1"u8.ToArray());
        Assert.Contains("currentEpoch contains no valid epoch number", (await Assert.ThrowsAsync<ImportException>(ImportAsync)).Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Import_warns_about_inaccessible_nodes_and_names_the_remedy()
    {
        byte[] Guarded(int zxid, string path, params (int Permissions, string Scheme, string Id)[] acl)
        {
            var txn = ZooKeeperFiles.Header(zxid, 1).Text(path).Text("").Int(acl.Length);
            foreach (var (permissions, scheme, id) in acl)
            {
                txn.Int(permissions).Text(scheme).Text(id);
            }

            return txn.Bool(false).Int(zxid).ToArray();
        }

        Put("snapshot.0", ZooKeeperFiles.Snapshot(true));
        Put("log.1", ZooKeeperFiles.Log(
            Guarded(1, "/brokers", (31, "sasl", "kafka"), (1, "world", "anyone")),
            Guarded(2, "/acls", (31, "sasl", "kafka"), (31, "sasl", "admin"), (31, "x509", "CN=admin")),
            Guarded(3, "/open", (31, "sasl", "kafka"), (2, "digest", "joe:hash")),
            Guarded(4, "/readable", (1, "sasl", "kafka")),
            Guarded(5, "/certified", (31, "x509", "CN=orders")),
            Guarded(6, "/own", (31, "ldap", "joe"))));

        Assert.Equal(
            [
                "/own can be changed only by ldap:joe. This scheme is not supported: set DigestAuthenticationProvider.superDigest and change their ACLs as that user",
                "2 nodes, /acls the first, can be changed only by sasl:admin, sasl:kafka. To let clients authenticate with these names, set sasl.jaasFile to ZooKeeper's JAAS file on every server. Or set DigestAuthenticationProvider.superDigest and change their ACLs as that user",
                "/certified can be changed only by x509:CN=orders. To let clients authenticate with certificates, set secureClientPort on every server. Or set DigestAuthenticationProvider.superDigest and change their ACLs as that user",
            ],
            (await ImportAsync()).Warnings);
    }

    [Fact]
    public async Task Import_advances_a_last_zxid_with_counter_0_to_counter_1()
    {
        Put("snapshot.500000000", ZooKeeperFiles.Snapshot(true, ("/a", "one", 0, (4L << 32) + 7)));
        var report = await ImportAsync();
        Assert.Equal((Zxid.Of(new Epoch(5), 0), new Epoch(6)), (report.Last, report.Epoch));
        var (state, history) = await LoadAsync();
        Assert.Equal((Zxid.Of(new Epoch(5), 1), Zxid.Of(new Epoch(5), 1)), (history.LastLogged, state.LastApplied));
        Assert.Equal((4L << 32) + 7, Node(state, "/a").Stat.Czxid);
    }

    [Fact]
    public async Task Import_of_a_fuzzy_and_an_exact_snapshot_gives_the_same_tree()
    {
        byte[][] txns =
        [
            ZooKeeperFiles.Create(1, "/a", "1", 1), ZooKeeperFiles.SetData(2, "/a", "2", 1), ZooKeeperFiles.Create(3, "/b", "b", 2),
            ZooKeeperFiles.Delete(4, "/b"), ZooKeeperFiles.Create(5, "/a/c", "c", 1), ZooKeeperFiles.SetData(6, "/a", "3", 2),
        ];
        Put("log.1", ZooKeeperFiles.Log(txns));
        Put("snapshot.0", ZooKeeperFiles.Snapshot(false));
        await ImportAsync();
        var exact = await LoadAsync();
        Directory.Delete(Target, recursive: true);

        // The snapshot was started at zxid 1, but contains the changes 3 and 5, and not the nodes deleted by 4.
        Put("snapshot.1", ZooKeeperFiles.Snapshot(true, ("/a", "3", 0, 1), ("/a/c", "c", 0, 5)));
        await ImportAsync();
        var fuzzy = await LoadAsync();
        Assert.Equal(List(exact.State), List(fuzzy.State));
        foreach (var path in new[] { "/", "/a", "/a/c" })
        {
            Assert.Equal(Node(exact.State, path).Stat, Node(fuzzy.State, path).Stat);
        }
    }

    [Fact]
    public async Task Import_reads_the_oldest_transaction_formats()
    {
        Put("snapshot.0", ZooKeeperFiles.Snapshot(false));
        Put(
            "log.100000001",
            ZooKeeperFiles.Log(
                ZooKeeperFiles.Header(0x100000001, 1, session: 9).Text("/v0").Text("x").OpenAcl().Bool(true).ToArray(),
                ZooKeeperFiles.Header(0x100000002, 1).Text("/stays").Text("y").OpenAcl().Bool(false).ToArray(),
                ZooKeeperFiles.Header(0x100000003, -11, session: 9).ToArray()));
        var report = await ImportAsync();
        Assert.Equal((new Zxid(0x100000003), new Epoch(2), 0), (report.Last, report.Epoch, report.Ephemerals));
        var (state, _) = await LoadAsync();
        Assert.Equal((2, 0x100000003), (Node(state, "/").InternalCVersion, Node(state, "/").Pzxid.Value));
        Assert.Equal("/stays Persistent y", List(state)[1]);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Import_discards_an_incomplete_last_log_record()
    {
        byte[] whole = [.. ZooKeeperFiles.LogHeader, .. ZooKeeperFiles.Record(ZooKeeperFiles.Create(1, "/a", "1", 1))];
        var last = ZooKeeperFiles.Record(ZooKeeperFiles.Create(2, "/b", "2", 2));
        Put("snapshot.0", ZooKeeperFiles.Snapshot(true));
        for (var cut = 1; cut < last.Length; cut++)
        {
            foreach (var padding in new[] { 0, 64 })
            {
                Put("log.1", [.. whole, .. last[..cut], .. new byte[padding]]);
                var source = new ZooKeeperDirectory(Source, null);
                Assert.Equal(["/", "/a", "/zookeeper", "/zookeeper/quota"], Paths(source.Load()));
                Assert.Equal(new Zxid(1), source.Last);
                if (last.AsSpan(0, cut).IndexOfAnyExcept((byte)0) < 0)
                {
                    // The truncated record contains only zeros (the first bytes of its checksum), so it cannot be distinguished from preallocated space.
                    Assert.Empty(source.Warnings);
                }
                else
                {
                    Assert.Contains($"log.1 is truncated at offset {whole.Length}", Assert.Single(source.Warnings), StringComparison.Ordinal);
                }
            }
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Import_rejects_damage_before_an_intact_log_record_with_file_and_offset()
    {
        Put("snapshot.0", ZooKeeperFiles.Snapshot(true));
        var log = ZooKeeperFiles.Log(ZooKeeperFiles.Create(1, "/a", "1", 1), ZooKeeperFiles.Create(2, "/b", "2", 2));
        var second = ZooKeeperFiles.LogHeader.Length + ZooKeeperFiles.Record(ZooKeeperFiles.Create(1, "/a", "1", 1)).Length;
        for (var at = 0; at < second; at++)
        {
            if (at is >= 8 and < 16)
            {
                // The database id, which is not checked.
                continue;
            }

            Put("log.1", Flip(log, at));
            var error = await Assert.ThrowsAsync<DamagedFileException>(ImportAsync);
            var offset = at < ZooKeeperFiles.LogHeader.Length ? 0 : ZooKeeperFiles.LogHeader.Length;
            Assert.Contains($"log.1 is damaged at offset {offset}:", error.Message, StringComparison.Ordinal);
            Assert.False(Directory.Exists(Target));
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Import_uses_the_previous_snapshot_when_the_newest_is_damaged()
    {
        Put("snapshot.0", ZooKeeperFiles.Snapshot(true));
        Put("log.1", ZooKeeperFiles.Log(ZooKeeperFiles.Create(1, "/a", "1", 1), ZooKeeperFiles.Create(2, "/b", "2", 2)));
        var newer = ZooKeeperFiles.Snapshot(true, ("/a", "1", 0, 1));
        var seal = newer.Length - 33;
        for (var at = 0; at < newer.Length; at += TestDepth.Stride(3))
        {
            // Truncated after the first checksum, the file is a complete snapshot of ZooKeeper 3.5.
            Put("snapshot.1", at % 2 == 0 && at != seal ? newer[..at] : Flip(newer, at));
            var source = new ZooKeeperDirectory(Source, null);
            Assert.Equal(["/", "/a", "/b", "/zookeeper", "/zookeeper/quota"], Paths(source.Load()));
            Assert.Equal((new Zxid(2), 2L), (source.Last, source.Replayed));
            Assert.Contains("snapshot.1 is damaged at offset", Assert.Single(source.Warnings), StringComparison.Ordinal);
        }
    }

    [Fact]
    public async Task Import_rejects_invalid_lengths_without_allocating()
    {
        foreach (var length in new[] { -2, int.MinValue, int.MaxValue, 64 * 1024 * 1024 })
        {
            var head = new IndependentJuteWriter().Int(0x5A4B534E).Int(2).Long(-1).Int(0).Int(0).Text("");
            Put("snapshot.0", head.Int(length).Long(0).ToArray());
            var before = GC.GetAllocatedBytesForCurrentThread();
            var error = await Assert.ThrowsAsync<ImportException>(ImportAsync);
            Assert.Contains("no snapshot in", error.Message, StringComparison.Ordinal);
            Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 8 * 1024 * 1024);
        }
    }

    [Fact]
    public async Task Import_rejects_logs_with_missing_transactions()
    {
        Put("snapshot.0", ZooKeeperFiles.Snapshot(true));
        Put("log.1", ZooKeeperFiles.Log(ZooKeeperFiles.Create(1, "/a", "1", 1)));
        Put("log.3", ZooKeeperFiles.Log(ZooKeeperFiles.Create(3, "/c", "3", 3)));
        var hole = await Assert.ThrowsAsync<DamagedFileException>(ImportAsync);
        Assert.Contains("log.3 is damaged at offset 16: zxid 0x3 follows 0x1", hole.Message, StringComparison.Ordinal);

        // The log is in another directory: the snapshot contains more changes than the log.
        Directory.Delete(Source, recursive: true);
        Put("snapshot.1", ZooKeeperFiles.Snapshot(true, ("/a", "1", 0, 1), ("/b", "2", 0, 2)));
        var ahead = await Assert.ThrowsAsync<ImportException>(ImportAsync);
        Assert.Contains("--log-dir", ahead.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Import_of_a_snapshot_without_a_log_warns_of_missing_changes()
    {
        Put("snapshot.1", ZooKeeperFiles.Snapshot(true, ("/a", "1", 0, 1)));
        Assert.StartsWith("no transaction log was found", Assert.Single((await ImportAsync()).Warnings), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Import_error_names_the_cause()
    {
        Directory.CreateDirectory(Source);
        Assert.Contains("holds neither snapshots nor logs", (await Assert.ThrowsAsync<ImportException>(ImportAsync)).Message, StringComparison.Ordinal);
        Put("snapshot.0.snappy", [1, 2, 3]);
        Assert.Contains("snapshot.compression.method=gz", (await Assert.ThrowsAsync<ImportException>(ImportAsync)).Message, StringComparison.Ordinal);
        Put("snapshot.2", ZooKeeperFiles.Snapshot(true, ("/ttl", "", unchecked((long)0x8000_0000_0000_1000), 1), ("/ttl/child", "", 0, 2)));
        Assert.Contains("emulate353TTLNodes", (await Assert.ThrowsAsync<ImportException>(ImportAsync)).Message, StringComparison.Ordinal);
        Put("snapshot.3", ZooKeeperFiles.Snapshot(true));
        Directory.CreateDirectory(Target);
        await File.WriteAllTextAsync(Path.Combine(Target, "myid"), "1");
        foreach (var harmless in new[] { "lost+found", ".snapshot", "System Volume Information", "log.txt" })
        {
            Directory.CreateDirectory(Path.Combine(Target, harmless));
        }

        await ImportAsync();
        Assert.Contains("is not empty: it holds trees", (await Assert.ThrowsAsync<ImportException>(ImportAsync)).Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("/zookeeper/config", null)]
    [InlineData("/zookeeper/config/lineage", "/zookeeper/config/lineage is skipped")]
    [InlineData("/zookeeper/trees", "/zookeeper/trees is skipped")]
    [InlineData("/zookeeper/treeshrew", null)]
    [InlineData(EpochFloor.Path, null)]
    [InlineData(DeletedTreeFloor.Path, null)]
    [InlineData(SystemPaths.RestoreMark, null)]
    [InlineData("/missing/a", "1 nodes without a parent are skipped, /missing/a the first")]
    [Trait("Tier", "Full")]
    public async Task Import_skips_orphans_and_the_nodes_of_the_servers(string path, string? warning)
    {
        Put("snapshot.5", ZooKeeperFiles.Snapshot(true, (path, "theirs", 0, 3)));
        Put("log.6", ZooKeeperFiles.Log());

        var report = await ImportAsync();

        Assert.Equal(warning is null ? [] : [warning], report.Warnings.Select(w => w.Split(':')[0]));
        var isKept = List((await LoadAsync()).State).Contains($"{path} Persistent theirs");
        Assert.Equal(path == "/zookeeper/treeshrew", isKept);
    }

    [Theory]
    [InlineData("trees", true)]
    [InlineData("trees.import", true)]
    [InlineData("ensemble.dynamic", true)]
    [InlineData("server", true)]
    [InlineData("version-2", true)]
    [InlineData("snapshots", true)]
    [InlineData("coordination", true)]
    [InlineData("snapshot.1f.gz", true)]
    [InlineData("log.txt", false)]
    [InlineData("log.", false)]
    [InlineData("notes", false)]
    [InlineData("config", false)]
    [InlineData("ensemble.example", false)]
    [InlineData("zoo.cfg.1", false)]
    [InlineData("snapshop1", false)]
    [InlineData("version-3", false)]
    [InlineData("certificates", false)]
    [InlineData("trees.backup", false)]
    [InlineData("documentation", false)]
    public void Import_refuses_a_directory_with_the_files_of_a_server(string name, bool isRefused)
    {
        Put(name, []);

        var error = Record.Exception(() => ImportWriter.CheckEmpty(Source));

        Assert.Equal(isRefused, error is ImportException);
        Assert.Equal(
            name == "trees.import", error?.Message.EndsWith("interrupted import", StringComparison.Ordinal) == true);
    }

    [Theory]
    [InlineData("snapshot.5", "2146483648", "not enough epochs left")]
    [InlineData("snapshot.4", "1", "the tree has no /zookeeper/quota")]
    [InlineData("snapshot.4", "2", "the tree has no /zookeeper/quota")]
    public async Task Import_needs_free_epochs_and_the_nodes_of_a_server(string snapshot, string epoch, string refusal)
    {
        var deleted = epoch == "1" ? "/zookeeper/quota" : "/zookeeper";
        Put(snapshot, ZooKeeperFiles.Snapshot(true));
        Put("currentEpoch", Encoding.ASCII.GetBytes(epoch));
        Put(
            "log.5",
            ZooKeeperFiles.Log(snapshot == "snapshot.4" ? [ZooKeeperFiles.Delete(5, deleted)] : []));

        var error = await Assert.ThrowsAsync<ImportException>(ImportAsync);

        Assert.Contains(refusal, error.Message, StringComparison.Ordinal);
        Assert.False(Directory.Exists(Path.Combine(Target, "trees")));
    }

    [Fact]
    public void Log_without_a_snapshot_is_replayed_as_ZooKeeper_does()
    {
        byte[][] txns =
        [
            ZooKeeperFiles.Header(1, 1).Text("/a").Text("").Int(-1).Bool(false).Int(-1).ToArray(),
            ZooKeeperFiles.Create(2, "/a", "again", -1),
            ZooKeeperFiles.Create(3, "/missing/b", "", 1),
            ZooKeeperFiles.Delete(4, "/missing/b"),
            ZooKeeperFiles.SetData(5, "/missing", "", 1),
            ZooKeeperFiles.Header(6, 7).Text("/missing").OpenAcl().Int(1).ToArray(),
            ZooKeeperFiles.Create(7, "/a/first", "", 1, ephemeral: true),
            ZooKeeperFiles.Create(8, "/a/second", "", 2, ephemeral: true),
            ZooKeeperFiles.Create(9, "/a/listed", "", 3, ephemeral: true, session: 8),
            ZooKeeperFiles.Header(10, -11, session: 9).Texts(["/a/listed"]).ToArray(),
            ZooKeeperFiles.Header(11, -11).ToArray(),
        ];
        Directory.CreateDirectory($"{Source}/version-2");
        Put("version-2/log.1", ZooKeeperFiles.Log([.. txns, txns[4]]));
        Put("version-2/log.c", []);
        Put("version-2/log.d", new byte[100]);
        Put("version-2/acceptedEpoch", "4"u8.ToArray());
        var source = new ZooKeeperDirectory(Source, Source);

        var tree = source.Load();

        Assert.Equal(["/", "/a", "/zookeeper", "/zookeeper/quota"], Paths(tree));
        Assert.Equal((1, 11), (tree.Nodes["/"].Stat.CVersion, tree.Nodes["/a"].Stat.Pzxid));
        Assert.Equal((new Zxid(11), new Epoch(4), 3), (source.Last, source.Epoch, source.Warnings.Count));
    }

    [Theory]
    [InlineData(false, "the header of a log is missing, but a record follows at offset 16")]
    [InlineData(true, "zxid 0x7 follows 0x5: transactions between them are missing; ")]
    public void Log_with_a_hole_is_refused(bool isTruncated, string refusal)
    {
        var log = ZooKeeperFiles.Log(ZooKeeperFiles.Create(6, "/a", "", 1));
        Put("snapshot.5", ZooKeeperFiles.Snapshot(true));
        Put("log.6", isTruncated ? log[..40] : [.. new byte[16], .. log[16..]]);
        Put("log.7", ZooKeeperFiles.Log(ZooKeeperFiles.Create(7, "/b", "", 2)));

        var error = Assert.ThrowsAny<ImportException>(() => new ZooKeeperDirectory(Source, null).Load());

        Assert.Contains(refusal, error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Snapshot_without_a_root_or_with_a_negative_count_is_damaged()
    {
        IndependentJuteWriter Start() => new IndependentJuteWriter().Int(0x5A4B534E).Int(2).Long(-1);
        (byte[] Bytes, string Problem)[] cases =
        [
            (Start().Int(-1).ToArray(), "invalid number of sessions: -1"),
            (Start().Int(0).Int(0).Text("/").ToArray(), "it has no root"),
            (Start().Int(0).Int(0).Text(null).Bytes(null).Raw(new byte[68]).Text("/a/").ToArray(), "'/a/' is not"),
            ([.. ZooKeeperFiles.Snapshot(2, true, 1), 0], "bytes follow the end"),
            (new IndependentJuteWriter().Raw(ZooKeeperFiles.Snapshot(false)).Long(5).Int(1).Int(-2).Long(0).ToArray(),
                "length of -2"),
        ];

        Assert.All(cases, c => Assert.Contains(
            c.Problem,
            Assert.ThrowsAny<ImportException>(
                () => ZooKeeperSnapshotReader.Read(new MemoryStream(c.Bytes), "f")).Message,
            StringComparison.Ordinal));
    }

    [Theory]
    [InlineData(5, "sasl:4. ")]
    [InlineData(7, "sasl:4 and others. ")]
    public void Warning_names_five_of_the_users_that_alone_can_change_a_node(int users, string end)
    {
        var nodes = new InaccessibleNodes();

        nodes.Add(
            "/a", new AclList(Enumerable.Range(0, users).Select(i => new AclEntry(Permissions.All, "sasl", $"{i}"))));

        Assert.Contains($"sasl:3, {end}", Assert.Single(nodes.Warnings()), StringComparison.Ordinal);
    }

    [Fact]
    public void Truncated_log_stays_at_its_end()
    {
        Put("log.6", ZooKeeperFiles.Log(ZooKeeperFiles.Create(6, "/a", "", 1))[..40]);
        using var log = new ZooKeeperLogReader(Path.Combine(Source, "log.6"));
        Assert.Null(log.Next());

        Assert.Equal((null, 16), (log.Next(), log.TornAt));
    }

    private static byte[] Multi(long zxid, params (int Type, byte[] Body)[] parts)
    {
        var bytes = ZooKeeperFiles.Header(zxid, 14).Int(parts.Length);
        foreach (var (type, body) in parts)
        {
            bytes.Int(type).Bytes(body);
        }

        return bytes.ToArray();
    }

    private static byte[] Flip(byte[] bytes, int at)
    {
        var flipped = (byte[])bytes.Clone();
        flipped[at] ^= 0x5a;
        return flipped;
    }

    private static (long, long, long, long, int, int, long) Numbers(NodeRef node) =>
        (node.Stat.Czxid, node.Stat.Mzxid, node.Stat.Ctime, node.Stat.Mtime, node.Stat.Version, node.InternalCVersion, node.Stat.Pzxid);

    private static NodeRef Node(ReplicaState state, string path)
    {
        Assert.True(state.Tree.TryFind(Encoding.UTF8.GetBytes(path), out var node), path);
        return node;
    }

    private static IEnumerable<string> Paths(ImportedTree tree) => tree.Nodes.Keys.Order(StringComparer.Ordinal);

    private static List<string> List(ReplicaState state)
    {
        var list = new List<string>();
        Collect(state.Tree.Root, list);
        list.Sort(StringComparer.Ordinal);
        return list;
    }

    private static void Collect(NodeRef node, List<string> list)
    {
        list.Add($"{Encoding.UTF8.GetString(node.Path)} {node.Kind} {Encoding.UTF8.GetString(node.Data)}".TrimEnd());
        foreach (var child in node.Children)
        {
            Collect(child, list);
        }
    }

    private void Put(string name, byte[] bytes)
    {
        Directory.CreateDirectory(Source);
        File.WriteAllBytes(Path.Combine(Source, name), bytes);
    }

    private Task<ImportReport> ImportAsync() => ZooKeeperImport.RunAsync(Source, null, Target, "c", new ServerId(2));

    private async Task<(ReplicaState State, Core.Zab.RecoveredHistory History)> LoadAsync()
    {
        var loaded = new ReplicaRecoveryTarget();
        var options = new StorageOptions { Directory = Path.Combine(Target, "trees", "root"), ClusterId = "c", Server = new ServerId(2) };
        await using var storage = ReplicaStorage.Open(options, loaded, new ImportListener(1));
        return (loaded.State, storage.Recovered);
    }
}
