using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace GrainKeeper.Platform.Certificates;

/// <summary>Pairs the private keys of a PEM file with its certificates, without trying each combination.</summary>
internal static class PrivateKeyMatcher
{
    /// <summary>
    /// Returns the pairs that may belong together, in the order of the keys. A key without a candidate is paired with
    /// the first certificate, so that the caller gets the reason from .NET.
    /// </summary>
    public static IEnumerable<(PemKey Key, X509Certificate2 Certificate)> FindCandidates(
        List<PemKey> keys, X509Certificate2Collection certificates, string? password)
    {
        if (keys.Count <= 1 || certificates.Count == 1)
        {
            return keys.SelectMany(key => certificates.Select(certificate => (key, certificate)));
        }

        var byPublicKey = certificates.ToLookup(
            c => Identify(c.PublicKey.GetRSAPublicKey) ?? Identify(c.PublicKey.GetECDsaPublicKey));
        return keys
            .Select(key => (Key: key, Id: Identify(key, RSA.Create, password) ?? Identify(key, ECDsa.Create, password)))
            .DistinctBy(key => key.Id ?? key.Key.Text)
            .SelectMany(key => byPublicKey[key.Id].DefaultIfEmpty(certificates[0]).Select(c => (key.Key, c)));
    }

    private static string? Identify(PemKey key, Func<AsymmetricAlgorithm> create, string? password) =>
        Identify(create, algorithm =>
        {
            if (key.IsEncrypted)
            {
                algorithm.ImportFromEncryptedPem(key.Text, password);
            }
            else
            {
                algorithm.ImportFromPem(key.Text);
            }
        });

    /// <summary>Returns the public part of an RSA or ECDSA key; null if it is damaged or of another kind.</summary>
    private static string? Identify(Func<AsymmetricAlgorithm?> create, Action<AsymmetricAlgorithm>? import = null)
    {
        try
        {
            using var key = create();
            import?.Invoke(key!);
            var part = (key as RSA)?.ExportParameters(false).Modulus ?? (key as ECDsa)?.ExportParameters(false).Q.X;
            return part is null ? null : Convert.ToHexString(part);
        }
        catch (Exception e) when (e is ArgumentException or CryptographicException or PlatformNotSupportedException)
        {
            return null;
        }
    }
}

/// <summary>A private key in PEM format.</summary>
internal readonly record struct PemKey(string Text, bool IsEncrypted)
{
    /// <summary>Returns no secret.</summary>
    public override string ToString() => nameof(PemKey);
}
