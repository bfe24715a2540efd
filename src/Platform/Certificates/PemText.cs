using System.Security.Cryptography;

namespace GrainKeeper.Platform.Certificates;

/// <summary>
/// Finds PEM blocks in linear time. <see cref="PemEncoding"/> searches the whole remaining text for the end of each
/// block, so a file with many incomplete blocks must not reach it in one piece.
/// </summary>
internal static class PemText
{
    public const string Begin = "-----BEGIN ";

    /// <summary>
    /// Returns each first line of a block with the text up to the next one. A section includes one character of each
    /// neighbour, because a block is valid only between white space.
    /// </summary>
    /// <exception cref="CryptographicException">The text has too many blocks.</exception>
    public static IEnumerable<ReadOnlyMemory<char>> Sections(string text)
    {
        var count = 0;
        for (var start = text.IndexOf(Begin, StringComparison.Ordinal); start >= 0;)
        {
            CertificateFilePart.CheckCount(++count);
            var next = text.IndexOf(Begin, start + 1, StringComparison.Ordinal);
            yield return text.AsMemory(Math.Max(start - 1, 0)..(next < 0 ? text.Length : next + 1));
            start = next;
        }
    }

    /// <summary>Returns the well-formed blocks whose label has this ending.</summary>
    /// <exception cref="CryptographicException">The text has too many blocks.</exception>
    public static IEnumerable<string> Blocks(string text, string ending)
    {
        foreach (var section in Sections(text))
        {
            if (PemEncoding.TryFind(section.Span, out var found)
                && section.Span[found.Label].EndsWith(ending, StringComparison.Ordinal))
            {
                yield return section[found.Location].ToString();
            }
        }
    }

    /// <summary>Returns a text with only those blocks, for the methods of .NET that search one.</summary>
    /// <exception cref="CryptographicException">The text has too many blocks.</exception>
    public static string Only(string text, string ending) => string.Join('\n', Blocks(text, ending));
}
