using System.Globalization;

namespace GrainKeeper.Contracts.Platforms;

/// <summary>Reads whole files that users name. The limit also applies to pipes and devices.</summary>
internal static class LimitedFile
{
    /// <summary>The limit for certificates, revocation lists and other files without a limit of their own.</summary>
    public const int DefaultMaxBytes = 32 * 1024 * 1024;

    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    public static byte[] ReadBytes(string path, int maxBytes = DefaultMaxBytes)
    {
        using var file = new FileStream(path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
        return TryRead(file, maxBytes) ?? throw new IOException(string.Create(
            CultureInfo.InvariantCulture, $"{path} is too large: it exceeds the maximum of {maxBytes} bytes"));
    }

    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    public static string ReadText(string path, int maxBytes = DefaultMaxBytes)
    {
        using var reader = new StreamReader(new MemoryStream(ReadBytes(path, maxBytes)));
        return reader.ReadToEnd();
    }

    /// <summary>Reads a stream to its end. Returns null as soon as it exceeds the limit.</summary>
    public static byte[]? TryRead(Stream stream, int maxBytes)
    {
        if (stream.CanSeek && stream.Length - stream.Position > maxBytes)
        {
            return null;
        }

        using var read = new MemoryStream();
        var part = new byte[16 * 1024];
        for (int count; (count = stream.Read(part)) > 0;)
        {
            if (read.Length + count > maxBytes)
            {
                return null;
            }

            read.Write(part, 0, count);
        }

        return read.ToArray();
    }
}
