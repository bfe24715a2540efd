using System.Formats.Asn1;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Platform.Certificates;

/// <summary>
/// The authorities and revocation lists in a client's trust file. Unlike a server, a client downloads no lists, skips
/// damaged ones, and checks neither their dates nor their signatures: a list can only make it refuse a server.
/// </summary>
internal sealed class ClientTrustFile
{
    private readonly X509Certificate2Collection _authorities;
    private readonly List<(string Issuer, RevocationEntries Entries)> _lists = [];

    private ClientTrustFile(string path, string? password)
    {
        var content = LimitedFile.ReadBytes(path);
        _authorities = CertificateFileLoader.ReadAuthorities(content, path, password);
        foreach (var part in CertificateFilePart.Split(content))
        {
            if (part is { Label: RevocationListEncoding.Label or CertificateFilePart.Der, Content: { } encoded })
            {
                AddIfList(encoded);
            }
        }
    }

    /// <exception cref="CryptographicException">The file is invalid.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    public static ClientTrustFile Load(string path, string? password) =>
        LimitedFile.WithinHeap(path, () => new ClientTrustFile(path, password));

    /// <summary>Returns the problem of a server's certificate; null if it is valid.</summary>
    public string? Validate(X509Certificate2 certificate, X509Chain? sent) =>
        CertificateValidator.FindPath(certificate, sent, _authorities, ignoresTime: false, out var path)
        ?? path.Skip(1).Where((each, above) => IsRevoked(each, path[above]))
            .Select(revoked => $"{CertificateValidator.NameOf(revoked)} is revoked").FirstOrDefault();

    // An entry that is older than the certificate and its issuer is of an earlier authority with the same name.
    private bool IsRevoked(X509Certificate2 certificate, X509Certificate2 issuer) => _lists.Exists(list =>
        list.Issuer.Equals(certificate.IssuerName.Name, StringComparison.OrdinalIgnoreCase)
        && list.Entries.Find(certificate.SerialNumberBytes.Span) is { } time
        && (time >= certificate.NotBefore.ToUniversalTime() || time >= issuer.NotBefore.ToUniversalTime()));

    private void AddIfList(byte[] encoded)
    {
        try
        {
            if (RevocationListEncoding.Split(encoded) is { Entries.IsEmpty: false } list)
            {
                _lists.Add((new X500DistinguishedName(list.ReadIssuer().Span).Name, new(list.Entries)));
            }
        }
        catch (Exception e) when (e is AsnContentException or FormatException or CryptographicException)
        {
            // A value in DER may be a key store. The servers report a damaged list.
        }
    }
}
