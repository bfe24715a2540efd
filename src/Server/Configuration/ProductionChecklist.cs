using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Silo.Configuration;

/// <summary>
/// The one list of what production needs. <c>grainkeeper check</c> and <c>gk check</c> evaluate it, and the tables of
/// docs/use/production.md are generated from it. A client or admin port on a loopback address counts as closed.
/// </summary>
internal sealed class ProductionChecklist(ServerConfiguration configuration) : IProductionChecklist
{
    private const int MaxOwnAuthorities = 20;

    private static readonly string[] ExamplePasswords = ["", "password", "PASSWORD", "test", "secret", "admin"];

    private static readonly Item<Facts, bool> EmptyRegion = new(
        "standby",
        "a region of this pair that returns with empty disks serves clients, so a lock can have two holders",
        "Set `explicitFounding=true` or `standby.required=true` on all servers of both ensembles",
        f => f is { Pair.IsDetached: false } or { Server.StandbyLease: > 0 }
            && f.Server.Replica is { Zab.ExplicitFounding: false, RequiresPair: false });

    private static readonly Item<Facts, bool>[] Settings =
    [
        new(
            "founding",
            "a majority that has lost its disks, and reaches no other server, begins with an empty tree",
            "Set `explicitFounding=true`, and found a new ensemble with `gk init`",
            f => !f.Server.Replica.Zab.ExplicitFounding),
        new(
            "voters",
            "the failure of one server or host stops the ensemble",
            "Use at least three voting servers on different hosts, with weights that make none indispensable",
            f => HasIndispensableHost(f.Server)),
        Listing(
            "storage",
            "the data is in memory, `/tmp` or `/var/tmp`, which a restart or the system's cleanup empties",
            "Stop the server, and move `dataDir` and `dataLogDir` to a permanent directory on a disk",
            server => new[] { server.DataDirectory, server.LogDirectory }.Where(PathRisks.IsTemporary)),
        new(
            "secret",
            "the ensemble's secret can be guessed, so any host that reaches the silo port can impersonate a server",
            "Set `secretFile` to a file with the output of `openssl rand -hex 32`, the same on all servers",
            f => f.Server.HasGuessableSecret),
        Listing(
            "secret-files",
            "every user of the machine can read or change a file with a secret, a password or a private key",
            "Give the file the server's group, and run `chmod 640`",
            server => server.SecretFiles.Where(PathRisks.IsOpenToAll)),
        new(
            "server-tls",
            "without TLS, a host on the path can read and change the traffic between the servers",
            "Set `sslQuorum=true`, `ssl.quorum.keyStore.location` and `ssl.quorum.trustStore.location`",
            f => f.Server is { PeerTls: null, Servers.Count: > 1 }),
        new(
            "client-tls",
            "`clientPort` carries data and passwords without TLS",
            "Use `secureClientPort`, and remove the plain port, also from the server lines",
            f => f.HasPlainPort),
        new(
            "gateway-tls",
            "the gateway port accepts clients without TLS and without a certificate",
            "Set `secureClientPort` and `gateway.portUnification=false`",
            f => !f.Server.Clients.GatewayRequiresTls),
        Listing(
            "certificates",
            "a certificate or revocation list expires soon or is unusable, so connections fail or revoked ones pass",
            "Install a valid file that the server's user can read",
            server => CertificateExpiry.FindWarnings(server).Select(warning => warning.What)),
        new(
            "public-authorities",
            $"a trust store has more than {MaxOwnAuthorities} authorities, so it probably admits public certificates",
            "Keep only your own authorities in `ssl.trustStore` and `ssl.quorum.trustStore`",
            f => Math.Max(f.ClientAuthorities.Count, f.ServerAuthorities.Count) > MaxOwnAuthorities),
        new(
            "shared-authority",
            "clients and servers have the same authority, so a client's certificate may be admitted to the silo port",
            "Use a separate authority for `ssl.quorum.keyStore` and `ssl.quorum.trustStore`, or that of `gk certs`",
            f => f.ClientAuthorities.SelectMany(a => new[] { a.Subject, a.Issuer })
                .Intersect(f.ServerAuthorities.Select(a => a.Subject))
                .Any(subject => !subject.StartsWith("CN=GrainKeeper authority ", StringComparison.Ordinal)
                    || f.Server.PeerTls?.Roles.ClientKeys is not null)),
        new(
            "admitted-clients",
            "every client that reaches a port is served; `digest` and `ip` authenticate anyone",
            "Set `enforce.auth.enabled=true`, and `enforce.auth.schemes` to `x509` or `sasl`",
            f => !f.RequiresProof && (f.HasPlainPort || f.Server.Clients
                is not { GatewayRequiresTls: true, Tls.ClientCertificate: ClientCertificateRule.Need })),
        new(
            "orleans-clients",
            "Orleans clients can call the servers' grains, and no ACL protects your own ones",
            "Set `gateway.orleansClients=false`",
            f => f.Server.AcceptsOrleansClients),
        new(
            "administrator",
            "no administrator can repair an ACL, end a session or change the servers",
            "Set `X509AuthenticationProvider.superUser` and request client certificates, or set "
                + "`DigestAuthenticationProvider.superDigest`",
            f => !f.HasAdministrator),
        new(
            "admin-password",
            "the administrator has a password from an example, which strangers try first",
            "Set `DigestAuthenticationProvider.superDigest` to the output of `gk digest super` for a random password",
            f => HasExamplePassword(f.Server.Replica)),
        new(
            "admin-reads",
            "the admin port shows open nodes, sessions and transactions to strangers on other machines",
            "Set `admin.remoteReads=false`, or remove `admin.serverAddress`",
            f => f is { HasRemoteAdminPort: true, RequiresProof: false, Server.Admin.RemoteReads: true }
                && f.Server.Admin.Tls is not { IsForced: true, TrustFile: not null }),
        new(
            "admin-tls",
            "the administrator's token or password can reach the admin port only without TLS",
            "Set `admin.forceHttps=true` or `admin.portUnification=true`, or remove `admin.serverAddress`",
            f => f is { HasRemoteAdminPort: true, Server.Admin.Tls: null }
                && f.Server is { Admin.Token.IsEmpty: false } or { Replica.SuperDigest: not null }),
        new(
            "acl-check",
            "ACLs are disabled, so every client can read and change every node",
            "Remove `skipACL=yes`",
            f => f.Server.Replica.SkipAcl),
        new(
            "secret-check",
            "the silo port accepts Orleans' internal messages from strangers",
            "Set `siloPort.requireSecret=true`",
            f => f.Server is { RequireSecret: false } or { RequiresSecret: false, PeerTls: null }),
        new(
            "host-check",
            "a server connects to any owner of a certificate from its authority",
            "Remove `ssl.quorum.hostnameVerification=false`",
            f => f.Server.PeerTls is { VerifyHostNames: false }),
        new(
            "replica-check",
            "replicas can differ without an alarm",
            "Remove `digest.enabled=false`",
            f => !f.Server.Replica.Zab.Digest),
        new(
            "file-check",
            "damaged files stay unnoticed until a restart needs them",
            "Remove `verify.bytesPerSecond=0`",
            f => f.Server.VerifyBytesPerSecond == 0),
        new(
            "quota-check",
            "hard quotas are not enforced, so one program can fill the servers",
            "Set `enforceQuota=true`",
            f => !f.Server.Replica.EnforceQuota),
        new(
            "unknown-keys",
            "a key is misspelled or not supported, so the protection that it should enable may be off",
            "Correct or remove the keys that `grainkeeper check` names",
            f => f.Server.Warnings.Any(w => w.What is UnknownKeys.Unknown or UnknownKeys.Unsupported)),
        EmptyRegion,
        new(
            "standby-tls",
            "the ensembles of this pair exchange all data without TLS",
            "End the pair, and run `gk standby follow` with `--tls`",
            f => f.Pair is { IsDetached: false } and not { Own.UsesTls: true, Remote.UsesTls: true }),
        new(
            "standby-lease",
            "this pair was formed without `standby.lease`, so an isolated region continues to serve",
            "End the pair and form it again, or remove the key",
            f => f is { Server.StandbyLease: > 0, Pair: { IsDetached: false, Lease: 0 } }),
    ];

