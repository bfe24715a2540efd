using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

public sealed class TreeDigestTests
{
    [Fact]
    [Trait("Tier", "Full")]
    public void Digest_is_the_same_whenever_it_was_begun_and_however_subtrees_were_deleted()
    {
        for (var seed = 0; seed < 100; seed++)
        {
            var random = new Random(seed);
            var early = new DataTree { SmallestSubtree = int.MaxValue };
            var (gradual, late) = (new DataTree { SmallestSubtree = 2 }, new DataTree());
            var history = new RandomTransactionGenerator(seed, early, deletesSubtrees: true);
            early.ContinueDigest();
            for (var i = 0; i < 200; i++)
            {
                var payload = history.Next();
                Array.ForEach([early, gradual, late], tree => tree.ApplyNext(payload));
                gradual.Store.FreeDetached(random.Next(3));
                if (i >= seed)
                {
                    gradual.ContinueDigest(bytes: 1);
                }

                Assert.True(gradual.Digest?.Value is null || gradual.Digest.Value == early.Digest!.Value, $"{seed}");
            }

            Assert.Equal([early.Digest!.Value!.Value, early.Digest.Value.Value], [DigestOf(gradual), DigestOf(late)]);
        }
    }

    [Fact]
    public void Every_value_of_a_node_changes_the_digest()
    {
        var stat = new PersistedStat(1, 2, 3, 4, 5, 6, 7, 8);
        PersistedStat[] stats =
        [
            stat, stat with { Czxid = 0 }, stat with { Mzxid = 0 }, stat with { Pzxid = 0 }, stat with { Ctime = 0 },
            stat with { Mtime = 0 }, stat with { Version = 0 }, stat with { CVersion = 0 }, stat with { AVersion = 0 },
        ];
        List<ulong> digests =
        [
            .. stats.Select(s => Of(s)),
            Of(stat, path: "/b"),
            Of(stat, acl: AclList.ReadOnly),
            Of(stat, kind: NodeKind.Container),
            Of(stat, kind: NodeKind.Ttl, ttl: 1),
            Of(stat, kind: NodeKind.Ttl, ttl: 2),
        ];
        for (var length = 0; length <= 40; length++)
        {
            digests.Add(Of(stat, data: new byte[length]));
            for (var changed = 0; changed < length; changed++)
            {
                var data = new byte[length];
                data[changed] = 0x80;
                digests.Add(Of(stat, data: data));
            }
        }

        Assert.Distinct(digests);
    }

    [Fact]
    public void Digest_of_a_known_tree_does_not_change_within_a_version()
    {
        var data = "more than sixteen bytes"u8.ToArray();
        var digest = Of(new PersistedStat(1, 2, 3, 4, 5, 6, 7, 8), "/a", data, kind: NodeKind.Ttl, ttl: 9);

        Assert.Equal((101, 15739641090861724398UL), (ZxidDigest.Version, digest));
    }

    [Fact]
    public void Log_has_the_digests_of_the_last_1024_zxids_that_are_multiples_of_128()
    {
        var tree = new DataTree();
        tree.ContinueDigest();
        var expected = new List<ZxidDigest>();
        for (var i = 1; i <= 2_100; i++)
        {
            tree.Apply(new Zxid(i * 64), TestTransactions.SetData("/", [], i));
            expected.Add(new ZxidDigest(tree.LastApplied, unchecked((long)tree.Digest!.Value!.Value)));
        }

        Assert.Equal(expected.Where(d => d.Zxid.Value % 128 == 0).TakeLast(1_024), tree.Digest!.Log);
    }

    [Fact]
    public void Hash_of_bytes_of_any_length_does_not_change_within_a_version()
    {
        var hash = new StableHash(0, 0);
        for (var length = 0; length <= 40; length++)
        {
            hash.Add([.. Enumerable.Range(1, length).Select(value => (byte)value)]);
        }

        Assert.Equal(16846987087509948180UL, hash.Finish(0));
    }

    [Theory]
    [InlineData("/zookeeper", false)]
    [InlineData("/zookeepers", true)]
    public void Only_the_system_nodes_are_omitted(string path, bool counts) =>
        Assert.Equal(counts, Of(default, path, [1]) != Of(default, path, [2]));

    [Fact]
    public void ZooKeepers_hash_is_the_sum_of_the_checksums_of_paths_data_and_stats()
    {
        var builder = new TreeBuilder();
        builder.Add("/zookeeper"u8, [], AclList.Open, NodeKind.Persistent, 0, default);
        builder.AddSystemNodes();
        builder.Add("/a"u8, [.. "some data"u8], AclList.Open, NodeKind.Container, 0, new(1, 2, 3, 4, 5, 6, 7, 8));
        var tree = builder.Complete(default);

        tree.BeginHashing();

        // Computed with zlib's CRC32.
        Assert.Equal(5236962866UL, tree.Hash);
    }

    private static ulong Of(
        PersistedStat stat,
        string path = "/a",
        byte[]? data = null,
        AclList? acl = null,
        NodeKind kind = NodeKind.Persistent,
        long ttl = 0)
    {
        var builder = new TreeBuilder();
        builder.Add(TreeText.Utf8(path), data, acl ?? AclList.Open, kind, ttl, stat);
        return DigestOf(builder.Complete(new Zxid(3)));
    }

    private static ulong DigestOf(DataTree tree)
    {
        tree.FreeDeleted();
        tree.ContinueDigest(int.MaxValue);
        return tree.Digest!.Value!.Value;
    }
}
