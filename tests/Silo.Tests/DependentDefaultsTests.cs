using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the defaults and refusals that preserve the protections of a ZooKeeper configuration.</summary>
public sealed class DependentDefaultsTests : IDisposable
{
    private const string Gateway = "gateway.portUnification";
    private const string Secret = "secret=0123456789abcdef";

    private readonly TemporaryConfiguration _file = TemporaryConfiguration.With(string.Empty);

    public void Dispose() => _file.Dispose();

    [Theory]
    [InlineData("", true, "x509", true)]
    [InlineData("clientPort=0", true, "x509", true)]
    [InlineData("gateway.portUnification=false", true, "x509", true)]
    [InlineData("gateway.portUnification=true", false, "", true)]
    [InlineData("ssl.clientAuth=want", true, "", true)]
    [InlineData("enforce.auth.enabled=false", true, "", false)]
    [InlineData("sessionRequireClientSASLAuth=false", true, "", false)]
    [InlineData("enforce.auth.enabled=true enforce.auth.schemes=digest", true, "digest", true)]
    [InlineData("sessionRequireClientSASLAuth=true", true, "sasl", true)]
    [InlineData("clientPort=2181", false, "", true)]
    [InlineData("server.1=a:11:12;2181", false, "", true)]
    [InlineData("server.2=b:11:12;2181", false, "", true)]
    [InlineData("clientPort=2181 clientPortAddress=127.0.0.1", true, "", false)]
    [InlineData("clientPort=2181 clientPortAddress=0:0:0:0:0:0:0:1", true, "", false)]
    [InlineData("clientPort=2181 clientPortAddress=LOCALHOST", true, "", false)]
    [InlineData("server.1=a:11:12;localhost:2181", true, "", false)]
    [InlineData("server.1=a:11:12;[::1]:2181 admin.remoteReads=true", true, "", true)]
    [InlineData("server.1=127.0.0.1:11:12;127.0.0.1:2181", false, "", true)]
    [InlineData("clientPort=2181 clientPortAddress=127.0.0.1 gateway.portUnification=true", false, "", true)]
    [Trait("Tier", "Full")]
    public void Other_ports_admit_no_more_clients_than_the_port_with_TLS(
        string settings, bool requiresTls, string schemes, bool readsRemotely)
    {
        var (store, trust, password) = TestCertificates.Make(_file.Directory);
        var c = Load($"secureClientPort=2281 ssl.keyStore.location={store} ssl.keyStore.passwordPath={password} "
            + $"ssl.trustStore.location={trust} {settings}");

        Assert.Equal(
            (requiresTls, schemes, readsRemotely),
            (c.Clients.GatewayRequiresTls, string.Join(',', c.Replica.RequiredSchemes), c.Admin.RemoteReads));
    }

    [Theory]
    [InlineData("", true)]
    [InlineData("enforce.auth.enabled=true enforce.auth.schemes=x509", false)]
    [InlineData("sessionRequireClientSASLAuth=true", false)]
    [InlineData("enforce.auth.enabled=true enforce.auth.schemes=x509 gateway.orleansClients=true", true)]
    [InlineData("gateway.orleansClients=false", false)]
    public void Required_authentication_closes_the_gateway_to_Orleans_clients(string settings, bool accepts) =>
        Assert.Equal(accepts, Load(settings).AcceptsOrleansClients);

    [Theory]
    [InlineData("zookeeper.db.autocreate=false", true)]
    [InlineData("db.autocreate=true", false)]
    [InlineData("db.autocreate=false explicitFounding=false", false)]
    public void Server_that_must_not_create_its_data_founds_no_ensemble(string settings, bool isExplicit) =>
        Assert.Equal(isExplicit, Load(settings).Replica.Zab.ExplicitFounding);

    [Theory]
    [InlineData("quorum.auth.serverRequireSasl=true", "quorum.auth.serverRequireSasl", "set secretFile", Secret)]
    [InlineData("ssl.ocsp=true ssl.quorum.crl=true", "ssl.ocsp", "set ssl.crl=true", "ssl.crl=true")]
    [InlineData("ssl.quorum.ocsp=true ssl.crl=true", "ssl.quorum.ocsp", "set ssl.quorum.crl", "ssl.quorum.crl=true")]
    [InlineData("enforce.auth.enabled=true", "enforce.auth.enabled", "x509 or sasl", "enforce.auth.schemes=x509")]
    [InlineData("clientPort=2181 clientPortAddress=::1", Gateway, "set secureClientPort", Gateway + "=true")]
    [InlineData("server.1=a:11:12;localhost:2181", Gateway, "only on loopback", "server.1=[::1]:1:2;[::1]:3")]
    [InlineData("server.1=0.0.0.0:11:12;127.0.0.1:2181", Gateway, "only on loopback", "server.1=0.0.0.0:11:12")]
    [InlineData("clientPort=2181 clientPortAddress=127.0.0.1", Gateway, "machines", "clientPortAddress=10.1.2.3")]
    [InlineData("server.1=[::1]:1:2;[::1]:3 quorumListenOnAllIPs=true", Gateway, "machines", "quorumListenOnAllIPs=no")]
    [InlineData("db.autocreate=never", "db.autocreate", "write one of these words", "db.autocreate=no")]
    [InlineData("datadir.autocreate=false dataDir=DIR/missing", "dataDir", "mount its volume", "dataDir=DIR")]
    [InlineData("datadir.autocreate=false dataDir=DIR dataLogDir=DIR/logs", "dataLogDir", "mount", "dataLogDir=DIR")]
    public void Protection_without_its_replacement_prevents_the_start(
        string settings, string key, string remedy, string repair)
    {
        var error = Assert.Single(_file.Errors(Split(settings)));

        Assert.Equal(key, error.Key);
        Assert.Contains(remedy, error.ToString(), StringComparison.Ordinal);
        Assert.DoesNotContain(Load($"{settings} {repair}").Warnings, warning => warning.IsError);
    }

    [Fact]
    public void Server_without_lines_is_refused_only_if_its_gateway_listens_on_all_addresses()
    {
        using var single = new TemporaryConfiguration("dataDir=/data\nclientPort=2181\nclientPortAddress=::1\n");

        Assert.Equal(Gateway, Assert.Single(single.Errors(["quorumListenOnAllIPs=true"])).Key);
        Assert.DoesNotContain(single.Load().Warnings, warning => warning.IsError);
    }

    private ServerConfiguration Load(string settings) => _file.Load(Split(settings));

    private string[] Split(string settings) => settings
        .Replace("DIR", _file.Directory, StringComparison.Ordinal).Split(' ', StringSplitOptions.RemoveEmptyEntries);
}
