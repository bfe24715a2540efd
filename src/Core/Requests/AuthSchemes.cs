using System.Buffers;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Requests;

/// <summary>The authentication schemes, which are those of ZooKeeper's authentication providers of the same names.</summary>
/// <remarks>
/// Every server accepts all schemes in an ACL, even without a TLS port or SASL users, so that all decide alike. The
/// client's server verifies the identities, and the leader checks them against ACLs. An "ip" entry has an IPv4 or IPv6
/// address, and "auth" omits the client's address.
/// </remarks>
internal static class AuthSchemes
{
    public const string World = "world";
    public const string Anyone = "anyone";
    public const string Auth = "auth";
    public const string Digest = "digest";
    public const string Ip = "ip";
    public const string X509 = "x509";
    public const string Sasl = "sasl";
    public const string Super = "super";

    /// <summary>The maximum length of a digest's user name in bytes.</summary>
    public const int LongestUser = 1_024;

    /// <summary>Adds the identity that an auth packet proves to the credentials. Returns null when the packet proves none.</summary>
    public static Credentials? Authenticate(string scheme, ReadOnlySpan<byte> proof, Credentials present, string? superDigest)
    {
        switch (scheme)
        {
            case Ip:
                // Every connection has this identity from the start.
                return present;
            case X509:
                // The certificate was verified when the connection was opened. There is nothing else to present.
                return present.Has(X509) ? present : null;
            case Digest:
                var digest = DigestOf(proof);
                if (digest is null)
                {
                    return null;
                }

                if (superDigest is not null && FixedTimeEquals(digest, superDigest))
                {
                    present = present.With(new Identity(Super, string.Empty));
                }

                return present.With(new Identity(Digest, digest));
            default:
                return null;
        }
    }

    /// <summary>Adds the subject of a verified certificate.</summary>
    public static Credentials WithCertificate(Credentials present, string subject, string? superSubject)
    {
        var caller = present.With(new Identity(X509, subject));
        return superSubject is not null && subject == superSubject ? caller.With(new Identity(Super, string.Empty)) : caller;
    }

    /// <summary>Whether an identity matches the id of an ACL entry with the same scheme.</summary>
    public static bool Matches(string scheme, string identity, string wanted) => scheme switch
    {
        Ip => IpRange.Matches(identity, wanted),
        Sasl => identity is Super || identity == wanted,
        _ => identity == wanted,
    };

    /// <summary>Whether the id of an ACL entry is well-formed and its scheme known.</summary>
    public static bool IsValidId(string scheme, string id)
    {
        switch (scheme)
        {
            case World:
                return id == Anyone;
            case Ip:
                return IpRange.TryParse(id, out _, out _);
            case X509:
                return IsDistinguishedName(id);
            case Sasl:
                return id.Length <= LongestUser && IsPrincipal(id);
            case Digest:
                var colon = id.IndexOf(':', StringComparison.Ordinal);
                return colon >= 0 && colon < id.Length - 1 && id.IndexOf(':', colon + 1) < 0;
            default:
                return false;
        }
    }

    /// <summary>
    /// Whether identities of this scheme count as authenticated. An <c>auth</c> entry in an ACL is replaced by all such identities of the client.
    /// </summary>
    public static bool IsAuthenticated(string scheme) => scheme is Digest or X509 or Sasl;

    /// <summary>Whether an id is a plain name or a Kerberos principal: <c>name@REALM</c> or <c>name/host@REALM</c>.</summary>
    private static bool IsPrincipal(string id)
    {
        var at = id.IndexOf('@', StringComparison.Ordinal);
        return at < 0 || (id.AsSpan(at + 1).IndexOfAny('/', '@') < 0 && id.AsSpan(0, at).Count('/') <= 1);
    }

    /// <summary>
    /// Whether an id has the form of RFC 2253: parts with a type, an equals sign and a value, separated by commas or plus signs that are not escaped by a backslash.
    /// </summary>
    private static bool IsDistinguishedName(string id)
    {
        var start = 0;
        for (var i = 0; i <= id.Length; i++)
        {
            if (i < id.Length && id[i] == '\\')
            {
                i++;
                continue;
            }

            if (i < id.Length && id[i] is not (',' or '+'))
            {
                continue;
            }

            var part = id.AsSpan(start, i - start);
            var equals = part.IndexOf('=');
            if (equals <= 0 || part[..equals].Trim().IsEmpty)
            {
                return false;
            }

            start = i + 1;
        }

        return id.Length <= LongestUser && start == id.Length + 1;
    }

