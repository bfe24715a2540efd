namespace GrainKeeper.Silo.Configuration;

/// <summary>Settings of the admin port in addition to <see cref="ClientSettings.AdminPort"/> and <see cref="ClientSettings.AdminAddress"/>.</summary>
public sealed record AdminSettings
{
    /// <summary>The path of ZooKeeper's commands (<c>admin.commandURL</c>), with a leading slash and without a trailing one. Default <c>/commands</c>.</summary>
    public string CommandPath { get; init; } = "/commands";

    /// <summary>The maximum idle time of a connection in ms (<c>admin.idleTimeout</c>). Default 30,000.</summary>
    public int IdleTimeout { get; init; } = 30_000;

    /// <summary>The minimum interval in ms between two snapshots over HTTP, and between two restores (<c>admin.rateLimiterIntervalInMS</c>). Default 300,000.</summary>
    public int SnapshotInterval { get; init; } = 300_000;

    /// <summary>Whether clients can download snapshots over HTTP (<c>admin.snapshot.enabled</c>). Default true.</summary>
    public bool SnapshotEnabled { get; init; } = true;

    /// <summary>Whether clients can restore snapshots over HTTP (<c>admin.restore.enabled</c>). Default true.</summary>
    public bool RestoreEnabled { get; init; } = true;

    /// <summary>The TLS settings; null without TLS.</summary>
    public AdminTlsOptions? Tls { get; init; }

    /// <summary>An additional port that serves only Prometheus metrics (<c>metricsProvider.httpPort</c> with the class of ZooKeeper's Prometheus provider), or null.</summary>
    public int? MetricsPort { get; init; }

    /// <summary>The address of that port (<c>metricsProvider.httpHost</c>). Default: all.</summary>
    public string MetricsHost { get; init; } = "0.0.0.0";

    /// <summary>The token that authorizes requests to make changes (<c>admin.tokenFile</c>), at least 16 bytes; empty if not configured. Never logged.</summary>
    public ReadOnlyMemory<byte> Token { get; init; }

    /// <summary>Further host names of the pages, such as that of a proxy (<c>admin.hostNames</c>).</summary>
    internal IReadOnlyList<string> HostNames { get; init; } = [];

    /// <summary>Whether other machines may read nodes without being the administrator.</summary>
    internal bool RemoteReads { get; init; } = true;

    /// <summary>Returns a description that does not contain the token.</summary>
    public override string ToString() => Token.IsEmpty ? "administration without a token" : "administration with a token";
}
