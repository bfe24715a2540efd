using System.Net;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Membership;

/// <summary>Applies mutual TLS to all connections between silos, including hello connections.</summary>
internal sealed class PeerTlsMiddleware(
    CertificateReloader<PeerCertificates> inbound,
    CertificateReloader<PeerCertificates> outbound,
    EnsembleDirectory ensemble,
    PeerTracker peers,
    bool verifyHost,
    ILogger<PeerTlsMiddleware> log)
{
    private const string ServerUse = "1.3.6.1.5.5.7.3.1";
    private const string AnyUse = "2.5.29.37.0";

    private static readonly object Expected = new();
    private static readonly object Shown = new();
    private readonly WarningRateLimiter _warnings = new();

    /// <summary>
    /// Sets the host name to verify for an outgoing connection. The connection itself only has the IP address of the other side.
    /// </summary>
    public static void SetExpectedHost(ConnectionContext context, string host) => context.Items[Expected] = host;

    /// <summary>Returns the fingerprint of the other side's certificate; null without TLS.</summary>
    public static string? GetPeerFingerprint(ConnectionContext context) => context.Items.TryGetValue(Shown, out var fingerprint) ? (string?)fingerprint : null;

    public async Task InboundAsync(ConnectionContext context, ConnectionDelegate next)
    {
        string? problem = null;
        var certificates = inbound.Current;
        await using var tls = new TlsLayer(context);
        using var watch = new RevocationWatch(() => inbound.Current.Trust, context, log);
        var options = new SslServerAuthenticationOptions { ServerCertificateContext = certificates.Own.Chain, ClientCertificateRequired = true, AllowTlsResume = false, CertificateChainPolicy = CertificateValidator.CreateHandshakePolicy() };
        options.CipherSuitesPolicy = certificates.CipherSuites;
        options.RemoteCertificateValidationCallback = (_, certificate, chain, _) =>
            (problem = ProblemOf(certificates, certificate, chain, hosts: null, watch)
                ?? FindWrongPurpose(outbound.Current.Own.Certificate, (X509Certificate2)certificate!)) is null;
        await AuthenticateAsync(context, tls, (s, token) => s.AuthenticateAsServerAsync(options, token), () => problem);
        context.Items[Shown] = Fingerprint(tls.RemoteCertificate!);
        await next(context);
    }

    public async Task OutboundAsync(ConnectionContext context, ConnectionDelegate next)
    {
        string? problem = null;
        var certificates = outbound.Current;
        var (hosts, known) = TargetOf(context);
        await using var tls = new TlsLayer(context);
        using var watch = new RevocationWatch(() => outbound.Current.Trust, context, log);
        var options = certificates.HandshakeWith(hosts[0]);
        options.RemoteCertificateValidationCallback = (_, certificate, chain, _) =>
        {
            var checksName = verifyHost && (known is null || certificate is null || Fingerprint(certificate) != known);
            return (problem = ProblemOf(certificates, certificate, chain, checksName ? hosts : null, watch)) is null;
        };
        await AuthenticateAsync(context, tls, (s, token) => s.AuthenticateAsClientAsync(options, token), () => problem);
        context.Items[Shown] = Fingerprint(tls.RemoteCertificate!);
        await next(context);
    }

    private async Task AuthenticateAsync(
        ConnectionContext context,
        TlsLayer tls,
        Func<SslStream, CancellationToken, Task> authenticate,
        Func<string?> problem)
    {
        try
        {
            await tls.HandshakeAsync(authenticate, HelloProtocol.HandshakeTimeout);
        }
        catch (Exception e) when (TlsLayer.IsHandshakeFailure(e))
        {
            // Logged here, because Orleans does not report the error. Otherwise the operator would see only that a server is missing.
            var remote = (context.RemoteEndPoint as IPEndPoint)?.Address.ToString() ?? string.Empty;
            if (_warnings.ShouldWarn(remote))
            {
                // A server that starts or stops may be slow or disconnect. This does not indicate a problem of its certificate.
                log.Log(
                    problem() is null && e is not AuthenticationException ? LogLevel.Information : LogLevel.Warning,
                    "TLS between servers: no connection with {Remote}: {Problem}. Compare sslQuorum, ssl.quorum.keyStore and ssl.quorum.trustStore of both servers",
                    context.RemoteEndPoint,
                    problem() ?? (e is OperationCanceledException ? "the other side did not complete the handshake in time" : (e.InnerException ?? e).Message));
            }

            throw;
        }
    }

    /// <summary>
    /// Refuses a client's certificate, because clients and servers often share an authority, and a plain silo
    /// proves no secret for grain calls. An ensemble whose servers dial with such certificates continues to work.
    /// </summary>
    private static string? FindWrongPurpose(X509Certificate2 own, X509Certificate2 shown)
    {
        return IsForServers(shown) || !IsForServers(own) ? null : $"{shown.Subject} is not issued for a server";

        static bool IsForServers(X509Certificate2 certificate) => certificate.Extensions
            .OfType<X509EnhancedKeyUsageExtension>()
            .All(uses => uses.EnhancedKeyUsages.Cast<Oid>().Any(use => use.Value is ServerUse or AnyUse));
    }

    private static string Fingerprint(X509Certificate certificate) => certificate.GetCertHashString(HashAlgorithmName.SHA256);

    // Returns the host names for which the certificate of the other side must be valid. Orleans connects to the address that a silo advertises, not
    // to a host name, so the name is found through the hello connection of the silo with this address. A server that is about to be added is not in
    // the server list yet. Such a server is identified by the certificate that it presented when it dialed this server.
    private (string[] Hosts, string? Known) TargetOf(ConnectionContext context)
    {
        var remote = ListenAddress.MapToIPv4(context.RemoteEndPoint) as IPEndPoint;
        var address = remote?.Address.ToString() ?? string.Empty;
        var lines = ensemble.List.Servers.Where(s => s.SiloPort == remote?.Port && !s.HasWildcardHost).ToArray();
        var peer = context.Items.ContainsKey(Expected) || remote is null ? null : peers.FindAt(remote);
        var host = context.Items.TryGetValue(Expected, out var dialled) ? (string?)dialled
            : peer is not null ? lines.FirstOrDefault(s => s.Id == peer.Peer)?.Host
            : lines.Length == 1 ? lines[0].Host
            : null;
        return host is null ? ([address], peer?.Certificate)

            // If several servers have the same port, a certificate for the address is accepted too.
            : lines.Length > 1 ? ([host, address], null)
            : ([host], null);
    }

    /// <summary>Returns the problem of a certificate; null if it is valid.</summary>
    internal static string? ProblemOf(
        PeerCertificates certificates,
        X509Certificate? given,
        X509Chain? sent,
        string[]? hosts,
        RevocationWatch? watch = null) => given switch
    {
        not X509Certificate2 => "it presented no certificate",
        X509Certificate2 shown when certificates.Trust.Validate(shown, sent, watch) is { } problem => problem,
        X509Certificate2 certificate when hosts is not null && !hosts.Any(h => certificate.MatchesHostname(h, allowCommonName: true)) => $"{certificate.Subject} is not issued for {hosts[0]} (ssl.quorum.hostnameVerification)",
        _ => null,
    };
}

