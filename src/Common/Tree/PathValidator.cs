using System.Buffers;
using System.Text;

namespace GrainKeeper.Common.Tree;

/// <summary>
/// Validates UTF-8 paths by the rules of ZooKeeper's PathUtils. Characters outside Unicode's Basic Multilingual Plane are not allowed, because Java
/// represents them as surrogates, which ZooKeeper rejects.
/// </summary>
internal static class PathValidator
{
    /// <summary>Validates a path.</summary>
    /// <param name="path">The path in UTF-8.</param>
    /// <param name="sequential">Whether a sequence number will be appended. The last segment may be empty in that case.</param>
    /// <returns>The problem, or <see cref="PathValidationResult.IsValid"/>.</returns>
    public static PathValidationResult Check(ReadOnlySpan<byte> path, bool sequential = false)
    {
        if (path.IsEmpty)
        {
            return sequential ? new PathValidationResult(PathRule.NotAbsolute, 0) : new PathValidationResult(PathRule.Empty, 0);
        }

        if (path[0] != (byte)'/')
        {
            return new PathValidationResult(PathRule.NotAbsolute, 0);
        }

        if (path.Length == 1)
        {
            return default;
        }

        int offset = 1, character = 1, segment = 1;
        while (offset < path.Length)
        {
            var b = path[offset];
            if (b == (byte)'/')
            {
                if (offset == segment)
                {
                    return new PathValidationResult(PathRule.EmptySegment, character);
                }

                if (IsRelative(path[segment..offset]))
                {
                    return new PathValidationResult(PathRule.RelativeSegment, character - 1);
                }

                segment = offset + 1;
            }
            else if (b < 0x20 || b >= 0x7f)
            {
                if (b == 0)
                {
                    return new PathValidationResult(PathRule.NullCharacter, character);
                }

                if (Rune.DecodeFromUtf8(path[offset..], out var rune, out var length) != OperationStatus.Done || IsBanned(rune.Value))
                {
                    return new PathValidationResult(PathRule.InvalidCharacter, character);
                }

                offset += length - 1;
            }

            offset++;
            character++;
        }

        if (sequential)
        {
            return default;
        }

        if (segment == path.Length)
        {
            return new PathValidationResult(PathRule.TrailingSlash, character - 1);
        }

        return IsRelative(path[segment..]) ? new PathValidationResult(PathRule.RelativeSegment, character - 1) : default;
    }

    private static bool IsRelative(ReadOnlySpan<byte> segment) => segment.SequenceEqual("."u8) || segment.SequenceEqual(".."u8);

    private static bool IsBanned(int c) =>
        c is (>= 0x01 and <= 0x1f) or (>= 0x7f and <= 0x9f) or (>= 0xd800 and <= 0xf8ff) or (>= 0xfff0 and <= 0xffff) or > 0xffff;
}

/// <summary>The result of a path validation.</summary>
/// <param name="Rule">The violated rule; <see cref="PathRule.None"/> if the path is valid.</param>
/// <param name="Position">The position of the problem, in characters from the start of the path.</param>
internal readonly record struct PathValidationResult(PathRule Rule, int Position)
{
    /// <summary>Whether the path is valid.</summary>
    public bool IsValid => Rule == PathRule.None;

    /// <summary>Describes the problem to the client.</summary>
    public override string ToString() => Rule switch
    {
        PathRule.None => "the path is valid",
        PathRule.Empty => "the path is empty",
        PathRule.NotAbsolute => "the path must begin with a slash",
        PathRule.TrailingSlash => $"the path must not end with a slash, at character {Position}",
        PathRule.NullCharacter => $"the path has a NUL at character {Position}",
        PathRule.EmptySegment => $"the path has an empty segment at character {Position}",
        PathRule.RelativeSegment => $"the path has a relative segment at character {Position}",
        PathRule.InvalidCharacter => $"the path has a character that is not allowed at character {Position}",
        _ => throw new InvariantViolationException($"unknown path rule {(int)Rule}"),
    };
}

/// <summary>The rules for paths (ZooKeeper's PathUtils).</summary>
internal enum PathRule
{
    /// <summary>The path is valid.</summary>
    None = 0,

    /// <summary>The path must not be empty.</summary>
    Empty,

    /// <summary>The path must begin with a slash.</summary>
    NotAbsolute,

    /// <summary>The path must not end with a slash.</summary>
    TrailingSlash,

    /// <summary>No NUL character.</summary>
    NullCharacter,

    /// <summary>No empty segment.</summary>
    EmptySegment,

    /// <summary>No segment <c>.</c> or <c>..</c>.</summary>
    RelativeSegment,

    /// <summary>No control characters, surrogates, private use characters or specials, and no invalid UTF-8.</summary>
    InvalidCharacter,
}
