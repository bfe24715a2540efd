using System.Security.Cryptography;
using System.Text;

namespace GrainKeeper.Core.Sasl;

/// <summary>The client side of DIGEST-MD5 (RFC 2831), without a security layer on the connection.</summary>
internal static class DigestMd5Response
{
    /// <summary>Answers a server's challenge.</summary>
    /// <param name="challenge">The challenge.</param>
    /// <param name="user">The user.</param>
    /// <param name="password">The user's password.</param>
    /// <param name="service">The service: type, slash and host.</param>
    /// <param name="clientNonce">An unpredictable value of letters and digits.</param>
    /// <returns>The response; null if the challenge is not one of DIGEST-MD5.</returns>
    public static byte[]? Create(ReadOnlySpan<byte> challenge, string user, string password, string service, string clientNonce)
    {
        if (Digest(challenge, user, password, $"AUTHENTICATE:{service}", clientNonce)
            is not var (nonce, realm, response))
        {
            return null;
        }

        return Encoding.UTF8.GetBytes(
            $"charset=utf-8,username=\"{Quoted(user)}\",realm=\"{Quoted(realm)}\",nonce=\"{nonce}\",nc=00000001,cnonce=\"{clientNonce}\",digest-uri=\"{service}\",response={response},qop=auth");
    }

    /// <summary>
    /// Whether the server's final token (<c>rspauth</c>) proves that the server knows the password too. The other
    /// arguments are those of <see cref="Create"/>.
    /// </summary>
    public static bool ProvesServer(
        ReadOnlySpan<byte> token,
        ReadOnlySpan<byte> challenge,
        string user,
        string password,
        string service,
        string clientNonce) =>
        Digest(challenge, user, password, $":{service}", clientNonce) is var (_, _, expected)
        && DigestMd5DirectiveParser.Parse(token)?.GetValueOrDefault("rspauth") is { } given
        && CryptographicOperations.FixedTimeEquals(given, Encoding.ASCII.GetBytes(expected));

    private static (string Nonce, string Realm, string Value)? Digest(
        ReadOnlySpan<byte> challenge, string user, string password, string request, string clientNonce)
    {
        if (DigestMd5DirectiveParser.Parse(challenge) is not { } fields || !fields.TryGetValue("nonce", out var given))
        {
            return null;
        }

        var nonce = Encoding.ASCII.GetString(given);
        var realm = Encoding.UTF8.GetString(fields.GetValueOrDefault("realm") ?? []);
        var login = MD5.HashData(Encoding.UTF8.GetBytes($"{user}:{realm}:{password}"));
        byte[] secret = [.. login, .. Encoding.UTF8.GetBytes($":{nonce}:{clientNonce}")];
        var key = Convert.ToHexStringLower(MD5.HashData(secret));
        return (nonce, realm, Hash($"{key}:{nonce}:00000001:{clientNonce}:auth:{Hash(request)}"));
    }

    private static string Quoted(string text) => text.Replace("\\", "\\\\", StringComparison.Ordinal).Replace("\"", "\\\"", StringComparison.Ordinal);

    private static string Hash(string text) => Convert.ToHexStringLower(MD5.HashData(Encoding.UTF8.GetBytes(text)));
}
