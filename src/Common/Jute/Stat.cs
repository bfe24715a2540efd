using System.Buffers.Binary;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Core.Jute;

/// <summary>The stat of a node as clients see it (zookeeper.jute, <c>Stat</c>).</summary>
/// <param name="Czxid">The transaction that created the node.</param>
/// <param name="Mzxid">The transaction that last changed its data.</param>
/// <param name="Ctime">The time of creation, in ms since the Unix epoch.</param>
/// <param name="Mtime">The time of the last change of its data.</param>
/// <param name="Version">The number of changes of its data.</param>
/// <param name="CVersion">The number of changes of its children: creates and deletes.</param>
/// <param name="AVersion">The number of changes of its ACL.</param>
/// <param name="EphemeralOwner">The owning session of an ephemeral node, otherwise 0.</param>
/// <param name="DataLength">The length of the data in bytes.</param>
/// <param name="NumChildren">The number of children.</param>
/// <param name="Pzxid">The transaction that last created or deleted a child.</param>
public readonly record struct Stat(
    long Czxid,
    long Mzxid,
    long Ctime,
    long Mtime,
    int Version,
    int CVersion,
    int AVersion,
    long EphemeralOwner,
    int DataLength,
    int NumChildren,
    long Pzxid)
{
    /// <summary>The size on the wire in bytes.</summary>
    public const int Size = 68;

    /// <summary>Writes the record.</summary>
    internal void Write(in JuteWriter writer)
    {
        var span = writer.GetSpan(Size);
        BinaryPrimitives.WriteInt64BigEndian(span, Czxid);
        BinaryPrimitives.WriteInt64BigEndian(span[8..], Mzxid);
        BinaryPrimitives.WriteInt64BigEndian(span[16..], Ctime);
        BinaryPrimitives.WriteInt64BigEndian(span[24..], Mtime);
        BinaryPrimitives.WriteInt32BigEndian(span[32..], Version);
        BinaryPrimitives.WriteInt32BigEndian(span[36..], CVersion);
        BinaryPrimitives.WriteInt32BigEndian(span[40..], AVersion);
        BinaryPrimitives.WriteInt64BigEndian(span[44..], EphemeralOwner);
        BinaryPrimitives.WriteInt32BigEndian(span[52..], DataLength);
        BinaryPrimitives.WriteInt32BigEndian(span[56..], NumChildren);
        BinaryPrimitives.WriteInt64BigEndian(span[60..], Pzxid);
        writer.Advance(Size);
    }

    /// <summary>Reads a record.</summary>
    /// <exception cref="JuteFormatException">The input is too short.</exception>
    internal static Stat Read(scoped ref JuteReader reader) => new(
        reader.ReadLong(),
        reader.ReadLong(),
        reader.ReadLong(),
        reader.ReadLong(),
        reader.ReadInt(),
        reader.ReadInt(),
        reader.ReadInt(),
        reader.ReadLong(),
        reader.ReadInt(),
        reader.ReadInt(),
        reader.ReadLong());
}
