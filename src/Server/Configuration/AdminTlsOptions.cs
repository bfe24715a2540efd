namespace GrainKeeper.Silo.Configuration;

/// <summary>TLS settings of the admin port, with the files of <c>ssl.quorum.keyStore</c> and <c>ssl.quorum.trustStore</c> as in ZooKeeper.</summary>
/// <param name="CertificateFile">The server's certificate and private key, PEM, PKCS#12 or JKS.</param>
/// <param name="CertificatePassword">The password of that file, or null.</param>
/// <param name="TrustFile">The certificates of the authorities that sign clients' certificates, PEM, PKCS#12 or JKS; null if clients need no certificate.</param>
/// <param name="TrustPassword">The password of that file, or null.</param>
/// <param name="IsForced">Whether the port accepts only HTTPS (<c>admin.forceHttps</c>). Otherwise it accepts HTTP and HTTPS (<c>admin.portUnification</c>).</param>
public sealed record AdminTlsOptions(
    string CertificateFile,
    string? CertificatePassword,
    string? TrustFile,
    string? TrustPassword,
    bool IsForced)
{
    /// <summary>Revocation checks and cipher suites. By default there are no restrictions.</summary>
    public TlsRestrictions Restrictions { get; init; }

    /// <summary>Returns a description with the file names, but without passwords.</summary>
    public override string ToString() => $"TLS with {CertificateFile}{(TrustFile is null ? string.Empty : $", trusting {TrustFile}")}";
}
