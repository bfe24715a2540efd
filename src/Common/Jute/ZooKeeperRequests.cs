using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>Request auth (xid −4).</summary>
/// <param name="type">Always 0.</param>
/// <param name="scheme">The scheme in UTF-8.</param>
/// <param name="auth">The credentials. They must never be logged.</param>
internal readonly ref struct AuthPacket(int type, ReadOnlySpan<byte> scheme, ReadOnlySpan<byte> auth)
{
    /// <summary>Always 0.</summary>
    public int Type { get; } = type;

    /// <summary>The scheme in UTF-8.</summary>
    public ReadOnlySpan<byte> Scheme { get; } = scheme;

    /// <summary>The credentials. They must never be logged.</summary>
    public ReadOnlySpan<byte> Auth { get; } = auth;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteInt(Type);
        writer.WriteBuffer(Scheme);
        writer.WriteBuffer(Auth);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static AuthPacket Read(scoped ref JuteReader reader)
    {
        var type = reader.ReadInt();
        var scheme = reader.ReadBuffer();
        var auth = reader.ReadBuffer();
        return new AuthPacket(type, scheme, auth);
    }
}

/// <summary>Requests create, create2, createContainer and, with a time to live at its end, createTTL.</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="data">The data; empty if it is null.</param>
/// <param name="dataIsNull">Whether the data is null rather than empty.</param>
/// <param name="acl">The ACL.</param>
/// <param name="flags">A <see cref="CreateMode"/>, not validated.</param>
/// <param name="ttl">The time to live in milliseconds; createTTL only.</param>
internal readonly ref struct CreateRequest(
    ReadOnlySpan<byte> path, ReadOnlySpan<byte> data, bool dataIsNull, AclVector acl, int flags, long ttl = 0)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>The data; empty if it is null.</summary>
    public ReadOnlySpan<byte> Data { get; } = data;

    /// <summary>Whether the data is null rather than empty.</summary>
    public bool DataIsNull { get; } = dataIsNull;

    /// <summary>The ACL.</summary>
    public AclVector Acl { get; } = acl;

    /// <summary>A <see cref="CreateMode"/>, not validated.</summary>
    public int Flags { get; } = flags;

    /// <summary>The time to live in milliseconds; createTTL only.</summary>
    public long Ttl { get; } = ttl;

    /// <summary>Writes the record.</summary>
    /// <param name="writer">The destination.</param>
    /// <param name="type">The request's type: only <see cref="OpCode.CreateTtl"/> has the time to live.</param>
    public void Write(in JuteWriter writer, OpCode type)
    {
        writer.WriteBuffer(Path);
        writer.WriteBuffer(Data, DataIsNull);
        Acl.Write(writer);
        writer.WriteInt(Flags);
        if (type == OpCode.CreateTtl)
        {
            writer.WriteLong(Ttl);
        }
    }

    /// <summary>Reads a record in place.</summary>
    /// <param name="reader">The source.</param>
    /// <param name="type">The request's type: only <see cref="OpCode.CreateTtl"/> has the time to live.</param>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static CreateRequest Read(scoped ref JuteReader reader, OpCode type)
    {
        var path = reader.ReadBuffer();
        var data = reader.ReadBuffer(out var dataIsNull);
        var acl = AclVector.Read(ref reader);
        var flags = reader.ReadInt();
        return new CreateRequest(path, data, dataIsNull, acl, flags, type == OpCode.CreateTtl ? reader.ReadLong() : 0);
    }
}

/// <summary>Requests addWatch (with a mode), checkWatches and removeWatches (with a watcher type).</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="mode">The mode, or the watcher type.</param>
internal readonly ref struct PathModeRequest(ReadOnlySpan<byte> path, int mode)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>The mode, or the watcher type.</summary>
    public int Mode { get; } = mode;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        writer.WriteInt(Mode);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static PathModeRequest Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        var mode = reader.ReadInt();
        return new PathModeRequest(path, mode);
    }
}

/// <summary>
/// A record that contains only a path. It is the request of sync, getACL, getAllChildrenNumber and getEphemerals (where the path is a prefix), and
/// the response to create and sync.
/// </summary>
/// <param name="path">The path in UTF-8.</param>
internal readonly ref struct PathRecord(ReadOnlySpan<byte> path)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static PathRecord Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        return new PathRecord(path);
    }
}

/// <summary>Requests delete and check.</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="version">The required version; −1 for any.</param>
internal readonly ref struct PathVersionRequest(ReadOnlySpan<byte> path, int version)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>The required version; −1 for any.</summary>
    public int Version { get; } = version;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        writer.WriteInt(Version);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static PathVersionRequest Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        var version = reader.ReadInt();
        return new PathVersionRequest(path, version);
    }
}

/// <summary>Requests exists, getData, getChildren, getChildren2.</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="watch">Whether to set a watch.</param>
internal readonly ref struct PathWatchRequest(ReadOnlySpan<byte> path, bool watch)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>Whether to set a watch.</summary>
    public bool Watch { get; } = watch;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        writer.WriteBool(Watch);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static PathWatchRequest Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        var watch = reader.ReadBool();
        return new PathWatchRequest(path, watch);
    }
}

