using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the keys of the stores for one direction of TLS.</summary>
[Trait("Tier", "Full")]
public sealed class RoleStoreKeyTests : IDisposable
{
    private readonly TemporaryConfiguration _file =
        TemporaryConfiguration.With("secret=0123456789abcdef\nsecureClientPort=2281\nsslQuorum=true\n");

    private readonly (string Store, string Trust, string Password) _common;
    private readonly (string Store, string Trust, string Password) _role;

    public RoleStoreKeyTests()
    {
        _common = TestCertificates.Make(_file.Directory);
        _role = TestCertificates.Make(Directory.CreateDirectory(Path.Combine(_file.Directory, "role")).FullName);
    }

    private string[] Common =>
    [
        .. from prefix in (string[])["ssl", "ssl.quorum"]
           from line in (string[])["keyStore.location=" + _common.Store, "keyStore.password=opensesame",
               "trustStore.location=" + _common.Trust]
           select $"{prefix}.{line}",
    ];

    public void Dispose() => _file.Dispose();

    [Theory]
    [InlineData("ssl", "password")]
    [InlineData("ssl", "passwordPath")]
    [InlineData("ssl.quorum", "password")]
    [InlineData("ssl.quorum", "passwordPath")]
    public void Each_store_replaces_the_common_one_in_one_direction_and_is_monitored(string prefix, string passwordKey)
    {
        var password = $"{passwordKey}={(passwordKey == "password" ? "opensesame" : _role.Password)}";

        var c = _file.Load(
        [
            .. Common, $"{prefix}.client.keyStore.location={_role.Store}", $"{prefix}.client.keyStore.{password}",
            $"{prefix}.server.trustStore.location={_role.Store}", $"{prefix}.server.trustStore.{password}",
        ]);

        var common = new TlsFiles(_common.Store, "opensesame", _common.Trust, null, default);
        TlsFiles[] separate =
        [
            common with { Trust = _role.Store, TrustPassword = "opensesame" },
            common with { Certificate = _role.Store },
        ];
        TlsFiles[] ofClients = [TlsFiles.Of(c.Clients.Tls!), TlsFiles.ToDial(c.Clients.Tls!)];
        TlsFiles[] ofPeers = [TlsFiles.Of(c.PeerTls!), TlsFiles.ToDial(c.PeerTls!)];
        Assert.Equal(separate, prefix == "ssl" ? ofClients : ofPeers);
        Assert.Equal([common, common], prefix == "ssl" ? ofPeers : ofClients);
        Assert.Equal(ofClients.Union(ofPeers), CertificateExpiry.FilesOf(c));
        Assert.DoesNotContain(c.Warnings, warning => warning.Key.StartsWith("ssl", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("ssl.server.trustStore.location=/missing", "ssl.server.trustStore", "the file does not exist")]
    [InlineData("ssl.quorum.client.keyStore.location=/missing", "ssl.quorum.client.keyStore", "does not exist")]
    [InlineData("ssl.client.keyStore.password=x", "ssl.client.keyStore", "required by ssl.client.keyStore.password")]
    public void Unusable_store_prevents_the_start(string setting, string store, string problem)
    {
        var error = Assert.Single(_file.Errors([.. Common, setting]));

        Assert.Equal(store + ".location", error.Key);
        Assert.Contains(problem, error.What, StringComparison.Ordinal);
    }

    [Fact]
    public void Admin_port_keeps_the_common_trust_store_as_in_ZooKeeper()
    {
        var c = _file.Load(
        [
            .. Common, "admin.forceHttps=true", "admin.needClientAuth=true",
            "ssl.quorum.server.trustStore.location=" + _role.Trust,
        ]);

        Assert.Equal(_common.Trust, TlsFiles.Of(c.Admin.Tls!).Trust);
    }
}
