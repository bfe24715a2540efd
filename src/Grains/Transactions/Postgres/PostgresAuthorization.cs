using System.Text.RegularExpressions;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Grains.Transactions.Postgres;

/// <summary>Controls which clients may use a database in transactions.</summary>
internal static partial class PostgresAuthorization
{
    /// <summary>
    /// Parses identities, <c>digest:user:hash</c> or <c>x509:subject</c>, separated by commas. A subject may contain
    /// commas itself.
    /// </summary>
    /// <exception cref="FormatException">An entry has another format.</exception>
    public static IReadOnlyList<Identity> Parse(string text) => [.. Separator().Split(text).Select(Read)];

    /// <summary>
    /// Whether an identity is proven by a password or a certificate. A user name alone proves nothing, because any
    /// client can choose it with another password.
    /// </summary>
    public static bool IsUsable(Identity identity) => identity.Scheme switch
    {
        "digest" => identity.Id.Split(':') is [{ Length: > 0 }, { Length: 28 } hash]
            && Convert.TryFromBase64String(hash, new byte[20], out var length) && length == 20,
        "x509" => identity.Id.Contains('=', StringComparison.Ordinal) && identity.Id.Length <= 1_024,
        _ => false,
    };

    /// <summary>Whether a client may use a database.</summary>
    internal static bool Allows(PostgresOptions options, Credentials caller)
    {
        if (caller.IsSuper)
        {
            return true;
        }

        foreach (var identity in caller.Identities)
        {
            if (options.Allow.Contains(identity))
            {
                return true;
            }
        }

        return false;
    }

    private static Identity Read(string entry)
    {
        var text = entry.Trim();
        var colon = text.IndexOf(':', StringComparison.Ordinal);
        var identity = colon > 0 ? new Identity(text[..colon], text[(colon + 1)..]) : default;
        return identity.Scheme is not null && IsUsable(identity)
            ? identity
            : throw new FormatException(
                $"'{text}' is not digest:user:hash, with the hash as in ACLs, or x509:subject");
    }

    [GeneratedRegex(@",(?=\s*(?:digest|x509):)")]
    private static partial Regex Separator();
}
