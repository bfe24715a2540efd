using System.Net;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Transport;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the configuration of the image with the variables of ZooKeeper's images.</summary>
public sealed class ImageTests : IDisposable
{
    private const string Servers = "ZOO_SERVERS=server.1=a:1:2;3 server.2=0.0.0.0:1:2;4\n server.3=c:1:2;5";
    private readonly TemporaryConfiguration _image = new(Repository.Read("packaging/image/zoo.cfg"));

    public void Dispose() => _image.Dispose();

    [Fact]
    public void Official_variables_configure_an_ensemble_and_our_own_override_them()
    {
        var c = Load(
            Servers,
            "ZOO_MY_ID=2",
            "ZOO_TICK_TIME=1500",
            "ZOO_CFG_EXTRA=maxCnxns=7 maxTrees=8",
            "GRAINKEEPER_MAXTREES=9",
            "JVMFLAGS=-Xmx1g -Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest");

        Assert.Equal(
            (2, 3, 4, 1500, 7, 9, "digest"),
            (c.Self.Value, c.Servers.Count, c.Clients.ClientPort, c.Replica.TickTime, c.Clients.MaxConnections,
                c.MaxTrees, c.Replica.RequiredSchemes.Single()));
    }

    [Fact]
    public void Java_flags_require_SASL()
    {
        using var jaas = new TemporaryConfiguration(
            "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=\"b\"; };");

        var c = Load(
            $"JVMFLAGS=-Djava.security.auth.login.config={jaas.File}",
            "SERVER_JVMFLAGS=\"-Dzookeeper.sessionRequireClientSASLAuth=true\"");

        Assert.Equal(["sasl"], c.Replica.RequiredSchemes);
    }

    [Fact]
    public void Mounted_file_replaces_the_variables()
    {
        using var mounted = new TemporaryConfiguration(TemporaryConfiguration.Servers);

        var c = Load($"ZOO_CONF_DIR={mounted.Directory}", Servers, "ZOO_MY_ID=2");

        Assert.Equal("b", c.SelfEntry.Host);
        Assert.Contains(c.Warnings, w => w.Key == "ZOO_SERVERS");
    }

    [Theory]
    [InlineData("secureClientPort=2281", "NOTHING=", null, "false")]
    [InlineData("clientPort=2182\nsecureClientPort=2281", "NOTHING=", "2182", null)]
    [InlineData("tickTime=2000", "NOTHING=", "2181", null)]
    [InlineData("tickTime=2000", "JVMFLAGS=-Dzookeeper.secureClientPort=2281", null, "false")]
    [InlineData("secureClientPort=2281\nserver.1=a:1:2", "NOTHING=", null, "false")]
    [InlineData("secureClientPort=2281\nserver.1=a:1:2", "GRAINKEEPER_GATEWAY_PORTUNIFICATION=true", null, "true")]
    [InlineData("secureClientPort=2281\nserver.1=a:1:2;3", "NOTHING=", null, null)]
    [InlineData("secureClientPort=2281\nserver.1=a:1:2;127.0.0.1:3", "NOTHING=", null, "false")]
    [InlineData("server.1=a:1:2 # first; old", "NOTHING=", "2181", null)]
    [InlineData(null, "ZOO_SERVERS=server.1=a:1:2 secureClientPort=2281", null, "false")]
    [InlineData(null, "ZOO_SERVERS=server.1=a:1:2;3 server.2=b:1:2", null, null)]
    [InlineData(null, "ZOO_CFG_EXTRA=secureClientPort=2281", "2181", null)]
    [InlineData(null, "GRAINKEEPER_SECURECLIENTPORT=2281", "2181", null)]
    public void Default_ports_apply_only_if_nothing_replaces_them(
        string? file, string variable, string? port, string? plaintextGateway)
    {
        using var mounted = new TemporaryConfiguration(file ?? string.Empty, file is null ? "other" : "zoo.cfg");

        var settings = SettingSet.Collect(Sources($"ZOO_CONF_DIR={mounted.Directory}", variable), []);

        Assert.Equal(
            (port, plaintextGateway), (settings["clientPort"]?.Value, settings["gateway.portUnification"]?.Value));
    }

