using System.Formats.Asn1;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Platform.Certificates;

/// <summary>
/// A part of a file that was joined from several: a PEM block, a DER value, or the bytes between them. Unlike
/// <see cref="PemEncoding"/>, the parser skips nothing, so the caller can report each part that it cannot use.
/// </summary>
/// <remarks>
/// A certificate that directly follows other text is reported and not trusted, because "#-----BEGIN" is a common way to
/// disable one. A damaged revocation list in PEM format makes the file invalid; other unusable parts cause warnings.
/// </remarks>
/// <param name="Label">The label of a PEM block; <see cref="Der"/>; or null for other bytes.</param>
/// <param name="Raw">The bytes of the part.</param>
/// <param name="Content">The encoded value; null for other bytes, and for a block that is not Base64.</param>
/// <param name="IsFramed">Whether the part is complete, and does not continue other text as in a comment.</param>
internal sealed record CertificateFilePart(string? Label, ReadOnlyMemory<byte> Raw, byte[]? Content, bool IsFramed)
{
    /// <summary>No PEM block has this label, because labels cannot begin with a hyphen.</summary>
    public const string Der = "-DER";

    public const string Certificate = "CERTIFICATE";

    /// <summary>The most PEM blocks and DER values in a file, including damaged ones.</summary>
    public const int MaxBlocks = 100_000;

    /// <summary>The most of them that may be complete certificates. Loading one takes up to a millisecond.</summary>
    public const int MaxCertificates = 20_000;

    private const int MaxLabelLength = 64;

    private static ReadOnlySpan<byte> Begin => "-----BEGIN "u8;

    private static ReadOnlySpan<byte> WhiteSpace => " \t\r\n"u8;

    /// <exception cref="CryptographicException">A file has too many blocks.</exception>
    public static void CheckCount(int blocks)
    {
        if (blocks > MaxBlocks)
        {
            throw new CryptographicException(
                $"it has more than {MaxBlocks} certificates, keys and lists: remove those that are not needed");
        }
    }

    /// <summary>Splits a file into its parts.</summary>
    /// <exception cref="CryptographicException">The file has too many blocks.</exception>
    public static List<CertificateFilePart> Split(byte[] file)
    {
        if (file is not ([0xFF, 0xFE, ..] or [0xFE, 0xFF, ..] or [0, 0, 0xFE, 0xFF, ..]))
        {
            return Scan(file);
        }

        // Editors on Windows may save a file in UTF-16. A part that is appended later has its own encoding.
        var appended = Scan(file).FindAll(part => part.Content is not null);
        var tail = file[(Array.LastIndexOf(file, (byte)0) + 1)..];
        return
        [
            .. Scan(Encoding.UTF8.GetBytes(LimitedFile.Decode(file))),
            .. appended is [] && Ascii.IsValid(tail) ? Scan(tail) : appended,
        ];
    }

    /// <summary>Returns the certificate that this part consists of, or null.</summary>
    public X509Certificate2? ReadCertificate()
    {
        try
        {
            return this is { Label: Certificate or Der, IsFramed: true, Content: { } content }
                ? X509CertificateLoader.LoadCertificate(content)
                : null;
        }
        catch (CryptographicException)
        {
            return null;
        }
    }

    private static List<CertificateFilePart> Scan(ReadOnlyMemory<byte> rest)
    {
        List<CertificateFilePart> parts = [];
        var blocks = 0;
        while (!rest.IsEmpty)
        {
            // A truncated DER value must not extend into the next block.
            var end = rest.Span[1..].IndexOf(Begin) is >= 0 and var next ? next + 1 : rest.Length;
            for (var section = rest[..end]; !section.IsEmpty; section = section[parts[^1].Raw.Length..])
            {
                var before = parts is [.., { Label: null } other] ? other.Raw.Span : [];
                var isSeparate = before is [] or [.., (byte)'\n' or (byte)'\r' or (byte)' ' or (byte)'\t']
                    || before.EndsWith(Encoding.UTF8.Preamble);
                parts.Add(ReadBlock(section, isSeparate) ?? ReadBinary(section, isSeparate));
                blocks += parts[^1].Label is not null || section.Span.StartsWith(Begin) ? 1 : 0;
                CheckCount(blocks);
            }

            rest = rest[end..];
        }

        return parts.Count(part => part is { Label: Certificate or Der, IsFramed: true, Content: not null })
            > MaxCertificates
            ? throw new CryptographicException(
                $"it has more than {MaxCertificates} certificates: trust their authority instead of each one")
            : parts;
    }

    private static CertificateFilePart? ReadBlock(ReadOnlyMemory<byte> section, bool isSeparate)
    {
        var bytes = section.Span;
        if (!bytes.StartsWith(Begin) || bytes[Begin.Length..].IndexOf("-----"u8) is not (> 0 and <= MaxLabelLength))
        {
            return null;
        }

        var label = bytes[Begin.Length..][..bytes[Begin.Length..].IndexOf("-----"u8)];
        if (label[0] == '-' || label.ContainsAnyExceptInRange((byte)' ', (byte)'~'))
        {
            return null;
        }

        var start = Begin.Length + label.Length + "-----".Length;
        byte[] last = [.. "-----END "u8, .. label, .. "-----"u8];
        var framed = bytes[start..].IndexOf(last);
        var length = framed >= 0 ? framed
            : bytes[start..].IndexOf((byte)'-') is >= 0 and var hyphen ? hyphen
            : bytes.Length - start;
        return new(
            Encoding.ASCII.GetString(label),
            section[..(start + length + (framed >= 0 ? last.Length : 0))],
            FromBase64(bytes.Slice(start, length)),
            isSeparate && framed >= 0);
    }

    /// <summary>Returns null for invalid text. Decodes in pieces, because a list may have many megabytes.</summary>
    private static byte[]? FromBase64(ReadOnlySpan<byte> text)
    {
        var digits = text.Length - text.CountAny(WhiteSpace);
        var padding = text.Count((byte)'=');
        if (digits % 4 != 0 || padding > 2 || text.TrimEnd(" \t\r\n="u8).Contains((byte)'='))
        {
            return null;
        }

        var content = new byte[(digits / 4 * 3) - padding];
        Span<char> piece = stackalloc char[1024];
        var (filled, written) = (0, 0);
        foreach (var digit in text)
        {
            if (digit is (byte)' ' or (byte)'\t' or (byte)'\r' or (byte)'\n')
            {
                continue;
            }

            piece[filled++] = (char)digit;
            if (--digits == 0 || filled == piece.Length)
            {
                if (!Convert.TryFromBase64Chars(piece[..filled], content.AsSpan(written), out var count))
                {
                    return null;
                }

                (filled, written) = (0, written + count);
            }
        }

        return content;
    }

    /// <summary>Reads a DER sequence, or the bytes before the next. A long one starts with invalid UTF-8.</summary>
    private static CertificateFilePart ReadBinary(ReadOnlyMemory<byte> section, bool isSeparate)
    {
        var bytes = section.Span;
        var start = 0;
        while (start < bytes.Length && bytes[start..] is not [0x30, >= 0x81 and <= 0x84, ..])
        {
            var next = bytes[Math.Min(start + 2, bytes.Length)..].IndexOfAnyInRange((byte)0x81, (byte)0x84);
            start = next < 0 ? bytes.Length : start + 1 + next;
        }

        return start == 0 && AsnDecoder.TryReadEncodedValue(bytes, AsnEncodingRules.DER, out _, out _, out _, out var n)
            ? new(Der, section[..n], bytes[..n].ToArray(), isSeparate)
            : new(null, start == 0 ? section : section[..start], null, IsFramed: false);
    }
}
