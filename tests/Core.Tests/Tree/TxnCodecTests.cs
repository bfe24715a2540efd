using System.Buffers;
using System.Text;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

public class TxnCodecTests
{
    private static readonly AclList Acl = new([new AclEntry(Permissions.All, "digest", "bob:hash"), new AclEntry(Permissions.Read, "ip", "10.0.0.0/8")]);

    public static TheoryData<string> Kinds => [.. Samples.Keys];

    private static Dictionary<string, byte[]> Samples => new()
    {
        ["create"] = TestTransactions.Make(OpCode.Create2, w => w.Create(OpCode.Create2, "/a/ü"u8, "data"u8, false, Acl, NodeKind.Persistent, 0, int.MaxValue), long.MinValue, 1_700_000_000_000, -8),
        ["ephemeral"] = TestTransactions.Make(OpCode.Create, w => w.Create(OpCode.Create, "/a/e"u8, [], true, Acl, NodeKind.Ephemeral, -5, 2)),
        ["ttl"] = TestTransactions.Make(OpCode.CreateTtl, w => w.Create(OpCode.CreateTtl, "/a/t"u8, [], false, AclList.Open, NodeKind.Ttl, 1L << 39, 2)),
        ["container"] = TestTransactions.Make(OpCode.CreateContainer, w => w.Create(OpCode.CreateContainer, "/c"u8, [], false, AclList.Open, NodeKind.Container, 0, 1)),
        ["delete"] = TestTransactions.Delete("/a/b"),
        ["collected"] = TestTransactions.Make(OpCode.DeleteContainer, w => w.Delete(OpCode.DeleteContainer, "/c"u8)),
        ["set"] = TestTransactions.SetData("/a", [1, 2], int.MinValue),
        ["reconfig"] = TestTransactions.Make(OpCode.Reconfig, w => w.SetData(OpCode.Reconfig, "/zookeeper/config"u8, "server.1=…"u8, false, 3)),
        ["acl"] = TestTransactions.SetAcl("/a", Acl, 4),
        ["check"] = TestTransactions.Make(OpCode.Multi, w => w.Check("/a"u8, -1)),
        ["open"] = TestTransactions.Make(OpCode.CreateSession, w => w.CreateSession(30_000)),
        ["close"] = TestTransactions.CloseSession(0x77, "/a/b", "/c"),
        ["close nothing"] = TestTransactions.CloseSession(0x77),
        ["error"] = TestTransactions.Make(OpCode.Error, w => w.Error(ErrorCode.NodeExists)),
        ["record"] = TestTransactions.Make(OpCode.CommitRecord, w => w.CommitRecord(Entry(new TransactionRecord.Decided(Decision.Abort, null, "why"))), 0, 1_000, 0),
        ["forget"] = TestTransactions.Make(OpCode.CommitForget, w => w.CommitForget(Key()), 0, 1_000, 0),
        ["finish"] = TestTransactions.Make(
            OpCode.CommitFinish,
            w =>
            {
                w.CommitFinish(Key());
                w.Delete(OpCode.Delete, "/a"u8);
            },
            0,
            1_000,
            0),
        ["barrier"] = TestTransactions.Make(OpCode.CommitBarrier, w => w.CommitBarrier(), 0, 1_000, 0),
        ["empty multi"] = TestTransactions.Make(OpCode.Multi, _ => { }),
        ["multi"] = TestTransactions.Make(
            OpCode.Multi,
            w =>
            {
                w.Create(OpCode.Create, "/m"u8, [1], false, Acl, NodeKind.Persistent, 0, 9);
                w.Check("/m"u8, 0);
                w.SetData(OpCode.SetData, "/m"u8, [], true, 1);
                w.Delete(OpCode.Delete, "/m"u8);
                w.Error(ErrorCode.RuntimeInconsistency);
            }),
    };

    private static TransactionRoleKey Transaction => new(new TransactionId("root", 7, 42), TransactionRole.Of(new ParticipantId("tree.root")));

