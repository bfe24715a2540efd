using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.KeyStores;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Silo.Hosting;

/// <summary>The validity of a certificate or revocation list on which the server's TLS connections depend.</summary>
/// <param name="Source">Its file or address.</param>
/// <param name="Kind"><c>certificate</c>, <c>authority</c> or <c>revocation list</c>.</param>
/// <param name="Name">Its subject or issuer.</param>
/// <param name="From">The start of its validity, in UTC.</param>
/// <param name="Until">The end of its validity, in UTC.</param>
/// <param name="Notice">How long before that end the server warns.</param>
internal sealed record CertificateExpiry(
    string Source, string Kind, string Name, DateTime From, DateTime Until, TimeSpan Notice)
{
    private const int MaxNoticeDays = 30;

    /// <summary>The most problems that are described. A bundle of authorities may contain many old ones.</summary>
    private const int MaxProblems = 5;

    /// <summary>Whether a list in the trust store has ended its validity.</summary>
    public bool IsRevoked { get; private init; }

    /// <summary>The TLS files of all ports of a server.</summary>
    public static IEnumerable<TlsFiles> FilesOf(ServerConfiguration configuration) => new TlsFiles[][]
    {
        configuration.Clients.Tls is { } clients ? [TlsFiles.Of(clients), TlsFiles.ToDial(clients)] : [],
        configuration.PeerTls is { } peers ? [TlsFiles.Of(peers), TlsFiles.ToDial(peers)] : [],
        configuration.Admin.Tls is { } admin ? [TlsFiles.Of(admin)] : [],
    }.SelectMany(files => files).Distinct();

    /// <summary>Examines loaded files. An authority or list is left out if its file also has its successor.</summary>
    public static CertificateReport Examine(TlsFiles files, PeerCertificates loaded)
    {
        var (own, trust) = (loaded.Own, loaded.Trust);
        CheckDates(files.Certificate, own.Intermediates);
        CheckDates(files.Trust, trust.Authorities);
        var above = own.Intermediates.Where(c => c.Subject != own.Certificate.Subject);
        List<CertificateExpiry> expiries =
        [
            OfOwn("certificate", own.Certificate),
            .. Newest(above).Select(c => OfOwn("authority", c)),
            .. Newest(trust.Authorities).Select(c => Of(files.Trust!, "authority", c)),
            .. trust.Lists.Where(_ => trust.NeedsCurrentLists).GroupBy(list => list.Series)
                .Select(series => Of(files.Trust!, series.MaxBy(list => list.ExpiresAt ?? DateTime.MaxValue)!)),
        ];
        var problems = trust.FindRunningProblems().Concat(trust.FindUnusedParts(own)).Distinct().Take(MaxProblems);
        return new(expiries, [.. problems]);

        CertificateExpiry OfOwn(string kind, X509Certificate2 certificate)
        {
            var issuers = own.Intermediates.Concat(trust.Authorities).Where(a => a.Subject == certificate.Issuer);
            var expiry = Of(files.Certificate, kind, certificate);
            var lists = trust.Lists.Concat(trust.KeptLists);
            return lists.FirstOrDefault(l => l.Contains(certificate) && issuers.Any(l.IsSignedBy)) is { } list
                ? expiry with { Until = list.IssuedAt, IsRevoked = true }
                : expiry;
        }
    }

    public static CertificateExpiry OfList(string source, string issuer, DateTime until, TimeSpan notice) =>
        new(source, "revocation list", $"of {issuer}", DateTime.MinValue, until, notice);

    /// <summary>Reads all files of a server, and returns their present problems.</summary>
    public static IEnumerable<ConfigurationProblem> FindWarnings(ServerConfiguration configuration)
    {
        string[] problems;
        try
        {
            var reports = FilesOf(configuration).Select(files => Examine(files, new(files))).ToList();
            var found = reports.SelectMany(r => r.Problems).Distinct()
                .Concat(FindProblems(reports.SelectMany(report => report.Expiries), DateTime.UtcNow));
            problems = [.. found.Select(problem => problem.ToString())];
        }
        catch (Exception e) when (e is CryptographicException or IOException or UnauthorizedAccessException)
        {
            problems = [e.Message];
        }

        return problems.Select(p => new ConfigurationProblem(false, "TLS", null, null, p, "see docs/use/security.md"));
    }

    /// <summary>Describes those that are invalid or expire soon, with the remedy; authorities come last.</summary>
    public static IEnumerable<Problem> FindProblems(IEnumerable<CertificateExpiry> all, DateTime now) => all
        .Where(e => e.From > now || e.Until - now < e.Notice)
        .OrderBy(e => e.Kind == "authority").ThenBy(e => e.Until)
        .Select(e => e.Describe(now)).Distinct().Take(MaxProblems);

    /// <summary>.NET loads a certificate with a damaged date, and throws only when that date is read.</summary>
    private static void CheckDates(string? file, X509Certificate2Collection certificates)
    {
        foreach (var certificate in certificates)
        {
            try
            {
                _ = (certificate.NotBefore, certificate.NotAfter);
            }
            catch (Exception e) when (e is CryptographicException or ArgumentException)
            {
                var name = CertificateValidator.NameOf(certificate);
                throw new CryptographicException($"the certificate {name} in {file} has a damaged date", e);
            }
        }
    }

    private static IEnumerable<X509Certificate2> Newest(IEnumerable<X509Certificate2> certificates) =>
        certificates.GroupBy(c => c.Subject).Select(namesakes => namesakes.MaxBy(c => c.NotAfter)!);

    private static CertificateExpiry Of(string file, string kind, X509Certificate2 certificate) => new(
        file,
        kind,
        CertificateValidator.NameOf(certificate),
        certificate.NotBefore.ToUniversalTime(),
        certificate.NotAfter.ToUniversalTime(),
        NoticeOf(certificate.NotAfter.ToUniversalTime() - certificate.NotBefore.ToUniversalTime()));

    private static CertificateExpiry Of(string file, RevocationList list)
    {
        var until = list.ExpiresAt ?? DateTime.MaxValue;
        return OfList(file, list.Issuer, until, NoticeOf(until - list.IssuedAt));
    }

    /// <summary>Issuers such as cert-manager renew when a third is left, so a quarter shows that this failed.</summary>
    private static TimeSpan NoticeOf(TimeSpan validity) =>
        TimeSpan.FromDays(Math.Clamp(validity.TotalDays / 4, 0, MaxNoticeDays));

    private static string Text(DateTime time) => time.ToString("yyyy-MM-dd HH:mm 'UTC'", CultureInfo.InvariantCulture);

    private Problem Describe(DateTime now) => new(
        ProblemKind.Certificate,
        $"the {Kind} {Name} in {Source} " + (IsRevoked ? "is revoked, and new connections that need it fail"
            : From > now ? $"is not valid before {Text(From)}"
            : $"{(Until < now ? "expired" : "expires")} on {Text(Until)}, and new connections that need it fail from "
                + "then on"),
        !IsRevoked && From > now ? "Check the clock, or use the previous file until then" : "Replace it");
}

