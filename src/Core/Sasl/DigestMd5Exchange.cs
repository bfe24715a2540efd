using System.Security.Cryptography;
using System.Text;

namespace GrainKeeper.Core.Sasl;

/// <summary>The server side of DIGEST-MD5 (RFC 2831) as ZooKeeper's clients use it: without a security layer on the connection.</summary>
/// <param name="users">The users that may authenticate.</param>
/// <param name="nonce">An unpredictable value of letters and digits that no other exchange uses.</param>
internal sealed class DigestMd5Exchange(DigestMd5Users users, string nonce) : ISaslExchange
{
    private const int MaxResponseLength = 4_096;
    private const int MaxLoggedNameLength = 100;
    private const string Uri = "zookeeper/" + DigestMd5Users.Realm;
    private static readonly byte[][] UnknownUserKeys = [new byte[MD5.HashSizeInBytes]];
    private int _step;

    /// <inheritdoc/>
    public SaslAnswer Answer(ReadOnlySpan<byte> token) => _step++ switch
    {
        // The client's first token is ignored. If it is not empty, it tries to resume an earlier exchange. The server keeps no earlier
        // exchanges, so it always sends a new challenge.
        0 => new SaslAnswer(Encoding.ASCII.GetBytes($"realm=\"{DigestMd5Users.Realm}\",nonce=\"{nonce}\",charset=utf-8,algorithm=md5-sess")),
        1 => Check(token),
        _ => Fail("the exchange has already ended"),
    };

    private static SaslAnswer Fail(string reason) => new(Failure: reason);

    private SaslAnswer Check(ReadOnlySpan<byte> token)
    {
        if (token.Length > MaxResponseLength)
        {
            return Fail($"the response has more than {MaxResponseLength} bytes");
        }

        if (DigestMd5DirectiveParser.Parse(token) is not { } fields)
        {
            return Fail("the response is not well-formed");
        }

        if (!fields.TryGetValue("username", out var user) || !fields.TryGetValue("cnonce", out var clientNonce) || !fields.TryGetValue("response", out var response)
            || !fields.TryGetValue("digest-uri", out var uri))
        {
            return Fail("the response lacks username, cnonce, digest-uri or response");
        }

        if (!Is(fields, "realm", DigestMd5Users.Realm) || !Is(fields, "nonce", nonce) || !Encoding.Latin1.GetString(uri).Equals(Uri, StringComparison.OrdinalIgnoreCase))
        {
            return Fail($"the response is for another challenge, realm or service than {Uri}");
        }

        if (!Is(fields, "qop", "auth", optional: true) || !Is(fields, "charset", "utf-8", optional: true) || !Is(fields, "nc", "00000001", optional: true))
        {
            return Fail("the response requests a protection, an encoding or a nonce count that was not offered");
        }

        return Compare(NamesOf(user), [.. uri], clientNonce, fields.GetValueOrDefault("authzid"), response);
    }

    private SaslAnswer Compare((string First, string Second) names, byte[] uri, byte[] clientNonce, byte[]? other, byte[] response)
    {
        var name = users.Find(names.First) is null && users.Find(names.Second) is not null ? names.Second : names.First;
        var known = users.Find(name);

        // An unknown user costs the same work, so that the response time does not reveal which users exist.
        foreach (var hash in known ?? UnknownUserKeys)
        {
            byte[] secret = [.. hash, (byte)':', .. Encoding.ASCII.GetBytes(nonce), (byte)':', .. clientNonce, .. other is null ? [] : (byte[])[(byte)':', .. other]];
            var key = Hex(secret);
            if (CryptographicOperations.FixedTimeEquals(Digest(key, clientNonce, "AUTHENTICATE", uri), response) && known is not null)
            {
                return new SaslAnswer((byte[])[.. "rspauth="u8, .. Digest(key, clientNonce, string.Empty, uri)], name);
            }
        }

        return Fail(known is null ? $"there is no user {(name.Length > MaxLoggedNameLength ? name[..MaxLoggedNameLength] + '…' : name)}" : $"the password of {name} is wrong");
    }

    private byte[] Digest(byte[] key, byte[] clientNonce, string method, byte[] uri) => Hex(
    [
        .. key, (byte)':', .. Encoding.ASCII.GetBytes(nonce), .. ":00000001:"u8, .. clientNonce, .. ":auth:"u8, .. Hex([.. Encoding.ASCII.GetBytes(method), (byte)':', .. uri]),
    ]);

    private static byte[] Hex(byte[] data) => Encoding.ASCII.GetBytes(Convert.ToHexStringLower(MD5.HashData(data)));

    // The name is decoded both as UTF-8 and as ISO 8859-1, because clients that send UTF-8 do not always declare it.
    private static (string First, string Second) NamesOf(byte[] user) => (Encoding.UTF8.GetString(user), Encoding.Latin1.GetString(user));

    private static bool Is(Dictionary<string, byte[]> fields, string key, string value, bool optional = false) =>
        fields.TryGetValue(key, out var given) ? Encoding.Latin1.GetString(given) == value : optional;
}

/// <summary>Parses the directives of a DIGEST-MD5 message: <c>key=value,key="value"</c> (RFC 2831, 7.1).</summary>
internal static class DigestMd5DirectiveParser
{
    /// <summary>Returns the values by case-insensitive key; null if the text is malformed or contains a key twice.</summary>
    public static Dictionary<string, byte[]>? Parse(ReadOnlySpan<byte> text)
    {
        var directives = new Dictionary<string, byte[]>(StringComparer.OrdinalIgnoreCase);
        text = TrimStart(text);
        while (!text.IsEmpty)
        {
            if (text[0] == ',')
            {
                text = TrimStart(text[1..]);
                continue;
            }

            var equals = text.IndexOf((byte)'=');
            if (equals <= 0 || text[..equals].IndexOfAny((byte)',', (byte)'"') >= 0)
            {
                return null;
            }

            var key = Encoding.ASCII.GetString(text[..equals].TrimEnd(" \t\r\n"u8));
            text = TrimStart(text[(equals + 1)..]);
            if (ReadValue(ref text) is not { } value || !directives.TryAdd(key, value))
            {
                return null;
            }

            text = TrimStart(text);
            if (!text.IsEmpty && text[0] != ',')
            {
                return null;
            }
        }

        return directives;
    }

    private static byte[]? ReadValue(ref ReadOnlySpan<byte> text)
    {
        if (text.IsEmpty || text[0] != '"')
        {
            var end = text.IndexOfAny(", \t\r\n"u8);
            var plain = end < 0 ? text : text[..end];
            text = text[plain.Length..];
            return plain.ToArray();
        }

        var value = new List<byte>();
        for (var i = 1; i < text.Length; i++)
        {
            if (text[i] == '"')
            {
                text = text[(i + 1)..];
                return [.. value];
            }

            if (text[i] == '\\' && ++i == text.Length)
            {
                break;
            }

            value.Add(text[i]);
        }

        return null;
    }

    private static ReadOnlySpan<byte> TrimStart(ReadOnlySpan<byte> text) => text.TrimStart(" \t\r\n"u8);
}
