using System.Collections.Concurrent;
using System.Security.Cryptography;

namespace GrainKeeper.Grains.Transactions;

/// <summary>HMAC-SHA256 with reused contexts, whose creation costs more than a short text. Thread-safe.</summary>
/// <param name="secret">The key.</param>
internal sealed class PooledHmac(ReadOnlyMemory<byte> secret)
{
    // At most one for each thread that has signed at the same moment.
    private readonly ConcurrentQueue<IncrementalHash> _idle = new();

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
