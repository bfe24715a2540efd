using System.Text;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// Recent names of trees and participants. Every record and message repeats some, and all servers decode each record
/// several times. Thread-safe: a slot is replaced as a whole, and its name is compared before it is used.
/// </summary>
internal static class NameCache
{
    private static readonly string?[] Slots = new string?[256];

    /// <summary>Returns the text of some bytes; null unless it is a valid name.</summary>
    public static string? Find(ReadOnlySpan<byte> bytes)
    {
        var hash = 0;
        foreach (var each in bytes)
        {
            hash = unchecked((hash * 31) + each);
        }

        ref var slot = ref Slots[hash & (Slots.Length - 1)];
        if (slot is { } known && Ascii.Equals(bytes, known))
        {
            return known;
        }

        var name = Encoding.ASCII.GetString(bytes);
        return NameValidator.IsValid(name, bytes.Length) ? slot = name : null;
    }
}
