using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Platform.Certificates;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests common formats of certificate files, created by keytool and openssl.</summary>
public sealed class CertificateFileTests : IDisposable
{
    private const string Password = "password";

    /// <summary>Created by keytool -genkeypair -alias server, and -importcert -alias authority, each with -storetype JKS.</summary>
    private const string JavaKeyStore =
        "/u3+7QAAAAIAAAACAAAAAgAJYXV0aG9yaXR5AAABop+57FMABVguNTA5AAABezCCAXcwggEdoAMCAQICFHyAX9A7GHpVdomtAnEhYJFNOs0hMAoGCCqGSM49BAMCMBAxDjAMBgNVBAMM" +
        "BW9sZGVyMCAXDTI2MTIyMjIxNDgxMFoYDzIxMjYxMTI4MjE0ODEwWjAQMQ4wDAYDVQQDDAVvbGRlcjBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABA/jhqCQGbfP9sQEjdzKYn+HGvMd" +
        "pxcz8Pwf1VZpKmIW1eCU/ibNI9kzR0j0yzh1flm61836DPKX8K0dDJEOjUKjUzBRMB0GA1UdDgQWBBTvEQVEq4nEl9RO4wqk1bMGjW0uejAfBgNVHSMEGDAWgBTvEQVEq4nEl9RO4wqk" +
        "1bMGjW0uejAPBgNVHRMBAf8EBTADAQH/MAoGCCqGSM49BAMCA0gAMEUCIHTDVasIKF8gGSVDNEuplddqihqjlbBYKWQaNlcudlJpAiEAhvAdVTPj2EJC4Fk7TVJjaxUXW9GQb1KUq529" +
        "HBm/cP0AAAABAAZzZXJ2ZXIAAAGin7noBQAAAH8wfTAOBgorBgEEASoCEQEBBQAEa0dZaabtLif92z1TOMg7eN/VKGVAotv7rV8ve8aD1DORwizIeqFIJL7fJ5a8ypZj8DuD/cw89Q4S" +
        "Pjz1LMVbozMvPmHPIhiaB0NgHM/e2NEwh8Fy2+yZhk3TOd0q6YP10Gg1E3shS6hPtyfOAAAAAQAFWC41MDkAAAFEMIIBQDCB6KADAgECAgkAi289+i94gnowCgYIKoZIzj0EAwIwFDES" +
        "MBAGA1UEAxMJbG9jYWxob3N0MCAXDTI2MTIyMjIxNDgxMFoYDzIxMjYxMTI4MjE0ODEwWjAUMRIwEAYDVQQDEwlsb2NhbGhvc3QwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAAQcA2aj" +
        "pXbkUuR9IyXm4C/S+5uVmXlqtkD6F/c5+mCKH3li0gKe9BvS3PYTavLuebyX1OpNJJkpn/B0LmofFPRIoyEwHzAdBgNVHQ4EFgQU4V1j1e8P2N74mxjaMHnlQHl09DMwCgYIKoZIzj0E" +
        "AwIDRwAwRAIgSuagb+7dKFySmw5APlKM0c0OyrExkS1jL2UnAeLzG/UCIHZqnHQGhNUs6xef7AIE88Fel1kvGtewei5uFnnXMAV6GhXQSES1pJjwlSsktYBcLsCcEaI=";

