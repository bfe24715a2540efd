using System.Net.Security;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the settings of the TLS port for ZooKeeper clients, and of its certificates.</summary>
public sealed class ClientTlsTests : IDisposable
{
    private readonly TemporaryConfiguration _temporaryConfiguration = TemporaryConfiguration.With("secret=0123456789abcdef\n");
    private readonly string _store;
    private readonly string _trust;
    private readonly string _password;

    public ClientTlsTests() => (_store, _trust, _password) = TestCertificates.Make(_temporaryConfiguration.Directory);

    [Fact]
    public void Secure_client_port_loads_its_certificates_and_requires_client_certificates()
    {
        var configuration = _temporaryConfiguration.Load(With("gateway.portUnification=false"));
        Assert.Equal(2281, configuration.Clients.SecureClientPort);
        Assert.Equal(new ClientTlsOptions(_store, "opensesame", _trust, null, ClientCertificateRule.Need), configuration.Clients.Tls);
        Assert.Empty(configuration.Warnings);
    }

    [Fact]
    public void TLS_settings_are_ignored_without_secureClientPort()
    {
        var clients = _temporaryConfiguration.Load(With("secureClientPort=")).Clients;
        Assert.Null(clients.SecureClientPort);
        Assert.Null(clients.Tls);
    }

    [Fact]
    public void Gateway_port_requires_TLS_without_port_unification()
    {
        Assert.False(_temporaryConfiguration.Load(With("clientPort=2181")).Clients.GatewayRequiresTls);
        var closed = _temporaryConfiguration.Load(With("clientPort=2181", "gateway.portUnification=false"));
        Assert.True(closed.Clients.GatewayRequiresTls);
        Assert.Equal(
            "command line: gateway.portUnification = 'false': needs the certificates of secureClientPort; set secureClientPort and ssl.keyStore.location, or remove the line",
            Assert.Single(_temporaryConfiguration.Errors(["gateway.portUnification=false"])).ToString());
    }

    [Theory]
    [InlineData("TLS_AES_128_GCM_SHA256", true, null)]
    [InlineData("TLS_AES_128_GCM_SHA256, 4866,AES256-SHA", true, "this system does not support 4866, AES256-SHA")]
    [InlineData("AES256-SHA", false, "has no effect, because this system supports none of these suites")]
    [Trait("Tier", "Full")]
    public void Revocation_and_cipher_suites_are_read_for_clients_and_servers(string names, bool apply, string? warning)
    {
        var configuration = _temporaryConfiguration.Load(With(
            "gateway.portUnification=false",
            "ssl.crl=true",
            "ssl.ciphersuites=" + names,
            "sslQuorum=true",
            "ssl.quorum.keyStore.location=" + _store,
            "ssl.quorum.keyStore.passwordPath=" + _password,
            "ssl.quorum.trustStore.location=" + _trust,
            "ssl.quorum.crl=true",
            "ssl.quorum.ciphersuites=" + names));
        Assert.Equal(warning is null ? [] : [warning, warning], configuration.Warnings.Select(w => w.What));
        Assert.All([configuration.Clients.Tls!.Restrictions, configuration.PeerTls!.Restrictions], restrictions =>
        {
            Assert.True(restrictions.ChecksRevocation);
            var suites = OperatingSystem.IsWindows() ? null : restrictions.CipherSuites?.AllowedCipherSuites;
            Assert.Equal(apply ? [TlsCipherSuite.TLS_AES_128_GCM_SHA256] : null, suites);
        });
    }

    [Fact]
    public void Cipher_suites_that_need_another_kind_of_key_cause_a_warning()
    {
        using var authority = new CertificateAuthority("CN=authority");
        File.WriteAllText(_store, authority.IssuePem("CN=server"));
        Assert.Empty(WarningsFor("ECDSA"));
        Assert.Equal(["no suite works with the server's ECDSA key, so all handshakes fail"], WarningsFor("RSA"));

        IEnumerable<string> WarningsFor(string kind) => _temporaryConfiguration
            .Load(With("gateway.portUnification=false", $"ssl.ciphersuites=TLS_ECDHE_{kind}_WITH_AES_256_GCM_SHA384"))
            .Warnings.Select(w => w.What);
    }