    private static readonly Item<ProtectionScan, FoundNodes>[] Nodes =
    [
        new(
            "open-nodes",
            "every client can change these nodes or their children",
            "Configure an administrator first. Give ZooKeeper's clients a default ACL, and run "
                + "`gk setAcl PATH ACL --recursive` for each team. Once no program creates nodes directly below `/`, "
                + "run `gk setAcl / world:anyone:r`",
            scan => scan.Open),
        new(
            "open-system-nodes",
            "every client can change the nodes that hold the quotas, or the lists of servers and trees",
            "As the administrator, run `gk setAcl /zookeeper world:anyone:r --recursive`, which removes other grants",
            scan => scan.OpenSystem),
        new(
            "exposed-nodes",
            "every client that knows the path can read these nodes, although their parent is protected",
            "Run `gk setAcl PATH ACL --recursive`",
            scan => scan.Exposed),
        new(
            "shared-certificate",
            "the ACLs of different users admit the same certificate, so each can use the nodes of the others",
            "Give each team its own certificate, and name it in `gk setAcl` instead of `auth:`",
            scan => scan.WithSharedCertificate),
        new(
            "no-quota",
            "these subtrees lack a hard limit of nodes or of bytes, so they can fill the servers",
            "Run `gk setquota PATH --nodes-hard N --bytes-hard N`",
            scan => scan.Unlimited),
        new(
            "full-quota",
            "these subtrees use at least 90% of a quota; at a hard limit their writes fail",
            "Delete nodes, or raise the limit with `gk setquota`",
            scan => scan.NearlyFull),
    ];

    /// <summary>The name, risk and remedy of each item about settings, in Markdown.</summary>
    public static IEnumerable<string[]> RowsOfSettings => Settings.Select(item => item.Row);

