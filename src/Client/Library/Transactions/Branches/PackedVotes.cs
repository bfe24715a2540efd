using System.Buffers;
using System.Buffers.Text;
using System.IO.Compression;
using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The votes of a response as <c>br:BASE64URL</c>, compressed by Brotli. Their records differ in a few bytes, and
/// proxies limit the size of all headers: nginx to 4 kB.
/// </summary>
/// <remarks>
/// The votes of 32 branches fit into that size, unless they name many grains.
/// </remarks>
internal static class PackedVotes
{
    private const string Prefix = "br:";
    private const int MaxPlain = 1_024;
    private const int MaxUnpacked = (BranchVote.MaxBranches + 1) * (BranchVote.MaxLength + 1);
    private const int Quality = 5;
    private const int WindowBits = 16;

    /// <summary>Compresses the text of several votes. Returns a short one unchanged.</summary>
    public static string Pack(string votes)
    {
        if (votes.Length <= MaxPlain)
        {
            return votes;
        }

        // Base64 hides repetitions that begin at different offsets. JSON never contains a zero byte.
        var plain = Encoding.Latin1.GetBytes(string.Join('\0', votes.Split(',').Select(
            vote => Recode(vote, data => Encoding.Latin1.GetString(Base64Url.DecodeFromChars(data))))));
        var packed = new byte[BrotliEncoder.GetMaxCompressedLength(plain.Length)];
        return BrotliEncoder.TryCompress(plain, packed, out var length, Quality, WindowBits)
            ? Prefix + Base64Url.EncodeToString(packed.AsSpan(0, length))
            : votes;
    }

    /// <summary>Returns the text that was packed, or any other text unchanged.</summary>
    /// <exception cref="BadArgumentsException">It is damaged, or would be too long.</exception>
    public static string Unpack(string text)
    {
        if (!text.StartsWith(Prefix, StringComparison.Ordinal))
        {
            return text;
        }

        var plain = ArrayPool<byte>.Shared.Rent(MaxUnpacked);
        try
        {
            var encoded = text.AsSpan(Prefix.Length);
            return Base64Url.IsValid(encoded)
                && BrotliDecoder.TryDecompress(Base64Url.DecodeFromChars(encoded), plain, out var length)
                ? string.Join(',', Encoding.Latin1.GetString(plain, 0, length).Split('\0', BranchVote.MaxBranches + 2)
                    .Select(vote => Recode(vote, data => Base64Url.EncodeToString(Encoding.Latin1.GetBytes(data)))))
                : throw BranchVote.Malformed();
        }
        finally
        {
            ArrayPool<byte>.Shared.Return(plain);
        }
    }

    private static string Recode(string vote, Func<string, string> recode) =>
        vote.Split('.', 2) is [var id, var data] ? $"{id}.{recode(data)}" : vote;
}
