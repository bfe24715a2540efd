using System.Collections.Concurrent;
using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Contracts.Certificates;
using GrainKeeper.Contracts.Inspection;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.KeyStores;
using GrainKeeper.Silo.Configuration;
using Link = (System.Security.Cryptography.X509Certificates.X509Certificate2 Issued,
    System.Security.Cryptography.X509Certificates.X509Certificate2 Issuer);

namespace GrainKeeper.Silo.Transport;

/// <summary>Validates the certificates of clients or servers, optionally with revocation lists. Thread-safe.</summary>
/// <remarks>
/// The platform's revocation check reads no local lists. It also needs a writable home directory, where it keeps a
/// downloaded list until the list expires, so a revocation could take days.
/// </remarks>
internal sealed class TrustStore
{
    /// <summary>The most authorities, and the most issuers of lists, that <c>gk check</c> compares.</summary>
    private const int MaxCompared = 1_000;

    private const int MaxRefusals = 5;

    /// <summary>How long a refusal is reported if its list stays unavailable, and no handshake needs it.</summary>
    private static readonly TimeSpan RefusalLifetime = TimeSpan.FromHours(2);

    private readonly string? _file;
    private readonly TrustFileContent? _content;
    private readonly bool _checksRevocation;

    // The last certificate of each authority and addresses that was refused for the lack of a list.
    private ConcurrentDictionary<string, Refusal> _refusals = [];

    /// <summary>Loads a file. Without one, no certificate is trusted.</summary>
    /// <exception cref="CryptographicException">The file is invalid.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    public TrustStore(string? file, string? password, TlsRestrictions restrictions)
    {
        (_file, _checksRevocation) = (file, restrictions.ChecksRevocation);
        _content = file is null ? null : new TrustFileContent(file, password, _checksRevocation);
        Authorities = _content?.Authorities ?? [];
        var hashes = Authorities.Select(a => a.GetCertHashString(HashAlgorithmName.SHA256)).Distinct();
        AuthoritiesId = string.Concat(hashes.Order(StringComparer.Ordinal));
    }

    public X509Certificate2Collection Authorities { get; }

    /// <summary>Equal for stores with the same authorities.</summary>
    public string AuthoritiesId { get; }

    /// <summary>The revocation lists in the file, if revocation is checked.</summary>
    public IReadOnlyList<RevocationList> Lists => _checksRevocation ? _content?.Lists ?? [] : [];

    /// <summary>The lists of earlier contents of the file that have no successor in it.</summary>
    public IReadOnlyList<RevocationList> KeptLists { get; private set; } = [];

    /// <summary>Whether the file has a list, although revocation is not checked.</summary>
    public bool IgnoresLists => !_checksRevocation && _content is { Lists.Count: > 0 };

    public RevocationListCache Downloads { get; init; } = RevocationListCache.Shared;

    /// <summary>Returns the problem of a certificate; null if it is valid. May wait for a download.</summary>
    /// <param name="certificate">The certificate of the other side.</param>
    /// <param name="sent">Its chain.</param>
    /// <param name="watch">Ends the connection if the certificate is revoked or no longer trusted later.</param>
    public string? Validate(X509Certificate2 certificate, X509Chain? sent, RevocationWatch? watch = null)
    {
        var (problem, path) = FindPath(certificate, sent, ignoresTime: false);
        problem ??= path.Select(Check).FirstOrDefault(found => found is not null);
        if (problem is null)
        {
            watch?.Begin(certificate, sent, AuthoritiesId, path);
        }

        return problem;
    }

    /// <summary>
    /// Returns why a certificate has no trusted authority, or else the certificates that lists can revoke, from the top
    /// down. These are none if revocation is not checked.
    /// </summary>
    public (string? Problem, List<Link> Path) FindPath(X509Certificate2 certificate, X509Chain? sent, bool ignoresTime)
    {
        var problem = CertificateValidator.FindPath(certificate, sent, Authorities, ignoresTime, out var path);
        return (problem, _checksRevocation ? [.. path.Skip(1).Zip(path)] : []);
    }

    /// <summary>Whether a list names a certificate. False if that is unknown. May wait for a download.</summary>
    public bool IsRevoked(Link link) => FindRevocation(link).IsRevoked;

    /// <summary>Takes over the state of the store that this one replaces. Call it before this one is used.</summary>
    public void Succeed(TrustStore used)
    {
        _refusals = used.AuthoritiesId == AuthoritiesId ? used._refusals : _refusals;
        List<RevocationList> kept = [];
        foreach (var list in used.KeptLists.Concat(used.Lists))
        {
            // A list without a known signer has had no effect.
            if ((used.Authorities.FirstOrDefault(list.IsSignedBy)?.RawData ?? list.Signer) is not { } raw)
            {
                continue;
            }

            // A list leaves with its authority. Of some intermediate authorities, only a client's chain shows the root.
            using var signer = X509CertificateLoader.LoadCertificate(raw);
            if (!Lists.Concat(kept).Any(next => next.Replaces(list, Downloads.Now) && next.IsSignedBy(signer))
                && (Authorities.Any(list.IsSignedBy) || Trusts(signer) || !used.Trusts(signer)))
            {
                kept.Add(list);
            }
        }

        KeptLists = kept;
    }