    [Theory]
    [InlineData("", "x509")]
    [InlineData("clientPort=2181", null)]
    [InlineData("ssl.clientAuth=want", null)]
    [InlineData("sessionRequireClientSASLAuth=true", null)]
    public void Certificates_that_ZooKeeper_requires_are_required_at_every_port(string line, string? scheme)
    {
        using var mounted = new TemporaryConfiguration($"secureClientPort=2281\n{line}");

        var settings = SettingSet.Collect(Sources($"ZOO_CONF_DIR={mounted.Directory}"), []);

        Assert.Equal(scheme, settings["enforce.auth.schemes"]?.Value);
        Assert.Equal(scheme is null ? null : "true", settings["enforce.auth.enabled"]?.Value);
    }

    [Theory]
    [InlineData("server.1=a:1:2;127.0.0.1:3", "false")]
    [InlineData("clientPort=3\nclientPortAddress=localhost", "false")]
    [InlineData("server.1=a:1:2;3", null)]
    [InlineData("server.1=a:1:2;127.0.0.1:3\nadmin.remoteReads=true", "true")]
    [InlineData("server.1=a:1:2;127.0.0.1:3\nadmin.forceHttps=true\nadmin.needClientAuth=true", null)]
    public void Admin_port_shows_nodes_only_where_the_plaintext_port_does(string lines, string? remoteReads)
    {
        using var mounted = new TemporaryConfiguration($"secureClientPort=2281\n{lines}");

        var settings = SettingSet.Collect(Sources($"ZOO_CONF_DIR={mounted.Directory}"), []);

        Assert.Equal(remoteReads, settings["admin.remoteReads"]?.Value);
        Assert.Null(settings["enforce.auth.enabled"]);
    }

    [Theory]
    [InlineData(1, 4242, "ZOO_SERVERS=server.1=a:1:2;4242")]
    [InlineData(3, 5, Servers, "GRAINKEEPER_ID=3")]
    [InlineData(3, 5, Servers, "GRAINKEEPER_ID=3", "ZOO_MY_ID=2")]
    [InlineData(7, 4242, "GRAINKEEPER_SERVER_7=a:1:2;4242", "GRAINKEEPER_ID=7")]
    [InlineData(1, 2181, "ZOO_SERVICE_HOST=10.0.0.9", "ZOO_PORT=tcp://10.0.0.9:2182")]
    [InlineData(1, 2182, "ZOO_SERVICE_HOST=10.0.0.9", "ZOO_PORT=2182")]
    public void Id_and_port_follow_from_the_variables(int id, int port, params string[] variables)
    {
        var c = Load(variables);

        Assert.Equal((id, port), (c.Self.Value, c.Clients.ClientPort));
    }

