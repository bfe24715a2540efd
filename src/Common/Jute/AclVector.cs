namespace GrainKeeper.Common.Jute;

/// <summary>A vector of ACL entries in its wire format, validated but not copied: <c>foreach (var item in vector)</c>.</summary>
internal readonly ref struct AclVector
{
    private readonly ReadOnlySpan<byte> _raw;

    private AclVector(int count, bool isNull, ReadOnlySpan<byte> raw)
    {
        Count = count;
        IsNull = isNull;
        _raw = raw;
    }

    /// <summary>The number of entries.</summary>
    public int Count { get; }

    /// <summary>Whether the vector is null rather than empty.</summary>
    public bool IsNull { get; }

    /// <summary>The wire format of the vector, including its count.</summary>
    internal ReadOnlySpan<byte> Raw => _raw;

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid vector.</exception>
    public static AclVector Read(scoped ref JuteReader reader)
    {
        var start = reader.Position;
        var count = reader.ReadCount(smallestElement: 12);
        var isNull = reader.Since(start)[0] == 0xff;
        for (var i = 0; i < count; i++)
        {
            reader.ReadInt();
            reader.ReadBuffer();
            reader.ReadBuffer();
        }

        return new AclVector(count, isNull, reader.Since(start));
    }

    /// <summary>Writes the vector in the wire format in which it was read. A default value is written as an empty vector.</summary>
    public void Write(in JuteWriter writer)
    {
        if (_raw.IsEmpty)
        {
            writer.WriteInt(0);
            return;
        }

        writer.WriteRaw(_raw);
    }

    /// <summary>Returns an enumerator.</summary>
    public Enumerator GetEnumerator() => new(Count, _raw);

    /// <summary>Enumerates the entries.</summary>
    public ref struct Enumerator
    {
        private JuteReader _reader;
        private int _left;

        internal Enumerator(int count, ReadOnlySpan<byte> raw)
        {
            _left = count;
            _reader = new JuteReader(raw.IsEmpty ? raw : raw[4..]);
        }

        /// <summary>The current entry.</summary>
        public AclItem Current { get; private set; }

        /// <summary>Advances to the next entry.</summary>
        public bool MoveNext()
        {
            if (_left == 0)
            {
                return false;
            }

            _left--;
            var permissions = _reader.ReadInt();
            var scheme = _reader.ReadBuffer();
            Current = new AclItem(permissions, scheme, _reader.ReadBuffer());
            return true;
        }
    }
}

/// <summary>One entry of an <see cref="AclVector"/>.</summary>
/// <param name="permissions">The permission bits as sent, not validated.</param>
/// <param name="scheme">The scheme in UTF-8.</param>
/// <param name="id">The id in UTF-8.</param>
internal readonly ref struct AclItem(int permissions, ReadOnlySpan<byte> scheme, ReadOnlySpan<byte> id)
{
    /// <summary>The permission bits as sent, not validated.</summary>
    public int Permissions { get; } = permissions;

    /// <summary>The scheme in UTF-8.</summary>
    public ReadOnlySpan<byte> Scheme { get; } = scheme;

    /// <summary>The id in UTF-8.</summary>
    public ReadOnlySpan<byte> Id { get; } = id;
}
