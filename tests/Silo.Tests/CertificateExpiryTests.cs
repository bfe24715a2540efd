using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Silo.Commands;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Standby;
using GrainKeeper.Silo.Transport;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests certificates and revocation lists that have expired or will expire.</summary>
public sealed class CertificateExpiryTests : IDisposable
{
    private static readonly DateTime Today = DateTime.UtcNow.Date;
    private readonly TemporaryConfiguration _file = TemporaryConfiguration.With("secret=0123456789abcdef\n");
    private readonly ServerCertificates _loaded = new(NullLogger<ServerCertificates>.Instance);

    private string Own => Path.Combine(_file.Directory, "own.pem");

    private string Trust => Path.Combine(_file.Directory, "trust.pem");

    private string[] PeerTls =>
    [
        "clientPort=2181", "sslQuorum=true", "ssl.quorum.crl=true", "ssl.quorum.keyStore.location=" + Own,
        "ssl.quorum.trustStore.location=" + Trust,
    ];

    public void Dispose() => _file.Dispose();

    [Theory]
    [InlineData(-90, 40, 400, 400, null)]
    [InlineData(0, 14, 400, 400, null)]
    [InlineData(-60, 29, 400, 400, null)]
    [InlineData(-11, 3, 400, 400, "the certificate CN=own in own.pem expires on")]
    [InlineData(-90, 20, 400, 400, "the certificate CN=own in own.pem expires on")]
    [InlineData(-90, -1, 400, 400, "the certificate CN=own in own.pem expired on")]
    [InlineData(5, 90, 400, 400, "the certificate CN=own in own.pem is not valid before")]
    [InlineData(-90, 40, 20, 400, "the authority CN=authority in trust.pem expires on")]
    [InlineData(-90, 40, 400, 20, "the revocation list of CN=authority in trust.pem expires on")]
    [Trait("Tier", "Full")]
    public void Check_and_monitor_warn_weeks_ahead(int from, int until, int authority, int list, string? warning)
    {
        File.WriteAllText(Own, Pem("CN=own", from, until));

        // Predecessors in the same file cause no warning.
        using var root = Certificate("CN=authority", -900, authority);
        var predecessors = Pem("CN=authority", -900, -5) + List(root, -5);
        File.WriteAllText(Trust, predecessors + root.ExportCertificatePem() + "\n" + List(root, list));

        using var errors = new StringWriter();
        var sources = new ConfigurationSources { File = _file.File, Settings = PeerTls };
        Assert.Equal(0, CheckCommand.Run(ServerConfigurationLoader.Examine(sources), TextWriter.Null, errors));
        using var monitor = new CertificateMonitor(
            _file.Load(PeerTls), _loaded, NullLogger<CertificateMonitor>.Instance);
        monitor.Check(DateTime.UtcNow);

        var line = $"warning: TLS: {monitor.Problems.SingleOrDefault()}; see docs/use/security.md\n";
        Assert.Equal(warning is null ? string.Empty : line, errors.ToString());
        var problem = monitor.Problems.SingleOrDefault()?.ToString()
            .Replace(_file.Directory + "/", string.Empty, StringComparison.Ordinal);
        Assert.Equal(warning, problem?.Split('\n').Single()[..warning!.Length]);
        Assert.Equal(new[] { until, authority, list }, monitor.Expiries.Select(e => (e.Until - Today).Days));
    }

    [Fact]
    public void Expired_files_do_not_replace_valid_ones_or_delay_the_other_file()
    {
        var clock = new FakeTimeProvider(DateTimeOffset.UtcNow);
        var options = new PeerTlsOptions(Own, null, Trust, null, VerifyHostNames: false);
        File.WriteAllText(Own, Pem("CN=first", -9, 9));
        File.WriteAllText(Trust, Pem("CN=A", -9, 9));
        var files = new CertificateReloader<PeerCertificates>(
            () => PeerCertificates.Load(options), [Own, Trust], clock, NullLogger.Instance)
        {
            KeepValidParts = PeerCertificates.KeepValidParts,
        };

        Assert.Equal(("CN=first", "CN=B", true), After(Pem("CN=expired", -9, -2), Pem("CN=B", -9, 9)));
        Assert.Equal(("CN=first", "CN=B", true), After(Pem("CN=early", 2, 9), Pem("CN=B", -9, 9)));
        Assert.Equal(("CN=second", "CN=B", true), After(Pem("CN=second", -9, 9), Pem("CN=expired", -9, -2)));
        Assert.Equal(("CN=third", "CN=C", false), After(Pem("CN=third", -9, 9), Pem("CN=C", -9, 9)));

        (string Own, string Authority, bool HasProblem) After(string own, string trust)
        {
            File.WriteAllText(Own, own);
            File.WriteAllText(Trust, trust);
            clock.Advance(TimeSpan.FromMinutes(1));
            var used = files.Current;
            return (used.Own.Certificate.Subject, used.Authorities.Single().Subject, files.Problem is not null);
        }
    }

