using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Core.Tests.Migration;

public sealed class TranslatorTests
{
    private const string Config = "/zookeeper/config";

    [Fact]
    public void Each_transaction_of_ZooKeeper_keeps_its_meaning()
    {
        var (open, imported) = ($"acl {AclList.Open}", $"cxid {TxnHeader.ImportedCxid}");
        var delete = new IndependentJuteWriter().Text("/a").ToArray();
        var setConfig = new IndependentJuteWriter().Text(Config).Text("x").Int(1).ToArray();
        (IndependentJuteWriter Source, string Expected)[] cases =
        [
            (Txn(1).Text("/a").Text("x").OpenAcl().Bool(true).Int(4),
                $"cxid 9 create /a 1 B ephemeral of 0x77 {open} parent cversion 4"),
            (Txn(15).Text("/a").Bytes(null).Int(-1).Bool(false).Int(4),
                $"cxid 9 create2 /a no data {open} parent cversion 4"),
            (Txn(19).Text("/a").Text("").Int(1).Int(1).Text("world").Text("anyone").Int(4),
                $"cxid 9 createContainer /a 0 B container acl {AclList.ReadOnly} parent cversion 4"),
            (Txn(21).Text("/a").Text("").OpenAcl().Int(4).Long(50),
                $"cxid 9 createTtl /a 0 B ttl 50 ms {open} parent cversion 4"),
            (Txn(2).Text("/zookeeper/treeshrew"), "cxid 9 delete /zookeeper/treeshrew"),
            (Txn(20).Text("/a"), "cxid 9 deleteContainer /a"),
            (Txn(7).Text("/a").OpenAcl().Int(3), $"cxid 9 setAcl /a {open} version 3"),
            (Txn(7).Text(Config).OpenAcl().Int(3), "cxid 9 setAcl Ok"),
            (Txn(-10).Int(4_000), $"{imported} createSession timeout 4000 ms"),
            (Txn(-11).Texts(["/a", "/b"]), $"{imported} closeSession /a /b"),
            (Txn(-11), $"{imported} closeSession"),
            (Txn(-11).Int(2).Long(5), $"{imported} closeSession"),
            (Txn(-1).Int(-101), "cxid 9 multi [error NoNode]"),
            (Txn(16).Text(Config).Text("server.1").Int(-1), "cxid 9 multi []"),
            (Txn(14).Int(2).Int(5).Bytes(setConfig).Int(2).Bytes(delete), "cxid 9 multi [delete /a]"),
            (Txn(14).Int(2).Int(2).Bytes(delete).Int(-1).Bytes(new byte[4]), "cxid 9 multi []"),
        ];

        Assert.Equal(
            cases.Select(c => $"1970-01-01T00:00:01.000Z session 0x77 {c.Expected}"),
            cases.Select(c => TxnFormatter.Describe(Translate(c.Source).Txn.Payload.Span)));
    }

    [Fact]
    public void Transaction_past_a_limit_is_refused()
    {
        var delete = Txn(2).Text("/a");
        var size = Translate(delete).Txn.Payload.Length;
        Assert.Equal(size, Translate(delete, size).Txn.Payload.Length);
        Assert.Throws<NotTransferableException>(() => Translate(delete, size - 1));
        Assert.Throws<NotTransferableException>(() => Translate(Txn(2).Text("/zookeeper/trees/a")));

        Assert.Equal(new Zxid(3), Translate(SetAcl(AclList.MaxEntries)).Txn.Zxid);
        Assert.Throws<NotTransferableException>(() => Translate(SetAcl(AclList.MaxEntries + 1)));

        static IndependentJuteWriter SetAcl(int entries) => Enumerable.Range(0, entries)
            .Aggregate(Txn(7).Text("/a").Int(entries), (acl, i) => acl.Int(1).Text("sasl").Text($"{i}")).Int(1);
    }

    [Fact]
    public void Copy_has_a_session_for_each_ephemeral_node_and_admits_nobody_to_a_node_whose_ACL_is_missing()
    {
        var source = new IndependentJuteWriter().Int(1).Long(7).Int(4_000).Int(0);
        (string Path, long Acl, long Owner)[] nodes =
            [("", -1, 0), ("/zookeeper", -1, 0), ("/known", -1, 7), ("/late", 5, 8), ("/box", -1, long.MinValue)];
        foreach (var (path, acl, owner) in nodes)
        {
            source.Text(path).Text("").Long(acl).Raw(new byte[44]).Long(owner).Long(0);
        }

        var (input, translator, state) = (new ReceivedStream(), new SnapshotTranslator(), new ReplicaState());
        input.Append(source.Text("/").Text("BenWasHere").ToArray());
        translator.Read(input, []);
        var restore = state.BeginRestore();
        translator.Complete(new Zxid(3)).ToList().ForEach(slice => restore.Write(slice.Span));
        restore.Complete(new Zxid(3));

        var store = state.Tree.Store;
        Assert.Equal((5, 2), (translator.Nodes, translator.Sessions));
        Assert.Equal(AclList.Open, store.AclOf(store.Find("/known"u8)));
        Assert.Empty(store.AclOf(store.Find("/late"u8)));
    }

    [Fact]
    public void Received_bytes_survive_the_reuse_and_the_growth_of_the_buffer()
    {
        var (stream, expected, random) = (new ReceivedStream(), Array.Empty<byte>(), new Random(1));
        foreach (var (added, consumed) in new[] { (60_000, 59_000), (10_000, 500), (200_000, 0) })
        {
            var part = new byte[added];
            random.NextBytes(part);
            stream.Append(part);
            stream.Advance(consumed);
            expected = ((byte[])[.. expected, .. part])[consumed..];
            Assert.True(stream.Unread.SequenceEqual(expected));
        }
    }

    [Theory]
    [InlineData(2, "")]
    [InlineData(2, "a")]
    [InlineData(2, "/a/")]
    [InlineData(2, "/a//b")]
    [InlineData(99, "/a")]
    public void Invalid_path_or_type_is_refused(int type, string path) =>
        Assert.Throws<JuteFormatException>(() => Translate(Txn(type).Text(path)));

    private static IndependentJuteWriter Txn(int type) =>
        new IndependentJuteWriter().Long(0x77).Int(9).Long(3).Long(1_000).Int(type);

    private static TranslatedTxn Translate(IndependentJuteWriter source, int maxBytes = int.MaxValue) =>
        new TxnTranslator(maxBytes).Translate(source.ToArray());
}
