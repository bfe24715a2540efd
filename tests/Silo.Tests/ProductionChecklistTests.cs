using System.Runtime.Versioning;
using GrainKeeper.Core.Standby;
using GrainKeeper.Silo.Commands;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Changes a configuration that is ready for production, and expects exactly the new risks.</summary>
public sealed class ProductionChecklistTests : IDisposable
{
    private const string Super = "DigestAuthenticationProvider.superDigest=super:";
    private const string Digest = Super + "AAAAAAAAAAAAAAAAAAAAAAAAAAA=";
    private const string Enforce = "enforce.auth.enabled=true enforce.auth.schemes=";

    private readonly TemporaryConfiguration _file = TemporaryConfiguration.With(string.Empty);
    private readonly CertificateAuthority _authority = new("CN=GrainKeeper authority 2027-01-01");

    public ProductionChecklistTests()
    {
        File.WriteAllText(Own, _authority.IssuePem("CN=a"));
        File.WriteAllText(Own + ".trust", _authority.Pem);
        File.AppendAllLines(
            _file.File,
            [
                "explicitFounding=true", "enforceQuota=true", "secret=0123456789abcdef", "sslQuorum=true",
                "secureClientPort=2281", "gateway.portUnification=false", "gateway.orleansClients=false",
                "X509AuthenticationProvider.superUser=CN=admin",
                $"ssl.keyStore.location={Own}", $"ssl.trustStore.location={Own}.trust",
                $"ssl.quorum.keyStore.location={Own}", $"ssl.quorum.trustStore.location={Own}.trust",
            ]);
    }

    private string Own => Path.Combine(_file.Directory, "own.pem");

    public void Dispose()
    {
        _file.Dispose();
        _authority.Dispose();
    }

    [Theory]
    [InlineData("", "")]
    [InlineData("explicitFounding=false", "founding")]
    [InlineData("explicitFounding=false standby.lease=5000", "founding standby")]
    [InlineData("server.3=c:11:12:observer", "voters")]
    [InlineData("server.3=B:13:14", "voters")]
    [InlineData("weight.1=2", "voters")]
    [InlineData("server.3=c:11:12:witness", "")]
    [InlineData("dataDir=/tmp/zookeeper", "storage")]
    [InlineData("dataLogDir=/var/tmp/a/b/", "storage")]
    [InlineData("dataDir=/dev/shm/zookeeper", "storage")]
    [InlineData("dataDir=/tmpdata/tmp", "")]
    [InlineData("secret=", "secret")]
    [InlineData("sslQuorum=false", "server-tls")]
    [InlineData("sslQuorum=false siloPort.requireSecret=false", "server-tls secret-check")]
    [InlineData("siloPort.requireSecret=false", "secret-check")]
    [InlineData("clientPort=2181", "client-tls admitted-clients")]
    [InlineData("server.1=a:11:12;2181", "client-tls admitted-clients")]
    [InlineData("clientPort=2181 clientPortAddress=127.0.0.1", "")]
    [InlineData("gateway.portUnification=true", "gateway-tls admitted-clients")]
    [InlineData("ssl.clientAuth=want", "admitted-clients")]
    [InlineData($"ssl.clientAuth=want {Enforce}x509", "")]
    [InlineData($"ssl.clientAuth=want {Enforce}x509,digest", "admitted-clients")]
    [InlineData("ssl.clientAuth=none", "admitted-clients administrator")]
    [InlineData("X509AuthenticationProvider.superUser=", "administrator")]
    [InlineData($"X509AuthenticationProvider.superUser= {Digest}", "")]
    [InlineData("gateway.orleansClients=true", "orleans-clients")]
    [InlineData("admin.serverAddress=0.0.0.0", "")]
    [InlineData("admin.serverAddress=0.0.0.0 enforce.auth.enabled=false", "")]
    [InlineData("admin.serverAddress=0.0.0.0 enforce.auth.enabled=false admin.remoteReads=true", "admin-reads")]
    [InlineData($"admin.serverAddress=0.0.0.0 admin.remoteReads=false {Digest}", "admin-tls")]
    [InlineData($"admin.serverAddress=0.0.0.0 admin.forceHttps=true admin.needClientAuth=true {Digest}", "")]
    [InlineData(Super + "DyNYQEQvajljsxlhf5uS4PJ9R28=", "admin-password")]
    [InlineData("ssl.clr=true", "unknown-keys")]
    [InlineData("existsRequireRead=true", "unknown-keys")]
    [InlineData("leaderServes=no", "")]
    [InlineData("skipACL=yes", "acl-check")]
    [InlineData("ssl.quorum.hostnameVerification=false", "host-check")]
    [InlineData("digest.enabled=false", "replica-check")]
    [InlineData("verify.bytesPerSecond=0", "file-check")]
    [InlineData("enforceQuota=false", "quota-check")]
    public void Check_names_each_risk_and_fails_only_if_it_is_strict(string settings, string items)
    {
        Assert.Equal((0, items), Check(settings, isStrict: false));
        Assert.Equal((items.Length > 0 ? 1 : 0, items), Check(settings, isStrict: true));
    }