/// <summary>Request reconfig.</summary>
/// <param name="joining">The servers to add, comma-separated.</param>
/// <param name="leaving">The ids of the servers to remove, comma-separated.</param>
/// <param name="newMembers">All members, as an alternative to the other two.</param>
/// <param name="currentConfiguration">The required version of the present configuration; −1 for any.</param>
internal readonly ref struct ReconfigRequest(
    ReadOnlySpan<byte> joining,
    ReadOnlySpan<byte> leaving,
    ReadOnlySpan<byte> newMembers,
    long currentConfiguration)
{
    /// <summary>The servers to add, comma-separated.</summary>
    public ReadOnlySpan<byte> Joining { get; } = joining;

    /// <summary>The ids of the servers to remove, comma-separated.</summary>
    public ReadOnlySpan<byte> Leaving { get; } = leaving;

    /// <summary>All members, as an alternative to the other two.</summary>
    public ReadOnlySpan<byte> NewMembers { get; } = newMembers;

    /// <summary>The required version of the present configuration; −1 for any.</summary>
    public long CurrentConfiguration { get; } = currentConfiguration;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Joining);
        writer.WriteBuffer(Leaving);
        writer.WriteBuffer(NewMembers);
        writer.WriteLong(CurrentConfiguration);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static ReconfigRequest Read(scoped ref JuteReader reader)
    {
        var joining = reader.ReadBuffer();
        var leaving = reader.ReadBuffer();
        var newMembers = reader.ReadBuffer();
        var currentConfiguration = reader.ReadLong();
        return new ReconfigRequest(joining, leaving, newMembers, currentConfiguration);
    }
}

/// <summary>Request setACL.</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="acl">The ACL.</param>
/// <param name="version">The required version; −1 for any.</param>
internal readonly ref struct SetAclRequest(ReadOnlySpan<byte> path, AclVector acl, int version)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>The ACL.</summary>
    public AclVector Acl { get; } = acl;

    /// <summary>The required version; −1 for any.</summary>
    public int Version { get; } = version;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        Acl.Write(writer);
        writer.WriteInt(Version);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static SetAclRequest Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        var acl = AclVector.Read(ref reader);
        var version = reader.ReadInt();
        return new SetAclRequest(path, acl, version);
    }
}

/// <summary>Request setData.</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="data">The data; empty if it is null.</param>
/// <param name="dataIsNull">Whether the data is null rather than empty.</param>
/// <param name="version">The required version; −1 for any.</param>
internal readonly ref struct SetDataRequest(ReadOnlySpan<byte> path, ReadOnlySpan<byte> data, bool dataIsNull, int version)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>The data; empty if it is null.</summary>
    public ReadOnlySpan<byte> Data { get; } = data;

    /// <summary>Whether the data is null rather than empty.</summary>
    public bool DataIsNull { get; } = dataIsNull;

    /// <summary>The required version; −1 for any.</summary>
    public int Version { get; } = version;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        writer.WriteBuffer(Data, DataIsNull);
        writer.WriteInt(Version);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static SetDataRequest Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        var data = reader.ReadBuffer(out var dataIsNull);
        var version = reader.ReadInt();
        return new SetDataRequest(path, data, dataIsNull, version);
    }
}

/// <summary>Requests setWatches (three lists) and setWatches2 (five).</summary>
/// <param name="relativeZxid">The last zxid that the client has seen.</param>
/// <param name="data">Watched nodes that existed.</param>
/// <param name="exist">Watched nodes that did not exist.</param>
/// <param name="child">Nodes with a watch on their children.</param>
/// <param name="persistent">The nodes with a persistent watch.</param>
/// <param name="persistentRecursive">The nodes with a persistent recursive watch.</param>
internal readonly ref struct SetWatchesRequest(
    long relativeZxid, StringVector data, StringVector exist, StringVector child, StringVector persistent, StringVector persistentRecursive)
{
    /// <summary>The last zxid that the client has seen.</summary>
    public long RelativeZxid { get; } = relativeZxid;

    /// <summary>Watched nodes that existed.</summary>
    public StringVector Data { get; } = data;

    /// <summary>Watched nodes that did not exist.</summary>
    public StringVector Exist { get; } = exist;

    /// <summary>Nodes with a watch on their children.</summary>
    public StringVector Child { get; } = child;

    /// <summary>The nodes with a persistent watch.</summary>
    public StringVector Persistent { get; } = persistent;

    /// <summary>The nodes with a persistent recursive watch.</summary>
    public StringVector PersistentRecursive { get; } = persistentRecursive;

    /// <summary>Writes the record.</summary>
    /// <param name="writer">The destination.</param>
    /// <param name="type">The request's type: only <see cref="OpCode.SetWatches2"/> has the last two lists.</param>
    public void Write(in JuteWriter writer, OpCode type)
    {
        writer.WriteLong(RelativeZxid);
        Data.Write(writer);
        Exist.Write(writer);
        Child.Write(writer);
        if (type == OpCode.SetWatches2)
        {
            Persistent.Write(writer);
            PersistentRecursive.Write(writer);
        }
    }

    /// <summary>Reads a record in place.</summary>
    /// <param name="reader">The source.</param>
    /// <param name="type">The request's type: only <see cref="OpCode.SetWatches2"/> has the last two lists.</param>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static SetWatchesRequest Read(scoped ref JuteReader reader, OpCode type)
    {
        var relativeZxid = reader.ReadLong();
        var data = StringVector.Read(ref reader);
        var exist = StringVector.Read(ref reader);
        var child = StringVector.Read(ref reader);
        if (type != OpCode.SetWatches2)
        {
            return new SetWatchesRequest(relativeZxid, data, exist, child, default, default);
        }

        var persistent = StringVector.Read(ref reader);
        return new SetWatchesRequest(relativeZxid, data, exist, child, persistent, StringVector.Read(ref reader));
    }
}