    [Fact]
    public void Mounted_file_is_validated_like_every_other()
    {
        using var mounted = new TemporaryConfiguration(string.Empty);
        File.WriteAllBytes(mounted.File, [.. "tickTime=100\ntickTime=200\ndataLogDir=/z"u8, 0xFC]);

        var problems = Assert.Throws<ConfigurationException>(() => Load($"ZOO_CONF_DIR={mounted.Directory}")).Problems;

        Assert.Equal("dataLogDir", Assert.Single(problems, p => p.IsError).Key);
        Assert.Contains(problems, p => p.ToString().Contains("set twice", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("myid", "NOTHING=", true)]
    [InlineData("generation", "NOTHING=", true)]
    [InlineData("ca.pem", "NOTHING=", false)]
    [InlineData("myid", "ZOO_DATA_DIR=/var/lib/grainkeeper", false)]
    [InlineData("myid", "GRAINKEEPER_DATADIR=/var/lib/grainkeeper", false)]
    public void Volume_of_the_official_image_replaces_the_default_directory(string file, string variable, bool isUsed)
    {
        using var volume = new TemporaryConfiguration("1", file);

        var c = ServerConfigurationLoader.Load(Sources(variable) with { ImageVolume = volume.Directory });

        Assert.Equal(isUsed, c.DataDirectory == volume.Directory);
    }

    [Fact]
    public void Properties_in_a_mounted_java_env_apply_or_are_reported()
    {
        using var mounted = new TemporaryConfiguration(
            """
            export SERVER_JVMFLAGS="-Dzookeeper.enforce.auth.enabled=true -Xmx1g \
                -Dzookeeper.enforce.auth.schemes='digest' -Djute.maxbuffer=$SIZE"
            # JVMFLAGS=-Dzookeeper.enforce.auth.enabled=false
            """,
            "java.env");

        var c = Load($"ZOO_CONF_DIR={mounted.Directory}");

        Assert.Equal(["digest"], c.Replica.RequiredSchemes);
        Assert.Contains(c.Warnings, w => w.Key == "jute.maxbuffer" && w.Where == mounted.File);
    }

    [Fact]
    public void Existing_data_keeps_its_directory()
    {
        File.WriteAllText(Path.Combine(_image.Directory, "generation"), "1");

        Assert.Equal(_image.Directory, Load("ZOO_DATA_LOG_DIR=/datalog").LogDirectory);
    }

    [Fact]
    public void Server_list_of_another_image_is_refused() => Assert.StartsWith(
        "ZOO_SERVERS: an entry does not have the form key=value",
        Assert.Throws<ConfigurationException>(() => Load("ZOO_SERVERS=a:2888:3888,b:2888:3888")).Message);

    [Theory]
    [InlineData(false, Servers)]
    [InlineData(false, "JVMFLAGS=-Dzookeeper.ssl.keyStore.password=hidden")]
    [InlineData(true, "ZOO_SERVER_PASSWORDS=hidden")]
    [InlineData(true, "ZOOKEEPER_SERVERS=a:1:2;b:1:2")]
    [InlineData(true, "KAFKA_OPTS=-Dzookeeper.sessionRequireClientSASLAuth=true")]
    public void Ignored_variable_is_named_without_its_value(bool isImage, string variable)
    {
        var warnings = Load(variable, $"GRAINKEEPER_IMAGEVARIABLES={isImage}").Warnings;

        var warning = Assert.Single(warnings, w => w.Key == variable.Split('=')[0]);
        Assert.DoesNotContain("hidden", warning.ToString(), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("NOTHING=", true)]
    [InlineData("GRAINKEEPER_CLIENTPORTADDRESS=127.0.0.1", false)]
    [InlineData("GRAINKEEPER_CLIENTPORT=", false)]
    [InlineData("GRAINKEEPER_GATEWAY_FOLLOWCLIENTPORT=", false)]
    public void Gateway_is_open_only_where_the_client_port_is(string variable, bool isOpen)
    {
        using var host = ServerHost.Build(Load(variable), new ServerHostOptions { WithGrains = false });

        var ports = host.Services.GetRequiredService<IOptions<EndpointOptions>>().Value;
        Assert.Equal(
            (IPAddress.Loopback, isOpen ? ListenAddress.All : IPAddress.Loopback),
            (ports.SiloListeningEndpoint!.Address, ports.GatewayListeningEndpoint!.Address));
    }

    private ServerConfiguration Load(params string[] variables) =>
        ServerConfigurationLoader.Load(Sources(variables) with { Settings = [$"dataDir={_image.Directory}"] });

    private ConfigurationSources Sources(params string[] variables) => new()
    {
        File = _image.File,
        Environment = variables.Select(v => v.Split('=', 2)).ToDictionary(v => v[0], v => v[1]),
    };
}
