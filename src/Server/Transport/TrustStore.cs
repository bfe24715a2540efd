using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Contracts.Certificates;
using GrainKeeper.KeyStores;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Transport;

/// <summary>Validates the certificates of clients or servers, optionally with revocation lists. Thread-safe.</summary>
/// <remarks>
/// The platform's revocation check reads no local lists. It also needs a writable home directory, where it keeps a
/// downloaded list until the list expires, so a revocation could take days.
/// </remarks>
internal sealed class TrustStore
{
    // Null if revocation is not checked.
    private readonly IReadOnlyList<RevocationList>? _lists;

    /// <summary>Loads a file. Without one, no certificate is trusted.</summary>
    /// <exception cref="CryptographicException">The file is invalid.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    public TrustStore(string? file, string? password, TlsRestrictions restrictions)
    {
        Authorities = file is null ? [] : CertificateFileLoader.LoadAuthorities(file, password);
        _lists = file is not null && restrictions.ChecksRevocation ? RevocationList.ReadPem(file) : null;
    }

    private TrustStore(TrustStore loaded, IReadOnlyList<RevocationList> lists) =>
        (Authorities, Downloads, _lists) = (loaded.Authorities, loaded.Downloads, lists);

    public X509Certificate2Collection Authorities { get; }

    /// <summary>The revocation lists in the file, if revocation is checked.</summary>
    public IReadOnlyList<RevocationList> Lists => _lists ?? [];

    public RevocationListCache Downloads { get; init; } = RevocationListCache.Shared;

    /// <summary>Returns the problem of a certificate; null if it is valid. May wait for a download.</summary>
    /// <param name="certificate">The certificate of the other side.</param>
    /// <param name="sent">Its chain.</param>
    /// <param name="watch">Ends the connection if the certificate is revoked later.</param>
    public string? Validate(X509Certificate2 certificate, X509Chain? sent, RevocationWatch? watch = null)
    {
        var path = new List<(X509Certificate2, X509Certificate2)>();
        var problem = CertificateValidator.ValidateWithRevocation(
            certificate, sent, Authorities, _lists is null ? null : Check);
        if (problem is null && path.Count > 0)
        {
            watch?.Begin(path);
        }

        return problem;

        string? Check(X509Certificate2 issued, X509Certificate2 issuer)
        {
            path.Add((issued, issuer));
            return FindRevocation(issued, issuer).Problem;
        }
    }

    /// <summary>Whether a list names a certificate. False if that is unknown. May wait for a download.</summary>
    public bool IsRevoked(X509Certificate2 certificate, X509Certificate2 issuer) =>
        FindRevocation(certificate, issuer).IsRevoked;

    /// <summary>Returns a store that also has some other lists.</summary>
    public TrustStore With(IEnumerable<RevocationList> lists) => new(this, [.. Lists, .. lists]);

    private (bool IsRevoked, string? Problem) FindRevocation(X509Certificate2 certificate, X509Certificate2 issuer)
    {
        var name = CertificateValidator.NameOf(certificate);
        try
        {
            var lists = _lists!.Where(l => l.IsSignedBy(issuer)).ToList();
            var problem = lists.Count > 0 ? "the trust store has no current list for it" : null;
            bool IsKnown() => lists.Exists(l => l.Covers(certificate, Downloads.Now));
            foreach (var address in RevocationList.AddressesIn(certificate).TakeWhile(_ => !IsKnown()))
            {
                var (list, failure) = Downloads.Get(address, issuer);
                lists.AddRange(list is null ? [] : [list]);
                problem = $"{address}: {failure ?? "the list has expired, or is for other certificates"}";
            }

            return lists.Exists(l => l.Contains(certificate)) ? (true, $"{name} is revoked")
                : (false, problem is null || IsKnown() ? null : $"it is unknown whether {name} is revoked: {problem}");
        }
        catch (CryptographicException e)
        {
            return (false, $"it is unknown whether {name} is revoked: {e.Message}");
        }
    }
}
