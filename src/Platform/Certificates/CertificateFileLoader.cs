using System.Collections.Concurrent;
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text.RegularExpressions;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Platform.Certificates;

/// <summary>Reads certificates and private keys from PEM and PKCS#12 files, Java key stores (JKS) and DER certificates. The format is detected from the content, not from the file's name.</summary>
internal static partial class CertificateFileLoader
{
    private const int JavaKeyStore = unchecked((int)0xFEEDFEED);
    private const int JavaCryptographyKeyStore = unchecked((int)0xCECECECE);

    /// <summary>Loads a certificate with its private key, and the certificates of its authorities, in any order. If several certificates have a key, the first one that is valid now is used.</summary>
    /// <exception cref="CryptographicException">The file has no usable certificate and key. The message names the file, and never contains the password.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    public static CertificateWithChain LoadWithChain(string path, string? password) =>
        LimitedFile.WithinHeap(path, () => ReadWithChain(path, password));

    private static CertificateWithChain ReadWithChain(string path, string? password)
    {
        var (certificates, pem) = Load(LimitedFile.ReadBytes(path), path, password, isTrustStore: false);
        var keyFile = Path.ChangeExtension(path, ".key");
        if (pem?.Contains("PRIVATE KEY-----", StringComparison.Ordinal) == false
            && Path.GetExtension(path) == ".crt" && File.Exists(keyFile))
        {
            // Kubernetes and cert-manager store tls.crt and tls.key.
            pem = LimitedFile.ReadText(keyFile);
            try
            {
                CertificateFilePart.CheckCount(pem.AsSpan().Count(PemText.Begin));
            }
            catch (CryptographicException e)
            {
                throw new CryptographicException($"{keyFile}: {e.Message}", e);
            }
        }

        var owned = pem is null ? certificates.Where(c => c.HasPrivateKey).ToList() : JoinKeys(certificates, pem, path, password);
        var own = owned.Find(c => CertificateValidator.DescribeExpiry(c) is null) ?? owned.FirstOrDefault()
            ?? throw new CryptographicException($"{path} has no private key: a PEM file must contain the certificate "
                + "and its key, or be NAME.crt beside NAME.key");
        if (pem is not null && !CurrentPlatform.IsUnix)
        {
            // TLS on Windows cannot use a key that exists only in this process's memory. Importing PKCS#12 stores it.
            own = X509CertificateLoader.LoadPkcs12(own.Export(X509ContentType.Pkcs12), password: null);
        }

        return new CertificateWithChain(own, CertificateValidator.WithoutNamesakes(own, [.. certificates.Where(c => !c.RawDataMemory.Span.SequenceEqual(own.RawDataMemory.Span))]));
    }

    /// <summary>Loads the certificates of trusted authorities.</summary>
    /// <exception cref="CryptographicException">The file has no readable certificate. The message names the file, and never contains the password.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    public static X509Certificate2Collection LoadAuthorities(string path, string? password) =>
        LimitedFile.WithinHeap(path, () => ReadAuthorities(LimitedFile.ReadBytes(path), path, password));

    /// <summary>Like <see cref="LoadAuthorities"/>, for the content of the file.</summary>
    internal static X509Certificate2Collection ReadAuthorities(byte[] content, string path, string? password) =>
        Load(content, path, password, isTrustStore: true).Certificates;

    /// <summary>Whether a file is in JKS or PKCS#12 format.</summary>
    internal static bool IsKeyStore(byte[] content) =>
        content is [0xFE, 0xED, 0xFE, 0xED, ..] or [0xCE, 0xCE, 0xCE, 0xCE, ..]
        || (content is [0x30, >= 0x80, ..] && IsPkcs12(content));

    /// <summary>Like <see cref="LoadWithChain"/>, but the caller must not dispose of the certificate.</summary>
    internal static CertificateWithChain LoadShared(string path, string? password) =>
        CurrentPlatform.IsUnix ? LoadWithChain(path, password) : StoredKeys.Share(LoadWithChain(path, password));