    /// <summary>Created by openssl req -x509, and openssl ec -aes256, which writes the older format.</summary>
    private const string OlderKey = """
        -----BEGIN CERTIFICATE-----
        MIIBdzCCAR2gAwIBAgIUfIBf0DsYelV2ia0CcSFgkU06zSEwCgYIKoZIzj0EAwIw
        EDEOMAwGA1UEAwwFb2xkZXIwIBcNMjYxMjIyMjE0ODEwWhgPMjEyNjExMjgyMTQ4
        MTBaMBAxDjAMBgNVBAMMBW9sZGVyMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE
        D+OGoJAZt8/2xASN3Mpif4ca8x2nFzPw/B/VVmkqYhbV4JT+Js0j2TNHSPTLOHV+
        WbrXzfoM8pfwrR0MkQ6NQqNTMFEwHQYDVR0OBBYEFO8RBUSricSX1E7jCqTVswaN
        bS56MB8GA1UdIwQYMBaAFO8RBUSricSX1E7jCqTVswaNbS56MA8GA1UdEwEB/wQF
        MAMBAf8wCgYIKoZIzj0EAwIDSAAwRQIgdMNVqwgoXyAZJUM0S6mV12qKGqOVsFgp
        ZBo2Vy52UmkCIQCG8B1VM+PYQkLgWTtNUmNrFRdb0ZBvUpSrnb0cGb9w/Q==
        -----END CERTIFICATE-----
        -----BEGIN EC PRIVATE KEY-----
        Proc-Type: 4,ENCRYPTED
        DEK-Info: AES-256-CBC,87B98F60BC56D4146BBC51A456DB9904

        5ipKl3eLegxvAlcyjzExPnX/Ji7oCUmPsNl6jFOSbxDzVvKCu5mdRkPt2U0Kp7En
        ffvDWGwRftxmtvuy2Ef09k3bKsqkerHASaVgNN48ICgLQJe0JgEsIETefQVu/cRj
        AuSLknkjSmmx7w6YzJcoTYUtgjomslw67DqYq5PtSxQ=
        -----END EC PRIVATE KEY-----
        """;

    private readonly TemporaryDirectory _files = new();

    public void Dispose() => _files.Dispose();

