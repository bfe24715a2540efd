using System.Buffers;
using System.Collections;
using System.Text;
using System.Text.Unicode;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Tree;

/// <summary>
/// An ACL: an immutable list with value equality, which keeps its encoded form. Each tree interns its lists, so equal lists of one tree are the same object.
/// </summary>
public sealed class AclList : IReadOnlyList<AclEntry>, IEquatable<AclList>
{
    /// <summary>The maximum number of entries.</summary>
    public const int MaxEntries = 4096;

    private readonly AclEntry[] _entries;
    private readonly byte[] _encoded;
    private readonly Permissions _ofAnyone;
    private ulong _digest;
    private AclList? _ofChildren;

    /// <summary>Creates a list.</summary>
    /// <exception cref="ArgumentException">There are more than <see cref="MaxEntries"/> entries.</exception>
    public AclList(IEnumerable<AclEntry> entries)
        : this([.. entries])
    {
    }

    private AclList(AclEntry[] entries)
    {
        if (entries.Length > MaxEntries)
        {
            throw new ArgumentException($"an ACL of {entries.Length} entries exceeds the limit of {MaxEntries}", nameof(entries));
        }

        _entries = entries;
        var buffer = new ArrayBufferWriter<byte>(16 + (entries.Length * 24));
        var writer = new CompactWriter(buffer);
        writer.Unsigned((uint)entries.Length);
        foreach (var entry in entries)
        {
            writer.Unsigned((uint)entry.Permissions);
            writer.Text(entry.Scheme);
            writer.Text(entry.Id);
        }

        _encoded = buffer.WrittenSpan.ToArray();
        _ofAnyone = OfAnyone(entries);
    }

    private AclList(AclEntry[] entries, byte[] encoded)
    {
        _entries = entries;
        _encoded = encoded;
        _ofAnyone = OfAnyone(entries);
    }

    /// <summary>Grants all permissions to <c>world:anyone</c> (OPEN_ACL_UNSAFE).</summary>
    public static AclList Open { get; } = new([new AclEntry(Permissions.All, "world", "anyone")]);

    /// <summary>Grants the read permission to <c>world:anyone</c> (READ_ACL_UNSAFE).</summary>
    public static AclList ReadOnly { get; } = new([new AclEntry(Permissions.Read, "world", "anyone")]);

    /// <summary>Grants all permissions to the client's authenticated identities (CREATOR_ALL_ACL).</summary>
    public static AclList Creator { get; } = new([new AclEntry(Permissions.All, "auth", string.Empty)]);

    /// <summary>
    /// Gives a new node a copy of its parent's ACL. It is valid only in a create.
    /// </summary>
    public static AclList Inherited { get; } = new([new AclEntry(Permissions.All, "inherit", string.Empty)]);

    /// <summary>Asks the leader for the parent's <see cref="OfChildren"/>. It is valid only in a create.</summary>
    internal static AclList Derived { get; } = new([new AclEntry(Permissions.All, "inherit", "default")]);

    /// <inheritdoc/>
    public int Count => _entries.Length;

    /// <summary>The encoded form in transactions and snapshots. Equal lists have equal bytes.</summary>
    public ReadOnlySpan<byte> Encoded => _encoded;

    /// <summary>The entries, without allocation.</summary>
    public ReadOnlySpan<AclEntry> Entries => _entries;

    /// <summary>A hash of the list that is the same in all processes.</summary>
    internal ulong Digest => _digest != 0 ? _digest : _digest = ComputeDigest();

    /// <summary>
    /// The default ACL of a child of a node with this ACL. It is open if every client may create children. Otherwise
    /// it has these entries, and those with CREATE also get READ, WRITE and DELETE, so that a client can use its own
    /// nodes. No entry gains ADMIN, which reveals password hashes. The list is computed once.
    /// </summary>
    internal AclList OfChildren => _ofChildren ??= ComputeOfChildren();

    /// <inheritdoc/>
    public AclEntry this[int index] => _entries[index];

    /// <summary>Whether the ACL grants at least one of these permissions to every client.</summary>
    internal bool AllowsAnyone(Permissions any) => _entries.Length == 0 || (_ofAnyone & any) != 0;

    /// <summary>Decodes a list.</summary>
    /// <exception cref="FormatException">The bytes are not a valid ACL.</exception>
    public static AclList Decode(ReadOnlySpan<byte> encoded)
    {
        var reader = new CompactReader(encoded);
        var count = reader.Count(smallest: 3, MaxEntries, "ACL entries");
        var entries = new AclEntry[count];
        for (var i = 0; i < count; i++)
        {
            var permissions = (Permissions)reader.Unsigned32("permissions");
            entries[i] = new AclEntry(permissions, reader.Text("ACL scheme"), reader.Text("ACL id"));
        }

        reader.ExpectEnd("an ACL");
        return new AclList(entries, encoded.ToArray());
    }

