using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Contracts.Certificates;
using GrainKeeper.Silo.Commands;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Membership;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests that each part of a trust store is used or reported, with files that openssl makes.</summary>
[Trait("Tier", "Full")]
public sealed class TrustStoreTests : IDisposable
{
    private const string Der = "-outform DER";
    private const string Pss = "-sigopt rsa_padding_mode:pss";
    private const string NoData = "begins data that is no certificate or revocation list";

    private readonly TemporaryConfiguration _file = TemporaryConfiguration.With("secret=0123456789abcdef\n");
    private OpenSslAuthority _authority = null!;
    private X509Certificate2 _valid = null!;
    private X509Certificate2 _revoked = null!;

    private string Trust => Path.Combine(_file.Directory, "trust.pem");

    private string[] Settings =>
    [
        "clientPort=2181", "sslQuorum=true", "ssl.quorum.crl=true", "ssl.quorum.trustStore.location=" + Trust,
        "ssl.quorum.keyStore.location=" + _authority.PathOf("valid.crt"),
    ];

    public void Dispose() => _file.Dispose();

    [Theory]
    [InlineData(OpenSslAuthority.Ecdsa, "")]
    [InlineData("rsa:2048", "")]
    [InlineData("rsa:2048", Pss)]
    [InlineData("rsa:2048", Pss + " -sigopt rsa_pss_saltlen:digest")]
    [InlineData("rsa:2048", Pss + " -md sha384 -sigopt rsa_mgf1_md:sha256")]
    [InlineData("rsa-pss -pkeyopt rsa_keygen_bits:2048", "")]
    public void List_applies_in_each_format_and_only_with_a_valid_signature(string key, string signature)
    {
        Create(key);
        var list = _authority.List(Der, signature);
        AssertApplies(_authority.Pem, list);
        AssertApplies(_authority.Pem, _authority.List(options: signature));

        list[^1] ^= 1;
        Write(_authority.Pem, list);
        Assert.Contains("is not signed by an authority in that file", Assert.Single(Warnings()));
    }

    [Fact]
    public void Layout_of_the_file_changes_nothing()
    {
        Create();
        var other = new OpenSslAuthority(_file.Directory, "other");
        var (pem, list, der) = (_authority.Pem, _authority.List(), _authority.List(Der));
        var text = Encoding.ASCII.GetString([.. pem, .. list]);
        byte[] mark = [.. Encoding.UTF8.Preamble], wide = [.. Encoding.Unicode.Preamble];

        AssertApplies(pem[..^1], list[..^1]);
        AssertApplies(list[..^1], other.Pem[..^1], pem);
        AssertApplies(pem[..^1], der);
        AssertApplies(other.Pem, other.List(Der), pem, der, Bytes("\n"));
        AssertApplies(other.Run("x509 -in ca.crt " + Der), _authority.Run("x509 -in ca.crt " + Der), der);
        AssertApplies(_authority.Run("x509 -in ca.crt " + Der), list);
        AssertApplies(mark, other.Pem, mark, pem, mark, list);
        AssertApplies(Bytes(text.ReplaceLineEndings("\r\n")));
        AssertApplies(Bytes(text.ReplaceLineEndings("\r")));
        AssertApplies(wide, Encoding.Unicode.GetBytes(text));
        AssertApplies(wide, Encoding.Unicode.GetBytes(Encoding.ASCII.GetString(pem)), list);
        AssertApplies(_authority.Run("x509 -in ca.crt -text"), Bytes("# Büro 10\n"), _authority.List("-text"));
        AssertApplies(pem, Bytes("The list:\n"), der, Bytes("The end"));
        AssertApplies(pem, list, _authority.List(options: "-crlexts delta"));
    }

    [Fact]
    public void Certificate_and_key_may_be_joined_without_a_line_break()
    {
        Create();
        Write(File.ReadAllBytes(_authority.PathOf("valid.crt"))[..^1],
            File.ReadAllBytes(_authority.PathOf("valid.key"))[..^1],
            _authority.Pem);

        var own = CertificateFileLoader.LoadWithChain(Trust, null);
        Assert.Equal(("CN=valid", "CN=ca"), (own.Certificate.Subject, own.Intermediates.Single().Subject));
    }

    [Fact]
    public void Unusable_part_is_reported_and_does_not_prevent_the_start()
    {
        Create();
        var (namesake, other) = (new OpenSslAuthority(_file.Directory, "ca"), new OpenSslAuthority(_file.Directory, "b"));
        var line = $"line {_authority.Pem.Count(b => b == '\n') + 1} of {Trust} ";
        (byte[] Part, string Warning)[] slips =
        [
            (namesake.List(), $"the revocation list of CN=ca in {Trust} is not signed by an authority"),
            (other.List(Der), $"the revocation list of CN=b in {Trust} is not signed by an authority"),
            (_authority.List(options: "-crlexts delta"), $"the revocation list of CN=ca in {Trust} is a delta"),
            (_authority.List(Der)[..^9], line + NoData),
            (_authority.List()[25..], line + NoData),
            (Encoding.Unicode.GetBytes(Encoding.ASCII.GetString(_authority.List())), line + NoData),
            (Bytes("<html><h1>502 Bad Gateway</h1></html>"), line + NoData),
            (Bytes("{\"errors\":[]}"), line + NoData),
            (_authority.Run("crl2pkcs7 -in list -certfile ca.crt " + Der), line + NoData),
            (_authority.Run("crl2pkcs7 -in list"), line + "begins a block of type PKCS7"),
            (other.Run("x509 -in ca.crt -trustout"), line + "begins a block of type TRUSTED CERTIFICATE"),
            (other.Pem[..99], line + "begins a damaged CERTIFICATE"),
            ([(byte)'#', .. other.Pem], line + "begins a certificate that is not used"),
        ];
        foreach (var (part, warning) in slips)
        {
            Write(_authority.Pem, part);
            Assert.StartsWith(warning, Assert.Single(Warnings()));
            Assert.Single(Load().Authorities);
        }
    }

    private static byte[] Bytes(string text) => Encoding.UTF8.GetBytes(text);

    private void Create(string key = OpenSslAuthority.Ecdsa)
    {
        _authority = new OpenSslAuthority(_file.Directory, "ca", key);
        (_valid, _revoked) = (_authority.Issue("valid"), _authority.Issue("revoked", isRevoked: true));
    }

    private void Write(params byte[][] parts) => File.WriteAllBytes(Trust, [.. parts.SelectMany(part => part)]);

    private PeerCertificates Load() => PeerCertificates.Load(_file.Load(Settings).PeerTls!);

    private void AssertApplies(params byte[][] parts)
    {
        Write(parts);
        var trust = Load().Trust;
        Assert.Empty(Warnings());
        Assert.Equal((null, "CN=revoked is revoked"), (trust.Validate(_valid, null), trust.Validate(_revoked, null)));
    }

    /// <summary>Returns the problems of a starting server, and asserts that the check prints the same.</summary>
    private string[] Warnings()
    {
        using var errors = new StringWriter();
        var sources = new ConfigurationSources { File = _file.File, Settings = Settings };
        Assert.Equal(0, CheckCommand.Run(ServerConfigurationLoader.Examine(sources), TextWriter.Null, errors));
        using var monitor = new CertificateMonitor(_file.Load(Settings), NullLogger<CertificateMonitor>.Instance);
        monitor.Check(DateTime.UtcNow);
        Assert.Equal(
            string.Concat(monitor.Problems.Select(p => $"warning: TLS: {p}; see docs/use/security.md\n")),
            errors.ToString());
        return [.. monitor.Problems.Select(problem => problem.ToString())];
    }
}
