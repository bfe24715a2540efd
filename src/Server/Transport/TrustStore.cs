using System.Collections.Concurrent;
using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.KeyStores;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Silo.Configuration;
using Link = (System.Security.Cryptography.X509Certificates.X509Certificate2 Issued,
    System.Security.Cryptography.X509Certificates.X509Certificate2 Issuer);

namespace GrainKeeper.Silo.Transport;

/// <summary>Validates the certificates of clients or servers, also by revocation lists. Thread-safe.</summary>
/// <remarks>
/// The platform's revocation check reads no local lists. It also needs a writable home directory, where it keeps a
/// downloaded list until the list expires, so a revocation could take days.
/// <para>A reload keeps each list for which the file has no successor from the same key. The CRL number orders lists,
/// or else their time. A list may omit a revoked certificate only if it is later by both. A trust file may contain
/// several certificates with the same name.</para>
/// </remarks>
internal sealed class TrustStore
{
    /// <summary>The most authorities, and the most issuers of lists, that <c>gk check</c> compares.</summary>
    private const int MaxCompared = 1_000;

    private const int MaxOutages = 5;

    /// <summary>How long an unavailable list is reported after a connection has last needed it.</summary>
    private static readonly TimeSpan OutageLifetime = TimeSpan.FromHours(2);

    private readonly string? _file;
    private readonly TrustFileContent? _content;
    private readonly Lazy<ILookup<string, X509Certificate2>> _byName;

    // The last certificate of each authority and addresses whose list was unavailable.
    private ConcurrentDictionary<string, Outage> _outages = [];

    // The lists of removed authorities. They apply again if the authority returns without them.
    private List<RevocationList> _dormantLists = [];

    /// <summary>Loads a file. Without one, no certificate is trusted.</summary>
    /// <exception cref="CryptographicException">The file is invalid.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    public TrustStore(string? file, string? password, TlsRestrictions restrictions)
    {
        (_file, NeedsCurrentLists) = (file, restrictions.ChecksRevocation);
        _content = file is null ? null : TrustFileContent.Load(file, password, NeedsCurrentLists);
        Authorities = _content?.Authorities ?? [];
        _byName = new(() => Authorities.ToLookup(NameKey.Of));
        var hashes = Authorities.Select(a => a.GetCertHashString(HashAlgorithmName.SHA256)).Distinct();
        AuthoritiesId = string.Concat(hashes.Order(StringComparer.Ordinal));
    }

    public X509Certificate2Collection Authorities { get; }

    /// <summary>Equal for stores with the same authorities.</summary>
    public string AuthoritiesId { get; }

    /// <summary>The revocation lists in the file. The certificates in them are refused, whatever their dates.</summary>
    public IReadOnlyList<RevocationList> Lists => _content?.Lists ?? [];

    /// <summary>The lists of earlier contents of the file that have no successor in it.</summary>
    public IReadOnlyList<RevocationList> KeptLists { get; private set; } = [];

    /// <summary>Whether lists are downloaded, and a certificate is refused while it has no current one.</summary>
    public bool NeedsCurrentLists { get; }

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
    /// down.
    /// </summary>
    public (string? Problem, List<Link> Path) FindPath(X509Certificate2 certificate, X509Chain? sent, bool ignoresTime)
    {
        var problem = CertificateValidator.FindPath(certificate, sent, Authorities, ignoresTime, out var path);
        return (problem, [.. path.Skip(1).Zip(path)]);
    }

    /// <summary>Whether a list names a certificate. False if that is unknown. May wait for a download.</summary>
    public bool IsRevoked(Link link) => FindAndRecord(link).IsRevoked;

    /// <summary>Takes over the state of the store that this one replaces. Call it before this one is used.</summary>
    public void Succeed(TrustStore used)
    {
        _outages = used.AuthoritiesId == AuthoritiesId ? used._outages : _outages;
        List<RevocationList> kept = [], dormant = [];

        // The search for a successor begins with the likeliest: the last list of the same series.
        var (bySeries, byIssuer) = (Lists.Reverse().ToLookup(l => l.Series), Lists.ToLookup(l => l.IssuerKey));
        foreach (var list in used.KeptLists.Concat(used._dormantLists).Concat(used.Lists))
        {
            // A list without a known signer has had no effect.
            if ((used.FindSigner(list)?.RawData ?? list.Signer) is not { } raw)
            {
                continue;
            }

            using var signer = X509CertificateLoader.LoadCertificate(raw);
            var others = kept.Concat(dormant).Where(l => l.IssuerKey == list.IssuerKey);
            if (bySeries[list.Series].Concat(byIssuer[list.IssuerKey]).Concat(others)
                .Any(l => l.Replaces(list, Downloads.Now) && l.IsSignedBy(signer)))
            {
                continue;
            }

            // Of some intermediate authorities, only a client's chain shows the root, so their removal is unknown.
            if (FindSigner(list) is not null || Trusts(signer)
                || !(used.Trusts(signer) || used._dormantLists.Contains(list)))
            {
                kept.Add(list);
            }
            else if (!(list.ExpiresAt < Downloads.Now.UtcDateTime))
            {
                dormant.Add(list);
            }
        }

        (KeptLists, _dormantLists) = (kept, dormant);
    }