    private static string? DigestOf(ReadOnlySpan<byte> userAndPassword)
    {
        // The name is limited because it is sent with every forwarded request of the connection.
        if (userAndPassword.IndexOf((byte)':') is var end && (end < 0 ? userAndPassword.Length : end) > LongestUser)
        {
            return null;
        }

        string text;
        try
        {
            text = StrictUtf8.Encoding.GetString(userAndPassword);
        }
        catch (DecoderFallbackException)
        {
            return null;
        }

        var colon = text.IndexOf(':', StringComparison.Ordinal);
        var user = colon < 0 ? text : text[..colon];
        return user + ":" + Convert.ToBase64String(SHA1.HashData(userAndPassword));
    }

    private static bool FixedTimeEquals(string a, string b) =>
        CryptographicOperations.FixedTimeEquals(Encoding.UTF8.GetBytes(a), Encoding.UTF8.GetBytes(b));
}

/// <summary>The identities of ZooKeeper's <c>digest</c> scheme.</summary>
internal static class DigestIdentity
{
    /// <summary>The user's name, a colon, and the digest of name and password, as in ACLs and <c>superDigest</c>.</summary>
    public static string Of(string user, string password) => $"{user}:{Convert.ToBase64String(SHA1.HashData(Encoding.UTF8.GetBytes($"{user}:{password}")))}";
}

/// <summary>The ids of the <c>ip</c> scheme: an address, optionally with the number of leading bits to compare, for example <c>10.1.0.0/16</c>.</summary>
internal static class IpRange
{
    private const int MaxAddressLength = 16;
    private static readonly SearchValues<char> DigitsAndDots = SearchValues.Create("0123456789.");

    public static bool TryParse(string id, out IPAddress address, out int bits)
    {
        bits = 0;
        var slash = id.IndexOf('/', StringComparison.Ordinal);
        if (!TryParseAddress(slash < 0 ? id : id.AsSpan(0, slash), out address))
        {
            return false;
        }

        var width = address.AddressFamily == AddressFamily.InterNetwork ? 32 : 128;
        bits = width;
        return slash < 0
            || (int.TryParse(id.AsSpan(slash + 1), NumberStyles.None, CultureInfo.InvariantCulture, out bits) && bits <= width);
    }

    public static bool Matches(string address, string range)
    {
        if (!TryParse(range, out var wanted, out var bits) || !TryParseAddress(address, out var have) || have.AddressFamily != wanted.AddressFamily)
        {
            return false;
        }

        Span<byte> a = stackalloc byte[MaxAddressLength];
        Span<byte> b = stackalloc byte[MaxAddressLength];
        have.TryWriteBytes(a, out _);
        wanted.TryWriteBytes(b, out _);
        var whole = bits / 8;
        if (!a[..whole].SequenceEqual(b[..whole]))
        {
            return false;
        }

        var rest = bits % 8;
        return rest == 0 || ((a[whole] ^ b[whole]) >> (8 - rest)) == 0;
    }

    private static bool TryParseAddress(ReadOnlySpan<char> text, out IPAddress address)
    {
        address = IPAddress.None;

        // .NET also accepts 10.1, 0x7f.1 and scope ids, which ZooKeeper refuses.
        if (!text.Contains(':') && (text.Count('.') != 3 || text.ContainsAnyExcept(DigitsAndDots)))
        {
            return false;
        }

        if (text.Contains('%') || text.Contains('[') || !IPAddress.TryParse(text, out var parsed))
        {
            return false;
        }

        address = parsed.IsIPv4MappedToIPv6 ? parsed.MapToIPv4() : ParseDecimal(text) ?? parsed;
        return true;
    }

    /// <summary>Reads a valid address as four decimal bytes, like ZooKeeper. For .NET, 010 is octal.</summary>
    private static IPAddress? ParseDecimal(ReadOnlySpan<char> text)
    {
        Span<byte> bytes = stackalloc byte[4];
        var count = 0;
        foreach (var part in text.Split('.'))
        {
            if (!byte.TryParse(text[part], NumberStyles.None, CultureInfo.InvariantCulture, out bytes[count++]))
            {
                return null;
            }
        }

        return new IPAddress(bytes);
    }
}
