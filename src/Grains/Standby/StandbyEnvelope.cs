using System.IO.Compression;
using System.Security.Cryptography;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Grains.Standby;

/// <summary>
/// Signs messages between the two ensembles of a pair with their shared key, and compresses large responses, because the network link between the ensembles is slow. A response is valid only for its request.
/// </summary>
internal static class StandbyEnvelope
{
    private const int NonceLength = 16;
    private const int MacLength = HMACSHA256.HashSizeInBytes;
    private const int CompressedAbove = 512;
    private const int Window = 20;
    private const int MaxAnswerSize = 128 * 1024 * 1024;

    /// <summary>Signs a request to the other ensemble.</summary>
    /// <param name="key">The key of the pair.</param>
    /// <param name="tree">The tree.</param>
    /// <param name="question">The request.</param>
    public static byte[] Seal(ReadOnlySpan<byte> key, string tree, ReadOnlySpan<byte> question)
    {
        var sealedQuestion = new byte[NonceLength + MacLength + question.Length];
        RandomNumberGenerator.Fill(sealedQuestion.AsSpan(0, NonceLength));
        question.CopyTo(sealedQuestion.AsSpan(NonceLength + MacLength));
        Sign(key, "question " + tree, sealedQuestion.AsSpan(0, NonceLength), question, sealedQuestion.AsSpan(NonceLength, MacLength));
        return sealedQuestion;
    }

    /// <summary>Verifies a request from the other ensemble.</summary>
    /// <returns>The request; null if it was not signed with this key.</returns>
    public static ReadOnlyMemory<byte>? Open(ReadOnlySpan<byte> key, string tree, ReadOnlyMemory<byte> sealedQuestion)
    {
        var isSigned = sealedQuestion.Length > NonceLength + MacLength
            && IsSigned(key, "question " + tree, sealedQuestion.Span[..NonceLength], sealedQuestion.Span[(NonceLength + MacLength)..], sealedQuestion.Span.Slice(NonceLength, MacLength));

        // The cast is required. Without it, null would be converted to a null array, and from there to empty memory.
        return isSigned ? sealedQuestion[(NonceLength + MacLength)..] : (ReadOnlyMemory<byte>?)null;
    }

    /// <summary>Signs a claim for the ensemble with a cluster id.</summary>
    public static byte[] SealClaim(ReadOnlySpan<byte> secret, string clusterId, ReadOnlySpan<byte> claim) =>
        Seal(secret, $"claim {clusterId}", claim);

    /// <summary>Verifies a claim. Returns null for any other request, and without a secret.</summary>
    public static ReadOnlyMemory<byte>? OpenClaim(ReadOnlySpan<byte> secret, string clusterId, byte[] signed) =>
        !secret.IsEmpty
        && Open(secret, $"claim {clusterId}", signed) is { Span: [StandbyQuestion.Claim.Kind, ..] } claim
            ? claim
            : (ReadOnlyMemory<byte>?)null;

    /// <summary>Signs the response to a request.</summary>
    public static byte[] SealAnswer(ReadOnlySpan<byte> key, ReadOnlySpan<byte> sealedQuestion, ReadOnlySpan<byte> answer)
    {
        var body = new byte[sizeof(int) + Math.Max(answer.Length, BrotliEncoder.GetMaxCompressedLength(answer.Length))];
        var length = answer.Length;
        if (answer.Length > CompressedAbove && BrotliEncoder.TryCompress(answer, body.AsSpan(sizeof(int)), out var written, quality: 1, Window) && written < answer.Length)
        {
            BitConverter.TryWriteBytes(body, answer.Length);
            length = written;
        }
        else
        {
            answer.CopyTo(body.AsSpan(sizeof(int)));
        }

        var sealedAnswer = new byte[MacLength + sizeof(int) + length];
        body.AsSpan(0, sizeof(int) + length).CopyTo(sealedAnswer.AsSpan(MacLength));
        Sign(key, "answer", sealedQuestion[..NonceLength], sealedAnswer.AsSpan(MacLength), sealedAnswer.AsSpan(0, MacLength));
        return sealedAnswer;
    }

    /// <summary>Verifies a response.</summary>
    /// <returns>The response; null if it was not signed for this request, or cannot be decompressed.</returns>
    public static ReadOnlyMemory<byte>? OpenAnswer(ReadOnlySpan<byte> key, ReadOnlySpan<byte> sealedQuestion, ReadOnlyMemory<byte> sealedAnswer)
    {
        if (sealedAnswer.Length < MacLength + sizeof(int) || !IsSigned(key, "answer", sealedQuestion[..NonceLength], sealedAnswer.Span[MacLength..], sealedAnswer.Span[..MacLength]))
        {
            return null;
        }

        var compressed = sealedAnswer[(MacLength + sizeof(int))..];
        var length = BitConverter.ToInt32(sealedAnswer.Span[MacLength..]);
        if (length == 0)
        {
            return compressed;
        }

        var answer = length is > 0 and <= MaxAnswerSize ? new byte[length] : [];
        return answer.Length > 0 && BrotliDecoder.TryDecompress(compressed.Span, answer, out var written) && written == length ? answer : (ReadOnlyMemory<byte>?)null;
    }

    /// <summary>Signs a request between the servers of one ensemble.</summary>
    public static byte[] SignRequest(ReadOnlySpan<byte> key, string tree, int action, long number)
    {
        var signature = new byte[MacLength];
        Sign(key, "request " + tree, BitConverter.GetBytes(action), BitConverter.GetBytes(number), signature);
        return signature;
    }

    /// <summary>Verifies a signature created by <see cref="SignRequest"/>.</summary>
    public static bool IsRequestSigned(ReadOnlySpan<byte> key, string tree, int action, long number, ReadOnlySpan<byte> signature) =>
        IsSigned(key, "request " + tree, BitConverter.GetBytes(action), BitConverter.GetBytes(number), signature);

    private static bool IsSigned(ReadOnlySpan<byte> key, string purpose, ReadOnlySpan<byte> nonce, ReadOnlySpan<byte> body, ReadOnlySpan<byte> mac)
    {
        Span<byte> expected = stackalloc byte[MacLength];
        Sign(key, purpose, nonce, body, expected);
        return CryptographicOperations.FixedTimeEquals(expected, mac);
    }

    private static void Sign(ReadOnlySpan<byte> key, string purpose, ReadOnlySpan<byte> nonce, ReadOnlySpan<byte> body, Span<byte> mac)
    {
        using var hash = IncrementalHash.CreateHMAC(HashAlgorithmName.SHA256, key);
        var text = System.Text.Encoding.UTF8.GetBytes("GrainKeeper pair 1 " + purpose);
        hash.AppendData(BitConverter.GetBytes(text.Length));
        hash.AppendData(text);
        hash.AppendData(nonce);
        hash.AppendData(body);
        hash.GetHashAndReset(mac);
    }
}
