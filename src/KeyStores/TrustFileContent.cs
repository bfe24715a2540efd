using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.RegularExpressions;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.KeyStores;

/// <summary>The authorities and revocation lists in a trust store, and its parts that are neither.</summary>
internal sealed partial class TrustFileContent
{
    /// <summary>The most unusable parts that are described. Reports show only the first ones.</summary>
    private const int MaxUnusable = 100;

    private readonly List<RevocationList> _lists = [];
    private readonly List<(string What, string Remedy)> _unusable = [];

    private TrustFileContent(string file, string? password, bool needsLists)
    {
        var content = LimitedFile.ReadBytes(file);
        Authorities = CertificateFileLoader.ReadAuthorities(content, file, password);
        var isKeyStore = CertificateFileLoader.IsKeyStore(content);
        var (line, loaded) = (1, 0);
        foreach (var part in CertificateFilePart.Split(content))
        {
            // Parsing a certificate again would double the time for a large bundle.
            if (part is { Label: CertificateFilePart.Certificate or CertificateFilePart.Der, IsFramed: true }
                && loaded < Authorities.Count
                && Authorities[loaded].RawDataMemory.Span.SequenceEqual(part.Content))
            {
                loaded++;
            }
            else if (ReadList(part, file, needsLists) is { } list)
            {
                _lists.Add(list);
            }
            else if (!isKeyStore && _unusable.Count < MaxUnusable && Describe(part) is var (what, remedy))
            {
                var blank = part.Raw.Span.IndexOfAnyExcept("\r\n"u8);
                _unusable.Add(($"line {line + part.Raw.Span[..blank].Count((byte)'\n')} of {file} {what}", remedy));
            }

            line += part.Raw.Span.Count((byte)'\n');
        }
    }

    public X509Certificate2Collection Authorities { get; }

    public IReadOnlyList<RevocationList> Lists => _lists;

    /// <summary>Describes the parts that have no effect, except explanatory text and private keys.</summary>
    public IReadOnlyList<(string What, string Remedy)> Unusable => _unusable;

    /// <param name="file">The trust store.</param>
    /// <param name="password">Its password.</param>
    /// <param name="needsLists">Whether a damaged list in PEM format makes the file invalid.</param>
    /// <exception cref="CryptographicException">The file is invalid.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    public static TrustFileContent Load(string file, string? password, bool needsLists) =>
        LimitedFile.WithinHeap(file, () => new TrustFileContent(file, password, needsLists));

    private static RevocationList? ReadList(CertificateFilePart part, string file, bool needsLists)
    {
        try
        {
            return RevocationList.Read(part, file);
        }
        catch (CryptographicException) when (!needsLists)
        {
            return null;
        }
    }

    private static (string What, string Remedy)? Describe(CertificateFilePart part)
    {
        const string Fetch = "Fetch the certificate or revocation list again, and check the job that writes the file";
        using var certificate = part.ReadCertificate();
        return part.Label switch
        {
            _ when certificate is not null => null,
            null when !Data().IsMatch(Encoding.UTF8.GetString(part.Raw.Span)) => null,
            null or CertificateFilePart.Der => ("begins data that is no certificate or revocation list", Fetch),
            CertificateFilePart.Certificate when part is { Content: not null, IsFramed: false } => (
                "begins a certificate that is not used, because it lacks its last line or a line break before it",
                "Repair or remove it"),
            CertificateFilePart.Certificate or RevocationList.Label => ($"begins a damaged {part.Label}", Fetch),
            "EC PARAMETERS" => null,
            var label when label.EndsWith("PRIVATE KEY", StringComparison.Ordinal) => null,
            var label => (
                $"begins a block of type {label}, which is not used",
                $"Convert it to {CertificateFilePart.Certificate} or {RevocationList.Label}, or remove it"),
        };
    }

    /// <summary>Matches an HTTP response, binary data, a block without its first line, and a block in Base64.</summary>
    [GeneratedRegex(
        @"\A[\s\uFEFF]*[<{]|(?i:<(!doctype|html|\?xml))|^HTTP/\d|^\[?\{|[\x00-\x08\x0E-\x19\x1C-\x1F]"
            + "|-----(BEGIN|END) |^MI[A-Za-z0-9+/]{60}|LS0tLS1CRUdJTi",
        RegexOptions.Multiline)]
    private static partial Regex Data();
}
