using System.Globalization;

namespace GrainKeeper.Common.Tree;

/// <summary>Decides which children of a lock are its entries: for the leader, the client and <c>gk locks</c>.</summary>
internal static class LockQueue
{
    /// <summary>The kinds of entries of a read-write lock, as Curator names them.</summary>
    public const string Reader = "__READ__", Writer = "__WRIT__";

    private const int Digits = 10;

    /// <summary>
    /// Whether a child is an entry. It must end with a sequence number. A name of GrainKeeper, Curator or kazoo then
    /// suffices. Any other child must be ephemeral, because a persistent one is a program's data, or another lock.
    /// </summary>
    /// <param name="name">The child's name.</param>
    /// <param name="isEphemeral">Whether the child is ephemeral.</param>
    /// <param name="sequence">Its number. Numbers overflow, so only their differences count.</param>
    public static bool IsEntry(ReadOnlySpan<byte> name, bool isEphemeral, out int sequence) =>
        TrySplit(name, out var prefix, out sequence)
        && (isEphemeral || prefix.StartsWith("_c_"u8) || IsBarrierName(prefix)
            || prefix.SequenceEqual("lock-"u8) || prefix.EndsWith("lock__"u8)
            || prefix.EndsWith("__READ__"u8) || prefix.EndsWith("__WRIT__"u8));

    /// <summary>Whether an entry is a reader of GrainKeeper, Curator or kazoo. Readers wait for all others.</summary>
    public static bool IsReader(ReadOnlySpan<byte> name) =>
        name.IndexOf("__READ__"u8) >= 0 || name.IndexOf("__rlock__"u8) >= 0;

    /// <summary>Whether a name or its start is that of a commit barrier, which keeps a holder's place.</summary>
    public static bool IsBarrierName(ReadOnlySpan<byte> name) => name.StartsWith("_tx_"u8);

    /// <summary>Parses the number that the servers append. After an overflow, a sign follows the prefix.</summary>
    public static bool TrySplit(ReadOnlySpan<byte> name, out ReadOnlySpan<byte> prefix, out int sequence)
    {
        const NumberStyles Signed = NumberStyles.AllowLeadingSign;
        var (length, style) = name switch
        {
            [.., (byte)'-' or (byte)'_', (byte)'-', (byte)'1' or (byte)'2', _, _, _, _, _, _, _, _, _] =>
                (Digits + 1, Signed),
            [.., (byte)'-' or (byte)'_', (byte)'-', _, _, _, _, _, _, _, _, _] => (Digits, Signed),
            _ => (Digits, NumberStyles.None),
        };
        prefix = name.Length >= length ? name[..^length] : name;
        return int.TryParse(name[prefix.Length..], style, CultureInfo.InvariantCulture, out sequence);
    }
}
