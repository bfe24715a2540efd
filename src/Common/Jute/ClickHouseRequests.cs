using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>ClickHouse Keeper's requests <see cref="OpCode.RemoveRecursive"/> and <see cref="OpCode.ListRecursive"/>.</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="limit">The maximum number of nodes.</param>
internal readonly ref struct PathLimitRequest(ReadOnlySpan<byte> path, uint limit)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>The maximum number of nodes.</summary>
    public uint Limit { get; } = limit;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        writer.WriteInt(unchecked((int)Limit));
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static PathLimitRequest Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        return new PathLimitRequest(path, unchecked((uint)reader.ReadInt()));
    }
}

/// <summary>ClickHouse Keeper's request <see cref="OpCode.CheckStat"/>.</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="version">The required version; −1 for any.</param>
/// <param name="stat">The required stat. A field of −1 matches any value.</param>
internal readonly ref struct CheckStatRequest(ReadOnlySpan<byte> path, int version, Stat stat)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>The required version; −1 for any.</summary>
    public int Version { get; } = version;

    /// <summary>The required stat. A field of −1 matches any value.</summary>
    public Stat Stat { get; } = stat;

    /// <summary>Whether a node with this stat passes the check.</summary>
    public bool Matches(in Stat actual) => Is(Version, actual.Version)
        && Is(Stat.Czxid, actual.Czxid) && Is(Stat.Mzxid, actual.Mzxid) && Is(Stat.Ctime, actual.Ctime) && Is(Stat.Mtime, actual.Mtime)
        && Is(Stat.Version, actual.Version) && Is(Stat.CVersion, actual.CVersion) && Is(Stat.AVersion, actual.AVersion) && Is(Stat.EphemeralOwner, actual.EphemeralOwner)
        && Is(Stat.DataLength, actual.DataLength) && Is(Stat.NumChildren, actual.NumChildren) && Is(Stat.Pzxid, actual.Pzxid);

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        writer.WriteInt(Version);
        Stat.Write(writer);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static CheckStatRequest Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        var version = reader.ReadInt();
        return new CheckStatRequest(path, version, Stat.Read(ref reader));
    }

    private static bool Is(long required, long actual) => required == -1 || required == actual;
}

/// <summary>ClickHouse Keeper's requests <see cref="OpCode.FilteredList"/> and <see cref="OpCode.FilteredListWithStatsAndData"/>.</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="watch">Whether to set a watch.</param>
/// <param name="filter">The children to list.</param>
/// <param name="withStat">Whether to return the stat of each child.</param>
/// <param name="withData">Whether to return the data of each child.</param>
internal readonly ref struct FilteredListRequest(ReadOnlySpan<byte> path, bool watch, ChildFilter filter, bool withStat = false, bool withData = false)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>Whether to set a watch.</summary>
    public bool Watch { get; } = watch;

    /// <summary>The children to list.</summary>
    public ChildFilter Filter { get; } = filter;

    /// <summary>Whether to return the stat of each child.</summary>
    public bool WithStat { get; } = withStat;

    /// <summary>Whether to return the data of each child.</summary>
    public bool WithData { get; } = withData;

    /// <summary>Writes the record.</summary>
    /// <param name="writer">The destination.</param>
    /// <param name="type">The request's type: only <see cref="OpCode.FilteredListWithStatsAndData"/> has the last two fields.</param>
    public void Write(in JuteWriter writer, OpCode type)
    {
        writer.WriteBuffer(Path);
        writer.WriteBool(Watch);
        writer.WriteByte((byte)Filter);
        if (type == OpCode.FilteredListWithStatsAndData)
        {
            writer.WriteBool(WithStat);
            writer.WriteBool(WithData);
        }
    }

    /// <summary>Reads a record in place.</summary>
    /// <param name="reader">The source.</param>
    /// <param name="type">The request's type: only <see cref="OpCode.FilteredListWithStatsAndData"/> has the last two fields.</param>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static FilteredListRequest Read(scoped ref JuteReader reader, OpCode type)
    {
        var path = reader.ReadBuffer();
        var watch = reader.ReadBool();
        var filter = (ChildFilter)reader.ReadByte();
        if (filter > ChildFilter.Ephemeral)
        {
            throw new JuteFormatException($"{(int)filter} selects no kind of children");
        }

        return type == OpCode.FilteredListWithStatsAndData
            ? new FilteredListRequest(path, watch, filter, reader.ReadBool(), reader.ReadBool())
            : new FilteredListRequest(path, watch, filter);
    }
}

/// <summary>The children that a <see cref="FilteredListRequest"/> lists.</summary>
internal enum ChildFilter
{
    /// <summary>All children.</summary>
    All = 0,

    /// <summary>All but ephemeral nodes.</summary>
    Persistent = 1,

    /// <summary>Ephemeral nodes.</summary>
    Ephemeral = 2,
}
