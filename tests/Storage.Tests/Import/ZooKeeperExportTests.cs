using System.Buffers;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Snapshots;
using GrainKeeper.Storage.Tests.Fakes;
using GrainKeeper.Storage.ZooKeeper;

namespace GrainKeeper.Storage.Tests.Import;

public sealed class ZooKeeperExportTests : IDisposable
{
    private const long SessionOf255 = unchecked((long)0xff00_0000_0000_0001);

    private readonly TemporaryDirectory _directory = new();
    private readonly TreeHistory _history = new();

    private string Target => _directory.Below("zk");

    public void Dispose() => _directory.Dispose();

    [Theory]
    [InlineData(false, "/locks /locks/used /locks/used/holder /unused")]
    [InlineData(true, "/locks /locks/used /locks/used/holder")]
    public void Snapshot_has_all_sessions_and_nodes_except_for_the_hidden_ones(bool omitsUnusedLocks, string locks)
    {
        var (kind, lifetime) = (NodeKind.Ttl, Placeholder.LifetimeOf(Placeholder.Mode, false, 0));
        _history.Add(OpCode.CreateSession, w => w.CreateSession(4_000))
            .Create("/big", 200_000, acl: AclList.ReadOnly).Create("/ttl", kind: NodeKind.Ttl, lifetime: 50)
            .Create("/zookeeper/config/sessions")
            .Create("/unused", 0, kind, lifetime).Create("/locks", 0, kind, lifetime)
            .Create("/locks/used", 0, kind, lifetime).Create("/locks/used/holder", 0, NodeKind.Ephemeral, lifetime: 7);
        var writer = new ZooKeeperSnapshotWriter(_history.State) { OmitsUnusedLocks = omitsUnusedLocks };

        var chunks = writer.Chunks().Select(chunk => chunk.ToArray()).ToList();

        var tree = ZooKeeperSnapshotReader.Read(new MemoryStream([.. chunks.SelectMany(chunk => chunk)]), "file");
        string[] others = ["/", "/big", "/ttl", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];
        Assert.Equal(others.Concat(locks.Split(' ')).Order(), tree.Nodes.Keys.Order());
        Assert.Equal((5, 200_000, 7), (chunks.Count, writer.LargestData, Assert.Single(tree.Sessions)));
        Assert.Equal((200_000, AclList.ReadOnly), (tree.Nodes["/big"].Data!.Length, tree.Nodes["/big"].Acl));
        Assert.Equal(new EphemeralOwner(NodeKind.Ttl, 50), tree.Nodes["/ttl"].Owner);
        Assert.Equal(new EphemeralOwner(NodeKind.Ephemeral, 7), tree.Nodes["/locks/used/holder"].Owner);
    }

