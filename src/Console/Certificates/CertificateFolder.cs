using System.Security.Cryptography;
using System.Security.Cryptography.Pkcs;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Console.Commands;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Platform.Native;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Console.Certificates;

/// <summary>The files of a certificate authority and of the certificates that it has signed: <c>ca.pem</c>, <c>ca.key</c>, and for each NAME a file <c>NAME.pem</c> with certificate and key.</summary>
internal sealed class CertificateFolder(string directory)
{
    private const string AuthorityName = "ca";
    private const string Pem = ".pem";
    private const string Java = ".p12";

    internal string AuthorityFile => Path.Combine(directory, AuthorityName + Pem);

    internal string AuthorityKeyFile => Path.Combine(directory, AuthorityName + ".key");

    internal string FileOf(string name) => Path.Combine(directory, name + Pem);

    internal string JavaFileOf(string name) => Path.Combine(directory, name + Java);

    /// <summary>Has a folder for each name, with all its certificates but no keys, for a later revocation.</summary>
    private string Records => Path.Combine(directory, ".issued");

    /// <summary>The names of the certificates in the folder, sorted.</summary>
    internal IReadOnlyList<string> Names => !Directory.Exists(directory)
        ? []
        : [.. Directory.EnumerateFiles(directory, "*" + Pem).Select(f => Path.GetFileNameWithoutExtension(f)).Where(n => n != AuthorityName).Order(StringComparer.Ordinal)];

    /// <summary>Checks a name, which is used as file name and in the certificate's subject.</summary>
    /// <exception cref="UsageException">The name is not valid.</exception>
    internal static void CheckName(string name)
    {
        if (name is "" or AuthorityName || name.Length > 64 || name[0] is '.' or '-' || !name.All(c => char.IsAsciiLetterOrDigit(c) || c is '.' or '-' or '_' or ':' or '@'))
        {
            throw new UsageException($"'{name}' is not a valid certificate name: use 1 to 64 letters, digits and .-_:@, but not '{AuthorityName}'");
        }
    }

    /// <summary>Writes the files of a new authority.</summary>
    /// <exception cref="UsageException">The folder already has an authority.</exception>
    internal void WriteAuthority(LocalCertificateAuthority localCertificateAuthority)
    {
        if (File.Exists(AuthorityFile) || File.Exists(AuthorityKeyFile))
        {
            throw new UsageException($"{directory} already has an authority, and servers and clients that trust it would reject certificates of a new one: use --dir to create another authority in its own folder");
        }

        DiskFileSystem.CreateDurably(directory);
        using var key = localCertificateAuthority.Certificate.GetECDsaPrivateKey()!;
        WriteNew(AuthorityKeyFile, key.ExportPkcs8PrivateKeyPem() + "\n", isPrivate: true);
        WriteNew(AuthorityFile, localCertificateAuthority.Certificate.ExportCertificatePem() + "\n", isPrivate: false);
        DiskFileSystem.FlushDirectory(Path.GetFullPath(directory), mayBeUnreadable: true);
    }

    /// <exception cref="UsageException">The folder has no authority that can sign.</exception>
    internal LocalCertificateAuthority ReadAuthority()
    {
        foreach (var file in new[] { AuthorityFile, AuthorityKeyFile })
        {
            if (!File.Exists(file))
            {
                throw new UsageException($"the file {file} does not exist: create an authority with 'gk certs init', or name its folder with --dir");
            }
        }

        try
        {
            return new LocalCertificateAuthority(X509Certificate2.CreateFromPem(
                PemText.Only(LimitedFile.ReadText(AuthorityFile), CertificateFilePart.Certificate),
                PemText.Only(LimitedFile.ReadText(AuthorityKeyFile), "PRIVATE KEY")));
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException)
        {
            throw new UsageException($"{AuthorityFile} and {AuthorityKeyFile} are not the certificate and key of an authority: {e.Message}");
        }
    }

    /// <exception cref="UsageException">The folder has no such certificate.</exception>
    internal X509Certificate2 Read(string name) => ReadFile(FileOf(name));

    /// <summary>Returns the present certificate of a name; null if its file is missing or damaged.</summary>
    internal X509Certificate2? TryRead(string name)
    {
        try
        {
            return Read(name);
        }
        catch (UsageException)
        {
            return null;
        }
    }

    /// <summary>Returns the files with the present and the replaced certificates of a name.</summary>
    internal IEnumerable<string> AllFilesOf(string name)
    {
        var folder = Path.Combine(Records, name);
        var recorded = (Directory.Exists(folder) ? Directory.GetFiles(folder, "*.crt") : []).Order();
        using var present = TryRead(name);
        return present is null ? recorded : recorded.Prepend(FileOf(name));
    }