    /// <summary>Validates an encoded list without decoding it.</summary>
    /// <exception cref="FormatException">The bytes are not a valid ACL.</exception>
    internal static void CheckEncoded(ReadOnlySpan<byte> encoded)
    {
        var reader = new CompactReader(encoded);
        for (var left = reader.Count(smallest: 3, MaxEntries, "ACL entries"); left > 0; left--)
        {
            reader.Unsigned32("permissions");
            if (!Utf8.IsValid(reader.Bytes("ACL scheme")) || !Utf8.IsValid(reader.Bytes("ACL id")))
            {
                throw new FormatException($"an ACL's text before offset {reader.Position} is not UTF-8");
            }
        }

        reader.ExpectEnd("an ACL");
    }

    /// <inheritdoc/>
    public IEnumerator<AclEntry> GetEnumerator() => ((IEnumerable<AclEntry>)_entries).GetEnumerator();

    /// <inheritdoc/>
    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    /// <inheritdoc/>
    public bool Equals(AclList? other) => other is not null && (ReferenceEquals(this, other) || Encoded.SequenceEqual(other.Encoded));

    /// <inheritdoc/>
    public override bool Equals(object? obj) => Equals(obj as AclList);

    /// <inheritdoc/>
    public override int GetHashCode()
    {
        var hash = new HashCode();
        hash.AddBytes(_encoded);
        return hash.ToHashCode();
    }

    /// <summary>Formats the list for logs and dumps: <c>world:anyone:cdrwa</c>, with commas between entries. Password hashes are masked.</summary>
    public override string ToString() => string.Join(',', _entries.Select(e => $"{e.Scheme}:{Masked(e)}:{Letters(e.Permissions)}"));

    private ulong ComputeDigest()
    {
        var hash = new StableHash(_encoded.Length, 0);
        hash.Add(_encoded);
        return hash.Finish(0);
    }

    private AclList ComputeOfChildren()
    {
        if (AllowsAnyone(Permissions.Create))
        {
            return Open;
        }

        const Permissions Use = Permissions.Read | Permissions.Write | Permissions.Delete;
        var entries = _entries
            .Select(e => (e.Permissions & Permissions.Create) == 0 ? e : e with { Permissions = e.Permissions | Use })
            .Distinct().ToArray();
        return entries.AsSpan().SequenceEqual(_entries) ? this : new AclList(entries);
    }

    private static Permissions OfAnyone(AclEntry[] entries)
    {
        var all = Permissions.None;
        foreach (ref readonly var entry in entries.AsSpan())
        {
            all |= entry is { Scheme: "world", Id: "anyone" } ? entry.Permissions : Permissions.None;
        }

        return all;
    }

    private static string Masked(in AclEntry entry)
    {
        var colon = entry.Id.IndexOf(':', StringComparison.Ordinal);
        return colon >= 0 && entry.Scheme is "digest" or "super" or "auth" ? string.Concat(entry.Id.AsSpan(0, colon), ":…") : entry.Id;
    }

    private static string Letters(Permissions p) => string.Concat(
        (p & Permissions.Create) != 0 ? "c" : string.Empty,
        (p & Permissions.Delete) != 0 ? "d" : string.Empty,
        (p & Permissions.Read) != 0 ? "r" : string.Empty,
        (p & Permissions.Write) != 0 ? "w" : string.Empty,
        (p & Permissions.Admin) != 0 ? "a" : string.Empty);
}

/// <summary>Converts ACLs from and to ZooKeeper's wire format.</summary>
internal static class AclJuteConverter
{
    /// <summary>Creates a list from a vector. Permissions, schemes and ids are not checked, and unknown permission bits are kept.</summary>
    /// <exception cref="JuteFormatException">There are more than <see cref="AclList.MaxEntries"/> entries, or text is not UTF-8.</exception>
    public static AclList ToList(AclVector vector)
    {
        if (vector.Count > AclList.MaxEntries)
        {
            throw new JuteFormatException($"an ACL of {vector.Count} entries exceeds the limit of {AclList.MaxEntries}");
        }

        var entries = new List<AclEntry>(vector.Count);
        foreach (var item in vector)
        {
            entries.Add(new AclEntry((Permissions)item.Permissions, Text(item.Scheme), Text(item.Id)));
        }

        return new AclList(entries);
    }

    /// <summary>Writes a list as a vector.</summary>
    public static void Write(in JuteWriter writer, AclList acl)
    {
        writer.WriteInt(acl.Count);
        foreach (ref readonly var entry in acl.Entries)
        {
            writer.WriteInt((int)entry.Permissions);
            writer.WriteString(entry.Scheme);
            writer.WriteString(entry.Id);
        }
    }

    /// <summary>Creates a vector from a list (allocates).</summary>
    public static AclVector ToVector(AclList acl)
    {
        var buffer = new ArrayBufferWriter<byte>(64);
        Write(new JuteWriter(buffer), acl);
        var reader = new JuteReader(buffer.WrittenSpan);
        return AclVector.Read(ref reader);
    }

    private static string Text(ReadOnlySpan<byte> utf8)
    {
        try
        {
            return StrictUtf8.Encoding.GetString(utf8);
        }
        catch (DecoderFallbackException e)
        {
            throw new JuteFormatException("text of an ACL is not valid UTF-8: " + e.Message);
        }
    }
}
