using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.KeyStores;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Silo.Commands;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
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

    private bool ChecksLists { get; set; } = true;

    private string[] Settings =>
    [
        "clientPort=2181", "sslQuorum=true", $"ssl.quorum.crl={ChecksLists}", "ssl.quorum.trustStore.location=" + Trust,
        "ssl.quorum.keyStore.location=" + _authority.PathOf("valid.crt"),
    ];

    public void Dispose() => _file.Dispose();

    [Theory]
    [InlineData(OpenSslAuthority.Ecdsa, "")]
    [InlineData("rsa:2048", "")]
    [InlineData("ed25519", "")]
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
        var other = Authority("other");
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
        var (namesake, other) = (Authority("ca"), Authority("b"));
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
            (Bytes("# The list:\n<!DOCTYPE html>"), line + NoData),
            (Bytes("# The list:\n{\"errors\":[]}"), line + NoData),
            (Bytes("HTTP/1.1 503 Service Unavailable\r\n"), line + NoData),
            (Bytes(Convert.ToBase64String(_authority.List())), line + NoData),
            ([.. Encoding.UTF8.Preamble, .. other.Pem[..28], .. other.Pem[93..]], line + "begins a damaged CERT"),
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

        var wide = Encoding.Unicode.GetBytes(Encoding.ASCII.GetString(_authority.Pem));
        Write([.. Encoding.Unicode.Preamble], wide, Bytes("<html></html>"));
        Assert.StartsWith(line + NoData, Assert.Single(Warnings()));
    }

    [Theory]
    [InlineData("ssl.quorum", "sslQuorum=true")]
    [InlineData("ssl", "secureClientPort=2281")]
    public void Check_refuses_exactly_the_damaged_files_that_prevent_the_start_and_names_them(string keys, string port)
    {
        Create();
        var (pem, list, own) = (_authority.Pem, _authority.List(), _authority.PathOf("valid.crt"));
        var (certificate, der) = (_authority.Run("x509 -in ca.crt " + Der), _authority.List(Der));
        byte[][] files =
        [
            .. Damage(der).SelectMany(d => new byte[][] { [.. pem, .. Block("X509 CRL", d)], [.. pem, .. d] }),
            .. Damage(certificate).Select(d => (byte[])[.. pem, .. Block("CERTIFICATE", d), .. list]),
            .. Damage(list).Select(d => (byte[])[.. pem, .. d]),
        ];
        var sources = new ConfigurationSources
        {
            File = _file.File,
            Settings =
                [port, $"{keys}.crl=true", $"{keys}.trustStore.location={Trust}", $"{keys}.keyStore.location={own}"],
        };
        foreach (var file in files)
        {
            Write(file);
            var report = ServerConfigurationLoader.Examine(sources);
            var atStart = Record.Exception(() => new PeerCertificates(new(own, null, Trust, null, new(true, null))));
            Assert.Equal(atStart is null, CheckCommand.Run(report, TextWriter.Null, TextWriter.Null) == 0);
            Assert.All(report.Problems.Where(p => p.IsError || p.Key == "TLS"), p => Assert.Contains(Trust, p.What));
            if (atStart is not null)
            {
                Assert.Contains(Trust, StartupDiagnostics.Explain(ServerConfiguration.Defaults, atStart).Message);
            }
        }

        static byte[] Block(string label, byte[] content) => Bytes(PemEncoding.WriteString(label, content) + "\n");

        static IEnumerable<byte[]> Damage(byte[] all) => Enumerable.Range(0, all.Length).Where(i => i % 7 == 0)
            .SelectMany(i => new byte[][] { all[..i], [.. all[..i], (byte)(all[i] ^ 0x55), .. all[(i + 1)..]] });
    }

    [Theory]
    [InlineData("ssl.quorum", "sslQuorum=true\nserver.1=a:11:12")]
    [InlineData("ssl", "secureClientPort=2281\nserver.1=a:11:12:witness\nserver.2=b:11:12\nserver.3=c:11:12")]
    public void Damaged_list_only_warns_if_the_server_works_without_its_trust_store(string keys, string lines)
    {
        Create();
        Write(_authority.Pem, _authority.List()[..99]);
        using var file = new TemporaryConfiguration($"dataDir=/data\nid=1\n{lines}\n{keys}.crl=true\n"
            + $"{keys}.trustStore.location={Trust}\n{keys}.keyStore.location={_authority.PathOf("valid.crt")}\n");

        var report = ServerConfigurationLoader.Examine(new ConfigurationSources { File = file.File });
        Assert.NotNull(report.Configuration);
        Assert.StartsWith($"a revocation list in {Trust} cannot", report.Problems.Single(p => p.Key == "TLS").What);
    }

    [Fact]
    public void Download_may_be_in_DER_PEM_or_PKCS7_format()
    {
        Create();
        const string Bundle = "crl2pkcs7 -in list -certfile ca.crt " + Der;
        byte[][] downloads = [_authority.List(Der), _authority.List("-text"), _authority.Run(Bundle)];
        using var signer = X509CertificateLoader.LoadCertificate(_authority.Pem);
        Assert.All(downloads.Select(RevocationList.Read), list => Assert.Equal(
            (true, true, false), (list.IsSignedBy(signer), list.Contains(_revoked), list.Contains(_valid))));
    }

    [Fact]
    public void List_needs_no_key()
    {
        Create();
        ChecksLists = false;
        Write(_authority.Pem, _authority.List(Der));
        Assert.Empty(Warnings());
    }

    [Theory]
    [InlineData("")]
    [InlineData("-name unnumbered")]
    public void Running_server_keeps_a_lost_or_newer_list_until_its_successor_arrives(string options)
    {
        Create();
        var (pem, older) = (_authority.Pem, _authority.List(options: options));
        using var leaked = _authority.Issue("leaked", isRevoked: true);
        var newer = _authority.List(Der, options);
        Write(pem, newer);
        using var server = new RunningServer(_file.Load(Settings));
        (byte[] Part, string Loss)[] slips =
        [
            ([], "has lost"),
            (Bytes("Service Unavailable"), "has lost"),
            (older, "has an older or expired version of"),
            (newer[..^9], "has lost"),
            (Authority("ca").List(), "has an older or expired version of"),
        ];
        foreach (var (part, loss) in slips)
        {
            Write(pem, part);
            Assert.StartsWith($"{Trust} {loss} the revocation list of CN=ca from", server.Problems()[0]);
            Assert.Null(server.Trust.Validate(_valid, null));
            Assert.Equal("CN=leaked is revoked", server.Trust.Validate(leaked, null));
        }

        Write(pem, newer);
        Assert.Empty(server.Problems());

        // An authority drops certificates from its list when they expire, or when a hold ends.
        File.WriteAllText(_authority.PathOf("index"), string.Empty);
        Write(pem, _authority.List(options: $"{options} -crl_lastupdate {DateTime.UtcNow.AddHours(1):yyMMddHHmmss}Z"));
        Assert.Empty(server.Problems());
        Assert.Null(server.Trust.Validate(leaked, null));
    }

    [Fact]
    public void Lost_list_that_has_expired_refuses_only_its_own_certificates()
    {
        Create();
        Write(_authority.Pem, _authority.List(options: "-crl_lastupdate 200101000000Z -crl_nextupdate 210101000000Z"));
        using var server = new RunningServer(_file.Load(Settings));

        Write(_authority.Pem);
        Assert.Contains("from 2020-01-01 00:00 UTC, which has expired", Assert.Single(server.Problems()));
        Assert.Null(server.Trust.Validate(_valid, null));
        Assert.Equal("CN=revoked is revoked", server.Trust.Validate(_revoked, null));
    }

    [Fact]
    public void List_of_an_intermediate_authority_is_kept_while_its_root_is_trusted()
    {
        Create();
        var middle = new OpenSslAuthority(_file.Directory, "middle", above: _authority);
        using var leaked = middle.Issue("leaked", isRevoked: true);
        using var sent = new X509Chain();
        sent.ChainPolicy.ExtraStore.Add(X509CertificateLoader.LoadCertificate(middle.Pem));
        Write(_authority.Pem, _authority.List(), middle.Pem, middle.List());
        using var server = new RunningServer(_file.Load(Settings));

        Write(_authority.Pem, _authority.List());
        Assert.StartsWith($"{Trust} has lost the revocation list of CN=middle", Assert.Single(server.Problems()));
        Assert.Equal("CN=leaked is revoked", server.Trust.Validate(leaked, sent));

        foreach (var other in new[] { "ca", "b" })
        {
            Write(Authority(other).Pem);
            Assert.Empty(server.Problems());
        }

        Write(_authority.Pem);
        Assert.Equal(2, server.Problems().Count(p => p.StartsWith($"{Trust} has lost", StringComparison.Ordinal)));
        Assert.Equal("CN=leaked is revoked", server.Trust.Validate(leaked, sent));
    }

    [Fact]
    public void New_key_of_an_authority_revokes_the_certificates_of_its_old_one()
    {
        Create();
        var (renewed, other) = (Authority("ca"), Authority("other"));
        const string Revoke = "ca -config config -cert ca.crt -keyfile ca.key -md default -revoke ";
        renewed.Run(Revoke + _authority.PathOf("revoked.crt"));
        using var client = _authority.Issue("client");
        other.Run(Revoke + _authority.PathOf("client.crt"));

        // This entry is older than the certificate, so it belongs to another one with the same number.
        File.AppendAllText(
            renewed.PathOf("index"), $"R\t400101000000Z\t200101000000Z\t{client.SerialNumber}\tunknown\t/CN=gone\n");

        AssertApplies(_authority.Pem, renewed.Pem, renewed.List(), other.Pem, other.List());
        Assert.Null(Load().Trust.Validate(client, null));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Delta_of_a_downloaded_list_applies_or_is_reported(bool isPublished)
    {
        Create();
        var (root, files) = ($"http://127.0.0.1:{LoopbackPorts.Take()}", new Dictionary<string, byte[]>());
        var options = $" -addext crlDistributionPoints=URI:{root}/base";
        File.AppendAllText(_authority.PathOf("config"), $"\n[base]\nfreshestCRL = URI:{root}/delta\n");
        files["/base"] = _authority.List(Der, "-crlexts base");
        using var valid = _authority.Issue("client", options: options);
        using var late = _authority.Issue("late", isRevoked: true, options);
        files[isPublished ? "/delta" : "/other"] = _authority.List(Der, "-crlexts delta");
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().UseUrls(root);
        await using var site = builder.Build();
        site.Run(async http => await http.Response.Body.WriteAsync(files.GetValueOrDefault(http.Request.Path.Value!)));
        await site.StartAsync();
        Write(_authority.Pem);
        using var server = new RunningServer(_file.Load(Settings));

        Assert.Equal(
            (null, isPublished ? "CN=late is revoked" : null),
            (server.Trust.Validate(valid, null), server.Trust.Validate(late, null)));
        Assert.Equal(
            isPublished ? [] : [true],
            server.Problems().Select(p => p.Contains("may admit revoked") && p.Contains($"delta list {root}/delta")));
    }

    [Fact]
    public void Only_a_present_or_lost_list_of_its_own_authority_admits_a_certificate_whose_download_fails()
    {
        Create();
        var address = $"http://127.0.0.1:{LoopbackPorts.Take()}/list";
        using var client = _authority.Issue("client", options: $" -addext crlDistributionPoints=URI:{address}");
        Write(_authority.Pem, Authority("ca").List());
        Assert.NotNull(Load().Trust.Validate(client, null));

        Write(_authority.Pem, _authority.List());
        using var server = new RunningServer(_file.Load(Settings));
        Write(_authority.Pem);
        Assert.Null(server.Trust.Validate(client, null));
    }

    [Fact]
    public void Refusal_for_the_lack_of_a_list_is_reported_until_the_list_arrives()
    {
        Create();
        var address = $"http://127.0.0.1:{LoopbackPorts.Take()}/list";
        using var client = _authority.Issue("client", options: $" -addext crlDistributionPoints=URI:{address}");
        Write(_authority.Pem);
        using var server = new RunningServer(_file.Load(Settings));
        Assert.Empty(server.Problems());

        Assert.NotNull(server.Trust.Validate(client, null));
        const string Refuses = "the server refuses certificates of CN=ca, because their revocation list is unavailable";
        Assert.StartsWith($"{Refuses}: {address}: ", Assert.Single(server.Problems()));

        Write(_authority.Pem, _authority.List(options: "-crlexts elsewhere"));
        Assert.NotNull(server.Trust.Validate(_valid, null));
        Assert.Equal([true, true], server.Problems().Select(p => p.StartsWith(Refuses, StringComparison.Ordinal)));

        Write(_authority.Pem, _authority.List());
        Assert.Empty(server.Problems());
    }

    [Fact]
    public async Task Open_connection_ends_only_if_no_trusted_authority_remains_above_it()
    {
        Create();
        ChecksLists = false;
        var (removed, middle) = (Authority("ca"), new OpenSslAuthority(_file.Directory, "middle", above: _authority));
        using var sent = new X509Chain();
        sent.ChainPolicy.ExtraStore.Add(X509CertificateLoader.LoadCertificate(middle.Pem));
        using var shortLived = new CertificateAuthority("CN=short") { Remaining = TimeSpan.FromDays(-0.5) };
        using var expired = shortLived.Issue("CN=expired");
        Write(removed.Pem, middle.Pem);
        var before = Load().Trust;
        Write(_authority.Pem, Bytes(shortLived.Pem));
        var after = Load().Trust;
        var (ended, checks) = (new bool[3], new int[3]);
        var watches = Enumerable.Range(0, 3).Select(i => new RevocationWatch(
            () =>
            {
                checks[i]++;
                return after;
            },
            () => ended[i] = true,
            i,
            NullLogger.Instance)).ToList();

        Assert.Null(before.Validate(removed.Issue("old"), null, watches[0]));
        Assert.Null(before.Validate(middle.Issue("moved"), sent, watches[1]));
        watches[2].Begin(expired, null, before.AuthoritiesId, []);
        await Eventually.Is(() => ended[0] && checks[1] > 1 && checks[2] > 1, "each connection has been checked");
        watches.ForEach(watch => watch.Dispose());
        Assert.Equal([true, false, false], ended);
    }

    [Fact]
    public void Comparison_names_the_servers_that_differ_in_effect()
    {
        Create();
        byte[] pem = _authority.Pem, older = _authority.List(), namesake = Authority("ca").Pem;
        _authority.Issue("leaked", isRevoked: true).Dispose();
        byte[] newer = [.. pem, .. _authority.List()], same = [.. _authority.List(Der), .. pem, .. older];

        Assert.Empty(Compare(newer, same, [.. File.ReadAllBytes(_authority.PathOf("valid.crt")), .. newer]));
        Assert.Equal(["different-lists server 3"], Compare(newer, same, [.. pem, .. older]));
        Assert.Equal(["different-lists server 1, 3"], Compare(pem, newer, pem));
        Assert.Equal(["different-authorities server 2"], Compare(pem, [.. pem, .. namesake], pem));
        Assert.Equal(["different-authorities server 1"], Compare(pem, [.. pem, .. namesake], [.. namesake, .. pem]));

        string[] Compare(params byte[][] files)
        {
            var stores = files.Select((file, i) =>
            {
                Write(file);
                return (new ServerId(i + 1), Load().Trust.Summarize("key"));
            });
            return [.. TrustComparison.Compare(stores).Select(finding => $"{finding.Item} {finding.Where}")];
        }
    }

    private static byte[] Bytes(string text) => Encoding.UTF8.GetBytes(text);

    private OpenSslAuthority Authority(string name) => new(_file.Directory, name);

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
        using var monitor = new RunningServer(_file.Load(Settings));
        var problems = monitor.Problems();
        Assert.Equal(
            string.Concat(problems.Select(p => $"warning: TLS: {p}; see docs/use/security.md\n")), errors.ToString());
        return problems;
    }

    /// <summary>The trust store and the monitor of a running server.</summary>
    private sealed class RunningServer : IDisposable
    {
        private readonly CertificateMonitor _monitor;
        private readonly CertificateReloader<PeerCertificates> _files;

        public RunningServer(ServerConfiguration configuration)
        {
            var loaded = new ServerCertificates(NullLogger<ServerCertificates>.Instance);
            _files = loaded.Open(TlsFiles.Of(configuration.PeerTls!));
            _monitor = new CertificateMonitor(configuration, loaded, NullLogger<CertificateMonitor>.Instance);
        }

        public TrustStore Trust => _files.Refresh().Trust;

        public string[] Problems()
        {
            _files.Refresh();
            _monitor.Check(DateTime.UtcNow);
            return [.. _monitor.Problems.Select(problem => problem.ToString())];
        }

        public void Dispose() => _monitor.Dispose();
    }
}