    [Fact]
    public void Key_of_a_crt_file_may_be_in_the_file_beside_it()
    {
        using var authority = new CertificateAuthority("CN=authority");
        var pem = authority.IssuePem("CN=server");
        using var certificate = X509Certificate2.CreateFromPem(pem);
        var path = Write("tls.crt", Encoding.ASCII.GetBytes(certificate.ExportCertificatePem()));
        Write("tls.key", Encoding.ASCII.GetBytes(authority.IssuePem("CN=other")));
        Assert.Throws<CryptographicException>(() => CertificateFileLoader.LoadWithChain(path, null));

        Write("tls.key", Encoding.ASCII.GetBytes(pem));

        var own = CertificateFileLoader.LoadWithChain(path, null).Certificate;
        Assert.Equal((certificate.Thumbprint, true), (own.Thumbprint, own.HasPrivateKey));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Java_key_store_is_read_as_key_store_and_as_trust_store()
    {
        // Java also detects the format from the content: since version 9, keytool writes PKCS#12 regardless of the file name.
        var path = Write("store.p12", Convert.FromBase64String(JavaKeyStore));
        var own = CertificateFileLoader.LoadWithChain(path, Password);
        Assert.Equal(("CN=localhost", true), (own.Certificate.Subject, own.Certificate.HasPrivateKey));
        foreach (var password in new[] { Password, null })
        {
            Assert.Equal(["CN=localhost", "CN=older"], CertificateFileLoader.LoadAuthorities(path, password).Select(c => c.Subject).Order(StringComparer.Ordinal));
        }
    }

    [Fact]
    public void Private_key_in_the_older_encryption_of_openssl_is_read()
    {
        var own = CertificateFileLoader.LoadWithChain(Write("older.pem", Encoding.ASCII.GetBytes(OlderKey)), Password);
        Assert.Equal(("CN=older", true), (own.Certificate.Subject, own.Certificate.HasPrivateKey));
    }

    [Fact]
    public void PKCS12_file_named_jks_and_DER_certificate_are_read()
    {
        using var certificate = SelfSigned("CN=one", -1, 1);
        var store = Write("store.jks", certificate.Export(X509ContentType.Pkcs12, Password));
        Assert.True(CertificateFileLoader.LoadWithChain(store, Password).Certificate.HasPrivateKey);
        Assert.Equal("CN=one", Assert.Single(CertificateFileLoader.LoadAuthorities(store, Password)).Subject);
        Assert.Equal("CN=one", Assert.Single(CertificateFileLoader.LoadAuthorities(Write("one.crt", certificate.RawData), null)).Subject);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Valid_certificate_is_selected_from_several_with_keys()
    {
        using var old = SelfSigned("CN=renewed", -3, -1);
        using var current = SelfSigned("CN=renewed", -1, 1);
        var pem = Write("both.pem", Encoding.ASCII.GetBytes(Pem(old) + Pem(current)));
        Assert.Equal(current.Thumbprint, CertificateFileLoader.LoadWithChain(pem, null).Certificate.Thumbprint);
        var store = Write("both.p12", new X509Certificate2Collection { old, current }.Export(X509ContentType.Pkcs12, Password)!);
        Assert.Equal(current.Thumbprint, CertificateFileLoader.LoadWithChain(store, Password).Certificate.Thumbprint);
    }

    [Fact]
    public void Only_the_authority_that_signed_the_certificate_is_sent_with_it()
    {
        using var root = new CertificateAuthority("CN=root");
        using var old = new CertificateAuthority("CN=between", root);
        using var renewed = new CertificateAuthority("CN=between", root);
        var own = CertificateFileLoader.LoadWithChain(Write("chain.pem", Encoding.ASCII.GetBytes(old.Pem + renewed.IssuePem("CN=server") + root.Pem)), null);
        using var signer = X509Certificate2.CreateFromPem(renewed.Pem);
        Assert.Equal(signer.Thumbprint, Assert.Single(own.Intermediates, c => c.Subject == "CN=between").Thumbprint);
        Assert.Equal(2, own.Intermediates.Count);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Message_names_the_file_and_the_remedy_without_the_password()
    {
        using var certificate = SelfSigned("CN=one", -1, 1);
        var java = Convert.FromBase64String(JavaKeyStore);
        AssertRefused("a.p12", certificate.Export(X509ContentType.Pkcs12, Password), null, "it needs a password, but none is given");
        AssertRefused("a.p12", certificate.Export(X509ContentType.Pkcs12, Password), "guessed", "the password may be incorrect");
        AssertRefused("a.jks", java, null, "which needs a password, and none is given");
        AssertRefused("a.jks", java, "guessed", "its password is wrong or it is damaged");
        AssertRefused("a.jks", java[..^40], Password, "its password is wrong or it is damaged");
        AssertRefused("a.jceks", [0xCE, 0xCE, 0xCE, 0xCE, 0, 0, 0, 2], Password, "keytool -importkeystore");
        AssertRefused("a.pem", Encoding.ASCII.GetBytes(OlderKey), null, "is encrypted, but no password is given");
        AssertRefused("a.pem", Encoding.ASCII.GetBytes(OlderKey), "guessed", "its password is wrong, or it is damaged");
        AssertRefused("a.pem", Encoding.ASCII.GetBytes(certificate.ExportCertificatePem()), null, "has no private key");
        AssertRefused("a.txt", "nothing"u8.ToArray(), null, "its format is unknown");
        AssertRefused("a.p7b", new X509Certificate2Collection(certificate).Export(X509ContentType.Pkcs7)!, null, "openssl pkcs7 -inform der");
    }

    private static X509Certificate2 SelfSigned(string subject, int from, int until)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        return new CertificateRequest(subject, key, HashAlgorithmName.SHA256).CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(from), DateTimeOffset.UtcNow.AddDays(until));
    }

    private static string Pem(X509Certificate2 certificate)
    {
        using var key = certificate.GetECDsaPrivateKey()!;
        return $"{certificate.ExportCertificatePem()}\n{key.ExportPkcs8PrivateKeyPem()}\n";
    }

    private void AssertRefused(string name, byte[] content, string? password, string expected)
    {
        var path = Write(name, content);
        var message = Assert.ThrowsAny<CryptographicException>(() => CertificateFileLoader.LoadWithChain(path, password)).Message;
        Assert.Contains(path, message, StringComparison.Ordinal);
        Assert.Contains(expected, message, StringComparison.Ordinal);
        Assert.DoesNotContain("guessed", message, StringComparison.Ordinal);
    }

    private string Write(string name, byte[] content)
    {
        var path = _files.Below(name);
        File.WriteAllBytes(path, content);
        return path;
    }
}
