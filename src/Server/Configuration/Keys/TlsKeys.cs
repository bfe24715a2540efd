using System.Security.Cryptography;
using GrainKeeper.Core.Quorum;
using GrainKeeper.KeyStores;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Endpoint;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Keys of TLS with clients and between servers.</summary>
internal static class TlsKeys
{
    private static readonly CertificateKeys ClientPortCertificate = new(
        "ssl.keyStore", isOwn: true,
        "private key, certificate and intermediate certificates");

    private static readonly CertificateKeys ClientAuthorities = new(
        "ssl.trustStore", isOwn: false, "root or intermediate authorities trusted for clients");

    private static readonly RoleStoreKeys ClientRoles = new("ssl");

    private static readonly EnumKey<ClientCertificateRule> ClientAuth = new(
        "ssl.clientAuth", ClientCertificateRule.Need, "client certificates: not requested, optional, required");

    public static readonly BooleanKey GatewayPortUnification = new(
        "gateway.portUnification",
        true,
        "`false`: the gateway port accepts only TLS, with the certificates and `ssl.clientAuth` of `secureClientPort`")
    {
        Default = "false [with only TLS](security.md#the-gateway-port), otherwise true",
    };

    private static readonly TextKey SuperCertificate = new(
        "X509AuthenticationProvider.superUser",
        "RFC 2253, written like `CN=admin,O=Beans,C=DE`",
        "certificate subject that bypasses all ACLs",
        (c, text) => c with { Replica = c.Replica with { SuperCertificate = text } })
    {
        Form = ValueSyntax.Literal,
        Demand = (
            DistinguishedName.IsValid,
            "is not a valid subject: RFC 2253, most specific part first, types in capitals, no spaces between parts",
            "write, for example, CN=admin,O=Beans,C=DE"),
    };

    public static readonly BooleanKey SslQuorum = new("sslQuorum", false, "mutual TLS between servers");

    public static readonly CertificateKeys PeerCertificate = new(
        "ssl.quorum.keyStore", isOwn: true, "private key, certificate and intermediate certificates");

    public static readonly CertificateKeys PeerAuthorities = new(
        "ssl.quorum.trustStore", isOwn: false, "root or intermediate authorities trusted for servers");

    private static readonly RoleStoreKeys PeerRoles = new("ssl.quorum");

    private static readonly BooleanKey VerifiesHosts = new("ssl.quorum.hostnameVerification", true, "certificates must contain the host of the server line");

    public static readonly TlsRestrictionKeys ClientRestrictions = new("ssl");

    public static readonly TlsRestrictionKeys PeerRestrictions = new("ssl.quorum");

    public static readonly KeyTable OfClients = new(
        "TLS with clients",
        [
            .. ClientPortCertificate.All, .. ClientAuthorities.All, .. ClientRoles.All, ClientAuth,
            .. ClientRestrictions.All, GatewayPortUnification, SuperCertificate,
        ],
        ReadClientTls);

    public static readonly KeyTable OfServers = new(
        "TLS between servers",
        [
            SslQuorum, .. PeerCertificate.All, .. PeerAuthorities.All, .. PeerRoles.All, VerifiesHosts,
            .. PeerRestrictions.All,
        ],
        ReadPeerTls);