    /// <returns>The certificates, and the file's text if private keys must be read from it.</returns>
    private static (X509Certificate2Collection Certificates, string? Pem) Load(
        byte[] content, string path, string? password, bool isTrustStore)
    {
        HomeDirectory.EnsureOnUnix();
        if (content.Length == 0)
        {
            throw new CryptographicException($"{path} is empty");
        }

        var certificates = new X509Certificate2Collection();
        string? pem;
        try
        {
            var parts = isTrustStore && !IsKeyStore(content) ? CertificateFilePart.Split(content) : [];
            if (parts.Select(p => p.ReadCertificate()).OfType<X509Certificate2>().ToList() is [_, ..] authorities)
            {
                if (authorities.Count < parts.Count(p => p.Label is CertificateFilePart.Certificate))
                {
                    // Throws for a well-formed block without a certificate, so a reload keeps the previous authorities.
                    var text = LimitedFile.Decode(content);
                    certificates.ImportFromPem(PemText.Only(text, CertificateFilePart.Certificate));
                }

                return ([.. authorities], null);
            }

            pem = FindPem(content, path, password, isTrustStore);
            if (pem is not null)
            {
                certificates.ImportFromPem(PemText.Only(pem, CertificateFilePart.Certificate));
            }
            else if (X509Certificate2.GetCertContentType(content) is X509ContentType.Cert)
            {
                certificates.Add(X509CertificateLoader.LoadCertificate(content));
            }
            else
            {
                certificates = X509CertificateLoader.LoadPkcs12Collection(content, password);
            }
        }
        catch (CryptographicException e)
        {
            throw new CryptographicException($"{path}: {(string.IsNullOrEmpty(password) && IsPkcs12(content) ? "it needs a password, but none is given" : e.Message)}", e);
        }

        return certificates.Count > 0 ? (certificates, pem) : throw new CryptographicException($"{path} has no certificate{(pem is null ? string.Empty : " (BEGIN CERTIFICATE)")}");
    }

    private static string? FindPem(byte[] content, string path, string? password, bool isTrustStore)
    {
        switch (content.Length < sizeof(int) ? 0 : System.Buffers.Binary.BinaryPrimitives.ReadInt32BigEndian(content))
        {
            case JavaKeyStore:
                return (KeyStorePackage.Reader ?? throw new CryptographicException($"it is a Java key store (JKS): {KeyStorePackage.Remedy}, or convert it: {Convert(path)}")).ReadJavaKeyStore(content, password, isTrustStore);
            case JavaCryptographyKeyStore:
                throw new CryptographicException($"it is a Java key store of type JCEKS, which is not supported; convert it: {Convert(path)}");
            default:
                // openssl can write a long human-readable text before each certificate. Editors on Windows may save files in UTF-16.
                var text = LimitedFile.Decode(content);
                var blocks = text.AsSpan().Count(PemText.Begin);
                CertificateFilePart.CheckCount(blocks);
                return blocks > 0 ? Joint().Replace(text, "$1\n") : RequireKnownForm(content, path);
        }
    }

    private static string? RequireKnownForm(byte[] content, string path) => TypeOf(content) switch
    {
        X509ContentType.Cert or X509ContentType.Pkcs12 => null,
        X509ContentType.Pkcs7 => throw new CryptographicException($"it is a PKCS#7 file, which is not supported; convert it: openssl pkcs7 -inform der -in {path} -print_certs -out FILE.pem"),
        _ => throw new CryptographicException("its format is unknown: use a PEM, PKCS#12 or JKS file, or a DER certificate"),
    };

    private static string Convert(string path) => $"keytool -importkeystore -srckeystore {path} -destkeystore FILE.p12 -deststoretype PKCS12";

    private static bool IsPkcs12(byte[] content) => TypeOf(content) == X509ContentType.Pkcs12;

    private static X509ContentType TypeOf(byte[] content)
    {
        try
        {
            return X509Certificate2.GetCertContentType(content);
        }
        catch (CryptographicException)
        {
            return X509ContentType.Unknown;
        }
    }

    private static List<X509Certificate2> JoinKeys(X509Certificate2Collection certificates, string text, string path, string? password)
    {
        var owned = new List<X509Certificate2>();
        Exception? problem = null;
        List<PemKey> keys = [.. FindKeys(text, path, password).Distinct()];
        var candidates = PrivateKeyMatcher.FindCandidates(keys, certificates, password);
        foreach (var ((key, isEncrypted), certificate) in candidates)
        {
            try
            {
                var pem = certificate.ExportCertificatePem();
                owned.Add(isEncrypted
                    ? X509Certificate2.CreateFromEncryptedPem(pem, key, password)
                    : X509Certificate2.CreateFromPem(pem, key));
                if (CertificateValidator.DescribeExpiry(certificate) is null)
                {
                    break;
                }
            }
            catch (Exception e) when (e is ArgumentException or CryptographicException)
            {
                // The key may belong to another certificate in the file.
                problem ??= e;
            }
        }

        return owned.Count > 0 || problem is null ? owned : throw new CryptographicException($"{path} has no usable certificate and key: {problem.Message}", problem);
    }