/// <summary>The certificate that this server presents to its peers, and the authorities that it trusts for their certificates.</summary>
internal sealed class PeerCertificates
{
    internal PeerCertificates(TlsFiles files, CertificateWithChain? own = null)
    {
        Own = own ?? CertificateFileLoader.LoadShared(files.Certificate, files.Password);
        Trust = new TrustStore(files.Trust, files.TrustPassword, files.Restrictions);
        CipherSuites = files.Restrictions.CipherSuites;
    }

    /// <summary>The server's certificate with its private key.</summary>
    public CertificateWithChain Own { get; private set; }

    /// <summary>The trusted authorities.</summary>
    public X509Certificate2Collection Authorities => Trust.Authorities;

    internal TrustStore Trust { get; private set; }

    internal CipherSuitesPolicy? CipherSuites { get; }

    /// <summary>Loads both files.</summary>
    /// <exception cref="CryptographicException">A file is invalid.</exception>
    /// <exception cref="IOException">A file cannot be read.</exception>
    public static PeerCertificates Load(PeerTlsOptions options) => new(TlsFiles.Of(options));

    /// <summary>See <see cref="CertificateReloader{T}.KeepValidParts"/>.</summary>
    internal static string? KeepValidParts(PeerCertificates used, PeerCertificates loaded)
    {
        (loaded.Own, loaded.Trust, var problem) =
            CertificateRenewal.Choose((used.Own, used.Trust), (loaded.Own, loaded.Trust));
        return problem;
    }

    /// <summary>Returns the TLS options for a connection to another server.</summary>
    internal SslClientAuthenticationOptions HandshakeWith(string host) => new()
    {
        TargetHost = host,
        ClientCertificateContext = Own.Chain,
        CertificateChainPolicy = CertificateValidator.CreateHandshakePolicy(),
        CipherSuitesPolicy = CipherSuites,
    };
}