/// <summary>The validities in the files of a port, and the problems of its trust store.</summary>
internal sealed record CertificateReport(List<CertificateExpiry> Expiries, Problem[] Problems);

/// <summary>The certificate file and the trust store of a port, or of outgoing connections.</summary>
internal sealed record TlsFiles(
    string Certificate, string? Password, string? Trust, string? TrustPassword, TlsRestrictions Restrictions)
{
    public static TlsFiles Of(ClientTlsOptions tls) => Common(tls).WithTrust(tls.Roles.ServerTrust);

    public static TlsFiles Of(PeerTlsOptions tls) => Common(tls).WithTrust(tls.Roles.ServerTrust);

    /// <summary>Returns the files for connections to the client ports of another ensemble.</summary>
    public static TlsFiles ToDial(ClientTlsOptions tls) => Common(tls).WithCertificate(tls.Roles.ClientKeys);

    /// <summary>Returns the files for connections to other servers.</summary>
    public static TlsFiles ToDial(PeerTlsOptions tls) => Common(tls).WithCertificate(tls.Roles.ClientKeys);

    public static TlsFiles Of(AdminTlsOptions tls) =>
        new(tls.CertificateFile, tls.CertificatePassword, tls.TrustFile, tls.TrustPassword, tls.Restrictions);

    /// <summary>Returns no password.</summary>
    public override string ToString() => Certificate;

    private static TlsFiles Common(ClientTlsOptions tls) =>
        new(tls.CertificateFile, tls.CertificatePassword, tls.TrustFile, tls.TrustPassword, tls.Restrictions);

    private static TlsFiles Common(PeerTlsOptions tls) =>
        new(tls.CertificateFile, tls.CertificatePassword, tls.TrustFile, tls.TrustPassword, tls.Restrictions);

    private TlsFiles WithTrust(StoreFile? store) =>
        store is null ? this : this with { Trust = store.Path, TrustPassword = store.Password };

    private TlsFiles WithCertificate(StoreFile? store) =>
        store is null ? this : this with { Certificate = store.Path, Password = store.Password };
}