    [Theory]
    [InlineData("session", "ZooKeeper will end the 1 sessions")]
    [InlineData("session passwords", null)]
    [InlineData("ttl", "deletes the 1 nodes with a time to live")]
    [InlineData("placeholder", null)]
    [InlineData("255", "1 sessions were created by server 255")]
    [InlineData("limit", null)]
    [InlineData("large", "set jute.maxbuffer to more than 1048576")]
    [InlineData("tree", "1 other trees are not exported")]
    public void Export_warns_of_what_ZooKeeper_would_lose(string content, string? warning)
    {
        var (kind, lifetime) = (NodeKind.Ttl, Placeholder.LifetimeOf(Placeholder.Mode, false, 0));
        foreach (var part in content.Split(' '))
        {
            _ = part switch
            {
                "session" => _history.Add(OpCode.CreateSession, w => w.CreateSession(4_000)),
                "passwords" => _history.Add(OpCode.SetData, w => w.SetData(
                    OpCode.SetData, "/zookeeper/trees"u8, "issue ZooKeeper's session passwords"u8, false, 1)),
                "ttl" => _history.Create("/a", 0, NodeKind.Ttl, 50),
                "placeholder" => _history.Create("/a", 0, kind, lifetime),
                "255" =>
                    _history.Create("/a", 0, NodeKind.Ephemeral, SessionOf255).Create("/b", 0, NodeKind.Ephemeral, 7),
                "tree" => _history.Create("/zookeeper/trees/shop"),
                _ => _history.Create("/a", part == "limit" ? 0xfffff : 0x100000),
            };
        }

        var warnings = ZooKeeperExport.Write(_history.State, new Epoch(1), Target).Warnings;

        Assert.Equal(
            warning is null ? [] : [true], warnings.Select(w => w.Contains(warning ?? "", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task Export_replaces_an_interrupted_one_but_never_the_files_of_ZooKeeper()
    {
        var replica = Store(witness: false);
        File.WriteAllText($"{Directory.CreateDirectory($"{Target}/version-2.tmp").FullName}/currentEpoch", "old");

        var report = await ZooKeeperExport.RunAsync(replica, Target);

        Assert.Equal((StorageHarness.Z(1, 1), new Epoch(3)), (report.Last, report.Epoch));
        var exported = new ZooKeeperDirectory(Target, null);
        Assert.Equal((true, new Epoch(3)), (exported.Load().Nodes.ContainsKey("/a"), exported.Epoch));
        await AssertRefusedAsync("version-2 exists", replica);
    }

    [Fact]
    public async Task Directory_without_the_whole_tree_is_not_exported()
    {
        await AssertRefusedAsync("has no valid identity file", _directory.Path);
        await AssertRefusedAsync("belongs to a witness", Store(witness: true));
        var lost = Store(witness: false);
        SmallFiles.Lost.Write(DiskFileSystem.Instance, lost, "\n");
        File.Delete($"{lost}/{FileNames.CurrentEpoch}");
        await AssertRefusedAsync("does not have the whole history", lost);

        Assert.False(Directory.Exists($"{Target}/version-2"));
    }

    [Fact]
    public void State_with_an_unfinished_transaction_is_not_exported()
    {
        var (record, participant) = (new ArrayBufferWriter<byte>(), new ParticipantId("account.a"));
        var vote = new TransactionRecord.Prepared(new(CommitProtocol.TwoPhase, [participant], 0), default, default);
        TransactionRecordCodec.Encode(record, new(new("root", 1, 1), TransactionRole.Of(participant), vote));
        _history.Add(OpCode.CommitRecord, w => w.CommitRecord(record.WrittenSpan), session: 0);

        var error = Assert.Throws<ExportException>(() => ZooKeeperExport.Write(_history.State, new Epoch(1), Target));

        Assert.StartsWith("1 transactions over several trees", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Snapshot_without_the_writes_during_it_is_not_exported()
    {
        var replica = Store(witness: false);
        var reader = _history.State.OpenState();
        _history.Create("/during");
        var path = Path.Combine(replica, FileNames.Snapshot(reader.Zxid));
        using (var writer = new SnapshotFileWriter(DiskFileSystem.Instance, path, reader.Zxid))
        {
            for (var hasMore = true; hasMore;)
            {
                var slice = new ArrayBufferWriter<byte>();
                hasMore = reader.ReadNext(slice, 1 << 20);
                writer.Append(slice.WrittenSpan);
            }

            writer.Finish(reader.Zxid);
        }

        await AssertRefusedAsync("does not have the whole history", replica);
    }

    private async Task AssertRefusedAsync(string reason, string replica)
    {
        var error = await Assert.ThrowsAsync<ExportException>(() => ZooKeeperExport.RunAsync(replica, Target));
        Assert.Contains(reason, error.Message, StringComparison.Ordinal);
    }

    private string Store(bool witness)
    {
        var directory = Directory.CreateDirectory(_directory.Below(witness ? "witness" : "replica")).FullName;
        var options = StorageHarness.Options with { Directory = directory };
        if (witness)
        {
            ServerIdentity.Write(DiskFileSystem.Instance, options with { IsWitness = true });
            return directory;
        }

        using var storage = StorageHarness.Open(DiskFileSystem.Instance, options);
        storage.WriteEpochs(3, 1);
        storage.Execute(new ZabEffect.Append(_history.Create("/a").Txns, storage.NextToken()));
        storage.Storage.Sync();
        return directory;
    }
}
