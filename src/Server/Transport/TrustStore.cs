using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Contracts.Certificates;
using GrainKeeper.Contracts.Monitoring;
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
    private readonly string? _file;
    private readonly TrustFileContent? _content;

    /// <summary>Loads a file. Without one, no certificate is trusted.</summary>
    /// <exception cref="CryptographicException">The file is invalid.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    public TrustStore(string? file, string? password, TlsRestrictions restrictions)
    {
        _file = file;
        _content = file is null ? null : new TrustFileContent(file, password, restrictions.ChecksRevocation);
        _lists = restrictions.ChecksRevocation ? _content?.Lists : null;
    }

    private TrustStore(TrustStore loaded, IReadOnlyList<RevocationList> lists) =>
        (_file, _content, Downloads, _lists) = (loaded._file, loaded._content, loaded.Downloads, lists);

    public X509Certificate2Collection Authorities => _content?.Authorities ?? [];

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

    /// <summary>Describes the parts of the file that do not have their full effect.</summary>
    /// <param name="own">The server's certificate. An authority above it may have signed a list.</param>
    public IEnumerable<Problem> FindUnusedParts(CertificateWithChain own)
    {
        using var sent = new X509Chain();
        sent.ChainPolicy.ExtraStore.AddRange(own.Intermediates);
        var parts = (_content?.Unusable ?? []).ToList();
        foreach (var list in Lists)
        {
            var name = $"the revocation list of {list.Issuer} in {_file}";
            if (!Authorities.Any(list.IsSignedBy) && !own.Intermediates.Any(
                c => list.IsSignedBy(c) && CertificateValidator.Validate(c, sent, Authorities) is null))
            {
                parts.Add((
                    $"{name} is not signed by an authority in that file, so revoked certificates may be admitted",
                    "Use the list of the right authority, or append the intermediate authority that has signed it"));
            }
            else if (list.IsIndirect || (!list.IsComplete && !Lists.Any(l => l.IsComplete && l.Issuer == list.Issuer)))
            {
                parts.Add((
                    $"{name} is a delta, partial or indirect list, or has an unknown critical extension",
                    "Append the complete list of each authority"));
            }
        }

        return parts.Select(part => new Problem(ProblemKind.Certificate, part.What, part.Remedy));
    }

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
