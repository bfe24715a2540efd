namespace GrainKeeper.Silo.Configuration;

/// <summary>TLS settings of <c>secureClientPort</c>.</summary>
/// <param name="CertificateFile">The server's certificate and private key, PEM, PKCS#12 or JKS (<c>ssl.keyStore.location</c>).</param>
/// <param name="CertificatePassword">The password of that file, or null (<c>ssl.keyStore.password</c> or <c>.passwordPath</c>).</param>
/// <param name="TrustFile">The certificates of the authorities that sign clients' certificates, PEM, PKCS#12 or JKS (<c>ssl.trustStore.location</c>); null if clients need no certificate.</param>
/// <param name="TrustPassword">The password of that file, or null.</param>
/// <param name="ClientCertificate">Whether clients need a certificate (<c>ssl.clientAuth</c>).</param>
public sealed record ClientTlsOptions(
    string CertificateFile,
    string? CertificatePassword,
    string? TrustFile,
    string? TrustPassword,
    ClientCertificateRule ClientCertificate)
{
    /// <summary>Revocation checks and cipher suites. By default there are no restrictions.</summary>
    public TlsRestrictions Restrictions { get; init; }

    internal RoleStores Roles { get; init; }

    /// <summary>Returns a description with the file names, but without passwords.</summary>
    public override string ToString() => $"TLS with {CertificateFile}, client certificates {ClientCertificate}";
}