    /// <summary>Describes the parts of the file that do not have their full effect.</summary>
    /// <param name="own">The server's certificate. An authority above it may have signed a list.</param>
    public IEnumerable<Problem> FindUnusedParts(CertificateWithChain own)
    {
        using var sent = new X509Chain();
        sent.ChainPolicy.ExtraStore.AddRange(own.Intermediates);
        var parts = (_content?.Unusable ?? []).ToList();
        var complete = Lists.Where(list => list.IsComplete).Select(list => list.Issuer).ToHashSet();
        foreach (var list in Lists)
        {
            if (FindSigner(list) is null && !own.Intermediates.Any(c => Trusts(c, sent) && list.IsSignedBy(c)))
            {
                parts.Add((
                    $"the revocation list of {list.Issuer} in {_file} is not signed by an authority in that file, so "
                        + "revoked certificates may be admitted",
                    "Use the list of the right authority, or append the intermediate authority that has signed it"));
            }
            else if (list.IsIndirect || !complete.Contains(list.Issuer))
            {
                parts.Add((
                    $"the revocation list of {list.Issuer} in {_file} is a delta, partial or indirect list, or has an "
                        + "unknown critical extension",
                    "Append the complete list of each authority"));
            }
        }

        return parts.Select(part => new Problem(ProblemKind.Certificate, part.What, part.Remedy));
    }

    /// <summary>Describes the kept lists, and the unavailable ones that connections have needed.</summary>
    public IEnumerable<Problem> FindRunningProblems() => KeptLists.Select(DescribeKept).Concat(
        _outages.Values.Select(outage => outage.Problem).Order(StringComparer.Ordinal).Select(problem => new Problem(
            ProblemKind.Certificate,
            problem,
            $"Make that list available, or append the authority's current list to {_file}")));

    /// <summary>Forgets the outages whose list is available again, and old ones. May wait for downloads.</summary>
    public void ReviewOutages()
    {
        foreach (var (key, outage) in _outages)
        {
            if (Downloads.Now - outage.NeededAt > OutageLifetime || FindRevocation(outage.Link).Failure is null)
            {
                _outages.TryRemove(KeyValuePair.Create(key, outage));
            }
        }
    }

    /// <param name="key">The configuration key of the file.</param>
    public TrustSummary Summarize(string key)
    {
        // A key store that is also the trust store adds the server's own certificate, which changes nothing.
        X509Certificate2Collection issuers = [.. Authorities.Where(a => a.Extensions
            .OfType<X509BasicConstraintsExtension>().Any(constraints => constraints.CertificateAuthority))];
        var others = Authorities.Except<X509Certificate2>(issuers, ReferenceEqualityComparer.Instance)
            .Where(c => CertificateValidator.Validate(c, null, issuers) is not null);
        var authorities = issuers.Concat(others).Select(
            a => $"{CertificateValidator.NameOf(a)} (SHA-256 {a.GetCertHashString(HashAlgorithmName.SHA256)[..16]})");
        var lists = Lists.GroupBy(list => list.Issuer).OrderBy(same => same.Key, StringComparer.Ordinal).Select(same =>
        {
            var (count, digest) = RevocationList.DigestEntries(same);
            return new RevocationSummary(same.Key, same.Max(list => list.IssuedAt), count, digest);
        });
        return new(key, [.. authorities.Order(StringComparer.Ordinal).Take(MaxCompared)], [.. lists.Take(MaxCompared)]);
    }

    /// <summary>The last failure is reported, so the supported addresses come last.</summary>
    private static IEnumerable<string> Order(string[] addresses) =>
        addresses.OrderBy(address => address.StartsWith("http", StringComparison.OrdinalIgnoreCase));

