namespace GrainKeeper.Platform.Certificates;

/// <summary>Reads key files that .NET does not support. Implemented by the package GrainKeeper.KeyStores.</summary>
internal interface IKeyStoreReader
{
    /// <summary>Converts a Java key store (JKS) to PEM.</summary>
    /// <param name="store">The file's content.</param>
    /// <param name="password">The password of the store and its keys. Without a password, certificates are read but their integrity is not verified, as in Java.</param>
    /// <param name="isTrustStore">Whether to return what Java trusts in the store: trusted certificates, and the first certificate of each key. Otherwise keys and all certificates are returned.</param>
    /// <exception cref="System.Security.Cryptography.CryptographicException">The password is wrong, or the store is damaged.</exception>
    string ReadJavaKeyStore(byte[] store, string? password, bool isTrustStore);

    /// <summary>Decrypts a PEM private key in openssl's older encryption format (<c>Proc-Type: 4,ENCRYPTED</c>).</summary>
    /// <param name="pem">The key.</param>
    /// <param name="password">Its password.</param>
    /// <param name="path">The file, for messages.</param>
    /// <returns>The unencrypted key in PEM, as PKCS#8.</returns>
    /// <exception cref="System.Security.Cryptography.CryptographicException">The password is wrong, or the key is damaged.</exception>
    string DecryptKey(string pem, string password, string path);
}

/// <summary>Loads the package GrainKeeper.KeyStores by name, so that programs that do not need it do not have to include its cryptography library. Servers and <c>gk</c> include it.</summary>
internal static class KeyStorePackage
{
    /// <summary>The remedy to mention in errors when the package is missing.</summary>
    public const string Remedy = "add the package GrainKeeper.KeyStores to the program";

    /// <summary>The reader; null when the program does not include the package.</summary>
    public static IKeyStoreReader? Reader =>
        PackageLoader.Find<IKeyStoreReader>("GrainKeeper.KeyStores.KeyStoreReader, GrainKeeper.KeyStores");
}
