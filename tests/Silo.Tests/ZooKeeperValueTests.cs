using System.Globalization;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>
/// Tests values with which ZooKeeper selects a default, "off" or "at least", and the variables that Kubernetes adds to the environment. A
/// server accepts all of them.
/// </summary>
public sealed class ZooKeeperValueTests
{
    [Theory]
    [InlineData("minSessionTimeout=-1", null)]
    [InlineData("maxSessionTimeout=-1", null)]
    [InlineData("minSessionTimeout=0", null)]
    [InlineData("initLimit=0", null)]
    [InlineData("syncLimit=0", null)]
    [InlineData("maxClientCnxns=-1", null)]
    [InlineData("maxClientCnxns=2147483647", null)]
    [InlineData("maxCnxns=-1", null)]
    [InlineData("snapCount=0", "2 is used: snapshots cannot be disabled")]
    [InlineData("snapCount=2147483647", "1000000000 is used: snapshots cannot be disabled")]
    [InlineData("commitLogCount=0", null)]
    [InlineData("globalOutstandingLimit=0", "10000 is used: the number of requests in progress is always limited")]
    [InlineData("autopurge.snapRetainCount=0", "raised to 3, the minimum")]
    [InlineData("autopurge.snapRetainCount=-1", "raised to 3, the minimum")]
    [InlineData("autopurge.purgeInterval=-1", "ignored: old snapshots and logs are deleted after each snapshot")]
    [InlineData("autopurge.purgeInterval=12h", "ignored: old snapshots and logs are deleted after each snapshot")]
    [InlineData("jute.maxbuffer=52428800", "33488896 is used: larger requests are refused, answers may be larger")]
    [InlineData("jute.maxbuffer=0x6400000", "33488896 is used: larger requests are refused, answers may be larger")]
    [InlineData("admin.serverPort=0", null)]
    [InlineData("secureClientPort=0", null)]
    [InlineData("initLimit=30000", "3600000 ms is used: initLimit × tickTime is 90000000 ms")]
    [InlineData("syncLimit=2147483647", "3600000 ms is used: syncLimit × tickTime is 6442450941000 ms")]
    [InlineData("initLimit=-1", "0 is used: the default applies")]
    [InlineData("tickTime=9", "10 is used: it is the nearest permitted number")]
    [InlineData("nio.sessionlessCnxnTimeout=99", "100 is used: it is the nearest permitted number")]
    [InlineData("znode.container.maxPerMinute=2147483647", "1000000 is used: it is the nearest permitted number")]
    [InlineData("autopurge.snapRetainCount=5000", "1000 is used: it is the maximum")]
    [InlineData("commitLogCount=5000000", "1000000 is used: it is the maximum")]
    [InlineData("fastleader.maxNotificationInterval=9", "the largest interval, 9 ms, is below the smallest, 200 ms")]
    public void Out_of_range_ZooKeeper_values_are_accepted_with_at_most_one_warning(string line, string? warning)
    {
        using var without = TemporaryConfiguration.With("clientPort=2181\nsecret=0123456789abcdef\n");
        Assert.Empty(without.Load().Warnings);
        var found = without.Load([line]).Warnings.Select(w => w.What);
        Assert.Equal(warning is null ? [] : [warning], found);
    }