    [Theory]
    [InlineData("own.pem")]
    [InlineData("trust.pem")]
    public void Monitor_and_check_name_an_empty_file(string name)
    {
        File.WriteAllText(Own, Pem("CN=own", -9, 90));
        File.WriteAllText(Trust, Pem("CN=A", -9, 90));
        using var monitor = new CertificateMonitor(
            _file.Load(PeerTls), _loaded, NullLogger<CertificateMonitor>.Instance);

        File.WriteAllText(Path.Combine(_file.Directory, name), string.Empty);
        monitor.Check(DateTime.UtcNow);
        Assert.Contains($"{name} is empty", monitor.Problems.Single().ToString(), StringComparison.Ordinal);

        using var errors = new StringWriter();
        var sources = new ConfigurationSources { File = _file.File, Settings = PeerTls };
        Assert.NotEqual(0, CheckCommand.Run(ServerConfigurationLoader.Examine(sources), TextWriter.Null, errors));
        Assert.Contains($"{name} is empty", errors.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void Check_reports_that_the_own_certificate_is_revoked()
    {
        using var authority = new CertificateAuthority("CN=authority");
        File.WriteAllText(Own, authority.IssuePem("CN=own"));
        using var own = X509Certificate2.CreateFromPem(File.ReadAllText(Own));
        File.WriteAllText(Trust, authority.Pem + authority.Revoke(DateTimeOffset.UtcNow.AddMinutes(-1), own));

        using var errors = new StringWriter();
        var sources = new ConfigurationSources { File = _file.File, Settings = PeerTls };
        CheckCommand.Run(ServerConfigurationLoader.Examine(sources), TextWriter.Null, errors);
        Assert.Contains($"the certificate CN=own in {Own} is revoked", errors.ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public void Expired_revocation_list_does_not_replace_a_current_one_or_delay_a_new_authority()
    {
        var clock = new FakeTimeProvider(DateTimeOffset.UtcNow);
        File.WriteAllText(Own, Pem("CN=own", -9, 9));
        using var root = Certificate("CN=authority", -900, 400);
        File.WriteAllText(Trust, root.ExportCertificatePem() + "\n" + List(root, 9));
        var options = _file.Load(PeerTls).PeerTls!;
        var files = new CertificateReloader<PeerCertificates>(
            () => PeerCertificates.Load(options), [Own, Trust], clock, NullLogger.Instance)
        {
            KeepValidParts = PeerCertificates.KeepValidParts,
        };

        File.WriteAllText(Trust, root.ExportCertificatePem() + "\n" + List(root, -5) + Pem("CN=B", -9, 9));
        clock.Advance(TimeSpan.FromMinutes(1));
        var used = files.Current;
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using var peer = new CertificateRequest("CN=peer", key, HashAlgorithmName.SHA256)
            .Create(root, Today.AddDays(-9), Today.AddDays(9), [1]);
        Assert.Equal((2, null), (used.Authorities.Count, used.Trust.Validate(peer, null)));
        Assert.StartsWith(
            $"{Trust} has an older or expired version of the revocation list of CN=authority",
            Assert.Single(used.Trust.FindRunningProblems()).Text,
            StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    [InlineData(true, true)]
    [Trait("Tier", "Full")]
    public async Task Connection_to_another_ensemble_uses_the_last_usable_certificate(bool isZooKeeper, bool hasRoles)
    {
        await File.WriteAllTextAsync(Own, Pem("CN=own", -9, 9));
        await File.WriteAllTextAsync(Trust, Pem("CN=localhost", -9, 9));
        var (common, roles) = hasRoles ? (Trust, new RoleStores(new(Own, null), new(Own, null))) : (Own, default);
        var migration = new QuorumTls(new(common, null, Trust, null, VerifyHostNames: true) { Roles = roles }, _loaded);
        await using var pair =
            new RemoteEnsemble(new(common, null, Trust, null, ClientCertificateRule.Need) { Roles = roles }, _loaded);
        var other = new SslServerAuthenticationOptions
        {
            ServerCertificateContext = PeerCertificates.Load(new(Trust, null, Trust, null, false)).Own.Chain,
            ClientCertificateRequired = true,
            CertificateChainPolicy = new() { TrustMode = X509ChainTrustMode.CustomRootTrust },
            RemoteCertificateValidationCallback = (_, shown, _, _) => shown is not null,
        };
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var port = ((IPEndPoint)listener.LocalEndpoint).Port;

        await File.WriteAllTextAsync(Own, string.Empty);
        var call = isZooKeeper
            ? FollowAsync()
            : pair.AskAsync(new("b", []) { UsesTls = true }, new(new(1), $"localhost:{port}"), "root", default);

        using (var accepted = await listener.AcceptTcpClientAsync())
        {
            await using var secure = new SslStream(accepted.GetStream());
            await secure.AuthenticateAsServerAsync(other);
            Assert.Equal("CN=own", secure.RemoteCertificate?.Subject);
        }

        await Assert.ThrowsAnyAsync<IOException>(() => call);

        async Task FollowAsync()
        {
            using var client = new TcpClient();
            await client.ConnectAsync(IPAddress.Loopback, port);
            await using var stream = await migration.AuthenticateAsync(client.GetStream(), "localhost", default);
            await stream.ReadExactlyAsync(new byte[1]);
        }
    }

    private static X509Certificate2 Certificate(string subject, int from, int until)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest(subject, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, false, 0, true));
        return request.CreateSelfSigned(Today.AddDays(from), Today.AddDays(until));
    }

    private static string Pem(string subject, int from, int until)
    {
        using var certificate = Certificate(subject, from, until);
        using var key = certificate.GetECDsaPrivateKey()!;
        return $"{certificate.ExportCertificatePem()}\n{key.ExportPkcs8PrivateKeyPem()}\n";
    }

    private static string List(X509Certificate2 authority, int until)
    {
        var list = new CertificateRevocationListBuilder()
            .Build(authority, 1, Today.AddDays(until), HashAlgorithmName.SHA256, thisUpdate: Today.AddDays(-90));
        return PemEncoding.WriteString("X509 CRL", list) + "\n";
    }
}
