using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

public sealed class ZabEnvelopeCodecTests
{
    [Fact]
    public void Payloads_written_by_reference_produce_the_same_bytes_as_copied_ones()
    {
        Txn[] txns = [.. new[] { 40_000, 0, 7, 32 * 1024, 900_000, 32 * 1024 - 1 }.Select((length, i) => new Txn(new Zxid(i + 1), TxnKind.Application, BytesOf(length)))];
        ZabMessage[] messages = [new ZabMessage.Proposals(txns, new Zxid(1)), new ZabMessage.Application(txns[0].Payload), new ZabMessage.Application(txns[2].Payload), new ZabMessage.Application(default)];
        foreach (var message in messages)
        {
            var (copied, recordingGatheringWriter) = (new ArrayBufferWriter<byte>(), new RecordingGatheringWriter());
            ZabEnvelopeCodec.Encode(copied, new ZabEnvelope(1, 2, message));
            ZabEnvelopeCodec.Encode(recordingGatheringWriter, new ZabEnvelope(1, 2, message));
            Assert.Equal(copied.WrittenSpan, recordingGatheringWriter.All.WrittenSpan);
            Assert.Equal(message is ZabMessage.Proposals ? [40_000, 32 * 1024, 900_000] : message is ZabMessage.Application { Payload.Length: 40_000 } ? [40_000] : [], recordingGatheringWriter.Referred);
        }
    }

    [Fact]
    public void Largest_transaction_fills_a_message_of_64_MiB_with_its_length()
    {
        var (output, txn) = (new ArrayBufferWriter<byte>(), new Txn(new Zxid(1), TxnKind.Application, new byte[100]));

        ZabEnvelopeCodec.Encode(output, new ZabEnvelope(1, 2, new ZabMessage.Proposals([txn], txn.Zxid)));

        Assert.Equal(64 << 20, sizeof(int) + output.WrittenCount - 100 + ZabEnvelopeCodec.MaxTxnPayload);
    }

    private static byte[] BytesOf(int length)
    {
        var bytes = new byte[length];
        new Random(length).NextBytes(bytes);
        return bytes;
    }

    private sealed class RecordingGatheringWriter : IGatheringWriter
    {
        public ArrayBufferWriter<byte> All { get; } = new();

        public List<int> Referred { get; } = [];

        public void AppendReference(ReadOnlyMemory<byte> bytes)
        {
            Referred.Add(bytes.Length);
            All.Write(bytes.Span);
        }

        public void Advance(int count) => All.Advance(count);

        public Memory<byte> GetMemory(int sizeHint = 0) => All.GetMemory(sizeHint);

        public Span<byte> GetSpan(int sizeHint = 0) => All.GetSpan(sizeHint);
    }
}
