using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Platform.Certificates;
using Org.BouncyCastle.Crypto;
using Org.BouncyCastle.OpenSsl;
using Org.BouncyCastle.Pkcs;
using Org.BouncyCastle.Security;

namespace GrainKeeper.KeyStores;

/// <summary>Converts key files with BouncyCastle. <see cref="KeyStorePackage"/> finds this class by its name.</summary>
internal sealed class KeyStoreReader : IKeyStoreReader
{
    /// <summary>Creates the reader. <see cref="KeyStorePackage"/> calls this constructor by reflection.</summary>
    public KeyStoreReader()
    {
    }

    /// <inheritdoc/>
    public string ReadJavaKeyStore(byte[] store, string? password, bool isTrustStore)
    {
        if (string.IsNullOrEmpty(password) && !isTrustStore)
        {
            throw new CryptographicException("it is a Java key store, which needs a password, and none is given");
        }

        var java = new JksStore();
        using var stream = new MemoryStream(store, writable: false);
        Try(
            () =>
            {
                if (string.IsNullOrEmpty(password))
                {
                    java.LoadUnchecked(stream);
                }
                else
                {
                    java.Load(stream, password.ToCharArray());
                }
            },
            "it is a Java key store, and its password is wrong or it is damaged");
        var pem = new StringBuilder();
        foreach (var alias in java.Aliases.ToArray())
        {
            if (!java.IsKeyEntry(alias))
            {
                Add(pem, "CERTIFICATE", java.GetCertificate(alias).GetEncoded());
                continue;
            }

            foreach (var certificate in java.GetCertificateChain(alias).Take(isTrustStore ? 1 : int.MaxValue))
            {
                Add(pem, "CERTIFICATE", certificate.GetEncoded());
            }

            if (!isTrustStore)
            {
                Try(
                    () => Add(pem, "PRIVATE KEY", Encode(java.GetKey(alias, password!.ToCharArray()))),
                    $"the key '{alias}' has another password than its store: give both the same (keytool -keypasswd)");
            }
        }

        return pem.ToString();
    }

    /// <inheritdoc/>
    public string DecryptKey(string pem, string password, string path)
    {
        var key = new StringBuilder();
        Try(
            () =>
            {
                using var reader = new PemReader(new StringReader(pem), new Password(password));
                Add(key, "PRIVATE KEY", Encode(reader.ReadObject() switch
                {
                    AsymmetricCipherKeyPair pair => pair.Private,
                    AsymmetricKeyParameter alone => alone,
                    _ => throw new InvalidDataException(),
                }));
            },
            $"the private key in {path} cannot be decrypted: its password is wrong, or it is damaged");
        return key.ToString();
    }

    private static byte[] Encode(AsymmetricKeyParameter key) => PrivateKeyInfoFactory.CreatePrivateKeyInfo(key).GetEncoded();

    private static void Add(StringBuilder pem, string label, byte[] content) => pem.Append(PemEncoding.Write(label, content)).Append('\n');

    // The library has no common exception for files that it cannot read.
    private static void Try(Action read, string problem)
    {
        try
        {
            read();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            throw new CryptographicException(problem, e);
        }
    }

    private sealed class Password(string password) : IPasswordFinder
    {
        public char[] GetPassword() => password.ToCharArray();
    }
}
