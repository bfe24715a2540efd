using System.Security.Cryptography;
using System.Text;

namespace GrainKeeper.Core.Sasl;

/// <summary>The users that may authenticate by DIGEST-MD5. It keeps no passwords, only their hashes with name and realm.</summary>
public sealed class DigestMd5Users
{
    /// <summary>ZooKeeper's realm. ZooKeeper's clients also use it as the server name.</summary>
    public const string Realm = "zk-sasl-md5";

    private readonly Dictionary<string, byte[][]> _hashes = new(StringComparer.Ordinal);

    /// <param name="passwords">The passwords by user name.</param>
    public DigestMd5Users(IReadOnlyDictionary<string, string> passwords)
    {
        foreach (var (name, password) in passwords)
        {
            _hashes.Add(name, HashesOf(name, password));
        }
    }

    /// <summary>The number of users.</summary>
    public int Count => _hashes.Count;

    /// <summary>Returns the hashes of a user's password, one for each encoding that clients use; null if the user does not exist.</summary>
    internal byte[][]? Find(string name) => _hashes.GetValueOrDefault(name);

    // RFC 2831 requires ISO 8859-1 for a name or password that this encoding can represent, and Java clients comply. Other clients
    // always use UTF-8. So both hashes are kept.
    private static byte[][] HashesOf(string name, string password)
    {
        var utf8 = Hash(Encoding.UTF8.GetBytes(name), Encoding.UTF8.GetBytes(password));
        return Ascii.IsValid(name) && Ascii.IsValid(password) ? [utf8] : [utf8, Hash(Narrow(name), Narrow(password))];
    }

    private static byte[] Hash(byte[] name, byte[] password) => MD5.HashData([.. name, (byte)':', .. Encoding.ASCII.GetBytes(Realm), (byte)':', .. password]);

    private static byte[] Narrow(string text) => (text.All(c => c <= '\u00FF') ? Encoding.Latin1 : Encoding.UTF8).GetBytes(text);
}