    private static byte[] Entry(TransactionRecord record)
    {
        var buffer = new ArrayBufferWriter<byte>();
        TransactionRecordCodec.Encode(buffer, new KeyedTransactionRecord(Transaction.Id, Transaction.Role, record));
        return buffer.WrittenSpan.ToArray();
    }

    private static byte[] Key()
    {
        var buffer = new ArrayBufferWriter<byte>();
        TransactionRecordCodec.EncodeKey(buffer, Transaction);
        return buffer.WrittenSpan.ToArray();
    }

    [Fact]
    public void Only_atomic_commit_transactions_use_format_version_2()
    {
        Assert.All(["record", "forget", "finish", "barrier"], kind => Assert.Equal(2, Samples[kind][0]));
        Assert.All(Samples.Keys.Except(["record", "forget", "finish", "barrier"]), kind => Assert.Equal(1, Samples[kind][0]));
        Assert.Throws<FormatException>(() => TxnReader.Validate([1, .. Samples["record"][1..]]));
        Assert.Throws<FormatException>(() => TxnReader.Validate([2, .. Samples["delete"][1..]]));
    }

    [Theory]
    [InlineData("create", "2023-11-14T22:13:20.000Z session 0x8000000000000000 cxid -8 create2 /a/ü 4 B acl digest:bob:…:cdrwa,ip:10.0.0.0/8:r parent cversion 2147483647")]
    [InlineData("ephemeral", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 create /a/e no data ephemeral of 0xfffffffffffffffb acl digest:bob:…:cdrwa,ip:10.0.0.0/8:r parent cversion 2")]
    [InlineData("ttl", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 createTtl /a/t 0 B ttl 549755813888 ms acl world:anyone:cdrwa parent cversion 2")]
    [InlineData("container", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 createContainer /c 0 B container acl world:anyone:cdrwa parent cversion 1")]
    [InlineData("delete", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 delete /a/b")]
    [InlineData("collected", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 deleteContainer /c")]
    [InlineData("set", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 setData /a 2 B version -2147483648")]
    [InlineData("reconfig", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 reconfig /zookeeper/config 12 B version 3")]
    [InlineData("acl", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 setAcl /a acl digest:bob:…:cdrwa,ip:10.0.0.0/8:r version 4")]
    [InlineData("check", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 multi [check /a version -1]")]
    [InlineData("open", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 createSession timeout 30000 ms")]
    [InlineData("close", "1970-01-01T00:00:01.000Z session 0x77 cxid 7 closeSession /a/b /c")]
    [InlineData("close nothing", "1970-01-01T00:00:01.000Z session 0x77 cxid 7 closeSession")]
    [InlineData("error", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 error NodeExists")]
    [InlineData("record", "1970-01-01T00:00:01.000Z session 0x0 cxid 0 commitRecord root:7:42 tree.root abort (why)")]
    [InlineData("forget", "1970-01-01T00:00:01.000Z session 0x0 cxid 0 commitForget root:7:42 tree.root")]
    [InlineData("finish", "1970-01-01T00:00:01.000Z session 0x0 cxid 0 commitFinish [commitFinish root:7:42 tree.root; delete /a]")]
    [InlineData("barrier", "1970-01-01T00:00:01.000Z session 0x0 cxid 0 commitBarrier")]
    [InlineData("empty multi", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 multi []")]
    [InlineData("multi", "1970-01-01T00:00:01.000Z session 0x11 cxid 7 multi [create /m 1 B acl digest:bob:…:cdrwa,ip:10.0.0.0/8:r parent cversion 9; check /m version 0; setData /m no data version 1; delete /m; error RuntimeInconsistency]")]
    public void Formatter_describes_a_decoded_transaction_in_one_line(string kind, string line) =>
        Assert.Equal(line, TxnFormatter.Describe(Samples[kind]));

    [Theory]
    [MemberData(nameof(Kinds))]
    public void Truncated_transactions_and_trailing_bytes_are_rejected(string kind)
    {
        var payload = Samples[kind];
        TxnReader.Validate(payload);
        for (var cut = 0; cut < payload.Length; cut++)
        {
            Assert.Throws<FormatException>(() => TxnReader.Validate(payload.AsSpan(0, cut)));
            Assert.Contains("DAMAGED", TxnFormatter.Describe(payload.AsSpan(0, cut)), StringComparison.Ordinal);
        }

        Assert.Throws<FormatException>(() => TxnReader.Validate([.. payload, 0]));
    }

    [Theory]
    [MemberData(nameof(Kinds))]
    [Trait("Tier", "Full")]
    public void Reader_throws_only_FormatException_for_corrupted_transactions(string kind)
    {
        var payload = Samples[kind];
        for (var at = 0; at < payload.Length; at++)
        {
            for (var value = 0; value < 256; value += TestDepth.Stride(5))
            {
                var damaged = (byte[])payload.Clone();
                damaged[at] = (byte)value;
                var line = TxnFormatter.Describe(damaged);
                Assert.DoesNotContain("\n", line, StringComparison.Ordinal);
                try
                {
                    TxnReader.Validate(damaged);
                }
                catch (FormatException)
                {
                    Assert.Contains("DAMAGED", line, StringComparison.Ordinal);
                }
            }
        }
    }

    [Fact]
    public void Huge_lengths_and_counts_are_rejected_without_allocating()
    {
        byte[] hugeLength = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        var head = TestTransactions.Make(OpCode.CloseSession, w => w.CloseSession(0))[..^2];
        var before = GC.GetAllocatedBytesForCurrentThread();
        Assert.Throws<FormatException>(() => TxnReader.Validate([.. head, .. hugeLength]));
        Assert.Throws<FormatException>(() => TxnReader.Validate([.. head[..^1], (byte)OpCode.Delete, .. hugeLength]));
        Assert.Throws<FormatException>(() => TxnReader.Validate([.. head[..^1], (byte)OpCode.Delete, .. hugeLength[..^1], 0x02]));
        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 100_000);
    }

    [Theory]
    [InlineData("")]
    [InlineData("relative")]
    [InlineData("/slash/")]
    public void Transaction_with_an_invalid_path_is_rejected(string path) =>
        Assert.Throws<FormatException>(() => TxnReader.Validate(TestTransactions.Delete(path)));

    [Fact]
    public void Non_multi_transaction_without_exactly_one_operation_is_rejected()
    {
        Assert.Throws<FormatException>(() => TxnReader.Validate(TestTransactions.Make(OpCode.Delete, _ => { })));
        Assert.Throws<FormatException>(() => TxnReader.Validate(TestTransactions.Make(
            OpCode.Delete,
            w =>
            {
                w.Delete(OpCode.Delete, "/a"u8);
                w.Delete(OpCode.Delete, "/b"u8);
            })));
    }

    [Fact]
    public void ACL_round_trips_compares_by_value_and_rejects_invalid_encodings()
    {
        var again = AclList.Decode(Acl.Encoded);

        Assert.Equal(Acl, again);
        Assert.Equal(Acl.GetHashCode(), again.GetHashCode());
        Assert.Equal(Acl.ToArray(), again.ToArray());
        Assert.NotEqual(Acl, AclList.Open);
        Assert.Empty(new AclList([]));
        Assert.Throws<ArgumentException>(() => new AclList(Enumerable.Repeat(Acl[0], AclList.MaxEntries + 1)));
        for (var cut = 0; cut < Acl.Encoded.Length; cut++)
        {
            Assert.Throws<FormatException>(() => AclList.Decode(Acl.Encoded[..cut]));
        }

        Assert.Throws<FormatException>(() => AclList.Decode([1, 31, 1, 0xff, 0]));
    }

    [Fact]
    public void Formatter_omits_node_data_and_password_hashes()
    {
        var line = TxnFormatter.Describe(TestTransactions.Make(
            OpCode.Create,
            w => w.Create(OpCode.Create, "/a"u8, Encoding.UTF8.GetBytes("secret-data"), false, Acl, NodeKind.Persistent, 0, 1)));

        Assert.DoesNotContain("secret", line, StringComparison.Ordinal);
        Assert.DoesNotContain("hash", line, StringComparison.Ordinal);
    }
}