    /// <summary>Describes the parts of the file that do not have their full effect.</summary>
    /// <param name="own">The server's certificate. An authority above it may have signed a list.</param>
    public IEnumerable<Problem> FindUnusedParts(CertificateWithChain own)
    {
        using var sent = new X509Chain();
        sent.ChainPolicy.ExtraStore.AddRange(own.Intermediates);
        var parts = (_content?.Unusable ?? []).ToList();
        foreach (var list in Lists)
        {
            if (!Authorities.Any(list.IsSignedBy) && !own.Intermediates.Any(c => Trusts(c, sent) && list.IsSignedBy(c)))
            {
                parts.Add((
                    $"the revocation list of {list.Issuer} in {_file} is not signed by an authority in that file, so "
                        + "revoked certificates may be admitted",
                    "Use the list of the right authority, or append the intermediate authority that has signed it"));
            }
            else if (list.IsIndirect || (!list.IsComplete && !Lists.Any(l => l.IsComplete && l.Issuer == list.Issuer)))
            {
                parts.Add((
                    $"the revocation list of {list.Issuer} in {_file} is a delta, partial or indirect list, or has an "
                        + "unknown critical extension",
                    "Append the complete list of each authority"));
            }
        }

        return parts.Select(part => new Problem(ProblemKind.Certificate, part.What, part.Remedy));
    }

    /// <summary>Describes the kept lists, and the lists whose lack has refused a certificate.</summary>
    public IEnumerable<Problem> FindRunningProblems() => KeptLists.Select(DescribeKept).Concat(
        _refusals.Values.Select(refusal => refusal.Problem).Order(StringComparer.Ordinal).Select(problem => new Problem(
            ProblemKind.Certificate,
            problem,
            $"Make that list available, or append the authority's current list to {_file}")));

    /// <summary>Forgets the refusals whose list is available again, and old ones. May wait for downloads.</summary>
    public void ReviewRefusals()
    {
        foreach (var entry in _refusals)
        {
            if (Downloads.Now - entry.Value.At > RefusalLifetime || FindRevocation(entry.Value.Link).Doubt is null)
            {
                _refusals.TryRemove(entry);
            }
        }
    }

    /// <param name="key">The configuration key of the file.</param>
    public TrustSummary Summarize(string key)
    {
        var authorities = Authorities.Select(
            a => $"{CertificateValidator.NameOf(a)} (SHA-256 {a.GetCertHashString(HashAlgorithmName.SHA256)[..16]})");
        var lists = Lists.GroupBy(list => list.Issuer).OrderBy(same => same.Key, StringComparer.Ordinal).Select(same =>
        {
            var (count, digest) = RevocationList.DigestEntries(same);
            return new RevocationSummary(same.Key, same.Max(list => list.IssuedAt), count, digest);
        });
        return new(key, [.. authorities.Order(StringComparer.Ordinal).Take(MaxCompared)], [.. lists.Take(MaxCompared)]);
    }

    private bool Trusts(X509Certificate2 certificate, X509Chain? sent = null) =>
        FindPath(certificate, sent, ignoresTime: true).Problem is null;

    private Problem DescribeKept(RevocationList list)
    {
        var issued = list.IssuedAt.ToString("yyyy-MM-dd HH:mm 'UTC'", CultureInfo.InvariantCulture);
        var loss = Lists.Any(l => l.Series == list.Series) ? "has an older or expired version of" : "has lost";
        return new(
            ProblemKind.Certificate,
            $"{_file} {loss} the revocation list of {list.Issuer} from {issued}"
                + (list.ExpiresAt < Downloads.Now.UtcDateTime ? ", which has expired" : string.Empty)
                + "; the server refuses the certificates in that list only until it restarts",
            "Install the authority's newest list");
    }

    private string? Check(Link link)
    {
        var name = CertificateValidator.NameOf(link.Issued);
        var (isRevoked, doubt) = FindRevocation(link);
        if (doubt is null)
        {
            return isRevoked ? $"{name} is revoked" : null;
        }

        var addresses = link.Issued.Extensions[RevocationList.AddressExtension]?.RawData ?? [];
        var key = link.Issuer.Thumbprint + Convert.ToHexString(SHA256.HashData(addresses));
        if (_refusals.Count < MaxRefusals || _refusals.ContainsKey(key))
        {
            var problem = $"the server refuses certificates of {CertificateValidator.NameOf(link.Issuer)}, because "
                + $"their revocation list is unavailable: {CertificateValidator.OneLine(doubt).TrimEnd('.')}";
            _refusals[key] = new(link, problem, Downloads.Now);
        }

        return $"it is unknown whether {name} is revoked: {doubt}";
    }

    /// <returns>Whether a list names the certificate, or else why that is unknown.</returns>
    private (bool IsRevoked, string? Doubt) FindRevocation(Link link)
    {
        var (certificate, issuer) = link;
        var lists = Lists.Where(l => l.IsSignedBy(issuer)).ToList();
        var doubt = lists.Count > 0 ? "the trust store has no current list for it" : null;
        var kept = KeptLists.Where(l => l.IsSignedBy(issuer));
        if (lists.Concat(kept).Any(l => l.Contains(certificate)))
        {
            return (true, null);
        }

        try
        {
            // A kept list prevents no download, because the published one may be newer.
            bool Covers(RevocationList list) => list.Covers(certificate, Downloads.Now);
            foreach (var address in RevocationList.AddressesIn(certificate).TakeWhile(_ => !lists.Exists(Covers)))
            {
                var (list, failure) = Downloads.Get(address, issuer);
                lists.AddRange(list is null ? [] : [list]);
                doubt = $"{address}: {failure ?? "the list has expired, or is for other certificates"}";
            }

            return lists.Exists(l => l.Contains(certificate))
                ? (true, null)
                : (false, lists.Concat(kept).Any(Covers) ? null : doubt);
        }
        catch (CryptographicException e)
        {
            return (false, e.Message);
        }
    }

    private sealed record Refusal(Link Link, string Problem, DateTimeOffset At);
}