    private X509Certificate2? FindSigner(RevocationList list) =>
        _byName.Value[list.IssuerKey].FirstOrDefault(list.IsSignedBy);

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
        return FindAndRecord(link) switch
        {
            { IsRevoked: true } => $"{name} is revoked",
            { IsKnown: false, Failure: var failure } => $"it is unknown whether {name} is revoked: {failure}",
            _ => null,
        };
    }

    private Verdict FindAndRecord(Link link)
    {
        var verdict = FindRevocation(link);
        if (verdict.Failure is null)
        {
            return verdict;
        }

        var addresses = link.Issued.Extensions[RevocationList.AddressExtension]?.RawData ?? [];
        var key = link.Issuer.Thumbprint + Convert.ToHexString(SHA256.HashData(addresses));
        if (_outages.Count < MaxOutages || _outages.ContainsKey(key))
        {
            var problem = $"the server {(verdict.IsKnown ? "may admit revoked" : "refuses")} certificates of "
                + $"{CertificateValidator.NameOf(link.Issuer)}, because their revocation list is unavailable: "
                + CertificateValidator.OneLine(verdict.Failure).TrimEnd('.');
            _outages[key] = new(link, problem, Downloads.Now);
        }

        return verdict;
    }

    private Verdict FindRevocation(Link link)
    {
        var (certificate, issuer) = link;
        var lists = Lists.Where(l => l.IsSignedBy(issuer)).ToList();
        var kept = KeptLists.Where(l => l.IsSignedBy(issuer));
        var isListed = lists.Concat(kept).Any(l => l.Contains(certificate)) || IsRevokedByOtherKey(link);
        if (isListed || !NeedsCurrentLists)
        {
            return new(isListed, IsKnown: true, Failure: null);
        }

        try
        {
            // A kept list prevents no download, because the published one may be newer.
            bool Covers(RevocationList list) => list.Covers(certificate, Downloads.Now);
            var failure = lists is [] || lists.Exists(Covers) ? null : "the trust store has no current list for it";
            RevocationList? downloaded = null;
            var addresses = Order(RevocationList.AddressesIn(certificate));
            foreach (var address in addresses.TakeWhile(_ => failure is not null || lists is []))
            {
                var (list, error) = Downloads.Get(address, issuer);
                lists.AddRange(list is null ? [] : [list]);
                error ??= list is not null && Covers(list)
                    ? null
                    : "the list has expired, or is for other certificates";
                failure = error is null ? null : $"{address}: {error}";
                downloaded = list ?? downloaded;
            }

            // A missing delta is reported, but causes no refusal, because the complete list is still valid.
            var deltaFailure = downloaded is null ? null : DownloadDelta(downloaded, issuer, lists);
            var isRevoked = lists.Exists(l => l.Contains(certificate));
            var isKnown = isRevoked || failure is null || lists.Concat(kept).Any(Covers);
            return new(isRevoked, isKnown, isKnown && !addresses.Any() ? null : failure ?? deltaFailure);
        }
        catch (CryptographicException e)
        {
            return new(IsRevoked: false, IsKnown: false, e.Message);
        }
    }

    /// <summary>An authority's new key also revokes the certificates of its old one (RFC 5280, 6.3.3).</summary>
    private bool IsRevokedByOtherKey(Link link) => Lists.Concat(KeptLists).Any(list =>
        list.ContainsOfOtherKey(link.Issued)
        && Authorities.Any(authority => authority.Subject == link.Issuer.Subject && list.IsSignedBy(authority)));

    /// <summary>Adds the delta list that a list names. Returns why that is not current, or null.</summary>
    private string? DownloadDelta(RevocationList complete, X509Certificate2 issuer, List<RevocationList> lists)
    {
        string? failure = null;
        try
        {
            foreach (var address in Order(complete.DeltaAddresses))
            {
                var (delta, error) = Downloads.Get(address, issuer);
                lists.AddRange(delta is null ? [] : [delta]);
                if ((error ??= delta?.ExpiresAt < Downloads.Now.UtcDateTime ? "the list has expired" : null) is null)
                {
                    return null;
                }

                failure = $"the delta list {address}: {error}";
            }

            return failure;
        }
        catch (CryptographicException e)
        {
            return e.Message;
        }
    }

    /// <param name="IsRevoked">Whether a list names the certificate.</param>
    /// <param name="IsKnown">Whether a valid list decides that, or the authority has none.</param>
    /// <param name="Failure">Why the newest list is unavailable; null if it is available.</param>
    private readonly record struct Verdict(bool IsRevoked, bool IsKnown, string? Failure);

    private sealed record Outage(Link Link, string Problem, DateTimeOffset NeededAt);
}
