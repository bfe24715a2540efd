using System.Globalization;
using System.Text;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Configuration;

/// <summary>
/// Keys of the ports for administration over HTTP. Earlier versions ignored these keys, and their configuration files must still work. Therefore an invalid value is only a warning, and a port
/// that would conflict with another one, or would be less protected than configured, is not opened.
/// </summary>
internal static class AdminKeys
{
    private const int Day = 86_400_000;

    private static readonly NumberKey Port = NumberKey.Port(
        "admin.serverPort", "the port; 0 = a free one, which the log shows",
        (c, v) => c.Clients.AdminPort is null ? c : c with { Clients = c.Clients with { AdminPort = (int)v } }, min: 0, usual: ServerConfiguration.Defaults.Clients.AdminPort);

    private static readonly BooleanKey PortUnification = new("admin.portUnification", false,
        "accepts HTTP and HTTPS, with the certificate of `ssl.quorum.keyStore`") { IsLenient = true };

    private static readonly BooleanKey ForceHttps = new("admin.forceHttps", false, "accepts only HTTPS") { IsLenient = true };

    private static readonly BooleanKey NeedClientAuth = new(
        "admin.needClientAuth", false, "HTTPS clients need a certificate from an authority in `ssl.quorum.trustStore`") { IsLenient = true };

    private static readonly TextKey TokenFile = new("admin.tokenFile", "path", "file with the token for changes, at least 16 bytes. Ensemble-wide") { Form = ValueSyntax.Path };

    private static readonly TextKey MetricsProvider = new(
        "metricsProvider.className", "name", "`…PrometheusMetricsProvider` opens an additional port, only for `/metrics`");

    private static readonly NumberKey MetricsPort = NumberKey.Port("metricsProvider.httpPort", "its port", min: 0, usual: 7000) with { IsLenient = true };

    private static readonly TextKey MetricsHost = KeyFactories.Admin.Text("metricsProvider.httpHost", "host", "its address",
        (o, text) => o with { MetricsHost = text }) with { Default = "all" };

    private static readonly TextKey CommandUrl = KeyFactories.Admin.Text("admin.commandURL", "path", "path of ZooKeeper's commands", (o, text) => o with { CommandPath = "/" + text.Trim('/') }) with
    {
        Default = ServerConfiguration.Defaults.Admin.CommandPath,
        IsLenient = true,
        Demand = (
            text => text.Trim('/').Length > 0 && text.All(c => char.IsAsciiLetterOrDigit(c) || c is '/' or '-' or '_' or '.' or '~'),
            "is not a valid path: use letters, digits, '-', '_', '.', '~' and slashes",
            "write, for example, /commands"),
    };

    public static readonly BooleanKey RemoteReads = KeyFactories.Admin.Switch(
        "admin.remoteReads", o => o.RemoteReads,
        "`false`: from other machines, only the administrator sees nodes, sessions and transactions",
        (o, on) => o with { RemoteReads = on });

    public static readonly KeyTable Table = new(
        "Administration over HTTP",
        [
            new BooleanKey("admin.enableServer", true, "opens the port", (c, on) => on ? c : c with { Clients = c.Clients with { AdminPort = null } }),
            Port,
            KeyFactories.Clients.Text("admin.serverAddress", "host", "its address; `0.0.0.0` and `::` mean all",
                (o, text) => o with { AdminAddress = text }) with { Default = "127.0.0.1" },
            KeyFactories.Admin.Text(
                "admin.hostNames", "names", "host names of [proxies](security.md#behind-a-proxy), separated by commas",
                (o, text) => o with { HostNames = text.Split([',', ' '], StringSplitOptions.RemoveEmptyEntries) }) with
            {
                IsList = true,
            },
            TokenFile,
            RemoteReads,
            CommandUrl,
            KeyFactories.Admin.Number("admin.idleTimeout", "ms", 1, Day, o => o.IdleTimeout, "limit for idle connections", (o, v) => o with { IdleTimeout = (int)v }) with { IsLenient = true },
            KeyFactories.Admin.Number(
                "admin.rateLimiterIntervalInMS", "ms", 0, Day, o => o.SnapshotInterval, "pause between two `snapshot` or two `restore` commands",
                (o, v) => o with { SnapshotInterval = (int)v }) with { IsLenient = true },
            KeyFactories.Admin.Switch("admin.snapshot.enabled", o => o.SnapshotEnabled, "enables `snapshot`", (o, on) => o with { SnapshotEnabled = on }) with { IsLenient = true },
            KeyFactories.Admin.Switch("admin.restore.enabled", o => o.RestoreEnabled, "enables `restore`", (o, on) => o with { RestoreEnabled = on }) with { IsLenient = true },
            PortUnification,
            ForceHttps,
            NeedClientAuth,
            MetricsProvider,
            MetricsPort,
            MetricsHost,
        ],
        Read);

    /// <summary>Whether the admin port uses the files of <c>ssl.quorum</c>.</summary>
    public static bool HasTls(ValueReader values) => PortUnification.IsOn(values) || ForceHttps.IsOn(values);

