using System.Security.Cryptography.Pkcs;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json;
using GrainKeeper.Platform.Certificates;

namespace GrainKeeper.Console.Tests;

/// <summary>Tests the certificates that <c>gk</c> creates with the classes that servers and clients use to load and validate them.</summary>
public sealed class CertsCommandTests : IDisposable
{
    private const string Password = "GK_TLS_PASSWORD";
    private const string TrustPassword = "GK_TLS_TRUST_PASSWORD";
    private readonly TemporaryDirectory _directory = new();

    private string Folder => _directory.Below("certs");

    public void Dispose()
    {
        Environment.SetEnvironmentVariable(Password, null);
        _directory.Dispose();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Certificates_chain_to_the_authority_and_keys_are_readable_only_by_their_owner()
    {
        var output = await DoneAsync("init") + await DoneAsync("server", "a.example", "--host", "10.0.0.1", "--host", "*.gk") + await DoneAsync("client", "alice");
        Assert.DoesNotContain("PRIVATE", output, StringComparison.Ordinal);

        var authorities = CertificateFileLoader.LoadAuthorities(FileOf("ca.pem"), null);
        var server = CertificateFileLoader.LoadWithChain(FileOf("a.example.pem"), null).Certificate;
        var client = CertificateFileLoader.LoadWithChain(FileOf("alice.pem"), null).Certificate;
        Assert.All([server, client], c => Assert.Null(CertificateValidator.Validate(c, null, authorities)));
        Assert.All(["a.example", "10.0.0.1", "keeper-0.gk", "localhost", "127.0.0.1"], h => Assert.True(server.MatchesHostname(h), h));
        Assert.All(["b.example", "keeper-0.other", "10.0.0.2"], h => Assert.False(server.MatchesHostname(h), h));
        Assert.Equal("CN=alice", client.Subject);
        Assert.All(
            ["ca.key", "a.example.pem", "alice.pem"], f => Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, new FileInfo(FileOf(f)).UnixFileMode));
        Assert.DoesNotContain("PRIVATE", await File.ReadAllTextAsync(FileOf("ca.pem")), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Existing_keys_are_not_overwritten_and_renewal_keeps_the_host_names()
    {
        await DoneAsync("init");
        await DoneAsync("server", "a.example", "--host", "b.example", "--days", "10");
        var first = await File.ReadAllTextAsync(FileOf("a.example.pem"));
        Assert.Equal(2, (await RunAsync("server", "a.example")).Code);
        Assert.Equal(2, (await RunAsync("init")).Code);
        Assert.Equal(first, await File.ReadAllTextAsync(FileOf("a.example.pem")));

        var (code, _, error) = await RunAsync("list");
        Assert.Equal(1, code);
        Assert.Contains("a.example.pem expires soon", error, StringComparison.Ordinal);
        using var renewed = JsonDocument.Parse(await DoneAsync("renew", "-o", "json"));
        Assert.Equal(["a.example", "b.example"], renewed.RootElement[0].GetProperty("hosts").EnumerateArray().Select(h => h.GetString()));
        Assert.Equal(365, renewed.RootElement[0].GetProperty("days").GetInt32());
        Assert.NotEqual(first, await File.ReadAllTextAsync(FileOf("a.example.pem")));
        Assert.Equal(0, (await RunAsync("list")).Code);
        Assert.Equal(["a.example.pem", "ca.key", "ca.pem"], Directory.EnumerateFiles(Folder).Select(Path.GetFileName).Order(StringComparer.Ordinal));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Java_key_store_contains_the_key_and_the_trusted_authority()
    {
        await DoneAsync("init");
        Environment.SetEnvironmentVariable(Password, "short");
        Assert.Equal(2, (await RunAsync("client", "alice", "--java")).Code);
        Assert.False(File.Exists(FileOf("alice.pem")));

        Environment.SetEnvironmentVariable(Password, "long enough");
        await DoneAsync("client", "alice", "--java");
        var store = Pkcs12Info.Decode(await File.ReadAllBytesAsync(FileOf("alice.p12")), out _);
        Assert.True(store.VerifyMac("long enough"));
        var trusted = store.AuthenticatedSafe.SelectMany(s => s.GetBags()).OfType<Pkcs12CertBag>()
            .Single(b => b.Attributes.Cast<System.Security.Cryptography.CryptographicAttributeObject>().Any(a => a.Oid.Value == "2.16.840.1.113894.746875.1.1"));
        Assert.Equal(X509CertificateLoader.LoadCertificateFromFile(FileOf("ca.pem")), trusted.GetCertificate());
        var own = CertificateFileLoader.LoadWithChain(FileOf("alice.p12"), "long enough").Certificate;

        // A file without a password must also load with one, because the variable is still set when gk itself reads the file.
        Assert.Equal(CertificateFileLoader.LoadWithChain(FileOf("alice.pem"), "long enough").Certificate, own);
    }

    [Fact]
    public async Task Missing_password_of_a_key_store_does_not_prevent_other_renewals()
    {
        await DoneAsync("init");
        await DoneAsync("client", "billing", "--days", "10");
        await DoneAsync("server", "c.example", "--days", "10");
        await File.WriteAllTextAsync(FileOf("billing.p12"), "a key store");

        var (code, _, error) = await RunAsync("renew");
        Assert.Equal(2, code);
        Assert.Contains("not renewed: billing. ", error, StringComparison.Ordinal);
        Assert.Matches(@"^gk: \S+billing.pem expires soon.*\n$", (await RunAsync("list")).Error);
    }

    [Fact]
    public async Task Revocations_include_replaced_certificates_and_add_up_in_one_list()
    {
        await DoneAsync("init", "--clients", "shop", "billing", "copied");
        var (first, billing, copied) = (SerialOf("shop"), SerialOf("billing"), SerialOf("copied"));

        // Versions before 0.8.0 wrote no records.
        Directory.Delete(FileOf(".issued"), recursive: true);
        await DoneAsync("renew", "shop");
        var second = SerialOf("shop");
        await DoneAsync("client", "shop", "--force", "--days", "10");
        byte[][] all = [first, second, SerialOf("shop"), copied, billing];

        Assert.Equal("xx---", await RevokeAsync("shop", "--replaced"));
        Assert.Equal("xx-x-", await RevokeAsync("--file", FileOf("copied.pem")));
        Assert.Equal("xxxx-", await RevokeAsync("shop"));

        // A removed team gets no new certificate, and causes no warning.
        await DoneAsync("renew");
        Assert.Equal(all[2], SerialOf("shop"));
        Assert.Contains("revoked", await DoneAsync("list"), StringComparison.Ordinal);

        async Task<string> RevokeAsync(params string[] words)
        {
            Assert.Equal(0, (await RunAsync(["revoke", .. words])).Code);
            var list = CertificateRevocationListBuilder.LoadPem(await File.ReadAllTextAsync(FileOf("ca.pem")), out _);
            return string.Concat(all.Select(serial => list.RemoveEntry(serial) ? 'x' : '-'));
        }
    }

    [Theory]
    [InlineData("--servers", true)]
    [InlineData("--clients", false)]
    public async Task Revocation_works_with_an_emptied_file_and_names_its_risks(string kind, bool canStop)
    {
        await DoneAsync("init", kind, "a");
        var serial = SerialOf("a");
        await File.WriteAllTextAsync(FileOf("a.pem"), string.Empty);

        var (code, _, error) = await RunAsync("revoke", "a");

        Assert.Equal((0, canStop), (code, error.Contains("the ensemble stops", StringComparison.Ordinal)));
        Assert.Contains("revoke a copy with --file", error, StringComparison.Ordinal);
        var list = CertificateRevocationListBuilder.LoadPem(await File.ReadAllTextAsync(FileOf("ca.pem")), out _);
        Assert.True(list.RemoveEntry(serial));
    }

    [Fact]
    public async Task Revocation_keeps_another_authority_and_refuses_its_certificates()
    {
        var other = _directory.Below("other");
        await Gk.RunAsync(["certs", "init", "--dir", other, "--clients", "shop"]);
        await Gk.RunAsync(["certs", "revoke", "shop", "--dir", other]);
        await DoneAsync("init", "--clients", "shop");
        await File.AppendAllTextAsync(FileOf("ca.pem"), await File.ReadAllTextAsync(Path.Combine(other, "ca.pem")));
        var both = await File.ReadAllTextAsync(FileOf("ca.pem"));

        Assert.Equal(2, (await RunAsync("revoke", "--file", Path.Combine(other, "shop.pem"))).Code);
        Assert.Equal(2, (await RunAsync("revoke", "--file", FileOf("ca.pem"))).Code);
        Assert.Equal(0, (await RunAsync("revoke", "shop")).Code);
        Assert.StartsWith(
            both + "-----BEGIN X509 CRL", await File.ReadAllTextAsync(FileOf("ca.pem")), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("server", "a:2181")]
    [InlineData("server", "../a")]
    [InlineData("server", "ca")]
    [InlineData("server", "a", "--host", "http://b")]
    [InlineData("client", "a", "--days", "0")]
    [InlineData("client", "a,O=b")]
    [InlineData("renew", "a")]
    [InlineData("revoke")]
    [InlineData("revoke", "a")]
    [InlineData("revoke", "ca")]
    [InlineData("init", "--servers", "a", "b:2181")]
    [InlineData("init", "--servers", "a", "--clients", "a")]
    public async Task Invalid_certs_arguments_create_no_files(params string[] words)
    {
        Assert.Equal(2, (await RunAsync(words)).Code);
        await DoneAsync("init");
        Assert.Equal(2, (await RunAsync(words)).Code);
        Assert.Equal(["ca.key", "ca.pem"], Directory.EnumerateFiles(Folder).Select(Path.GetFileName).Order(StringComparer.Ordinal));
    }

    private byte[] SerialOf(string name) =>
        X509Certificate2.CreateFromPem(File.ReadAllText(FileOf(name + ".pem"))).SerialNumberBytes.ToArray();

    private string FileOf(string name) => Path.Combine(Folder, name);

    [Fact]
    public void Password_variables_open_certificate_and_trust_file()
    {
        try
        {
            Environment.SetEnvironmentVariable(Password, "one for both");
            Assert.Equal(("one for both", "one for both"), Read());
            Environment.SetEnvironmentVariable(TrustPassword, "another");
            Assert.Equal(("one for both", "another"), Read());
        }
        finally
        {
            Environment.SetEnvironmentVariable(TrustPassword, null);
        }

        static (string?, string?) Read() => new Commands.TlsOptions().Read(_ => "file", _ => false) is { } tls ? (tls.CertificatePassword, tls.TrustPassword) : default;
    }

    private async Task<string> DoneAsync(params string[] words)
    {
        var (code, output, error) = await RunAsync(words);
        Assert.Equal((0, string.Empty), (code, error));
        return output;
    }

    private Task<(int Code, string Output, string Error)> RunAsync(params string[] words) => Gk.RunAsync(["certs", .. words, "--dir", Folder]);
}
