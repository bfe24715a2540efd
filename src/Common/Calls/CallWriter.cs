using System.Buffers;
using System.Buffers.Binary;
using System.Text;

namespace GrainKeeper.Common.Calls;

/// <summary>
/// Serializes the arguments and results of calls with jute's primitive types: integers are big-endian, and strings and byte arrays are prefixed with
/// their length. Each record is prefixed with its length too, so that a reader can skip fields that a later version has added.
/// </summary>
internal sealed class CallWriter
{
    private readonly ArrayBufferWriter<byte> _output = new(256);

    /// <summary>The bytes written so far.</summary>
    public ReadOnlyMemory<byte> Written => _output.WrittenMemory;

    /// <summary>Writes a record.</summary>
    /// <typeparam name="T">Its type.</typeparam>
    /// <param name="value">The record.</param>
    /// <param name="fields">Writes its fields.</param>
    public void Record<T>(T value, Action<CallWriter, T> fields)
    {
        var inner = new CallWriter();
        fields(inner, value);
        Bytes(inner.Written.Span);
    }

    /// <summary>Writes an array of records: the count, then the records.</summary>
    /// <typeparam name="T">Their type.</typeparam>
    /// <param name="values">The records.</param>
    /// <param name="fields">Writes the fields of one.</param>
    public void Records<T>(IReadOnlyCollection<T> values, Action<CallWriter, T> fields)
    {
        Int(values.Count);
        foreach (var value in values)
        {
            Record(value, fields);
        }
    }

    /// <summary>Writes a Boolean as one byte, 1 or 0.</summary>
    public void Bool(bool value)
    {
        _output.GetSpan(1)[0] = value ? (byte)1 : (byte)0;
        _output.Advance(1);
    }

    /// <summary>Writes 4 bytes.</summary>
    public void Int(int value)
    {
        BinaryPrimitives.WriteInt32BigEndian(_output.GetSpan(sizeof(int)), value);
        _output.Advance(sizeof(int));
    }

    /// <summary>Writes 8 bytes.</summary>
    public void Long(long value)
    {
        BinaryPrimitives.WriteInt64BigEndian(_output.GetSpan(sizeof(long)), value);
        _output.Advance(sizeof(long));
    }

    /// <summary>Writes an optional number: whether it has a value, then the value.</summary>
    public void OptionalLong(long? value)
    {
        Bool(value is not null);
        if (value is { } number)
        {
            Long(number);
        }
    }

    /// <summary>Writes a byte array: its length, then the bytes.</summary>
    public void Bytes(ReadOnlySpan<byte> value)
    {
        Int(value.Length);
        _output.Write(value);
    }

    /// <summary>Writes an array of byte arrays: the count, then each with its length.</summary>
    public void ManyBytes(IReadOnlyCollection<byte[]> values)
    {
        Int(values.Count);
        foreach (var value in values)
        {
            Bytes(value);
        }
    }

    /// <summary>Writes a string; null has the length −1.</summary>
    public void Text(string? value)
    {
        if (value is null)
        {
            Int(-1);
            return;
        }

        var length = Encoding.UTF8.GetByteCount(value);
        Int(length);
        _output.Advance(Encoding.UTF8.GetBytes(value, _output.GetSpan(length)));
    }

    /// <summary>Writes an array of strings: the count, then the strings.</summary>
    public void Texts(IReadOnlyCollection<string> values)
    {
        Int(values.Count);
        foreach (var value in values)
        {
            Text(value);
        }
    }

    /// <summary>Writes an array of 8-byte numbers: the count, then the numbers.</summary>
    public void Longs(IReadOnlyCollection<long> values)
    {
        Int(values.Count);
        foreach (var value in values)
        {
            Long(value);
        }
    }

    /// <summary>Writes an array of 4-byte numbers: the count, then the numbers.</summary>
    public void Ints(IReadOnlyCollection<int> values)
    {
        Int(values.Count);
        foreach (var value in values)
        {
            Int(value);
        }
    }
}