    /// <summary>Adds certificates to the revocation list in the authority's file.</summary>
    /// <exception cref="IOException">Another process is changing the list.</exception>
    internal void Revoke(X509Certificate2 authority, IEnumerable<X509Certificate2> certificates)
    {
        Directory.CreateDirectory(Records);
        using var turn = File.Open(Path.Combine(Records, ".lock"), FileMode.Create, FileAccess.Write, FileShare.None);
        var text = new RevocationFile(AuthorityFile, authority).With(certificates, DateTime.UtcNow);
        Replace(AuthorityFile, Encoding.UTF8.GetBytes(text), isPrivate: false);
    }

    /// <exception cref="UsageException">The file has no certificate in PEM format.</exception>
    internal static X509Certificate2 ReadFile(string file)
    {
        try
        {
            return X509Certificate2.CreateFromPem(
                PemText.Only(LimitedFile.ReadText(file), CertificateFilePart.Certificate));
        }
        catch (Exception e) when (e is CryptographicException or FileNotFoundException or DirectoryNotFoundException)
        {
            throw new UsageException($"{file} is not a certificate: {e.Message}");
        }
    }

    /// <summary>Writes a certificate with its key. The file is replaced atomically, because a server may read it at any time.</summary>
    /// <param name="name">Its name.</param>
    /// <param name="own">The certificate with its key.</param>
    /// <param name="java">A key store for Java programs; null to write none.</param>
    internal void Write(string name, X509Certificate2 own, byte[]? java)
    {
        // Versions before 0.8.0 have not recorded the certificate that is replaced.
        using var replaced = TryRead(name);
        var records = Path.Combine(Records, name);
        DiskFileSystem.CreateDurably(records);
        foreach (var certificate in new[] { replaced, own }.OfType<X509Certificate2>())
        {
            var text = Encoding.ASCII.GetBytes(certificate.ExportCertificatePem() + "\n");
            Replace(Path.Combine(records, certificate.SerialNumber + ".crt"), text, isPrivate: false);
        }

        using var key = own.GetECDsaPrivateKey()!;
        if (java is not null)
        {
            Replace(JavaFileOf(name), java);
        }

        Replace(FileOf(name), Encoding.ASCII.GetBytes($"{own.ExportCertificatePem()}\n{key.ExportPkcs8PrivateKeyPem()}\n"));
    }

    private static void Replace(string file, byte[] content, bool isPrivate = true)
    {
        var unfinished = file + ".part";
        File.Delete(unfinished);
        WriteNew(unfinished, content, isPrivate);
        BusyFiles.Replace(unfinished, file);
        DiskFileSystem.FlushDirectory(Path.GetDirectoryName(Path.GetFullPath(file))!, mayBeUnreadable: true);
    }

    private static void WriteNew(string file, string content, bool isPrivate) =>
        WriteNew(file, Encoding.ASCII.GetBytes(content), isPrivate);

    private static void WriteNew(string file, byte[] content, bool isPrivate)
    {
        var options = new FileStreamOptions { Mode = FileMode.CreateNew, Access = FileAccess.Write };
        if (!isPrivate && !OperatingSystem.IsWindows())
        {
            options.UnixCreateMode =
                UnixFileMode.UserRead | UnixFileMode.UserWrite | UnixFileMode.GroupRead | UnixFileMode.OtherRead;
        }

        using var stream = isPrivate ? PrivateFiles.Open(file, options) : new FileStream(file, options);
        stream.Write(content);
        DiskFile.Flush(stream);
    }
}

/// <summary>A PKCS#12 file with a certificate, its key and the authority. Java programs can use it both as key store and as trust store.</summary>
internal static class JavaKeyStore
{
    /// <summary>The minimum length that keytool accepts.</summary>
    internal const int MinPasswordLength = 6;

    private const int Iterations = 100_000;

    // Java trusts a certificate in a store only if it has this attribute. Its value lists the permitted uses; here any use.
    private static readonly Oid _trustedKeyUsage = new("2.16.840.1.113894.746875.1.1");
    private static readonly byte[] _anyUse = [0x06, 0x04, 0x55, 0x1D, 0x25, 0x00];

    internal static byte[] Make(X509Certificate2 own, X509Certificate2 authority, string password)
    {
        using var key = own.GetECDsaPrivateKey()!;
        var id = new Pkcs9LocalKeyId(own.GetCertHash(HashAlgorithmName.SHA256));
        var keys = new Pkcs12SafeContents();
        keys.AddShroudedKey(key, password, new PbeParameters(PbeEncryptionAlgorithm.Aes256Cbc, HashAlgorithmName.SHA256, Iterations)).Attributes.Add(id);
        var certificates = new Pkcs12SafeContents();
        certificates.AddCertificate(own).Attributes.Add(id);
        certificates.AddCertificate(authority).Attributes.Add(new AsnEncodedData(_trustedKeyUsage, _anyUse));
        var store = new Pkcs12Builder();
        store.AddSafeContentsUnencrypted(keys);
        store.AddSafeContentsUnencrypted(certificates);
        store.SealWithMac(password, HashAlgorithmName.SHA256, Iterations);
        return store.Encode();
    }
}