    /// <summary>The same for nodes.</summary>
    public static IEnumerable<string[]> RowsOfNodes => Nodes.Select(item => item.Row);

    public bool HasAdministrator => new Facts(configuration, null).HasAdministrator;

    public IEnumerable<ProductionFinding> OfSettings(IReadOnlyList<ServerEntry> servers, StandbyRecord? pair)
    {
        var facts = new Facts(configuration with { Servers = servers }, pair);
        return Settings.Where(item => item.Find(facts)).Select(item => item.Causes is { } causes
            ? item.Finding with { Risk = $"{item.Finding.Risk} ({string.Join("; ", causes(facts).Distinct())})" }
            : item.Finding);
    }

    public IEnumerable<ProductionFinding> OfNodes(string tree, ProtectionScan scan) =>
        from item in Nodes
        let found = item.Find(scan)
        where found.Count > 0
        select item.Finding with
        {
            Where = $"tree {tree}: {found}",
            Remedy = item.Finding.Remedy
                .Replace("'gk ", tree == TreeName.Root ? "'gk " : $"'gk --tree {tree} ", StringComparison.Ordinal),
        };

    public ProductionFinding? OfPair(StandbyRecord pair) =>
        pair is { IsDetached: false, Own.UsesTls: false }
        && configuration.Clients.GatewayRequiresTls && !new Facts(configuration, pair).HasPlainPort
            ? new(
                "standby-tls",
                "the other ensemble cannot reach this server, which requires TLS, because the pair was formed without",
                "Set gateway.portUnification=true, or end the pair, and form it again with --tls")
            : EmptyRegion.Find(new(configuration, pair)) ? EmptyRegion.Finding : null;

    /// <summary>Creates an item whose finding lists its causes.</summary>
    private static Item<Facts, bool> Listing(
        string name, string risk, string remedy, Func<ServerConfiguration, IEnumerable<string>> causes) =>
        new(name, risk, remedy, f => causes(f.Server).Any()) { Causes = f => causes(f.Server) };

    private static bool HasExamplePassword(ReplicaOptions options) =>
        options.SuperDigest?.Split(':')[0] is { } user && ExamplePasswords.Append(user)
            .Select(password => Encoding.UTF8.GetBytes($"{user}:{password}"))
            .Any(proof => new AccessPolicy(options).Authenticate(Credentials.None, "digest", proof)?.IsSuper == true);

    private static X509Certificate2Collection AuthoritiesIn(TlsFiles files)
    {
        try
        {
            return new TrustStore(files.Trust, files.TrustPassword, default).Authorities;
        }
        catch (Exception e) when (e is CryptographicException or IOException or UnauthorizedAccessException)
        {
            // The item "certificates" reports this.
            return [];
        }
    }

    /// <summary>A wildcard or loopback address names no host: it can lead to a tunnel.</summary>
    private static bool HasIndispensableHost(ServerConfiguration server)
    {
        var quorum = server.Quorum;
        return server.Servers
            .GroupBy(s => s.HasWildcardHost || ClientKeys.IsLoopback(s.Host) ? $"#{s.Id}" : s.Host.ToUpperInvariant())
            .Select(host => quorum.Participants.Except(host.Select(s => s.Id)).ToList())
            .Any(others => !quorum.IsQuorum(others) || !others.Exists(quorum.CanLead));
    }

    private sealed record Item<TInput, TResult>(string Name, string Risk, string Remedy, Func<TInput, TResult> Find)
    {
        public Func<TInput, IEnumerable<string>>? Causes { get; init; }

        public string[] Row => [Name, Risk, Remedy];

        public ProductionFinding Finding => new(Name, Risk.Replace('`', '\''), Remedy.Replace('`', '\''));
    }

    private sealed record Facts(ServerConfiguration Server, StandbyRecord? Pair)
    {
        public X509Certificate2Collection ClientAuthorities =>
            Server.Clients.Tls is { ClientCertificate: not ClientCertificateRule.None } tls
                ? AuthoritiesIn(TlsFiles.Of(tls))
                : [];

        public X509Certificate2Collection ServerAuthorities =>
            Server.PeerTls is { } tls ? AuthoritiesIn(TlsFiles.Of(tls)) : [];

        public bool HasPlainPort =>
            Server.Clients.ClientPort is not null && !ClientKeys.IsLoopback(Server.Clients.ClientAddress);

        public bool HasRemoteAdminPort =>
            Server.Clients is { AdminPort: not null, AdminAddress: { } address } && !ClientKeys.IsLoopback(address);

        /// <summary>Whether each client must prove an identity that it cannot choose itself.</summary>
        public bool RequiresProof =>
            Server.Replica.RequiredSchemes is { Count: > 0 } schemes && !schemes.Any(s => s is "digest" or "ip");

        public bool HasAdministrator =>
            Server.Replica is { SuperDigest: not null } or { Sasl: true, SuperUsers.Count: > 0 }
            || (Server.Replica.SuperCertificate is not null
                && Server.Clients.Tls is { ClientCertificate: not ClientCertificateRule.None });
    }
}
