using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Client.Errors;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Client.Tests;

/// <summary>The certificates that a client with TLS accepts, and its errors for others.</summary>
public sealed class TlsTests : IAsyncLifetime, IDisposable
{
    private readonly TemporaryDirectory _files = new();
    private readonly CertificateAuthority _authority = new("CN=authority");
    private TestSilo _silo = null!;

    private string Trust => _files.Below("trust.pem");

    public async Task InitializeAsync()
    {
        await File.WriteAllTextAsync(Trust, _authority.Pem);
        await File.WriteAllTextAsync(_files.Below("server.pem"), _authority.IssuePem("CN=localhost"));
        await File.WriteAllTextAsync(_files.Below("alice.pem"), _authority.IssuePem("CN=alice"));
        _silo = await TestSilo.StartNewAsync(tls: new ClientTlsOptions(_files.Below("server.pem"), null, Trust, null, ClientCertificateRule.Want));
    }

    public async Task DisposeAsync() => await _silo.DisposeAsync();

    public void Dispose()
    {
        _authority.Dispose();
        _files.Dispose();
    }

    [Fact]
    public async Task Client_certificate_authenticates_at_secure_client_port_and_gateway_port()
    {
        foreach (var port in new[] { _silo.SecureClientPort, _silo.GatewayPort })
        {
            await using var client = await GrainKeeperClient.ConnectAsync(Options(port, new ClientTls { TrustFile = Trust, CertificateFile = _files.Below("alice.pem") }));
            Assert.Contains(new ClientIdentity("x509", "CN=alice"), await client.WhoAmIAsync());
        }
    }

    [Fact]
    public async Task TLS_errors_name_the_certificate_problem()
    {
        using var untrusted = new CertificateAuthority("CN=stranger");
        await File.WriteAllTextAsync(_files.Below("stranger.pem"), untrusted.Pem);
        await ConnectFailure.HasReasonAsync(Options(_silo.SecureClientPort, new ClientTls { TrustFile = _files.Below("stranger.pem") }), "certificate is not accepted: CN=localhost");
        await ConnectFailure.HasReasonAsync(Options(_silo.SecureClientPort, new ClientTls { TrustFile = Trust, ServerName = "other.example" }), "is not issued for other.example");
        await ConnectFailure.HasReasonAsync(Options(_silo.SecureClientPort, new ClientTls()), "signed by an authority that this machine does not trust");
        Assert.Contains("own.pem", Assert.Throws<ArgumentException>(Options(1, new ClientTls { CertificateFile = _files.Below("own.pem") }).Validate).Message, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", Options(1, new ClientTls { CertificateFile = "x", CertificatePassword = "secret", TrustPassword = "secret" }).ToString(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Client_refuses_a_server_that_a_list_in_its_trust_file_names()
    {
        using var server = X509Certificate2.CreateFromPem(await File.ReadAllTextAsync(_files.Below("server.pem")));
        using var other = _authority.Issue("CN=other");
        using var stranger = new CertificateAuthority("CN=stranger");
        var (file, expired) = (_files.Below("client.pem"), DateTimeOffset.UtcNow.AddDays(-2));
        var options = Options(_silo.SecureClientPort, new ClientTls { TrustFile = file });
        const string Damaged = "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n";

        using var namesake = new CertificateAuthority(server.Issuer);
        var others = stranger.Revoke(expired, server) + namesake.Revoke(expired.AddYears(-1), server);
        await File.WriteAllTextAsync(file, _authority.Pem + _authority.Revoke(expired, other) + others + Damaged);
        await using var served = await GrainKeeperClient.ConnectAsync(options);

        await File.WriteAllTextAsync(file, _authority.Pem + _authority.Revoke(expired, other, server));
        await ConnectFailure.HasReasonAsync(options, "certificate is not accepted: CN=localhost is revoked");
    }

    [Fact]
    public async Task Client_reports_why_the_server_refuses_its_certificate()
    {
        using var untrusted = new CertificateAuthority("CN=stranger");
        await File.WriteAllTextAsync(_files.Below("mallory.pem"), untrusted.IssuePem("CN=mallory"));
        await File.WriteAllTextAsync(_files.Below("late.pem"), _authority.IssuePem("CN=late", isExpired: true));
        await ConnectFailure.HasReasonAsync(
            Options(_silo.SecureClientPort, new ClientTls { TrustFile = Trust, CertificateFile = _files.Below("mallory.pem") }), "because of the client's certificate: CN=mallory of ");
        await ConnectFailure.HasReasonAsync(Options(_silo.GatewayPort, new ClientTls { TrustFile = Trust, CertificateFile = _files.Below("late.pem") }), "late.pem expired on ");

        await using var strict = await TestSilo.StartNewAsync(tls: new ClientTlsOptions(_files.Below("server.pem"), null, Trust, null, ClientCertificateRule.Need));
        await ConnectFailure.HasReasonAsync(Options(strict.SecureClientPort, new ClientTls { TrustFile = Trust }), "the server requests a client certificate, and the client has none");
    }

    [Fact]
    public async Task Trust_file_may_be_PKCS12_with_a_password()
    {
        var authorities = new X509Certificate2Collection();
        authorities.ImportFromPem(_authority.Pem);
        await File.WriteAllBytesAsync(_files.Below("trust.p12"), authorities.Export(X509ContentType.Pkcs12, "password")!);
        await using var client = await GrainKeeperClient.ConnectAsync(Options(_silo.SecureClientPort, new ClientTls { TrustFile = _files.Below("trust.p12"), TrustPassword = "password" }));
        Assert.Equal(ClientState.Connected, client.State);
    }

    private GrainKeeperClientOptions Options(int port, ClientTls? tls) => _silo.ClientOptions with { Servers = ConnectString.Parse($"localhost:{port}"), Tls = tls };
}