    private static ServerConfiguration ReadClientTls(ServerConfiguration configuration, ValueReader values)
    {
        var rule = ClientAuth.Read(values) ?? ClientCertificateRule.Need;
        if (!values.Has(ClientKeys.SecurePort) || ClientKeys.SecurePort.IsSetTo(values, 0))
        {
            // Warn, because these keys suggest that client connections are encrypted.
            WarnOf(values, [ClientKeys.SecureAddress, .. OfClients.Keys.Except([SuperCertificate, GatewayPortUnification])], "secureClientPort", "set secureClientPort, or remove the line");
        }

        var requiresTls = !GatewayPortUnification.Read(values);
        if (configuration.Clients.SecureClientPort is null)
        {
            if (requiresTls)
            {
                values.Error(GatewayPortUnification, "needs the certificates of secureClientPort", "set secureClientPort and ssl.keyStore.location, or remove the line");
            }

            return configuration;
        }

        var (certificate, password) = ClientPortCertificate.Read(values, "secureClientPort");

        // A witness votes without this trust store, so a damaged list causes only a warning there.
        var needsLists = ClientRestrictions.ChecksRevocation(values)
            && configuration.FindSelf()?.Role != MemberRole.Witness;
        var needsTrust = rule != ClientCertificateRule.None && !values.Has(ClientRoles.ServerTrust.Location);
        var (trust, trustPassword) = ClientAuthorities.Read(
            values, needsTrust ? "secureClientPort, unless ssl.clientAuth=none" : null, needsLists);
        var tls = new ClientTlsOptions(certificate ?? string.Empty, password, trust, trustPassword, rule)
        {
            Restrictions = ClientRestrictions.Read(values, certificate, password),
            Roles = ClientRoles.Read(values, needsLists),
        };
        return configuration with
        {
            Clients = configuration.Clients with { Tls = tls, GatewayRequiresTls = requiresTls },
        };
    }

    private static ServerConfiguration ReadPeerTls(ServerConfiguration configuration, ValueReader values)
    {
        if (!SslQuorum.Read(values))
        {
            // As in ZooKeeper, the admin port uses only the common stores.
            var unused = AdminKeys.HasTls(values) ? PeerRoles.All : OfServers.Keys.Except([SslQuorum]);
            WarnOf(values, unused, "sslQuorum=true", "set sslQuorum=true on all servers, or remove the line");
            return configuration;
        }

        var (certificate, password) = PeerCertificate.Read(values, "sslQuorum=true");

        // A single server works without this trust store, so a damaged list causes only a warning there.
        var needsLists = PeerRestrictions.ChecksRevocation(values) && configuration.Servers.Count > 1;
        var (trust, trustPassword) = PeerAuthorities.Read(values, "sslQuorum=true", needsLists);
        var tls = new PeerTlsOptions(
            certificate ?? string.Empty, password, trust ?? string.Empty, trustPassword, VerifiesHosts.Read(values));
        var restrictions = PeerRestrictions.Read(values, certificate, password);
        var roles = PeerRoles.Read(values, needsLists);
        return configuration with { PeerTls = tls with { Restrictions = restrictions, Roles = roles } };
    }

    private static void WarnOf(ValueReader values, IEnumerable<ConfigurationKey> keys, string missing, string remedy)
    {
        foreach (var configurationKey in keys.Where(k => values.Has(k)))
        {
            values.Warn(configurationKey, "has no effect without " + missing, remedy);
        }
    }
}

/// <summary>The keys of <see cref="RoleStores"/>.</summary>
internal sealed class RoleStoreKeys(string prefix)
{
    public CertificateKeys ClientKeys { get; } =
        new(prefix + ".client.keyStore", isOwn: true, "replaces `keyStore` for outgoing connections");

    public CertificateKeys ServerTrust { get; } =
        new(prefix + ".server.trustStore", isOwn: false, "replaces `trustStore` for incoming connections");

    public ConfigurationKey[] All => [.. ClientKeys.All, .. ServerTrust.All];

    public RoleStores Read(ValueReader values, bool needsLists) =>
        new(Read(values, ClientKeys, needsLists: false), Read(values, ServerTrust, needsLists));

    private static StoreFile? Read(ValueReader values, CertificateKeys store, bool needsLists)
    {
        // With only a password, the common store would silently take the place of the intended one.
        var neededWith = Array.Find(store.All, key => values.Has(key))?.Name;
        return store.Read(values, neededWith, needsLists) is ({ } file, var password) ? new(file, password) : null;
    }
}

/// <summary>The keys of a certificate file: its location and its password.</summary>
internal sealed class CertificateKeys(string store, bool isOwn, string meaning)
{
    private const int MaxPasswordLength = 4096;
    private const string Forms = "PEM, PKCS#12 or JKS";

    public TextKey Location { get; } = new(store + ".location", Forms, meaning) { Form = ValueSyntax.Path };

    public TextKey Password { get; } = new(store + ".password", "text", "its password") { Form = ValueSyntax.Secret };

