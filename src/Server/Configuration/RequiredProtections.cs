namespace GrainKeeper.Silo.Configuration;

/// <summary>
/// Refuses a configuration that requires one of ZooKeeper's protections, which this server lacks, unless it also
/// enables the replacement.
/// </summary>
internal static class RequiredProtections
{
    private static readonly BooleanKey QuorumSasl = Switch("quorum.auth.serverRequireSasl");

    private static readonly (BooleanKey Ocsp, TlsRestrictionKeys Instead)[] Revocation =
        [(Switch("ssl.ocsp"), TlsKeys.ClientRestrictions), (Switch("ssl.quorum.ocsp"), TlsKeys.PeerRestrictions)];

    public static void Check(ValueReader values)
    {
        var hasSecret = values.Has(SecurityKeys.Secret) || values.Has(SecurityKeys.SecretFile);
        if (QuorumSasl.IsOn(values) && !hasSecret && !TlsKeys.SslQuorum.IsOn(values))
        {
            values.Error(
                QuorumSasl,
                "servers do not use SASL, so any host that reaches the silo port could impersonate one",
                "set secretFile on all servers (docs/use/security.md#the-secret), or set sslQuorum=true");
        }

        // With a secureClientPort, this key has a default.
        if (!values.Has(TlsKeys.GatewayPortUnification)
            && new DependentDefaults(values.Settings, string.Empty).IsOnlyGatewayRemote)
        {
            values.Error(
                TlsKeys.GatewayPortUnification,
                "the client port listens only on loopback, but the gateway port would serve nodes to other machines",
                "set secureClientPort, so that the gateway requires TLS, or accept this with "
                    + "gateway.portUnification=true (docs/use/security.md#the-gateway-port)");
        }

        foreach (var (ocsp, instead) in Revocation)
        {
            if (ocsp.IsOn(values) && !instead.ChecksRevocation(values))
            {
                values.Error(
                    ocsp,
                    "OCSP is not supported, so revoked certificates would be admitted",
                    $"set {instead.Crl}=true, and provide the authority's list (docs/use/security.md#revoke)");
            }
        }
    }

    private static BooleanKey Switch(string name) => new(name, false, string.Empty);
}
