using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Streams;

namespace GrainKeeper.Core.Tests.Streams;

/// <summary>Two multiplexers and the bytes in transit between them, which the test delivers.</summary>
internal sealed class StreamMultiplexerPair
{
    private static readonly StreamLimits Limits = new() { MaxWaiting = 4_000_000, MaxMessage = 1_000_000 };
    private readonly ArrayBufferWriter<byte>[] _under = [new(), new()];
    private readonly List<byte>[] _arrived = [[], []];
    private long _choices;

    /// <summary>The first end chooses the connection.</summary>
    public StreamMultiplexer[] Ends { get; } = [new(Limits, choosesConnection: true), new(Limits, choosesConnection: false)];

    public long Now { get; set; } = 1_000;

    public List<StreamEvent> Events { get; } = [];

    /// <summary>The types of the received frames.</summary>
    public List<StreamFrameType> Frames { get; } = [];

    public void Connect()
    {
        var lost = new List<MessageStream>();
        Ends[0].AddConnection(this, 1, Now, lost);
        Ends[1].Begin(this, 1, ChoiceOf(++_choices), Now, lost);
        Assert.Empty(lost);
    }

    /// <summary>Breaks the connection. All bytes in transit are lost, even within a frame.</summary>
    public List<MessageStream> Break()
    {
        var lost = new List<MessageStream>();
        for (var i = 0; i < 2; i++)
        {
            Ends[i].RemoveConnection(this, Now, lost);
            _under[i].ResetWrittenCount();
            _arrived[i].Clear();
        }

        return lost;
    }

    public void Send(MessageStream stream, int value, int size = 4, int from = 0, bool isFinal = false) =>
        Assert.True(Ends[from].Send(stream, (value, size), Encode, Now, isFinal));

    /// <summary>Writes frames at one end, and delivers at most the given number of bytes in transit to the other end.</summary>
    /// <returns>The number of bytes that were in transit before the delivery.</returns>
    public int Transfer(int from, int about = int.MaxValue, int bytes = int.MaxValue)
    {
        Ends[from].Write(this, _under[from], about);
        var written = _under[from].WrittenSpan;
        var (total, count) = (written.Length, Math.Min(bytes, written.Length));
        var arrived = _arrived[1 - from];
        arrived.AddRange(written[..count]);
        var rest = written[count..].ToArray();
        _under[from].ResetWrittenCount();
        _under[from].Write(rest);
        var at = 0;
        while (arrived.Count - at >= 2 && BinaryPrimitives.ReadUInt16BigEndian([arrived[at], arrived[at + 1]]) is var length && arrived.Count - at - 2 >= length)
        {
            Assert.InRange(length, 1, StreamMultiplexer.MaxFrame);
            var type = (StreamFrameType)arrived[at + 2];
            Frames.Add(type);
            var body = arrived[(at + 3)..(at + 2 + length)].ToArray();
            if (type == StreamFrameType.Begin)
            {
                Ends[1 - from].Begin(this, 1, body, Now, []);
            }
            else
            {
                Ends[1 - from].Receive(this, type, body, Events);
            }

            at += 2 + length;
        }

        arrived.RemoveRange(0, at);
        return total;
    }

    /// <summary>Delivers everything until both ends are idle.</summary>
    public void DeliverAll()
    {
        while (Transfer(0) + Transfer(1) > 0)
        {
        }
    }

    /// <summary>Returns the body of the frame with which an end chooses a connection for the streams.</summary>
    public static byte[] ChoiceOf(long number)
    {
        var body = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64BigEndian(body, number);
        return body;
    }

    /// <summary>Returns the number of a message, and verifies that all other bytes equal its lowest byte.</summary>
    public static int ValueOf(ReadOnlyMemory<byte> message)
    {
        var value = BinaryPrimitives.ReadInt32BigEndian(message.Span);
        Assert.Equal(-1, message.Span[4..].IndexOfAnyExcept((byte)value));
        return value;
    }

    private static void Encode(IBufferWriter<byte> output, (int Value, int Size) message)
    {
        if (message is { Size: > 30_000, Value: var value } && value % 2 == 0)
        {
            // Writes long payloads with short data before, between and after them.
            var size = message.Size / 3;
            var payload = new byte[size];
            payload.AsSpan().Fill((byte)value);
            Encode(output, (value, 5));
            Assert.IsAssignableFrom<IGatheringWriter>(output).AppendReference(payload);
            output.Write(payload.AsSpan(0, value % 3));
            ((IGatheringWriter)output).AppendReference(payload);
            output.Write(payload.AsSpan(0, message.Size - (2 * size) - 5 - (value % 3)));
            return;
        }

        var span = output.GetSpan(message.Size)[..message.Size];
        span.Fill((byte)message.Value);
        BinaryPrimitives.WriteInt32BigEndian(span, message.Value);
        output.Advance(message.Size);
    }
}
