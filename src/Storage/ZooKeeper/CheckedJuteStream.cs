using System.Buffers.Binary;
using System.Text;

namespace GrainKeeper.Storage.ZooKeeper;

/// <summary>Reads jute types from a stream that is too large for memory, and computes the checksum of everything read.</summary>
internal sealed class CheckedJuteStream(Stream input, string file)
{
    private static readonly UTF8Encoding Strict = new(encoderShouldEmitUTF8Identifier: false, throwOnInvalidBytes: true);
    private readonly byte[] _buffer = new byte[128 * 1024];
    private Adler32 _sum = new();
    private int _start;
    private int _end;

    /// <summary>The number of bytes read so far, after decompression.</summary>
    public long Position { get; private set; }

    /// <summary>The checksum of all bytes read so far.</summary>
    public long Sum => _sum.Value;

    public bool AtEnd => _start == _end && !Fill();

    public int Int()
    {
        Span<byte> bytes = stackalloc byte[4];
        Read(bytes);
        return BinaryPrimitives.ReadInt32BigEndian(bytes);
    }

    public long Long()
    {
        Span<byte> bytes = stackalloc byte[8];
        Read(bytes);
        return BinaryPrimitives.ReadInt64BigEndian(bytes);
    }

    /// <summary>Reads a byte array; null for the length −1.</summary>
    public byte[]? Bytes(string what)
    {
        var length = Int();
        if (length == -1)
        {
            return null;
        }

        if (length is < 0 or > ImportLimits.Field)
        {
            throw Damage($"{what} has a length of {length}, allowed are 0 to {ImportLimits.Field}");
        }

        if (length <= _buffer.Length)
        {
            var bytes = new byte[length];
            Read(bytes);
            return bytes;
        }

        // Grows with the data read, because a damaged length must not allocate more than the file contains.
        var grown = new MemoryStream();
        var chunk = new byte[64 * 1024];
        for (var left = length; left > 0;)
        {
            var part = chunk.AsSpan(0, Math.Min(left, chunk.Length));
            Read(part);
            grown.Write(part);
            left -= part.Length;
        }

        return grown.ToArray();
    }

    public string Text(string what)
    {
        var bytes = Bytes(what) ?? [];
        try
        {
            return Strict.GetString(bytes);
        }
        catch (DecoderFallbackException e)
        {
            throw Damage($"{what} is not UTF-8 ({e.Message})");
        }
    }

    /// <summary>Skips a field of known length; −1 means that it is null.</summary>
    public void Skip(int length, string what)
    {
        if (length is < -1 or > ImportLimits.Field)
        {
            throw Damage($"{what} has a length of {length}, allowed are 0 to {ImportLimits.Field}");
        }

        Span<byte> chunk = stackalloc byte[256];
        for (var left = length; left > 0; left -= chunk.Length)
        {
            Read(chunk[..Math.Min(left, chunk.Length)]);
        }
    }

    public int Count(string what)
    {
        var count = Int();
        return count >= 0 ? count : throw Damage($"invalid number of {what}: {count}");
    }

    public DamagedFileException Damage(string what) => new(file, Position, what);

    private void Read(Span<byte> target)
    {
        while (!target.IsEmpty)
        {
            if (AtEnd)
            {
                throw Damage("the file ends unexpectedly");
            }

            var part = _buffer.AsSpan(_start, Math.Min(target.Length, _end - _start));
            part.CopyTo(target);
            _sum.Add(part);
            _start += part.Length;
            Position += part.Length;
            target = target[part.Length..];
        }
    }

    private bool Fill()
    {
        try
        {
            (_start, _end) = (0, input.Read(_buffer));
            return _end > 0;
        }
        catch (InvalidDataException e)
        {
            throw new DamagedFileException(file, Position, $"it cannot be decompressed ({e.Message})", e);
        }
    }
}

/// <summary>The checksum of RFC 1950, which ZooKeeper uses for snapshots and log records.</summary>
internal struct Adler32()
{
    private const uint Modulus = 65521;

    /// <summary>The maximum number of bytes for which the sums cannot overflow 32 bits.</summary>
    private const int Step = 5552;

    private uint _low = 1;
    private uint _high;

    public readonly long Value => (_high << 16) | _low;

    public static long Of(ReadOnlySpan<byte> bytes)
    {
        var sum = new Adler32();
        sum.Add(bytes);
        return sum.Value;
    }

    public void Add(ReadOnlySpan<byte> bytes)
    {
        while (!bytes.IsEmpty)
        {
            var step = bytes[..Math.Min(Step, bytes.Length)];
            foreach (var value in step)
            {
                _low += value;
                _high += _low;
            }

            _low %= Modulus;
            _high %= Modulus;
            bytes = bytes[step.Length..];
        }
    }
}
