using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;

namespace GrainKeeper.Core.Tests.AtomicCommit;

public sealed class TransactionMessageCodecTests
{
    private static readonly TransactionDescriptor Descriptor = new(CommitProtocol.PaxosCommit, [new ParticipantId("pg.accounts"), new ParticipantId("tree.root")], 3) { Sites = [7, 1, 255] };
    private static readonly Ballot High = new(int.MaxValue, 15, long.MaxValue);
    private static readonly AcceptedVote[] Votes = [new(0, High, true), new(1, High, false)];

    private static readonly TransactionMessage[] Messages =
    [
        new TransactionMessage.Prepare(Descriptor, new byte[] { 1, 2, 3 }),
        new TransactionMessage.Prepare(Descriptor, new byte[] { 1 }) { LockWait = 1 },
        new TransactionMessage.CanCommit(Descriptor, new byte[] { 1 }) { LockWait = TransactionRequest.MaxTimeout },
        new TransactionMessage.CanCommit(new TransactionDescriptor(CommitProtocol.ThreePhase, [new ParticipantId("a")], 0), ReadOnlyMemory<byte>.Empty),
        new TransactionMessage.Voted(TransactionVote.Yes),
        new TransactionMessage.Voted(TransactionVote.No(new string('ß', 300))),
        new TransactionMessage.Voted(TransactionVote.ReadOnly),
        new TransactionMessage.PreCommit(),
        new TransactionMessage.PreCommitAck(),
        new TransactionMessage.Decide(Decision.Commit),
        new TransactionMessage.Decide(Decision.Abort),
        new TransactionMessage.Ack(),
        new TransactionMessage.Inquiry(Descriptor),
        new TransactionMessage.Undecided(),
        new TransactionMessage.Elect(),
        new TransactionMessage.StandingIn(),
        new TransactionMessage.StateRequest(),
        new TransactionMessage.StateReport(true, false),
        new TransactionMessage.Done(Decision.Commit, Descriptor),
        new TransactionMessage.Forget(),
        new TransactionMessage.Phase1A(High, Descriptor),
        new TransactionMessage.Phase1B(High, []),
        new TransactionMessage.Phase1B(High, Votes),
        new TransactionMessage.Phase2A(Descriptor, Ballot.Zero, [new AcceptedVote(1, Ballot.Zero, true)]),
        new TransactionMessage.Phase2B(High, Votes, Descriptor),
        new TransactionMessage.Nack(High),
        new TransactionMessage.Prepare(Descriptor, new byte[] { 1 }) { Turn = LockTurn.Try },
        new TransactionMessage.CanCommit(Descriptor, new byte[] { 1 }) { Turn = LockTurn.InOrder, LockWait = 7 },
        new TransactionMessage.Voted(TransactionVote.Refusal("too low")),
        new TransactionMessage.LockReport(LockStatus.Final),
        new TransactionMessage.Withdraw(),
    ];

    private static readonly TransactionRecord[] Records =
    [
        new TransactionRecord.Prepared(Descriptor, new byte[] { 1 }, new byte[] { 2, 3 }),
        new TransactionRecord.Announced(Descriptor, new byte[] { 4 }),
        new TransactionRecord.PreCommitted(),
        new TransactionRecord.Decided(Decision.Commit, Descriptor, ""),
        new TransactionRecord.Decided(Decision.Abort, null, "locked by root:1:1"),
        new TransactionRecord.Decided(Decision.Commit, Descriptor, "") { ByHand = true },
        new TransactionRecord.End(),
        new TransactionRecord.Promised(High, Descriptor),
        new TransactionRecord.Accepted(Descriptor, Votes),
    ];

    private static readonly TransactionRole[] Roles =
        [TransactionRole.Coordinator, TransactionRole.Of(new ParticipantId("tree.root")), TransactionRole.Acceptor(15), TransactionRole.Leader(1)];

    [Fact]
    public void Test_samples_cover_every_message_and_record_type()
    {
        Assert.Equal(
            typeof(TransactionMessage).Assembly.GetTypes().Where(t => t.BaseType == typeof(TransactionMessage))
                .Select(t => t.Name).Order(StringComparer.Ordinal),
            Messages.Select(m => m.GetType().Name).Distinct().Order(StringComparer.Ordinal));
        Assert.Equal(
            typeof(TransactionRecord).GetNestedTypes().Select(t => t.Name).Order(StringComparer.Ordinal),
            Records.Select(m => m.GetType().Name).Distinct().Order(StringComparer.Ordinal));
    }

