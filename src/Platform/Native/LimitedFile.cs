using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace GrainKeeper.Platform.Native;

/// <summary>Reads whole files that users name. The limit also applies to pipes and devices.</summary>
internal static class LimitedFile
{
    /// <summary>The limit for certificates, revocation lists and other files without a limit of their own.</summary>
    public const int DefaultMaxBytes = 32 * 1024 * 1024;

    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    public static byte[] ReadBytes(string path, int maxBytes = DefaultMaxBytes)
    {
        using var file = Open(path);
        return TryRead(file, maxBytes) ?? throw TooLarge(path, maxBytes);
    }

    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    public static string ReadText(string path, int maxBytes = DefaultMaxBytes) => Decode(ReadBytes(path, maxBytes));

    /// <summary>Decodes UTF-8, or the encoding that a byte order mark names, without intermediate copies.</summary>
    public static string Decode(byte[] content) => EncodingOf(content, out var mark).GetString(content.AsSpan(mark));

    /// <summary>Returns the encoding that the first bytes name, or else UTF-8, and the length of that mark.</summary>
    public static Encoding EncodingOf(byte[] start, out int mark)
    {
        using var reader = new StreamReader(new MemoryStream(start, writable: false));
        reader.Peek();
        mark = start.AsSpan().StartsWith(reader.CurrentEncoding.Preamble) ? reader.CurrentEncoding.Preamble.Length : 0;
        return reader.CurrentEncoding;
    }

    /// <summary>Returns the SHA-256 of a file, without holding its content in memory.</summary>
    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    public static byte[] Hash(string path)
    {
        using var file = Open(path);
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        return TryCopy(file, DefaultMaxBytes, hash.AppendData)
            ? hash.GetHashAndReset()
            : throw TooLarge(path, DefaultMaxBytes);
    }

    /// <summary>Runs a function that reads and parses a file, and reports a lack of memory as an error of it.</summary>
    /// <exception cref="IOException">The heap is too small for the file.</exception>
    public static T WithinHeap<T>(string path, Func<T> load)
    {
        try
        {
            return load();
        }
        catch (OutOfMemoryException)
        {
            var heap = GC.GetGCMemoryInfo().TotalAvailableMemoryBytes >> 20;
            throw new IOException(
                $"{path} is damaged, or too large for the heap of {heap} MiB: use a smaller file, or more memory");
        }
    }

    /// <summary>Reads a stream to its end. Returns null as soon as it exceeds the limit.</summary>
    public static byte[]? TryRead(Stream stream, int maxBytes)
    {
        var expected = stream.CanSeek ? Math.Max(stream.Length - stream.Position, 0) : 0;
        using var read = new MemoryStream(expected > maxBytes ? 0 : (int)expected);
        return !TryCopy(stream, maxBytes, read.Write) ? null
            : read.Length == read.Capacity ? read.GetBuffer()
            : read.ToArray();
    }

    private static FileStream Open(string path) => new(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite);

    private static IOException TooLarge(string path, int maxBytes) => new(string.Create(
        CultureInfo.InvariantCulture, $"{path} is too large: it exceeds the maximum of {maxBytes} bytes"));

    private static bool TryCopy(Stream stream, int maxBytes, Action<byte[], int, int> write)
    {
        if (stream.CanSeek && stream.Length - stream.Position > maxBytes)
        {
            return false;
        }

        var total = 0L;
        var part = new byte[16 * 1024];
        for (int count; (count = stream.Read(part)) > 0;)
        {
            total += count;
            if (total > maxBytes)
            {
                return false;
            }

            write(part, 0, count);
        }

        return true;
    }
}
