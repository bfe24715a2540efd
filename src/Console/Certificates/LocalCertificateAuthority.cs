using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Console.Commands;
using GrainKeeper.Platform.Certificates;

namespace GrainKeeper.Console.Certificates;

/// <summary>Signs certificates.</summary>
/// <param name="root">The authority's certificate with its key.</param>
internal sealed class LocalCertificateAuthority(X509Certificate2 root) : IDisposable
{
    private const string ServerUse = "1.3.6.1.5.5.7.3.1";
    private const string ClientUse = "1.3.6.1.5.5.7.3.2";
    private const int SerialBytes = 16;

    // Certificates are valid one hour before their creation, because the clocks of machines differ.
    private static readonly TimeSpan _before = TimeSpan.FromHours(1);

    internal X509Certificate2 Certificate => root;

    public void Dispose() => root.Dispose();

    /// <summary>Creates an authority.</summary>
    internal static LocalCertificateAuthority Create(X500DistinguishedName name, DateTimeOffset now, int days)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest(name, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(X509BasicConstraintsExtension.CreateForCertificateAuthority(pathLengthConstraint: 0));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, critical: true));
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));
        return new LocalCertificateAuthority(request.CreateSelfSigned(now - _before, now.AddDays(days)));
    }

    /// <summary>Returns the purpose of a certificate.</summary>
    internal static CertificatePurpose PurposeOf(X509Certificate2 certificate) =>
        certificate.Extensions.OfType<X509BasicConstraintsExtension>().Any(e => e.CertificateAuthority) ? CertificatePurpose.Authority
        : certificate.Extensions.OfType<X509EnhancedKeyUsageExtension>().SelectMany(e => e.EnhancedKeyUsages.Cast<Oid>()).Any(u => u.Value == ServerUse) ? CertificatePurpose.Server
        : CertificatePurpose.Client;

    /// <summary>Creates a certificate with a new key. It expires no later than the authority's certificate.</summary>
    /// <param name="name">The subject.</param>
    /// <param name="hosts">The server's host names and addresses; null for a client.</param>
    /// <param name="now">The current time.</param>
    /// <param name="days">The validity in days.</param>
    internal X509Certificate2 Issue(X500DistinguishedName name, X509Extension? hosts, DateTimeOffset now, int days)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest(name, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(X509BasicConstraintsExtension.CreateForEndEntity(critical: true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true));
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));
        request.CertificateExtensions.Add(X509AuthorityKeyIdentifierExtension.CreateFromCertificate(root, includeKeyIdentifier: true, includeIssuerAndSerial: false));

        // A server presents the same certificate as a client when it connects to another server.
        request.CertificateExtensions.Add(new X509EnhancedKeyUsageExtension(hosts is null ? [new Oid(ClientUse)] : [new Oid(ServerUse), new Oid(ClientUse)], critical: false));
        if (hosts is not null)
        {
            request.CertificateExtensions.Add(hosts);
        }

        var from = Max(now - _before, root.NotBefore);
        using var bare = request.Create(root, from, Min(now.AddDays(days), root.NotAfter), RandomNumberGenerator.GetBytes(SerialBytes));
        return bare.CopyWithPrivateKey(key);
    }

    /// <summary>Whether this authority has signed a certificate other than its own. It may have expired.</summary>
    internal bool HasIssued(X509Certificate2 certificate)
    {
        using var chain = new X509Chain { ChainPolicy = CertificateValidator.CreateHandshakePolicy() };
        chain.ChainPolicy.ExtraStore.Add(root);
        chain.ChainPolicy.VerificationFlags =
            X509VerificationFlags.IgnoreNotTimeValid | X509VerificationFlags.AllowUnknownCertificateAuthority;
        return chain.Build(certificate) && chain.ChainElements is [_, var issuer, ..]
            && issuer.Certificate.RawDataMemory.Span.SequenceEqual(root.RawDataMemory.Span);
    }

    private static DateTimeOffset Max(DateTimeOffset a, DateTimeOffset b) => a > b ? a : b;

    private static DateTimeOffset Min(DateTimeOffset a, DateTimeOffset b) => a < b ? a : b;
}

/// <summary>The purpose of a certificate.</summary>
internal enum CertificatePurpose
{
    /// <summary>Signs other certificates.</summary>
    Authority,

    /// <summary>Authenticates a server to its clients and to other servers.</summary>
    Server,

    /// <summary>Authenticates a client.</summary>
    Client,
}

/// <summary>The host names and addresses of a server in its certificate.</summary>
internal static class SubjectAlternativeNames
{
    private const int MaxNames = 100;
    private const string AnyFirstPart = "*.";

    // Clients on the server's own machine connect to these names.
    private static readonly string[] _ownMachine = ["localhost", "127.0.0.1", "::1"];

    /// <exception cref="UsageException">An entry is neither a host name nor an address.</exception>
    internal static X509Extension ExtensionOf(IEnumerable<string> hosts)
    {
        var names = new SubjectAlternativeNameBuilder();
        var all = hosts.Concat(_ownMachine).Distinct(StringComparer.OrdinalIgnoreCase).ToArray();
        if (all.Length > MaxNames)
        {
            throw new UsageException($"{all.Length} names and addresses exceed the limit of {MaxNames} for one certificate: create several certificates, or use '*.DOMAIN'");
        }

        foreach (var host in all)
        {
            switch (Uri.CheckHostName(host))
            {
                case UriHostNameType.IPv4 or UriHostNameType.IPv6 when IPAddress.TryParse(host, out var address):
                    names.AddIpAddress(address);
                    break;
                case UriHostNameType.Dns:
                    names.AddDnsName(host);
                    break;
                case var _ when host.StartsWith(AnyFirstPart, StringComparison.Ordinal) && Uri.CheckHostName(host[AnyFirstPart.Length..]) == UriHostNameType.Dns:
                    names.AddDnsName(host);
                    break;
                default:
                    throw new UsageException($"'{host}' is neither a host name nor an address: write a.example, 10.0.0.1, or *.example for all hosts of a domain, without a port");
            }
        }

        return names.Build();
    }

    /// <summary>Returns the host names and addresses in a certificate, without those of the local machine.</summary>
    internal static IReadOnlyList<string> Of(X509Certificate2 certificate) =>
    [
        .. certificate.Extensions.OfType<X509SubjectAlternativeNameExtension>()
            .SelectMany(e => e.EnumerateDnsNames().Concat(e.EnumerateIPAddresses().Select(a => a.ToString())))
            .Except(_ownMachine, StringComparer.Ordinal),
    ];
}