    [Fact]
    public void Every_message_and_record_round_trips()
    {
        foreach (var bytes in AllMessages())
        {
            Assert.Equal(bytes, Encode(TransactionMessageCodec.Decode(bytes)));
        }

        foreach (var bytes in AllRecords())
        {
            Assert.Equal(bytes, Encode(TransactionRecordCodec.Decode(bytes)));
        }

        var decoded = TransactionMessageCodec.Decode(Encode(Envelope(new TransactionMessage.Prepare(Descriptor, new byte[] { 1, 2, 3 }))));
        var prepare = Assert.IsType<TransactionMessage.Prepare>(decoded.Message);
        Assert.Equal((FailureFreeTransaction.Id, Roles[0], Roles[1]), (decoded.Id, decoded.From, decoded.To));
        Assert.Equal(Descriptor, prepare.Descriptor);
        Assert.Equal([1, 2, 3], prepare.Payload.ToArray());
        var prepared = Assert.IsType<TransactionRecord.Prepared>(TransactionRecordCodec.Decode(Encode(Entry(Records[0]))).Record);
        Assert.Equal((1, 2), (prepared.Redo.Length, prepared.Undo.Length));
    }

    [Fact]
    public void Acceptor_sites_must_be_one_different_server_per_acceptor()
    {
        foreach (var sites in new int[][] { [1], [1, 2, 3, 4], [1, 2, 2], [-1, 1, 2], [1, 2, 65536] })
        {
            Assert.Contains("sites", Assert.Throws<FormatException>(() => (Descriptor with { Sites = sites }).Demand()).Message, StringComparison.Ordinal);
        }

        Assert.NotEqual(Descriptor, Descriptor with { Sites = [1, 7, 255] });
        Assert.Equal(Descriptor, (Descriptor with { Sites = [7, 1, 255] }).Demand());
    }

    [Fact]
    public void Acceptor_sites_up_to_255_are_encoded_in_one_byte_each()
    {
        var near = Encode(Envelope(new TransactionMessage.Prepare(Descriptor with { Sites = [1, 7, 255] }, default)));
        var far = Encode(Envelope(new TransactionMessage.Prepare(Descriptor with { Sites = [0, 256, 65535] }, default)));
        Assert.Contains("03" + "0107FF", Convert.ToHexString(near), StringComparison.Ordinal);
        Assert.Equal(near.Length + 3, far.Length);
        Assert.Equal([0, 256, 65535], Assert.IsType<TransactionMessage.Prepare>(TransactionMessageCodec.Decode(far).Message).Descriptor.Sites);
    }

    [Fact]
    public void Truncated_bytes_and_trailing_bytes_are_rejected()
    {
        AssertCutsAreRefused(AllMessages(), b => TransactionMessageCodec.Decode(b));
        AssertCutsAreRefused(AllRecords(), b => TransactionRecordCodec.Decode(b));
    }

