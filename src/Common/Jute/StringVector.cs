namespace GrainKeeper.Common.Jute;

/// <summary>A vector of strings in its wire format, validated but not copied: <c>foreach (var text in vector)</c> returns UTF-8 spans.</summary>
internal readonly ref struct StringVector
{
    private readonly ReadOnlySpan<byte> _raw;

    private StringVector(int count, ReadOnlySpan<byte> raw)
    {
        Count = count;
        _raw = raw;
    }

    /// <summary>The number of strings.</summary>
    public int Count { get; }

    /// <summary>Reads a record in place.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid vector.</exception>
    public static StringVector Read(scoped ref JuteReader reader)
    {
        var start = reader.Position;
        var count = reader.ReadCount(smallestElement: 4);
        for (var i = 0; i < count; i++)
        {
            reader.ReadBuffer();
        }

        return new StringVector(count, reader.Since(start));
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

    /// <summary>Enumerates the strings.</summary>
    public ref struct Enumerator
    {
        private JuteReader _reader;
        private int _left;

        internal Enumerator(int count, ReadOnlySpan<byte> raw)
        {
            _left = count;
            _reader = new JuteReader(raw.IsEmpty ? raw : raw[4..]);
        }

        /// <summary>The current string in UTF-8.</summary>
        public ReadOnlySpan<byte> Current { get; private set; }

        /// <summary>Advances to the next string.</summary>
        public bool MoveNext()
        {
            if (_left == 0)
            {
                return false;
            }

            _left--;
            Current = _reader.ReadBuffer();
            return true;
        }
    }
}
