using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client;

/// <summary>Parses <c>inherit</c>, or entries <c>scheme:id:permissions</c> that are separated by commas.</summary>
internal static class AclParser
{
    private const int DigestBytes = 20;

    /// <summary>The permissions in the order of their bits.</summary>
    private const string Letters = "rwcda";

    /// <summary>An entry ends at the first comma after permissions, because certificates' names have commas.</summary>
    /// <exception cref="FormatException">The text is no ACL. The message omits it: it may have a password.</exception>
    internal static AclList Parse(string text)
    {
        if (text.Trim().ToUpperInvariant() is "INHERIT" or "INHERITED")
        {
            return AclList.Inherited;
        }

        var entries = new List<AclEntry>();
        var begun = string.Empty;
        foreach (var part in text.Split(','))
        {
            begun = begun.Length == 0 ? part.Trim() : $"{begun},{part}";
            if (TryRead(begun) is { } entry)
            {
                entries.Add(entry.Scheme != "digest" || IsDigest(entry.Id) ? entry : throw new FormatException(
                    $"entry {entries.Count + 1} would match no client: an entry digest:user:… contains a digest, not "
                        + "the password; 'gk digest USER' computes it. Write auth::cdrwa for the identities of your "
                        + "own session"));
                begun = string.Empty;
            }
        }

        return begun.Length == 0 && entries.Count > 0 ? new AclList(entries) : throw new FormatException(
            $"entry {entries.Count + 1} is not a valid ACL entry: write scheme:id:permissions with some of the letters "
                + "cdrwa, for example world:anyone:r or auth::cdrwa. For new nodes, 'inherit' copies the parent's ACL");
    }

    private static AclEntry? TryRead(string text)
    {
        var (first, last) = (text.IndexOf(':', StringComparison.Ordinal), text.LastIndexOf(':'));
        if (first < 1 || last == first || last == text.Length - 1 || text.AsSpan(last + 1).ContainsAnyExcept(Letters))
        {
            return null;
        }

        var bits = text[(last + 1)..].Distinct().Sum(letter => 1 << Letters.IndexOf(letter, StringComparison.Ordinal));
        return new AclEntry((Permissions)bits, text[..first], text[(first + 1)..last]);
    }

    private static bool IsDigest(string id)
    {
        Span<byte> digest = stackalloc byte[DigestBytes + 1];
        var encoded = id[(id.IndexOf(':', StringComparison.Ordinal) + 1)..];
        return Convert.TryFromBase64String(encoded, digest, out var length) && length == DigestBytes;
    }
}