    [Fact]
    public void Witness_uses_the_secure_client_port_only_to_protect_its_gateway()
    {
        using var file = new TemporaryConfiguration(
            "id=3\nserver.1=127.0.0.1:11:12\nserver.2=127.0.0.1:21:22\nserver.3=127.0.0.1:31:32:witness\n");
        var witness = file.Load(
            With($"dataDir={file.Directory}", "secret=0123456789abcdef", "gateway.portUnification=false"));
        Assert.True(witness.Clients is { SecureClientPort: null, Tls: not null, GatewayRequiresTls: true });
        Assert.Empty(witness.Warnings);
    }

    [Theory]
    [InlineData("none", ClientCertificateRule.None)]
    [InlineData("Want", ClientCertificateRule.Want)]
    [InlineData("NEED", ClientCertificateRule.Need)]
    [Trait("Tier", "Full")]
    public void Client_certificate_rule_is_read_case_insensitively(string word, ClientCertificateRule expected) =>
        Assert.Equal(expected, _temporaryConfiguration.Load(With("ssl.clientAuth=" + word)).Clients.Tls!.ClientCertificate);

    [Fact]
    [Trait("Tier", "Full")]
    public void Certificate_passwords_are_read_from_setting_or_file()
    {
        var direct = _temporaryConfiguration.Load(With("ssl.keyStore.passwordPath=", "ssl.keyStore.password=opensesame", "ssl.trustStore.password=unused")).Clients.Tls!;
        Assert.Equal(("opensesame", "unused"), (direct.CertificatePassword, direct.TrustPassword));
        var byFile = _temporaryConfiguration.Load(With("ssl.trustStore.passwordPath=" + _password)).Clients.Tls!;
        Assert.Equal(("opensesame", "opensesame"), (byFile.CertificatePassword, byFile.TrustPassword));
        Assert.Equal("opensesame", _temporaryConfiguration.Load(With("ssl.keyStore.password=outdated")).Clients.Tls!.CertificatePassword);
        Assert.Equal("opensesame", _temporaryConfiguration.Load(With("ssl.keyStore.password=opensesame", "ssl.keyStore.passwordPath=/no-such-file")).Clients.Tls!.CertificatePassword);
        Assert.DoesNotContain("opensesame", byFile.ToString(), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("ssl.keyStore.location", "is required by secureClientPort")]
    [InlineData("ssl.trustStore.location", "is required by secureClientPort, unless ssl.clientAuth=none")]
    public void Secure_client_port_without_certificate_files_is_an_error(string key, string expected)
    {
        var error = Assert.Single(_temporaryConfiguration.Errors(With(key + "=")));
        Assert.Equal($"{key}: {expected}; set the path of a PEM, PKCS#12 or JKS file", error.ToString());
    }

    [Fact]
    public void Trust_store_is_optional_when_client_certificates_are_not_requested() =>
        Assert.Null(_temporaryConfiguration.Load(With("ssl.trustStore.location=", "ssl.clientAuth=none")).Clients.Tls!.TrustFile);

    [Theory]
    [InlineData("ssl.keyStore.location", "/no/such.pem", "the file does not exist; set the path of a PEM, PKCS#12 or JKS file")]
    [InlineData("ssl.trustStore.location", "/no/such.pem", "the file does not exist; set the path of a PEM, PKCS#12 or JKS file")]
    [InlineData("ssl.keyStore.passwordPath", "/no-such-file", "the file cannot be read: Could not find file '/no-such-file'.; set the path of a readable file")]
    [InlineData("ssl.trustStore.passwordPath", "/no-such-file", "the file cannot be read: Could not find file '/no-such-file'.; set the path of a readable file")]
    [Trait("Tier", "Full")]
    public void Missing_or_unsupported_certificate_file_is_reported_with_its_key(string key, string path, string expected) =>
        Assert.Contains($"command line: {key} = '{path}': {expected}", _temporaryConfiguration.Errors(With($"{key}={path}")).Select(e => e.ToString()));

    [Fact]
    public void Unloadable_certificate_file_is_reported_without_its_password()
    {
        var store = Assert.Single(_temporaryConfiguration.Errors(With("ssl.keyStore.passwordPath=", "ssl.keyStore.password=guessed")));
        Assert.Equal(("ssl.keyStore.location", _store), (store.Key, store.Value));
        Assert.StartsWith("the file cannot be loaded: ", store.What, StringComparison.Ordinal);
        Assert.EndsWith("the server's certificate and its private key, and set its password if it has one", store.Remedy, StringComparison.Ordinal);
        Assert.DoesNotContain("guessed", store.ToString(), StringComparison.Ordinal);
        var trust = Assert.Single(_temporaryConfiguration.Errors(With("ssl.trustStore.location=" + _password)));
        Assert.Equal(("ssl.trustStore.location", _password), (trust.Key, trust.Value));
        Assert.EndsWith("the authorities' certificates, and set its password if it has one", trust.Remedy, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Password_file_is_limited_to_4096_characters()
    {
        File.WriteAllText(_password, new string('p', 4096));
        Assert.Equal(4096, _temporaryConfiguration.Load(With("ssl.keyStore.passwordPath=", "ssl.keyStore.password=opensesame", "ssl.trustStore.passwordPath=" + _password)).Clients.Tls!.TrustPassword!.Length);
        File.WriteAllText(_password, new string('p', 4097));
        Assert.Contains(
            _temporaryConfiguration.Errors(With()),
            e => e.ToString() == $"command line: ssl.keyStore.passwordPath = '{_password}': the file has more than 4096 characters; set the path of a file that contains only the password");
    }

    [Fact]
    public void Secure_client_port_must_differ_from_client_port()
    {
        var error = Assert.Single(_temporaryConfiguration.Errors(With("clientPort=2281")));
        Assert.Equal("command line: secureClientPort = '2281': port 2281 is also clientPort of this server; use a different port for each", error.ToString());
    }

    [Theory]
    [InlineData("CN=admin")]
    [InlineData("UID=1+CN=The Admin,OU=a=b,O=Beans\\\\, Inc,DC=example")]
    [InlineData("1.2.840.113549.1.9.1=#160161,CN=admin")]
    public void Super_user_certificate_subject_is_read_unchanged(string subject)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"X509AuthenticationProvider.superUser={subject}\n");
        Assert.Equal(subject.Replace("\\\\", "\\", StringComparison.Ordinal), temporaryConfiguration.Load().Replica.SuperCertificate);
    }

    [Theory]
    [InlineData("cn=admin")]
    [InlineData("CN=admin,")]
    [InlineData("CN=admin/O=Beans,x")]
    [InlineData("E=a@b.example")]
    [InlineData("1.2.3=plain")]
    [Trait("Tier", "Full")]
    public void Invalid_super_user_certificate_subject_is_an_error(string subject) =>
        Assert.Equal("X509AuthenticationProvider.superUser", Assert.Single(_temporaryConfiguration.Errors(["X509AuthenticationProvider.superUser=" + subject])).Key);

    public void Dispose() => _temporaryConfiguration.Dispose();

    // Returns valid settings, followed by the given ones. The last setting of a key applies, and an empty value counts as missing.
    private string[] With(params string[] settings) =>
    [
        "secureClientPort=2281", "ssl.keyStore.location=" + _store, "ssl.keyStore.passwordPath=" + _password, "ssl.trustStore.location=" + _trust, .. settings,
    ];
}