    [Fact]
    public void Huge_payload_length_is_rejected_without_allocating()
    {
        var bytes = Encode(Envelope(new TransactionMessage.Prepare(Descriptor, new byte[] { 1, 2, 3 })));
        foreach (var length in new[] { int.MaxValue, int.MinValue, -1, 4, TransactionRequest.MaxPayload, TransactionRequest.MaxPayload + 1 })
        {
            BinaryPrimitives.WriteInt32LittleEndian(bytes.AsSpan(bytes.Length - 7), length);
            var before = GC.GetAllocatedBytesForCurrentThread();
            Assert.Throws<FormatException>(() => TransactionMessageCodec.Decode(bytes));
            Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 100_000);
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Decoding_corrupted_bytes_throws_only_FormatException()
    {
        var random = new Random(1);
        var messages = AllMessages().ToArray();
        var records = AllRecords().ToArray();
        var refused = 0;
        for (var i = 0; i < 40_000; i++)
        {
            var source = i % 2 == 0 ? messages : records;
            var bytes = (byte[])source[random.Next(source.Length)].Clone();
            for (var flips = random.Next(1, 4); flips > 0; flips--)
            {
                bytes[random.Next(bytes.Length)] = (byte)random.Next(256);
            }

            try
            {
                _ = i % 2 == 0 ? (object)TransactionMessageCodec.Decode(bytes) : TransactionRecordCodec.Decode(bytes);
            }
            catch (FormatException)
            {
                refused++;
            }
        }

        Assert.InRange(refused, 4_000, 39_000);
    }

    [Fact]
    public void Out_of_range_values_are_rejected()
    {
        AssertRefused(Encode(Envelope(new TransactionMessage.Phase1A(new Ballot(-1, 1, 1), Descriptor))));
        AssertRefused(Encode(Envelope(new TransactionMessage.Phase1A(new Ballot(1, 16, 1), Descriptor))));
        AssertRefused(Encode(Envelope(new TransactionMessage.Phase1A(new Ballot(1, 1, 0), Descriptor))));
        AssertRefused(Encode(Envelope(new TransactionMessage.Decide((Decision)3))));
        AssertRefused(Encode(Envelope(new TransactionMessage.Voted(new TransactionVote((VoteKind)9, "")))));
        AssertRefused(Encode(Envelope(new TransactionMessage.Inquiry(Descriptor with { Acceptors = 4 }))));
        AssertRefused(Encode(Envelope(new TransactionMessage.Inquiry(Descriptor with { Participants = [] }))));
        AssertRefused(Encode(Envelope(new TransactionMessage.Inquiry(Descriptor with { Participants = [new ParticipantId("b"), new ParticipantId("a")] }))));
        AssertRefused(Encode(Envelope(new TransactionMessage.Inquiry(Descriptor with { Participants = [new ParticipantId("a b")] }))));
        AssertRefused(Encode(Envelope(new TransactionMessage.Ack()) with { Id = new TransactionId("root", 0, 1) }));
        AssertRefused(Encode(Envelope(new TransactionMessage.Ack()) with { Id = new TransactionId("a/b", 1, 1) }));
        AssertRefused(Encode(Envelope(new TransactionMessage.Ack()) with { From = TransactionRole.Acceptor(16) }));
        Assert.Throws<FormatException>(() => TransactionRecordCodec.Decode(Encode(Entry(new TransactionRecord.Accepted(Descriptor, [new AcceptedVote(2, High, true)])))));
        Assert.Throws<FormatException>(() => TransactionRecordCodec.Decode(Encode(Entry(new TransactionRecord.Accepted(Descriptor, [Votes[0], new AcceptedVote(1, Ballot.Zero, true)])))));
        Assert.Throws<FormatException>(() => TransactionRecordCodec.Decode(Encode(Entry(new TransactionRecord.Accepted(Descriptor, [])))));
    }

    [Fact]
    public void Unknown_format_version_is_rejected_and_named_in_the_error()
    {
        var bytes = Encode(Envelope(new TransactionMessage.Ack()));
        bytes[0] = 2;
        Assert.Contains("format: 2 is unknown", Assert.Throws<FormatException>(() => TransactionMessageCodec.Decode(bytes)).Message, StringComparison.Ordinal);
    }

    private static void AssertCutsAreRefused(IEnumerable<byte[]> all, Action<ReadOnlyMemory<byte>> decode)
    {
        foreach (var bytes in all)
        {
            for (var length = 0; length < bytes.Length; length++)
            {
                Assert.Throws<FormatException>(() => decode(bytes.AsMemory(0, length)));
            }

            Assert.Throws<FormatException>(() => decode((byte[])[.. bytes, 0]));
        }
    }

    private static void AssertRefused(byte[] bytes) => Assert.Throws<FormatException>(() => TransactionMessageCodec.Decode(bytes));

    private static IEnumerable<byte[]> AllMessages() => Messages.Select((m, i) => Encode(Envelope(m) with { From = Roles[i % 4], To = Roles[(i + 1) % 4] }));

    private static IEnumerable<byte[]> AllRecords() => Records.Select((r, i) => Encode(new KeyedTransactionRecord(FailureFreeTransaction.Id, Roles[i % 4], r)));

    private static TransactionEnvelope Envelope(TransactionMessage message) => new(FailureFreeTransaction.Id, Roles[0], Roles[1], message);

    private static KeyedTransactionRecord Entry(TransactionRecord record) => new(FailureFreeTransaction.Id, Roles[1], record);

    private static byte[] Encode(TransactionEnvelope envelope)
    {
        var output = new ArrayBufferWriter<byte>();
        TransactionMessageCodec.Encode(output, envelope);
        return output.WrittenSpan.ToArray();
    }

    private static byte[] Encode(KeyedTransactionRecord entry)
    {
        var output = new ArrayBufferWriter<byte>();
        TransactionRecordCodec.Encode(output, entry);
        return output.WrittenSpan.ToArray();
    }
}
