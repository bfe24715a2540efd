using System.Collections.Concurrent;
using System.Security.Cryptography;

namespace GrainKeeper.Grains.Hosting;

/// <summary>HMAC-SHA256 with reused contexts, whose creation costs more than a short text. Thread-safe.</summary>
/// <param name="secret">The key.</param>
internal sealed class Signer(ReadOnlyMemory<byte> secret)
{
    // At most one for each thread that has signed at the same moment.
    private readonly ConcurrentQueue<IncrementalHash> _idle = new();

    /// <summary>Builds a text to sign. Each name follows its length, so that it cannot run into the next.</summary>
    /// <param name="names">The first parts, which begin with the purpose.</param>
    /// <param name="numbers">They follow in 8 bytes each.</param>
    /// <param name="server">If there is one, it follows in 4 bytes.</param>
    /// <param name="rest">The last part.</param>
    public static ReadOnlySpan<byte> Text(
        ReadOnlySpan<string> names,
        ReadOnlySpan<long> numbers = default,
        int? server = null,
        ReadOnlySpan<byte> rest = default)
    {
        using var text = new MemoryStream();
        using var writer = new BinaryWriter(text);
        foreach (var name in names)
        {
            writer.Write(name);
        }

        foreach (var number in numbers)
        {
            writer.Write(number);
        }

        if (server is { } id)
        {
            writer.Write(id);
        }

        writer.Write(rest);
        return text.GetBuffer().AsSpan(0, (int)text.Length);
    }

    /// <summary>Returns the HMAC of a text.</summary>
    public byte[] Sign(ReadOnlySpan<byte> text)
    {
        if (!_idle.TryDequeue(out var hash))
        {
            hash = IncrementalHash.CreateHMAC(HashAlgorithmName.SHA256, secret.Span);
        }

        hash.AppendData(text);
        var result = hash.GetHashAndReset();
        _idle.Enqueue(hash);
        return result;
    }
}
