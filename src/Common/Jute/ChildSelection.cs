using System.Text;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// GrainKeeper extension: the last fields of a getChildren2, with which a recipe asks for only the names that it needs.
/// A server may ignore them, and return all children. Otherwise its reply ends with an int, the number of
/// <see cref="ChildSelectionKind.Entries"/> that it has omitted.
/// </summary>
/// <param name="kind">The names to return.</param>
/// <param name="from">The lowest czxid.</param>
/// <param name="to">The highest czxid.</param>
/// <param name="text">A part of a name, or a path.</param>
internal readonly ref struct ChildSelection(ChildSelectionKind kind, long from, long to, ReadOnlySpan<byte> text)
{
    private const int FixedSize = (2 * sizeof(int)) + (2 * sizeof(long));

    public ChildSelectionKind Kind { get; } = kind;

    public long From { get; } = from;

    public long To { get; } = to;

    public ReadOnlySpan<byte> Text { get; } = text;

    /// <summary>The bytes that <see cref="Write"/> writes.</summary>
    public int Size => Kind == ChildSelectionKind.All ? 0 : FixedSize + Text.Length;

    /// <inheritdoc cref="ChildSelectionKind.Entries"/>
    public static ChildSelection Entries(long from, long to, string rivals) =>
        new(ChildSelectionKind.Entries, from, to, Encoding.UTF8.GetBytes(rivals));

    /// <inheritdoc cref="ChildSelectionKind.Last"/>
    public static ChildSelection Last(long to) => new(ChildSelectionKind.Last, 0, to, default);

    /// <inheritdoc cref="ChildSelectionKind.UnclaimedItem"/>
    public static ChildSelection UnclaimedItem(ReadOnlySpan<byte> items) =>
        new(ChildSelectionKind.UnclaimedItem, 0, 0, items);

    /// <summary>Reads the rest of a request. Any other bytes select all children, as in ZooKeeper.</summary>
    /// <exception cref="JuteFormatException">The text is incomplete.</exception>
    public static ChildSelection Read(scoped ref JuteReader reader) =>
        reader.Remaining >= FixedSize && (ChildSelectionKind)reader.ReadInt() is var kind
        && kind is ChildSelectionKind.Entries or ChildSelectionKind.Last or ChildSelectionKind.UnclaimedItem
            ? new(kind, reader.ReadLong(), reader.ReadLong(), reader.ReadBuffer())
            : default;

    public void Write(in JuteWriter writer)
    {
        if (Kind != ChildSelectionKind.All)
        {
            writer.WriteInt((int)Kind);
            writer.WriteLong(From);
            writer.WriteLong(To);
            writer.WriteBuffer(Text);
        }
    }
}

/// <summary>The names that a <see cref="ChildSelection"/> asks for.</summary>
internal enum ChildSelectionKind
{
    /// <summary>All children. The request has no further fields.</summary>
    All = 0,

    /// <summary>
    /// Selects entries of a lock: those from the first to the last one that the session has created within the zxids.
    /// Of the entries before them, it selects the barriers, and the first and the last other one whose name contains
    /// the text. The rest of the earlier entries count as omitted. If the session has no such entry, all are earlier.
    /// </summary>
    Entries = 0x47720001,

    /// <summary>Selects the last name, in byte order, among the children that were created up to a zxid.</summary>
    Last = 0x47720002,

    /// <summary>Selects the first item below the given path whose name occurs in no child's name.</summary>
    UnclaimedItem = 0x47720003,
}
