using System.Buffers;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests that each field of a message or report arrives, and that malformed bytes do not.</summary>
public sealed class ZabMessageFormatTests
{
    private static readonly HistoryBranch Fork = new(new(5), new(6), new(7), true, Other) { MayBeVoid = true };
    private static readonly LossRecord Loss = new(Own, new(5), LossStage.Declared);

    internal static ZabMessage[] Samples { get; } =
    [
        new FollowerInfo(new(1), true, new(Own, true, default), true), new FollowerInfo(new(1), false, default, true),
        new FollowerInfo(new(1), true, new(Own, true, EmptyReason.LossAccepted)) { Branch = Fork },
        new FollowerInfo(new(1), false, new(default, false, default) { Evidence = Other }),
        new OtherBranch(Fork), new HistoryInfo(Own, true), new HistoryInfo(Own, false, true), new AckHistoryInfo(),
        new ConfigurationInfo(Z(1, 2)), new LossInfo(Loss), new LossInfo(Loss with { Tag = Other }),
        new LeaderInfo(new(2)), new AckEpoch(new(2), Z(1, 3), Z(1, 1), true, new(1)), new HistoryRequest(Z(1, 2)),
        new HistoryPart(Z(1, 2), []), new HistoryPart(Z(1, 2), [new(Z(1, 3), TxnKind.Reconfiguration, default)]),
        new SyncDiff(Z(1, 2)), new SyncTruncate(Z(1, 3), Z(1, 4)), new SyncSnapshot(Z(1, 4), Z(1, 5)),
        new SnapshotChunk(1, true, new byte[] { 7 }), new SnapshotChunkReceived(3), new NewLeader(new(2), Z(1, 4)),
        new AckNewLeader(Z(1, 3)), new UpToDate(Z(1, 4)), new Proposals(Ts(2, 1, 2), Z(1, 2)), new Ack(Z(1, 3)),
        new Commit(Z(1, 2)), new Ping(Z(1, 2)), new Pong(), new Pong(Z(1, 2)), new ConfirmLeadership(4),
        new LeadershipConfirmed(5), new HashRequest(Z(1, 2)), new HashReport(Z(1, 2), ulong.MaxValue),
        new HashReport(Z(1, 2), null), new HashMismatch(Z(1, 2), 8, 9), new Application(new byte[] { 7 }),
        new Leaving("why"),
    ];

    [Fact]
    public void Every_message_keeps_its_fields_and_accepts_no_other_length()
    {
        var types = typeof(ZabMessage).Assembly.GetTypes().Where(type => type.BaseType == typeof(ZabMessage));
        Assert.Empty(types.Except(Samples.Select(m => m.GetType())));

        foreach (var message in Samples)
        {
            var bytes = Encode(message);
            Assert.Equal(Fields(message), Fields(ZabEnvelopeCodec.Decode(bytes).Message));
            Assert.Throws<FormatException>(() => ZabEnvelopeCodec.Decode(bytes.AsMemory(..^1)));
            Assert.Throws<FormatException>(() => ZabEnvelopeCodec.Decode((byte[])[.. bytes, 0]));
        }
    }

    [Fact]
    public void Optional_fields_take_no_bytes_so_that_older_servers_can_read_the_message()
    {
        Assert.Equal((18, 31), (Encode(new Pong()).Length, Encode(new LossInfo(Loss)).Length));
    }

    [Theory]
    [InlineData("Ping", 0, 2, "run the same version")]
    [InlineData("Ping", 1, 99, "99 is unknown")]
    [InlineData("Ping", 9, 128, "channel")]
    [InlineData("Ping", 17, 128, "sequence")]
    [InlineData("Ping", 25, 128, "zxid")]
    [InlineData("LeaderInfo", 21, 128, "epoch")]
    [InlineData("SnapshotChunk", 21, 128, "index")]
    [InlineData("FollowerInfo", 22, 4, "role")]
    [InlineData("FollowerInfo", 30, 0, "origin")]
    [InlineData("HistoryInfo", 24, 1, "identity")]
    [InlineData("HistoryInfo", 25, 128, "identity")]
    [InlineData("Proposals", 26, 0, "do not fit")]
    [InlineData("Proposals", 26, 3, "do not fit")]
    [InlineData("Proposals", 38, 2, "kind")]
    [InlineData("LossInfo", 24, 1, "out of range")]
    [InlineData("LossInfo", 29, 128, "out of range")]
    [InlineData("LossInfo", 30, 6, "out of range")]
    public void Value_out_of_range_is_named(string type, int at, byte value, string problem)
    {
        var bytes = Encode(Samples.First(m => m.GetType().Name == type));
        bytes[at] = value;

        Assert.Contains(
            problem,
            Assert.Throws<FormatException>(() => ZabEnvelopeCodec.Decode(bytes)).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Long_reason_and_empty_identity_are_refused()
    {
        var bytes = Encode(new Application(new byte[ZabEnvelopeCodec.MaxReasonLength + 1]));
        bytes[1] = Encode(new Leaving(""))[1];

        Assert.Throws<FormatException>(() => ZabEnvelopeCodec.Decode(bytes));
        Assert.Throws<FormatException>(() => ZabEnvelopeCodec.Decode(Encode(new HistoryInfo(default, true))));
    }

    [Fact]
    public void Report_keeps_its_fields_and_the_unused_bytes_before_the_tag()
    {
        var report = Report(2) with
        {
            Loss = Loss with { Tag = Other },
            EpochEnds = [new(Z(1, 2), new(3))],
            StoredTrees = [("a", Z(1, 1))],
        };

        var bytes = report.Encode();
        var read = ReplicaSummary.Decode(bytes);

        Assert.Equal((report.Loss, report.Clock), (read.Loss, read.Clock));
        Assert.Equal(report.EpochEnds, read.EpochEnds);
        Assert.Equal(report.StoredTrees, read.StoredTrees);
        Assert.Equal([.. BitConverter.GetBytes(Z(1, 1).Value), .. new byte[13]], bytes[^29..^8]);
        Assert.Throws<FormatException>(() => ReplicaSummary.Decode(bytes.AsMemory(..^8)));
    }

    private static object Fields(ZabMessage message) => message switch
    {
        Proposals m => (m.Committed, Fields(m.Txns)),
        HistoryPart m => (Fields(m.Txns), m.Common),
        SnapshotChunk m => (m.Index, m.Last, Convert.ToHexString(m.Data.Span)),
        Application m => Convert.ToHexString(m.Payload.Span),
        _ => message,
    };

    private static string Fields(IEnumerable<Txn> txns) => string.Concat(txns.Select(t => (t.Zxid, t.Kind, Text(t))));

    private static byte[] Encode(ZabMessage message)
    {
        var bytes = new ArrayBufferWriter<byte>();
        ZabEnvelopeCodec.Encode(bytes, new(0, 0, message));
        return bytes.WrittenSpan.ToArray();
    }
}
