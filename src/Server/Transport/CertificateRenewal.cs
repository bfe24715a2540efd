using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Platform.Certificates;

namespace GrainKeeper.Silo.Transport;

/// <summary>Keeps a file that has expired, or is not valid yet, from replacing valid certificates.</summary>
internal static class CertificateRenewal
{
    /// <summary>
    /// Chooses the certificate and the trust store separately, so that a bad certificate does not delay a revocation.
    /// </summary>
    /// <returns>The parts to use, and the problem of a loaded part that is not among them.</returns>
    public static (CertificateWithChain Own, TrustStore Trust, string? Problem) Choose(
        (CertificateWithChain Own, TrustStore Trust) used, (CertificateWithChain Own, TrustStore Trust) loaded)
    {
        var ofOwn = ProblemOf(used.Own) is null ? ProblemOf(loaded.Own) : null;
        var ofTrust = ProblemOf(used.Trust) is null ? ProblemOf(loaded.Trust) : null;
        if (ofTrust is null)
        {
            loaded.Trust.Succeed(used.Trust);
        }

        return (ofOwn is null ? loaded.Own : used.Own, ofTrust is null ? loaded.Trust : used.Trust, ofOwn ?? ofTrust);
    }

    private static string? ProblemOf(CertificateWithChain own) =>
        own.Chain.IntermediateCertificates.Prepend(own.Certificate).Select(Describe).FirstOrDefault(p => p is not null);

    private static string? ProblemOf(TrustStore trust) =>
        trust.Authorities.Any(a => Describe(a) is null) ? null : trust.Authorities.Select(Describe).FirstOrDefault();

    private static string? Describe(X509Certificate2 certificate) =>
        CertificateValidator.DescribeExpiry(certificate) is { } expiry
            ? $"{CertificateValidator.NameOf(certificate)} {expiry}"
            : null;
}