    private static IEnumerable<PemKey> FindKeys(string text, string path, string? password)
    {
        // .NET follows RFC 7468, which has no headers. Before PKCS#8, openssl described the encryption of keys in such headers.
        var older = PemText.Sections(text).Where(section => OlderEncryptedKey().IsMatch(section.Span));
        foreach (var key in older.Select(section => OlderEncryptedKey().Match(section.ToString()).Value))
        {
            RequirePassword(path, password);
            yield return new((KeyStorePackage.Reader ?? throw new CryptographicException(
                $"the private key in {path} uses an older encryption format of openssl: {KeyStorePackage.Remedy}, or convert it: openssl pkcs8 -topk8 -in {path} -out KEY.pem, and append it to the certificate")).DecryptKey(key, password!, path), false);
        }

        foreach (var key in PemText.Blocks(text, "PRIVATE KEY"))
        {
            var isEncrypted = key.StartsWith(PemText.Begin + "ENCRYPTED", StringComparison.Ordinal);
            if (isEncrypted)
            {
                RequirePassword(path, password);
            }

            yield return new(key, isEncrypted);
        }
    }

    private static void RequirePassword(string path, string? password)
    {
        if (string.IsNullOrEmpty(password))
        {
            throw new CryptographicException($"the private key in {path} is encrypted, but no password is given");
        }
    }

    [GeneratedRegex(@"-----BEGIN (?<label>[A-Z ]*PRIVATE KEY)-----\s+Proc-Type:\s*4,\s*ENCRYPTED.*?-----END \k<label>-----", RegexOptions.Singleline)]
    private static partial Regex OlderEncryptedKey();

    /// <summary>Matches where files were joined. .NET skips blocks that touch, or follow a byte order mark.</summary>
    [GeneratedRegex(@"(-----END [A-Z0-9 ]{1,64}-----)|\uFEFF")]
    private static partial Regex Joint();
}

/// <summary>A certificate with its private key and the intermediate certificates up to a root. TLS sends the intermediate certificates too, because a peer that trusts only the root could not validate the certificate otherwise.</summary>
/// <param name="Certificate">The certificate.</param>
/// <param name="Intermediates">The other certificates in the file.</param>
internal sealed record CertificateWithChain(X509Certificate2 Certificate, X509Certificate2Collection Intermediates)
{
    /// <summary>The certificate chain that TLS sends.</summary>
    public SslStreamCertificateContext Chain { get; } = SslStreamCertificateContext.Create(Certificate, Intermediates, offline: true);
}

/// <summary>
/// Keeps one instance of each own certificate until the process ends. Windows stores each loaded key in the user's
/// profile until its certificate is disposed of. A connection cannot own its key, because .NET reuses its credentials
/// for later connections with an equal certificate.
/// </summary>
internal static class StoredKeys
{
    /// <summary>Further certificates are left to the garbage collector.</summary>
    private const int MaxCount = 1_000;

    private static readonly ConcurrentDictionary<string, X509Certificate2> Kept = [];

    static StoredKeys() => AppDomain.CurrentDomain.ProcessExit +=
        static (_, _) => Kept.Values.ToList().ForEach(certificate => certificate.Dispose());

    /// <summary>Returns the chain with the first instance of its certificate, and disposes of a later one.</summary>
    public static CertificateWithChain Share(CertificateWithChain loaded)
    {
        var own = loaded.Certificate;
        var kept = Kept.Count < MaxCount ? Kept.GetOrAdd(own.GetCertHashString(HashAlgorithmName.SHA256), own) : own;
        if (ReferenceEquals(kept, own))
        {
            return loaded;
        }

        own.Dispose();
        return new CertificateWithChain(kept, loaded.Intermediates);
    }
}

/// <summary>
/// Ensures that a home folder is defined. .NET looks for certificates in that folder whenever it validates a certificate, and fails if the folder is
/// undefined. In containers, the process's user often has neither a name nor a HOME variable.
/// </summary>
internal static class HomeDirectory
{
    private const string Variable = "HOME";

    /// <summary>
    /// If HOME is not set, sets it to the user's home folder. If that folder is unknown, uses <c>/</c>, because other users normally store no
    /// certificates there. Programs call this at startup.
    /// </summary>
    public static void Ensure()
    {
        if (string.IsNullOrEmpty(Environment.GetEnvironmentVariable(Variable)))
        {
            Environment.SetEnvironmentVariable(Variable, Environment.GetFolderPath(Environment.SpecialFolder.UserProfile) is { Length: > 0 } known ? known : "/");
        }
    }

    /// <summary>Libraries call this before they use TLS. Windows does not need the variable.</summary>
    internal static void EnsureOnUnix()
    {
        if (!OperatingSystem.IsWindows())
        {
            Ensure();
        }
    }
}
