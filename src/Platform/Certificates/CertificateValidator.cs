using System.Globalization;
using System.Security.Cryptography.X509Certificates;

namespace GrainKeeper.Platform.Certificates;

/// <summary>Validates certificates only against a given list of authorities, independent of those that the machine trusts.</summary>
internal static class CertificateValidator
{
    /// <summary>Limits how often a chain is rebuilt with other certificates of the same name.</summary>
    private const int MaxAttempts = 32;

    private const int MaxNameLength = 200;

    /// <summary>Validates a certificate. It must be signed by a trusted authority, directly or through intermediate authorities, or be one of the trusted certificates itself.</summary>
    /// <param name="certificate">The certificate.</param>
    /// <param name="sent">The chain that the peer sent, with the intermediate certificates.</param>
    /// <param name="authorities">The trusted certificates. They need not be roots, and several may have the same name, for example a renewed authority next to the old one.</param>
    /// <returns>A description of the problem with the certificate's name; null when the certificate is valid.</returns>
    public static string? Validate(
        X509Certificate2 certificate, X509Chain? sent, X509Certificate2Collection authorities) =>
        FindPath(certificate, sent, authorities, ignoresTime: false, out _);

    /// <summary>
    /// Like <see cref="Validate"/>. If the chain is trusted, also returns its certificates from the top down. With
    /// <paramref name="ignoresTime"/>, they may have expired.
    /// </summary>
    internal static string? FindPath(
        X509Certificate2 certificate,
        X509Chain? sent,
        X509Certificate2Collection authorities,
        bool ignoresTime,
        out X509Certificate2[] path)
    {
        path = [];
        var ignored = ignoresTime ? X509ChainStatusFlags.NotTimeValid : X509ChainStatusFlags.NoError;
        if (authorities.Count == 0)
        {
            return "no authority is trusted";
        }

        // The platform selects an issuer by its name and takes the first match. If that one has not signed the certificate, the next one with the same name is tried.
        var rejected = new X509Certificate2Collection();
        for (var attempt = 1; ; attempt++)
        {
            using var chain = Create(Except(authorities, rejected), sent is null ? [] : Except(sent.ChainPolicy.ExtraStore, rejected));
            if (chain.Build(certificate) || ReachesAuthority(chain, authorities, ignored))
            {
                // The certificates above the last trusted one are the peer's choice.
                var elements = chain.ChainElements.Select(e => e.Certificate).Reverse();
                path = [.. elements.SkipWhile(c => !Contains(authorities, c))];
                return null;
            }

            var namesakes = FindNamesakes(chain, authorities).Where(c => !Contains(rejected, c)).ToArray();
            if (namesakes.Length == 0 || attempt == MaxAttempts)
            {
                return Describe(chain, certificate);
            }

            rejected.AddRange(namesakes);
        }
    }

    /// <summary>
    /// Creates the policy for the chain that TLS builds before it calls <see cref="Validate"/>. The policy disables downloads. By default, TLS
    /// downloads missing issuers from an address in the certificate, which the peer chooses, and the handshake waits for the download.
    /// </summary>
    internal static X509ChainPolicy CreateHandshakePolicy() => new() { DisableCertificateDownloads = true, RevocationMode = X509RevocationMode.NoCheck };

    /// <summary>Removes certificates from a chain that have the name of an issuer but have not signed the certificate below. TLS would send them instead of the actual issuer.</summary>
    /// <param name="certificate">The certificate at the start of the chain.</param>
    /// <param name="others">The certificates of the authorities above it, and possibly unrelated ones.</param>
    internal static X509Certificate2Collection WithoutNamesakes(X509Certificate2 certificate, X509Certificate2Collection others)
    {
        var rejected = new X509Certificate2Collection();
        for (var attempt = 1; others.Count > 1 && attempt <= MaxAttempts; attempt++)
        {
            using var chain = Create(others, []);
            chain.Build(certificate);
            if (FindNamesakes(chain, []).FirstOrDefault(c => Contains(others, c)) is not { } namesake)
            {
                break;
            }

            rejected.Add(namesake);
            others = Except(others, rejected);
        }

        return others;
    }