    public static bool RequiresCertificates(ValueReader values) =>
        ForceHttps.IsOn(values) && NeedClientAuth.IsOn(values);

    private static ServerConfiguration Read(ServerConfiguration configuration, ValueReader values)
    {
        var asksForTls = PortUnification.Read(values) | ForceHttps.Read(values);
        var tls = asksForTls && configuration.Clients.AdminPort is not null ? values.WithErrorsAsWarnings(ReadTls, "no port is opened for administration over HTTP: ") : null;
        return configuration with
        {
            Clients = asksForTls && tls is null ? configuration.Clients with { AdminPort = null } : configuration.Clients,
            Admin = configuration.Admin with
            {
                Tls = tls,
                MetricsPort = ReadMetricsPort(values),
                Token = values.Text(TokenFile) is { } path
                    ? EnsembleSecret.ReadFile(values, values.Find(TokenFile)!, path, ParseToken)
                    : default,
            },
        };
    }

    /// <summary>The token is text, because it arrives in a header.</summary>
    private static byte[] ParseToken(ValueReader values, Setting setting, byte[] content)
    {
        var token = TextFileReader.Trim(LimitedFile.Decode(content));
        if (token.Any(c => char.IsControl(c) || c == TextFileReader.Damaged))
        {
            values.Error(
                setting, "the file is not one line of text, so no request can send it", "use: openssl rand -hex 32");
        }

        return Encoding.UTF8.GetBytes(token);
    }

    /// <summary>Disables an admin or metrics port that conflicts with another port of the ensemble.</summary>
    public static ServerConfiguration WithoutConflictingPorts(this ServerConfiguration configuration, ValueReader values, ServerEntry own)
    {
        var (admin, metrics) = (configuration.Clients.AdminPort, configuration.Admin.MetricsPort);
        return configuration with
        {
            Clients = configuration.Clients with
            {
                AdminPort = IsFree(admin, Port, "administration over HTTP", "set admin.serverPort to a free port, or admin.enableServer=false") ? admin : null,
            },
            Admin = configuration.Admin with { MetricsPort = IsFree(metrics, MetricsPort, "metrics", "set metricsProvider.httpPort to a free port") ? metrics : null },
        };

        bool IsFree(int? port, ConfigurationKey configurationKey, string use, string remedy)
        {
            if (port is not > 0 || UserOf(port.Value, configuration, own) is not { } user)
            {
                return true;
            }

            values.Warn(configurationKey, string.Create(CultureInfo.InvariantCulture, $"no port is opened for {use}: {port} is {user}"), remedy);
            return false;
        }
    }

    private static int? ReadMetricsPort(ValueReader values)
    {
        if (values.Text(MetricsProvider)?.EndsWith("PrometheusMetricsProvider", StringComparison.Ordinal) == true)
        {
            return (int?)(MetricsPort.Read(values) ?? MetricsPort.DefaultValue);
        }

        foreach (var configurationKey in new ConfigurationKey[] { MetricsPort, MetricsHost }.Where(k => values.Has(k)))
        {
            values.Warn(
                configurationKey, "has no effect without the class of ZooKeeper's Prometheus provider",
                $"set {MetricsProvider}=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider, or scrape /metrics at {Port}");
        }

        return null;
    }

    private static AdminTlsOptions? ReadTls(ValueReader values)
    {
        var isForced = ForceHttps.IsOn(values);
        var asksClients = NeedClientAuth.Read(values);
        var (certificate, password) = TlsKeys.PeerCertificate.Read(values, $"{(isForced ? ForceHttps : PortUnification)}=true");
        var (trust, trustPassword) = asksClients ? TlsKeys.PeerAuthorities.Read(values, $"{NeedClientAuth}=true") : default;
        return certificate is null || (asksClients && trust is null)
            ? null
            : new AdminTlsOptions(certificate, password, trust, trustPassword, isForced)
            {
                Restrictions = TlsKeys.PeerRestrictions.Read(values, certificate, password),
            };
    }

    private static string? UserOf(int port, ServerConfiguration configuration, ServerEntry own)
    {
        var clients = configuration.Clients;
        (int? Port, string User)[] users =
        [
            (configuration.ListenSiloPort ?? own.SiloPort, "this server's silo port"),
            (configuration.ListenGatewayPort ?? own.GatewayPort, "this server's gateway port"),
            (clients.ClientPort, "this server's clientPort"),
            (clients.SecureClientPort, "this server's secureClientPort"),
            .. configuration.Servers.Where(s => s.Id != own.Id && s.Host == own.Host).SelectMany(s => new (int?, string)[]
            {
                (s.SiloPort, $"in the line server.{s.Id}"), (s.GatewayPort, $"in the line server.{s.Id}"), (s.ClientPort, $"in the line server.{s.Id}"),
            }),
        ];
        return users.FirstOrDefault(u => u.Port == port).User;
    }
}
