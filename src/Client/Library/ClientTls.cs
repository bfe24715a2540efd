using GrainKeeper.Platform.Certificates;

namespace GrainKeeper.Client;

/// <summary>The TLS settings of a client. TLS is available at the servers' <c>secureClientPort</c>, and at the gateway port of a server that has one. Files are PEM, PKCS#12 or, with the package GrainKeeper.KeyStores, JKS. The client reads them for each connection, so they can be renewed while the program runs.</summary>
public sealed class ClientTls
{
    /// <summary>The name for which a server's certificate must be issued. Null for the host name in the connect string. Set one name for all servers if the client connects through tunnels.</summary>
    public string? ServerName { get; init; }

    /// <summary>The file with the certificates of the only authorities that may sign the servers' certificates. Null for the authorities that the machine trusts.</summary>
    public string? TrustFile { get; init; }

    /// <summary>The password of <see cref="TrustFile"/>. A secret.</summary>
    public string? TrustPassword { get; init; }

    /// <summary>The file with the client's certificate and private key, for servers that request one. The certificate is the client's identity of scheme <c>x509</c>.</summary>
    public string? CertificateFile { get; init; }

    /// <summary>The password of <see cref="CertificateFile"/>. A secret.</summary>
    public string? CertificatePassword { get; init; }

    /// <summary>Returns the names of the files, never the passwords.</summary>
    public override string ToString() => $"TLS, trusting {TrustFile ?? "the machine's authorities"}{(CertificateFile is null ? string.Empty : $", with {CertificateFile}")}";

    /// <exception cref="ArgumentException">A file is missing or invalid.</exception>
    internal void Validate()
    {
        HomeDirectory.EnsureOnUnix();
        try
        {
            _ = CertificateFile is null ? null : CertificateFileLoader.LoadShared(CertificateFile, CertificatePassword);
            _ = TrustFile is null ? null : CertificateFileLoader.LoadAuthorities(TrustFile, TrustPassword);
        }
        catch (Exception e) when (e is System.Security.Cryptography.CryptographicException or IOException or UnauthorizedAccessException)
        {
            throw new ArgumentException($"client option Tls: {e.Message}", e);
        }
    }
}