    public TextKey PasswordPath { get; } = new(store + ".passwordPath", "path; at most 4,096 characters", "file with the password") { Form = ValueSyntax.Path };

    public ConfigurationKey[] All => [Location, Password, PasswordPath];

    /// <summary>Returns the full path of the file and its password after a successful test load. The path is null after an error, or if the file is neither configured nor required.</summary>
    /// <param name="values">The settings.</param>
    /// <param name="neededWith">The setting that requires the file; null if the file is optional.</param>
    /// <param name="needsLists">Whether a damaged revocation list prevents the start.</param>
    public (string? File, string? Password) Read(ValueReader values, string? neededWith, bool needsLists = false)
    {
        var file = neededWith is null && !values.Has(Location) ? null : FindFile(values, neededWith);
        var password = ReadPassword(values, file);
        if (isOwn && file is not null)
        {
            var key = Path.ChangeExtension(file, ".key");
            values.Settings.SecretFiles.Add(Path.GetExtension(file) == ".crt" && File.Exists(key) ? key : file);
        }

        return (file is not null && CanBeLoaded(values, file, password, needsLists) ? file : null, password);
    }

    private string? FindFile(ValueReader values, string? neededWith)
    {
        if (values.Text(Location) is not { } path)
        {
            values.Error(Location, $"is required by {neededWith}", $"set the path of a {Forms} file");
            return null;
        }

        if (File.Exists(path))
        {
            return Path.GetFullPath(path);
        }

        values.Error(Location, "the file does not exist", $"set the path of a {Forms} file");
        return null;
    }

    private bool CanBeLoaded(ValueReader values, string file, string? password, bool needsLists)
    {
        if (FindLoadProblem(file, password, needsLists) is not { } problem)
        {
            return true;
        }

        var content = isOwn ? "the server's certificate and its private key"
            : needsLists ? "the authorities' certificates and no damaged revocation list"
            : "the authorities' certificates";
        values.Error(Location, $"the file cannot be loaded: {problem}", $"use a {Forms} file with {content}, and set its password if it has one");
        return false;
    }

    private string? FindLoadProblem(string file, string? password, bool needsLists = false)
    {
        try
        {
            _ = isOwn
                ? (object)CertificateFileLoader.LoadShared(file, password)
                : TrustFileContent.Load(file, password, needsLists);
            return null;
        }
        catch (Exception e) when (e is CryptographicException or IOException or UnauthorizedAccessException)
        {
            return e.Message;
        }
    }

    private string? ReadPassword(ValueReader values, string? file)
    {
        var password = values.Text(Password);
        if (values.Text(PasswordPath) is not { } path)
        {
            return password;
        }

        if (password is not null)
        {
            // If both keys are set, ZooKeeper uses the password file, but earlier versions of GrainKeeper used the password key. So the password key
            // is used if it opens the certificate file, and the password file otherwise.
            var isValid = file is null || FindLoadProblem(file, password) is null;
            values.Warn(isValid ? PasswordPath : Password, $"has no effect together with {(isValid ? Password : PasswordPath)}", "remove one of them");
            if (isValid)
            {
                return password;
            }
        }

        try
        {
            var text = LimitedFile.ReadText(path, maxBytes: 16 * MaxPasswordLength);
            values.Settings.SecretFiles.Add(path);
            if (text.Contains(TextFileReader.Damaged, StringComparison.Ordinal))
            {
                values.Error(PasswordPath, "the file is not UTF-8", "save it as UTF-8");
            }
            else if (text.Length > MaxPasswordLength)
            {
                values.Error(PasswordPath, $"the file has more than {MaxPasswordLength} characters", "set the path of a file that contains only the password");
            }
            else
            {
                var read = text.TrimEnd('\r', '\n');
                if (read.EndsWith(' '))
                {
                    values.Warn(
                        values.Find(PasswordPath)!,
                        "the password ends with a blank",
                        "remove it unless it belongs to the password");
                }

                return read;
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            values.Error(PasswordPath, $"the file cannot be read: {e.Message}", "set the path of a readable file");
        }

        return null;
    }
}
