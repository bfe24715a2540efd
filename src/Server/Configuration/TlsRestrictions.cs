using System.Net.Security;
using System.Runtime.Versioning;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Platform.Certificates;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Restricts the certificates and cipher suites of TLS connections.</summary>
/// <param name="ChecksRevocation">
/// Whether revocation lists are downloaded, and must be current (<c>ssl.crl</c>). The trust store's always apply.
/// </param>
/// <param name="CipherSuites">The permitted suites (<c>ssl.ciphersuites</c>); null for those of the system.</param>
public readonly record struct TlsRestrictions(bool ChecksRevocation, CipherSuitesPolicy? CipherSuites);

/// <summary>The keys of <see cref="TlsRestrictions"/>. Earlier versions ignored them, so mistakes only warn.</summary>
/// <param name="prefix"><c>ssl</c> or <c>ssl.quorum</c>.</param>
internal sealed class TlsRestrictionKeys(string prefix)
{
    private readonly TextKey _suites = new(prefix + ".ciphersuites", "IANA names", "permitted cipher suites")
    {
        Default = "those of the system",
        IsList = true,
    };

    public BooleanKey Crl { get; } = new(
        prefix + ".crl",
        false,
        "downloads [revocation lists](security.md#revoke), and refuses certificates without a current one")
    {
        IsLenient = true,
    };

    public ConfigurationKey[] All => [Crl, _suites];

    public bool ChecksRevocation(ValueReader values) => Crl.IsOn(values);

    /// <param name="values">The settings.</param>
    /// <param name="certificate">The server's own certificate file; null if it cannot be loaded.</param>
    /// <param name="password">The password of that file.</param>
    public TlsRestrictions Read(ValueReader values, string? certificate, string? password)
    {
        var suites = ReadSuites(values);
        if (suites is not null && certificate is not null && !OperatingSystem.IsWindows())
        {
            using var key = CertificateFileLoader.LoadWithChain(certificate, password).Certificate.GetRSAPublicKey();
            var kind = key is null ? "ECDSA" : "RSA";

            // The suites of TLS 1.3 have no WITH in their names, and work with any key.
            var names = suites.AllowedCipherSuites.Select(s => s.ToString().Split('_'));
            if (names.All(parts => parts.Contains("WITH") && !parts.Contains(kind)))
            {
                values.Warn(
                    _suites,
                    $"no suite works with the server's {kind} key, so all handshakes fail",
                    $"add TLS_AES_256_GCM_SHA384, or a suite with {kind} in its name");
            }
        }

        return new TlsRestrictions(Crl.Read(values), suites);
    }

    private CipherSuitesPolicy? ReadSuites(ValueReader values)
    {
        if (values.Text(_suites)?.Split([',', ' '], StringSplitOptions.RemoveEmptyEntries) is not { } names)
        {
            return null;
        }

        if (OperatingSystem.IsWindows())
        {
            values.Warn(_suites, "has no effect on Windows", "configure the cipher suites of the system");
            return null;
        }

        var known = names.Where(Enum.GetNames<TlsCipherSuite>().Contains).Select(Enum.Parse<TlsCipherSuite>);
        var policy = TryCreate(known);
        var unusable = names.Except(policy?.AllowedCipherSuites.Select(s => s.ToString()) ?? []).ToList();
        if (unusable.Count > 0)
        {
            values.Warn(
                _suites,
                policy is null
                    ? "has no effect, because this system supports none of these suites"
                    : $"this system does not support {ConfigurationProblem.Clip(string.Join(", ", unusable))}",
                "write names from the first column of: openssl ciphers -stdname");
        }

        return policy;
    }

    [UnsupportedOSPlatform("windows")]
    private static CipherSuitesPolicy? TryCreate(IEnumerable<TlsCipherSuite> suites)
    {
        try
        {
            var policy = new CipherSuitesPolicy(suites);
            return policy.AllowedCipherSuites.Any() ? policy : null;
        }
        catch (PlatformNotSupportedException)
        {
            return null;
        }
    }
}
