using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the settings of secrets, TLS between servers, and external membership stores.</summary>
[System.Runtime.Versioning.UnsupportedOSPlatform("windows")]
public sealed class SecurityTests
{
    [Fact]
    public void Missing_secret_is_derived_from_cluster_id_with_warning()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("clusterId=orders\n");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal(EnsembleSecret.Derive("orders"), configuration.Secret.ToArray());
        Assert.Contains(configuration.Warnings, w => w.Key == "secretFile" && w.What.Contains("can be guessed", StringComparison.Ordinal));
    }

    [Fact]
    public void Secret_file_is_read_without_its_line_break()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        var path = Path.Combine(temporaryConfiguration.Directory, "secret");
        EnsembleSecret.Create(path);
        Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(path));
        var configuration = temporaryConfiguration.Load(["secretFile=" + path, "clientPort=2181"]);
        Assert.Equal(File.ReadAllText(path).TrimEnd('\n'), System.Text.Encoding.ASCII.GetString(configuration.Secret.Span));
        Assert.Empty(configuration.Warnings);
    }

    [Fact]
    public void Secret_file_readable_by_others_is_a_warning_and_short_secret_an_error()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        var path = Path.Combine(temporaryConfiguration.Directory, "secret");
        File.WriteAllText(path, "0123456789abcdef\n");
        File.SetUnixFileMode(path, UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.OtherRead);
        Assert.Equal($"run: chmod 600 {path}", Assert.Single(temporaryConfiguration.Load(["secretFile=" + path, "clientPort=2181"]).Warnings).Remedy);
        File.WriteAllText(path, "0123456789abcde\n");
        Assert.Equal("the file has 15 bytes; at least 16 are needed", Assert.Single(temporaryConfiguration.Errors(["secretFile=" + path])).What);
    }

    [Fact]
    public void Secret_and_secretFile_are_mutually_exclusive()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("secret=0123456789abcdef\nsecretFile=/x\n");
        Assert.Equal("secret and secretFile are both set", Assert.Single(temporaryConfiguration.Errors()).What);
    }

    [Fact]
    public void Admin_port_uses_server_certificates_for_TLS()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("secret=0123456789abcdef\nclientPort=2181\n");
        var (store, trust, password) = TestCertificates.Make(temporaryConfiguration.Directory);
        string[] settings =
        [
            "admin.forceHttps=true", "admin.needClientAuth=true", "ssl.quorum.keyStore.location=" + store, "ssl.quorum.keyStore.passwordPath=" + password, "ssl.quorum.trustStore.location=" + trust,
        ];
        var configuration = temporaryConfiguration.Load(settings);
        Assert.Empty(configuration.Warnings);
        Assert.Equal(new AdminTlsOptions(store, "opensesame", trust, null, IsForced: true), configuration.Admin.Tls);
        Assert.False(temporaryConfiguration.Load([.. settings, "admin.portUnification=true", "admin.forceHttps=false"]).Admin.Tls!.IsForced);
    }

    [Theory]
    [InlineData("admin.forceHttps=true", "is required by admin.forceHttps=true")]
    [InlineData("admin.portUnification=yes\nssl.quorum.keyStore.location=/nowhere.pem", "the file does not exist")]
    public void Admin_port_stays_closed_with_warning_when_its_certificates_are_missing(string lines, string reason)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"secret=0123456789abcdef\nclientPort=2181\n{lines}\n");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal($"no port is opened for administration over HTTP: {reason}", Assert.Single(configuration.Warnings).What);
        Assert.Null(configuration.Clients.AdminPort);
    }

    [Theory]
    [InlineData("admin.idleTimeout=-1")]
    [InlineData("admin.idleTimeout=soon")]
    [InlineData("admin.commandURL=/a b")]
    [InlineData("requestThrottleLimit=many")]
    [InlineData("throttledOpWaitTime=-1")]
    public void Invalid_values_of_formerly_ignored_keys_are_replaced_by_defaults(string line)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"secret=0123456789abcdef\nclientPort=2181\n{line}\n");
        Assert.StartsWith("the default is used: ", Assert.Single(temporaryConfiguration.Load().Warnings).What, StringComparison.Ordinal);
        Assert.Equal((30_000, "/commands"), (temporaryConfiguration.Load().Admin.IdleTimeout, temporaryConfiguration.Load().Admin.CommandPath));
    }

    [Fact]
    public void TLS_between_servers_requires_readable_certificate_files()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        var (store, trust, password) = TestCertificates.Make(temporaryConfiguration.Directory);
        string[] settings =
        [
            "sslQuorum=true", "ssl.quorum.keyStore.location=" + store, "ssl.quorum.keyStore.passwordPath=" + password, "ssl.quorum.trustStore.location=" + trust,
            "ssl.quorum.hostnameVerification=false",
        ];
        Assert.Equal(new PeerTlsOptions(store, "opensesame", trust, null, false), temporaryConfiguration.Load(settings).PeerTls);
        Assert.Equal("opensesame", temporaryConfiguration.Load([.. settings.Where(s => !s.Contains("passwordPath", StringComparison.Ordinal)), "ssl.quorum.keyStore.password=opensesame"]).PeerTls!.CertificatePassword);
        Assert.Equal("unused", temporaryConfiguration.Load([.. settings, "ssl.quorum.trustStore.password=unused"]).PeerTls!.TrustPassword);
        File.WriteAllText(Path.Combine(temporaryConfiguration.Directory, "trust-password"), "unused\n");
        Assert.Equal("unused", temporaryConfiguration.Load([.. settings, "ssl.quorum.trustStore.passwordPath=" + Path.Combine(temporaryConfiguration.Directory, "trust-password")]).PeerTls!.TrustPassword);
        Assert.Null(temporaryConfiguration.Load([.. settings, "sslQuorum=false"]).PeerTls);
        Assert.Contains(temporaryConfiguration.Errors([.. settings, "ssl.quorum.keyStore.location=/no/such.p12"]), e => e.What == "the file does not exist");
        Assert.StartsWith("the file cannot be loaded: ", Assert.Single(temporaryConfiguration.Errors([.. settings, "ssl.quorum.keyStore.location=" + password]), e => e.Key == "ssl.quorum.keyStore.location").What, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("postgres", "Host=db;Database=d;Username=u;Password=hidden;GSS Encryption Mode=Prefer", ClusteringKind.Postgres)]
    [InlineData("Redis", "redis:6379,password=hidden", ClusteringKind.Redis)]
    [Trait("Tier", "Full")]
    public void External_membership_store_settings_are_read_without_exposing_secrets(string kind, string connection, ClusteringKind expected)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"clustering={kind}\nclustering.connectionString={connection}\n");
        var clustering = temporaryConfiguration.Load().Clustering;
        Assert.Equal((expected, connection), (clustering.Kind, clustering.ConnectionString));
        Assert.DoesNotContain("hidden", clustering.ToString() + temporaryConfiguration.Load(), StringComparison.Ordinal);
    }

    [Fact]
    public void Conflict_between_peerType_and_server_line_causes_a_warning()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("peerType=participant\n");
        Assert.DoesNotContain(temporaryConfiguration.Load().Warnings, w => w.Key == "peerType");
        Assert.Contains(temporaryConfiguration.Load(["peerType=observer"]).Warnings, w => w.Key == "peerType");
    }
}
