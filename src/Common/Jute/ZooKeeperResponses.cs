using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>Responses create2, createContainer and createTTL.</summary>
/// <param name="path">The path in UTF-8.</param>
/// <param name="stat">The node's stat.</param>
internal readonly ref struct Create2Response(ReadOnlySpan<byte> path, Stat stat)
{
    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>The node's stat.</summary>
    public Stat Stat { get; } = stat;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Path);
        Stat.Write(writer);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static Create2Response Read(scoped ref JuteReader reader)
    {
        var path = reader.ReadBuffer();
        var stat = Stat.Read(ref reader);
        return new Create2Response(path, stat);
    }
}

/// <summary>Response getACL.</summary>
/// <param name="acl">The ACL.</param>
/// <param name="stat">The node's stat.</param>
internal readonly ref struct GetAclResponse(AclVector acl, Stat stat)
{
    /// <summary>The ACL.</summary>
    public AclVector Acl { get; } = acl;

    /// <summary>The node's stat.</summary>
    public Stat Stat { get; } = stat;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        Acl.Write(writer);
        Stat.Write(writer);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static GetAclResponse Read(scoped ref JuteReader reader)
    {
        var acl = AclVector.Read(ref reader);
        var stat = Stat.Read(ref reader);
        return new GetAclResponse(acl, stat);
    }
}

/// <summary>Response getChildren2.</summary>
/// <param name="children">The names.</param>
/// <param name="stat">The node's stat.</param>
internal readonly ref struct GetChildren2Response(StringVector children, Stat stat)
{
    /// <summary>The names.</summary>
    public StringVector Children { get; } = children;

    /// <summary>The node's stat.</summary>
    public Stat Stat { get; } = stat;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        Children.Write(writer);
        Stat.Write(writer);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static GetChildren2Response Read(scoped ref JuteReader reader)
    {
        var children = StringVector.Read(ref reader);
        var stat = Stat.Read(ref reader);
        return new GetChildren2Response(children, stat);
    }
}

/// <summary>Responses getChildren and getEphemerals.</summary>
/// <param name="children">The names, or the paths of ephemerals.</param>
internal readonly ref struct GetChildrenResponse(StringVector children)
{
    /// <summary>The names, or the paths of ephemerals.</summary>
    public StringVector Children { get; } = children;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        Children.Write(writer);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static GetChildrenResponse Read(scoped ref JuteReader reader)
    {
        var children = StringVector.Read(ref reader);
        return new GetChildrenResponse(children);
    }
}

/// <summary>Response getData.</summary>
/// <param name="data">The data; empty if it is null.</param>
/// <param name="dataIsNull">Whether the data is null rather than empty.</param>
/// <param name="stat">The node's stat.</param>
internal readonly ref struct GetDataResponse(ReadOnlySpan<byte> data, bool dataIsNull, Stat stat)
{
    /// <summary>The data; empty if it is null.</summary>
    public ReadOnlySpan<byte> Data { get; } = data;

    /// <summary>Whether the data is null rather than empty.</summary>
    public bool DataIsNull { get; } = dataIsNull;

    /// <summary>The node's stat.</summary>
    public Stat Stat { get; } = stat;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteBuffer(Data, DataIsNull);
        Stat.Write(writer);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static GetDataResponse Read(scoped ref JuteReader reader)
    {
        var data = reader.ReadBuffer(out var dataIsNull);
        var stat = Stat.Read(ref reader);
        return new GetDataResponse(data, dataIsNull, stat);
    }
}

/// <summary>A watch event. It follows a reply header with xid −1.</summary>
/// <param name="type">The type of the event (WatchEventType).</param>
/// <param name="state">The state of the client; 3 means connected.</param>
/// <param name="path">The path in UTF-8.</param>
internal readonly ref struct WatcherEvent(int type, int state, ReadOnlySpan<byte> path)
{
    /// <summary>The type of the event (WatchEventType).</summary>
    public int Type { get; } = type;

    /// <summary>The state of the client; 3 means connected.</summary>
    public int State { get; } = state;

    /// <summary>The path in UTF-8.</summary>
    public ReadOnlySpan<byte> Path { get; } = path;

    /// <summary>Writes the record.</summary>
    public void Write(in JuteWriter writer)
    {
        writer.WriteInt(Type);
        writer.WriteInt(State);
        writer.WriteBuffer(Path);
    }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static WatcherEvent Read(scoped ref JuteReader reader)
    {
        var type = reader.ReadInt();
        var state = reader.ReadInt();
        var path = reader.ReadBuffer();
        return new WatcherEvent(type, state, path);
    }
}

/// <summary>Response whoAmI: the identities of the connection in their wire format, <c>foreach (var item in response)</c>.</summary>
internal readonly ref struct WhoAmIResponse
{
    private readonly ReadOnlySpan<byte> _raw;

    private WhoAmIResponse(int count, ReadOnlySpan<byte> raw)
    {
        Count = count;
        _raw = raw;
    }

    /// <summary>The number of identities.</summary>
    public int Count { get; }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public static WhoAmIResponse Read(scoped ref JuteReader reader)
    {
        var start = reader.Position;
        var count = reader.ReadCount(smallestElement: 8);
        for (var i = 0; i < count; i++)
        {
            reader.ReadBuffer();
            reader.ReadBuffer();
        }

        return new WhoAmIResponse(count, reader.Since(start));
    }

    /// <summary>Writes a response.</summary>
    /// <param name="writer">The destination.</param>
    /// <param name="identities">Schemes and users. A user must not be a secret: for <c>digest</c> only the name before the colon.</param>
    public static void Write(in JuteWriter writer, IReadOnlyCollection<KeyValuePair<string, string>> identities)
    {
        writer.WriteInt(identities.Count);
        foreach (var (scheme, user) in identities)
        {
            writer.WriteString(scheme);
            writer.WriteString(user);
        }
    }

    /// <summary>Returns an enumerator.</summary>
    public Enumerator GetEnumerator() => new(Count, _raw);

    /// <summary>Enumerates the identities.</summary>
    public ref struct Enumerator
    {
        private JuteReader _reader;
        private int _left;

        internal Enumerator(int count, ReadOnlySpan<byte> raw)
        {
            _left = count;
            _reader = new JuteReader(raw.IsEmpty ? raw : raw[4..]);
        }

        /// <summary>The current identity: <see cref="AclItem.Scheme"/> and, as <see cref="AclItem.Id"/>, the user.</summary>
        public AclItem Current { get; private set; }

        /// <summary>Advances to the next identity.</summary>
        public bool MoveNext()
        {
            if (_left == 0)
            {
                return false;
            }

            _left--;
            var scheme = _reader.ReadBuffer();
            Current = new AclItem(0, scheme, _reader.ReadBuffer());
            return true;
        }
    }
}
