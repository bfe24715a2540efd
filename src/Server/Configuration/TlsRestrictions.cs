using System.Net.Security;
using System.Runtime.Versioning;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Restricts the certificates and cipher suites of TLS connections.</summary>
/// <param name="ChecksRevocation">Whether revoked certificates are refused (<c>ssl.crl</c>).</param>
/// <param name="CipherSuites">The permitted suites (<c>ssl.ciphersuites</c>); null for those of the system.</param>
public readonly record struct TlsRestrictions(bool ChecksRevocation, CipherSuitesPolicy? CipherSuites);

/// <summary>The keys of <see cref="TlsRestrictions"/>. Earlier versions ignored them, so mistakes only warn.</summary>
/// <param name="prefix"><c>ssl</c> or <c>ssl.quorum</c>.</param>
internal sealed class TlsRestrictionKeys(string prefix)
{
    private readonly BooleanKey _crl = new(prefix + ".crl", false, "refuses [revoked certificates](security.md#revoke)")
    {
        IsLenient = true,
    };

    private readonly TextKey _suites = new(prefix + ".ciphersuites", "IANA names", "permitted cipher suites")
    {
        Default = "those of the system",
        IsList = true,
    };

    public ConfigurationKey[] All => [_crl, _suites];

    public TlsRestrictions Read(ValueReader values) => new(_crl.Read(values), ReadSuites(values));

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