    [Fact]
    public void Out_of_range_ZooKeeper_values_are_mapped_to_valid_settings()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("maxClientCnxns=-1\nmaxCnxns=2147483647\nsnapCount=-5\ncommitLogCount=-1\nglobalOutstandingLimit=2147483647\nminSessionTimeout=0\nmaxSessionTimeout=-1\njute.maxbuffer=104857600\n");
        var configuration = temporaryConfiguration.Load();
        var replica = configuration.Replica;
        Assert.Equal((0, 0), (configuration.Clients.MaxConnectionsPerAddress, configuration.Clients.MaxConnections));
        Assert.Equal((2, 500, 1_000_000, 1, null, 33_488_896), (replica.SnapshotEvery, replica.Zab.RecentTxns, replica.MaxOutstandingRequests, replica.MinSessionTimeout, replica.MaxSessionTimeout, replica.MaxFrame));
    }

    [Fact]
    public void Every_positive_int_is_accepted_for_the_times_and_sizes_of_ZooKeeper()
    {
        string[] keys =
        [
            "tickTime", "initLimit", "syncLimit", "maxSessionTimeout", "snapCount", "commitLogCount", "maxCnxns",
            "maxClientCnxns", "jute.maxbuffer", "globalOutstandingLimit", "requestThrottleLimit", "throttledOpWaitTime",
            "autopurge.snapRetainCount", "nio.sessionlessCnxnTimeout", "admin.idleTimeout",
            "fastleader.minNotificationInterval", "fastleader.maxNotificationInterval",
            "znode.container.checkIntervalMs", "znode.container.maxPerMinute",
        ];
        using var file = TemporaryConfiguration.With("initLimit=10\nsyncLimit=5\n");
        foreach (var number in new[] { 1, 30_000, int.MaxValue })
        {
            Assert.All(keys, key =>
            {
                var configuration = file.Load([$"{key}={number}"]);
                configuration.Replica.Zab.Validate();
                configuration.Election.Validate();
                configuration.StorageOf("root").Validate();
            });
        }
    }

    [Theory]
    [InlineData("tickTime=1\nsyncLimit=5000\ninitLimit=8000", 5_000, 8_000, 250)]
    [InlineData("tickTime=100\ninitLimit=1", 2_000, 100, 50)]
    public void Limits_count_ticks_of_the_configured_length(string lines, int sync, int init, int heartbeat)
    {
        using var file = TemporaryConfiguration.With(lines + "\n");
        var zab = file.Load().Replica.Zab;
        Assert.Equal((sync, init, heartbeat), (zab.SyncTimeout, zab.InitTimeout, zab.HeartbeatInterval));
    }

    [Fact]
    public void Default_tick_time_is_three_seconds()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("syncLimit=5\n");
        Assert.Equal((3_000, 15_000), (temporaryConfiguration.Load().Replica.TickTime, temporaryConfiguration.Load().Replica.Zab.SyncTimeout));
    }

    [Fact]
    public void Limits_valid_for_two_second_ticks_remain_valid_with_default_tick()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("maxSessionTimeout=5000\ninitLimit=1500\n");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal((5_000, 5_000, 3_600_000), (configuration.Replica.MinSessionTimeout, configuration.Replica.MaxSessionTimeout, configuration.Replica.Zab.InitTimeout));
    }

    [Theory]
    [InlineData("clientPort=8080", "8080 is this server's clientPort")]
    [InlineData("listen.siloPort=8080", "8080 is this server's silo port")]
    [InlineData("listen.gatewayPort=8080", "8080 is this server's gateway port")]
    [InlineData("server.4=a:13:14;8080", "8080 is in the line server.4")]
    [InlineData("clientPort=7000\nadmin.serverPort=7000", "7000 is this server's clientPort")]
    [InlineData("server.4=b:13:14;8080", null)]
    [InlineData("clientPort=8080\nadmin.enableServer=false", null)]
    public void Admin_port_is_disabled_when_another_port_conflicts(string lines, string? warning)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With(lines + "\n");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal(
            warning is null ? [] : [$"no port is opened for administration over HTTP: {warning}"],
            configuration.Warnings.Where(w => w.Key == "admin.serverPort").Select(w => w.What));
        Assert.Equal(warning is null && !lines.Contains("false", StringComparison.Ordinal) ? 8080 : null, configuration.Clients.AdminPort);
    }

    [Theory]
    [InlineData("metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider", 7000, null)]
    [InlineData("metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\nmetricsProvider.httpPort=7070", 7070, null)]
    [InlineData("metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\nmetricsProvider.httpPort=none", 7000, "the default is used: must be an integer from 0 to 65535 (a TCP port)")]
    [InlineData("metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\nmetricsProvider.httpPort=2181", null, "no port is opened for metrics: 2181 is this server's clientPort")]
    [InlineData("metricsProvider.httpPort=7070", null, "has no effect without the class of ZooKeeper's Prometheus provider")]
    [InlineData("metricsProvider.className=org.apache.zookeeper.metrics.impl.DefaultMetricsProvider", null, null)]
    public void Separate_metrics_port_opens_only_with_ZooKeepers_Prometheus_provider(string lines, int? port, string? warning)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"secret=0123456789abcdef\nclientPort=2181\n{lines}\n");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal((port, "0.0.0.0"), (configuration.Admin.MetricsPort, configuration.Admin.MetricsHost));
        Assert.Equal(warning is null ? [] : [warning], configuration.Warnings.Select(w => w.What));
    }

    [Fact]
    public void Administrator_token_is_read_from_file_and_not_printed()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("admin.tokenFile=token\n");
        var file = Path.Combine(temporaryConfiguration.Directory, "token");
        EnsembleSecret.Create(file);
        var settings = temporaryConfiguration.Load(["admin.tokenFile=" + file]).Admin;
        Assert.Equal(File.ReadAllText(file).Trim(), System.Text.Encoding.ASCII.GetString(settings.Token.Span));
        Assert.Equal("administration with a token", settings.ToString());
        Assert.Equal("admin.tokenFile", Assert.Single(temporaryConfiguration.Errors(["admin.tokenFile=/nowhere/token"])).Key);
    }

    [Theory]
    [InlineData("GRAINKEEPER")]
    [InlineData("GRAINKEEPER_CLIENT")]
    [InlineData("GRAINKEEPER_SERVER")]
    [InlineData("GRAINKEEPER_GROUP")]
    [InlineData("GRAINKEEPER_WEIGHT")]
    [InlineData("GRAINKEEPER_ID")]
    [InlineData("GRAINKEEPER_SECRET")]
    [InlineData("GRAINKEEPER_SERVER_1")]
    [InlineData("GRAINKEEPER_TRANSACTIONS_POSTGRES_ORDERS")]
    public void Kubernetes_service_environment_variables_are_ignored(string service)
    {
        const string Address = "tcp://10.0.0.9:2181";
        var environment = new Dictionary<string, string>
        {
            [service + "_SERVICE_HOST"] = "10.0.0.9", [service + "_SERVICE_PORT"] = "2181", [service + "_SERVICE_PORT_CLIENT"] = "2181", [service + "_PORT"] = Address,
            [service + "_PORT_2181_TCP"] = Address, [service + "_PORT_2181_TCP_PROTO"] = "tcp", [service + "_PORT_2181_TCP_PORT"] = "2181", [service + "_PORT_2181_TCP_ADDR"] = "10.0.0.9",
            ["GRAINKEEPER_MAXTREES"] = "7",
        };
        using var temporaryConfiguration = TemporaryConfiguration.With("clientPort=2181\nsecret=0123456789abcdef\n");
        var configuration = temporaryConfiguration.Load(environment: environment);
        Assert.Equal(7, configuration.MaxTrees);
        Assert.Empty(configuration.Warnings);
    }

    [Theory]
    [InlineData("4lw.commands.whitelist=,", "contains no word, so only srvr is enabled")]
    [InlineData("4lw.commands.whitelist=stat, stats, RUOK", "contains unknown words: stats")]
    [InlineData("transactions.postgres.orders=Host=db\ntransactions.postgres.orders.allow= , ", "contains no identity, so only the administrator may use the database")]
    [InlineData("syncTimeout=3000\nsyncLimit=5", "has no effect together with syncTimeout")]
    [InlineData("ssl.quorum.keyStore.location=/etc/server.pem", "has no effect without sslQuorum=true")]
    [InlineData("admin.serverAddress=10.0.0.1")]
    [InlineData("clientPort=\nclientPortAddress=10.0.0.1", "has no effect without clientPort", "no port for ZooKeeper clients is configured: only gk and .NET clients can connect, to the gateway port")]
    public void Ineffective_settings_cause_one_warning_each(string lines, params string[] warnings)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"secret=0123456789abcdef\nclientPort=2181\n{lines}\n");
        Assert.Equal(warnings, temporaryConfiguration.Load().Warnings.Select(w => w.What).Where(w => !w.StartsWith("the key is set twice", StringComparison.Ordinal)));
    }

    [Fact]
    public void Witness_without_a_client_port_causes_no_warning()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("dataDir=/data\nid=3\nsecret=0123456789abcdef\nserver.1=a:11:12;13\nserver.2=b:11:12;13\nserver.3=c:11:12:witness\n");
        Assert.Empty(temporaryConfiguration.Load().Warnings);
    }

    [Fact]
    public void Weight_without_server_lines_causes_a_warning()
    {
        using var temporaryConfiguration = new TemporaryConfiguration("dataDir=/data\nclientPort=2181\nweight.1=2\n");
        Assert.Equal(["has no effect without server lines"], temporaryConfiguration.Load().Warnings.Where(w => w.Key == "weight.1").Select(w => w.What));
        Assert.Equal(1.ToString(CultureInfo.InvariantCulture), temporaryConfiguration.Load().Self.ToString());
    }
}