    [Theory]
    [InlineData(1, false, "")]
    [InlineData(1, true, "shared-authority")]
    [InlineData(21, false, "public-authorities")]
    public void Foreign_authorities_must_be_few_and_not_issue_for_both_clients_and_servers(
        int count, bool isShared, string items)
    {
        var file = Own + ".foreign";
        for (var i = 0; i < count; i++)
        {
            using var authority = new CertificateAuthority($"CN=company {i}");
            File.AppendAllText(file, authority.Pem);
        }

        var settings = $"ssl.trustStore.location={file} {(isShared ? "ssl.quorum.trustStore.location=" + file : null)}";
        Assert.Equal((0, items), Check(settings, isStrict: false));
    }

    [Fact]
    public void Strict_check_counts_the_stored_server_list_and_expired_certificates()
    {
        File.WriteAllText(Own, _authority.IssuePem("CN=a", isExpired: true));
        File.WriteAllText(Path.Combine(_file.Directory, "ensemble.dynamic"), "server.1=a:11:12\nversion=5\n");
        Assert.Equal(
            (1, "voters storage certificates"), Check($"dataDir=/tmp/a dataLogDir={_file.Directory}", isStrict: true));
    }

    [Theory]
    [InlineData("zoo.cfg", true, "secret-files")]
    [InlineData("own.pem", true, "secret-files")]
    [InlineData("token", true, "secret-files")]
    [InlineData("own.pem.trust", true, "")]
    [InlineData("own.pem", false, "")]
    [UnsupportedOSPlatform("windows")]
    public void Secret_that_all_users_can_read_is_a_finding(string name, bool isReachable, string items)
    {
        // TMPDIR may be closed to other users.
        var folder = Directory.CreateDirectory($"/tmp/gk-{Guid.NewGuid()}");
        var (link, moved) = (Path.Combine(_file.Directory, name), Path.Combine(folder.FullName, name));
        try
        {
            File.WriteAllText(Path.Combine(_file.Directory, "token"), "0123456789abcdef");
            File.Move(link, moved);
            File.CreateSymbolicLink(link, moved);
            File.SetUnixFileMode(moved, UnixFileMode.UserRead | UnixFileMode.OtherRead);
            folder.UnixFileMode = File.GetUnixFileMode(_file.Directory) | (isReachable ? UnixFileMode.OtherExecute : 0);
            Assert.Equal((0, items), Check($"admin.tokenFile={_file.Directory}/token", isStrict: false));
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    [Fact]
    public void Revocation_list_needs_no_key()
    {
        File.AppendAllText(Own + ".trust", _authority.Revoke(DateTimeOffset.UtcNow));
        Assert.Equal((0, string.Empty), Check(string.Empty, isStrict: true));
    }

    [Theory]
    [InlineData("explicitFounding=true", true, "")]
    [InlineData("explicitFounding=true", false, "standby-tls")]
    [InlineData("explicitFounding=false", true, "founding standby")]
    [InlineData("explicitFounding=false standby.required=true", true, "founding")]
    [InlineData("standby.lease=5000", true, "standby-lease")]
    public void Pair_needs_TLS_its_lease_and_protection_from_empty_regions(string settings, bool usesTls, string items)
    {
        var (configuration, side) = (_file.Load(settings.Split(' ')), new StandbyEnsemble("eu", []));
        var pair = new StandbyRecord
        {
            Pair = 1, Generation = 1, IsSecond = false, Base = default, Key = default,
            First = side with { UsesTls = true }, Second = side with { UsesTls = usesTls },
        };
        var checklist = new ProductionChecklist(configuration);
        Assert.Equal(items, string.Join(' ', checklist.OfSettings(configuration.Servers, pair).Select(f => f.Item)));
        Assert.Equal(items.Split(' ').Contains("standby"), checklist.OfPair(pair) is not null);
    }

    [Theory]
    [InlineData("clientPort=0", false, "standby-tls")]
    [InlineData("clientPort=0", true, null)]
    [InlineData("clientPort=2181", false, null)]
    [InlineData("gateway.portUnification=true", false, null)]
    public void Server_reports_that_a_pair_without_TLS_cannot_reach_it(string setting, bool usesTls, string? item)
    {
        var side = new StandbyEnsemble("eu", []) { UsesTls = usesTls };
        var pair = new StandbyRecord
        {
            Pair = 1, Generation = 1, IsSecond = false, Base = default, Key = default, First = side, Second = side,
        };

        Assert.Equal(item, new ProductionChecklist(_file.Load([setting])).OfPair(pair)?.Item);
    }

    [Fact]
    public void Documented_tables_match_the_checklist()
    {
        var (page, columns) = ("docs/use/production.md", new[] { "item", "risk", "remedy" });
        new GeneratedTable(page, "Nodes", columns, ProductionChecklist.RowsOfNodes).AssertIsUpToDate("Silo.Tests");
        new GeneratedTable(page, "Settings", columns, ProductionChecklist.RowsOfSettings)
            .AssertIsUpToDate("Silo.Tests");
    }

    private (int Code, string Items) Check(string settings, bool isStrict)
    {
        using var output = new StringWriter();
        var sources = new ConfigurationSources
        {
            File = _file.File, Settings = settings.Split(' ', StringSplitOptions.RemoveEmptyEntries),
        };
        var code = CheckCommand.Run(ServerConfigurationLoader.Examine(sources), output, TextWriter.Null, isStrict);
        var warnings = output.ToString().Split('\n').Select(line => line.Split(": ")).Where(l => l[0] == "warning");
        return (code, string.Join(' ', warnings.Select(parts => parts[1])));
    }
}
