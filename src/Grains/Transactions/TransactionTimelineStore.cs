using System.Buffers.Binary;
using System.Runtime.InteropServices;
using System.Text;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Stores the timelines of a host's transactions: the events that <c>gk tx show</c> displays. Events are appended to
/// blocks of bytes, without the operations, and become lines only when they are read. The oldest block is deleted
/// first. Timelines are independent of the state machines.
/// </summary>
/// <remarks>
/// A timeline is only in memory, and shows at most 2,000 lines.
/// </remarks>
/// <param name="server">This server.</param>
/// <param name="host">The name of the host in lines: its tree, or empty.</param>
/// <param name="limit">The maximum number of lines in total.</param>
/// <param name="memory">The blocks of all hosts of this server.</param>
internal sealed class TransactionTimelineStore(int server, string host, int limit, TimelineBlocks memory)
{
    private const int MaxOfOne = 2_000;
    private const int MaxText = 4_096;
    private const int Texts = 5;
    private readonly Queue<TimelineBlocks.Block> _blocks = new();
    private TimelineBlocks.Block? _last;
    private int _lines;

    /// <summary>Adds a line.</summary>
    public void Add(TransactionId id, TimelineEntry entry)
    {
        if (limit == 0)
        {
            return;
        }

        var (role, peer, detail) = (entry.Role.ToString(), entry.Peer?.ToString() ?? string.Empty, entry.Detail);
        var forOthers = entry.DetailForOthers ?? string.Empty;
        var characters = id.Home.Length + role.Length + peer.Length + forOthers.Length
            + Math.Min(detail.Length, MaxText);
        var needed = Header.Size + (Texts * sizeof(ushort)) + Encoding.UTF8.GetMaxByteCount(characters);
        if (_last is not { Data: { } data } block || data.Length - block.Length < needed || block.Lines > limit / 8)
        {
            _blocks.Enqueue(block = _last = memory.Take(needed, out data));
        }

        var rest = data.AsSpan(block.Length);
        MemoryMarshal.Write(rest, new Header(entry.At, id.Incarnation, id.Sequence, entry.Kind));
        rest = Write(Write(Write(Write(rest[Header.Size..], id.Home), role), peer), detail);
        rest = Write(rest, forOthers);
        block.Length = data.Length - rest.Length;
        block.Lines++;
        _lines++;
        while (_blocks.TryPeek(out var oldest) && (_lines > limit || oldest.Data is null))
        {
            _lines -= oldest.Lines;
            memory.Release(_blocks.Dequeue());
        }
    }

    /// <summary>Deletes all lines, and releases their memory.</summary>
    public void Clear()
    {
        (_last, _lines) = (null, 0);
        while (_blocks.TryDequeue(out var block))
        {
            memory.Release(block);
        }
    }

    /// <summary>Returns the lines of a transaction, in order.</summary>
    public TransactionLine[] Of(TransactionId id, bool withReasons)
    {
        var lines = new List<TransactionLine>();
        foreach (var block in _blocks)
        {
            ReadOnlySpan<byte> rest = block.Data is { } data ? data.AsSpan(0, block.Length) : [];
            while (!rest.IsEmpty && lines.Count < MaxOfOne)
            {
                var header = MemoryMarshal.Read<Header>(rest);
                rest = Read(Read(Read(rest[Header.Size..], out var home), out var role), out var peer);
                rest = Read(Read(rest, out var detail), out var forOthers);
                detail = withReasons || forOthers.IsEmpty ? detail : forOthers;
                if (header.Sequence == id.Sequence && header.Incarnation == id.Incarnation && Text(home) == id.Home)
                {
                    var what = lines.Count < MaxOfOne - 1
                        ? TimelineEntry.Format(header.Kind, Text(peer), Text(detail))
                        : "further events are not recorded";
                    lines.Add(new TransactionLine(header.At, server, Text(role), what) { Host = host });
                }
            }
        }

        return [.. lines];
    }

    private static Span<byte> Write(Span<byte> output, string text)
    {
        var length = Encoding.UTF8.GetBytes(text.AsSpan(0, Math.Min(text.Length, MaxText)), output[sizeof(ushort)..]);
        BinaryPrimitives.WriteUInt16LittleEndian(output, (ushort)length);
        return output[(sizeof(ushort) + length)..];
    }

    private static ReadOnlySpan<byte> Read(ReadOnlySpan<byte> input, out ReadOnlySpan<byte> text)
    {
        text = input.Slice(sizeof(ushort), BinaryPrimitives.ReadUInt16LittleEndian(input));
        return input[(sizeof(ushort) + text.Length)..];
    }

    private static string Text(ReadOnlySpan<byte> bytes) => Encoding.UTF8.GetString(bytes);

    /// <summary>The start of an event. The home, the role, the peer and both details follow as texts.</summary>
    [StructLayout(LayoutKind.Sequential, Pack = 1)]
    private readonly record struct Header(long At, long Incarnation, long Sequence, TimelineKind Kind)
    {
        public const int Size = (3 * sizeof(long)) + sizeof(TimelineKind);
    }
}

/// <summary>Limits the memory of all timelines of a server: a new block replaces the oldest one. Thread-safe.</summary>
/// <param name="limit">The maximum size of all blocks. The newest block may exceed it.</param>
/// <param name="count">Receives each change of that size.</param>
internal sealed class TimelineBlocks(long limit, Action<long> count)
{
    private const int BlockBytes = 16 * 1024;
    private readonly Lock _gate = new();
    private readonly LinkedList<Block> _blocks = new();
    private long _bytes;

    /// <summary>Returns a new block.</summary>
    /// <param name="size">Its minimum size.</param>
    /// <param name="data">Its bytes, which stay valid even if the block is released at once.</param>
    public Block Take(int size, out byte[] data)
    {
        var block = new Block { Data = data = new byte[Math.Max(size, BlockBytes)] };
        lock (_gate)
        {
            while (_bytes + data.Length > limit && _blocks.First is { } oldest)
            {
                Release(oldest.Value);
            }

            block.Node = _blocks.AddLast(block);
            _bytes += data.Length;
            count(data.Length);
        }

        return block;
    }

    /// <summary>Deletes the bytes of a block, unless they are already deleted.</summary>
    public void Release(Block block)
    {
        lock (_gate)
        {
            if (block.Data is { } data)
            {
                block.Data = null;
                _blocks.Remove(block.Node!);
                _bytes -= data.Length;
                count(-data.Length);
            }
        }
    }

    /// <summary>Events of one host.</summary>
    public sealed class Block
    {
        /// <summary>The bytes; null after the release, which any thread may cause.</summary>
        public byte[]? Data { get; set; }

        /// <summary>The number of bytes in use.</summary>
        public int Length { get; set; }

        /// <summary>The number of events.</summary>
        public int Lines { get; set; }

        /// <summary>The position among all blocks.</summary>
        public LinkedListNode<Block>? Node { get; set; }
    }
}
