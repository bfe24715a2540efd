using GrainKeeper.Common.Jute;

namespace GrainKeeper.Common.Calls;

/// <summary>Reads the output of <see cref="CallWriter"/>. Fields that are missing at the end of a record, because its writer has an earlier version, get their default values.</summary>
/// <param name="input">The bytes.</param>
internal ref struct CallReader(ReadOnlySpan<byte> input)
{
    private JuteReader _reader = new(input);

    /// <summary>Reads the fields of a record.</summary>
    /// <typeparam name="T">The record's type.</typeparam>
    public delegate T Fields<out T>(ref CallReader reader);

    private readonly bool IsAtEnd => _reader.Remaining == 0;

    /// <summary>Reads a record.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid record.</exception>
    public T Record<T>(Fields<T> fields)
    {
        var inner = new CallReader(_reader.ReadBuffer());
        return fields(ref inner);
    }

    /// <summary>Reads records.</summary>
    /// <exception cref="JuteFormatException">The bytes are not valid records.</exception>
    public T[] Records<T>(Fields<T> fields)
    {
        var values = new T[Count(sizeof(int))];
        for (var i = 0; i < values.Length; i++)
        {
            values[i] = Record(fields);
        }

        return values;
    }

    /// <summary>Reads a Boolean.</summary>
    public bool Bool() => !IsAtEnd && _reader.ReadBool();

    /// <summary>Reads 4 bytes.</summary>
    /// <exception cref="JuteFormatException">Fewer than 4 bytes are left.</exception>
    public int Int() => IsAtEnd ? 0 : _reader.ReadInt();

    /// <summary>Reads 8 bytes.</summary>
    /// <exception cref="JuteFormatException">Fewer than 8 bytes are left.</exception>
    public long Long() => IsAtEnd ? 0 : _reader.ReadLong();

    /// <summary>Reads an optional number.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid number.</exception>
    public long? OptionalLong() => Bool() ? _reader.ReadLong() : null;

    /// <summary>Reads a byte array.</summary>
    /// <exception cref="JuteFormatException">The length is invalid.</exception>
    public byte[] Bytes() => IsAtEnd ? [] : _reader.ReadBuffer().ToArray();

    /// <summary>Reads a string; null becomes empty.</summary>
    /// <exception cref="JuteFormatException">The length is invalid, or the bytes are not UTF-8.</exception>
    public string Text() => OptionalText() ?? string.Empty;

    /// <summary>Reads a string or null.</summary>
    /// <exception cref="JuteFormatException">The length is invalid, or the bytes are not UTF-8.</exception>
    public string? OptionalText()
    {
        if (IsAtEnd)
        {
            return null;
        }

        var rest = _reader;
        rest.ReadBuffer(out var isNull);
        var text = _reader.ReadString();
        return isNull ? null : text;
    }

    /// <summary>Reads an array of strings.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid array.</exception>
    public string[] Texts()
    {
        var values = new string[Count(sizeof(int))];
        for (var i = 0; i < values.Length; i++)
        {
            values[i] = Text();
        }

        return values;
    }

    /// <summary>Reads an array of byte arrays.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid array.</exception>
    public byte[][] ManyBytes()
    {
        var values = new byte[Count(sizeof(int))][];
        for (var i = 0; i < values.Length; i++)
        {
            values[i] = Bytes();
        }

        return values;
    }

    /// <summary>Reads an array of 8-byte numbers.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid array.</exception>
    public long[] Longs()
    {
        var values = new long[Count(sizeof(long))];
        for (var i = 0; i < values.Length; i++)
        {
            values[i] = _reader.ReadLong();
        }

        return values;
    }

    /// <summary>Reads an array of 4-byte numbers.</summary>
    /// <exception cref="JuteFormatException">The bytes are not a valid array.</exception>
    public int[] Ints()
    {
        var values = new int[Count(sizeof(int))];
        for (var i = 0; i < values.Length; i++)
        {
            values[i] = _reader.ReadInt();
        }

        return values;
    }

    private int Count(int smallest) => IsAtEnd ? 0 : _reader.ReadCount(smallest);
}