    /// <summary>Describes why a chain is not valid, for messages and logs.</summary>
    /// <param name="chain">The chain.</param>
    /// <param name="certificate">The certificate at its start.</param>
    internal static string Describe(X509Chain chain, X509Certificate2 certificate)
    {
        if (chain.ChainElements.Select(e => e.Certificate).FirstOrDefault(c => DescribeExpiry(c) is not null) is { } expired)
        {
            return $"{NameOf(certificate)}{(SameContent(expired, certificate) ? string.Empty : $": its authority {NameOf(expired)}")} {DescribeExpiry(expired)}";
        }

        var end = chain.ChainElements.Count > 0 ? chain.ChainElements[^1].Certificate : certificate;
        return chain.ChainStatus.All(s => s.Status is X509ChainStatusFlags.UntrustedRoot or X509ChainStatusFlags.PartialChain or X509ChainStatusFlags.NotSignatureValid or X509ChainStatusFlags.NoError)
            ? end.Subject == end.Issuer && SameContent(end, certificate) ? $"{NameOf(certificate)} is self-signed and not among the trusted certificates" : $"{NameOf(certificate)} is signed by {OneLine(end.Issuer)}, which is not trusted"
            : $"{NameOf(certificate)}: {string.Join(", ", chain.ChainStatus.Select(s => s.StatusInformation.Trim()).Distinct())}";
    }

    /// <summary>Returns a message if a certificate has expired or is not valid yet, with the date; null when it is valid now.</summary>
    internal static string? DescribeExpiry(X509Certificate2 certificate) =>
        certificate.NotAfter < DateTime.Now ? $"expired on {Date(certificate.NotAfter)}"
        : certificate.NotBefore > DateTime.Now ? $"is not valid before {Date(certificate.NotBefore)}: compare the clocks of both machines"
        : null;

    /// <summary>Formats a certificate's name for messages and logs. The name is shortened and stripped of control characters, because the peer chooses it.</summary>
    internal static string NameOf(X509Certificate2 certificate) => OneLine(certificate.Subject);

    /// <summary>Does the same for any name.</summary>
    internal static string OneLine(string name)
    {
        var line = string.Concat(name.Take(MaxNameLength).Select(c => char.IsControl(c) ? ' ' : c));
        return name.Length > MaxNameLength ? line + "…" : line;
    }

    private static string Date(DateTime time) => time.ToString("yyyy-MM-dd", CultureInfo.InvariantCulture);

    /// <summary>Whether the chain is valid up to a trusted certificate that is not a root. The certificates above that one do not matter.</summary>
    private static bool ReachesAuthority(
        X509Chain chain, X509Certificate2Collection authorities, X509ChainStatusFlags ignored)
    {
        foreach (var element in chain.ChainElements)
        {
            var problems = element.ChainElementStatus.Where(s => s.Status != ignored);
            if (Contains(authorities, element.Certificate))
            {
                return problems.All(s => s.Status == X509ChainStatusFlags.PartialChain);
            }

            if (problems.Any())
            {
                return false;
            }
        }

        return false;
    }

    /// <summary>
    /// Finds certificates that may have been confused with the actual issuer because they have its name. If a signature in the chain is invalid,
    /// returns the supposed issuer. Otherwise, if the chain ends at a trusted certificate, returns the other trusted certificates with the same name.
    /// </summary>
    private static IEnumerable<X509Certificate2> FindNamesakes(X509Chain chain, X509Certificate2Collection authorities)
    {
        var elements = chain.ChainElements;
        for (var i = 0; i < elements.Count - 1; i++)
        {
            if (elements[i].ChainElementStatus.Any(s => s.Status == X509ChainStatusFlags.NotSignatureValid))
            {
                return [elements[i + 1].Certificate];
            }
        }

        return elements.Count > 0 && elements[^1].Certificate is var end && Contains(authorities, end)
            ? authorities.Where(a => a.SubjectName.RawData.AsSpan().SequenceEqual(end.SubjectName.RawData) && !SameContent(a, end))
            : [];
    }

    private static X509Chain Create(X509Certificate2Collection trusted, X509Certificate2Collection others)
    {
        var chain = new X509Chain();
        chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        chain.ChainPolicy.CustomTrustStore.AddRange(trusted);
        chain.ChainPolicy.ExtraStore.AddRange(others);
        chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;

        // Without this, a client could make the server connect to any address that its certificate names.
        chain.ChainPolicy.DisableCertificateDownloads = true;
        return chain;
    }

    private static X509Certificate2Collection Except(X509Certificate2Collection certificates, X509Certificate2Collection rejected) =>
        rejected.Count == 0 ? certificates : [.. certificates.Where(c => !Contains(rejected, c))];

    private static bool Contains(X509Certificate2Collection certificates, X509Certificate2 certificate) => certificates.Any(c => SameContent(c, certificate));

    private static bool SameContent(X509Certificate2 one, X509Certificate2 other) => one.RawDataMemory.Span.SequenceEqual(other.RawDataMemory.Span);
}
