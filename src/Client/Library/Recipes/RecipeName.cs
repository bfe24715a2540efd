using System.Runtime.InteropServices;
using System.Security.Cryptography;

namespace GrainKeeper.Client.Recipes;

/// <summary>Maps any text to a node name. The mapping must never change: all versions must use the same lock.</summary>
internal static class RecipeName
{
    private const int MaxReadable = 100;

    /// <summary>Keeps a simple name. Other names become their readable start, '#' and their hash.</summary>
    internal static string Of(string name)
    {
        ArgumentNullException.ThrowIfNull(name);
        var readable = string.Concat(name.Take(MaxReadable)
            .Select(c => char.IsAsciiLetterOrDigit(c) || c is '-' or '.' or ':' ? c : '_'));

        // UTF-8 would map all unpaired surrogates to the same bytes.
        return readable == name && name is not ("" or "." or "..")
            ? name
            : $"{readable}#{Convert.ToHexStringLower(SHA256.HashData(MemoryMarshal.AsBytes(name.AsSpan())))}";
    }
}
