using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Reads the principals of a Kerberos keytab, but not their keys.</summary>
internal static class KeytabFile
{
    private const int MaxBytes = 1024 * 1024;
    private const ushort Version = 0x0502;

    /// <summary>Returns the distinct principals in their order.</summary>
    /// <exception cref="IOException">The file cannot be read or is too large.</exception>
    /// <exception cref="FormatException">The file is not a keytab.</exception>
    public static IReadOnlyList<string> Read(string path)
    {
        try
        {
            return Parse(LimitedFile.ReadBytes(path, MaxBytes));
        }
        catch (ArgumentOutOfRangeException)
        {
            throw new FormatException("it is truncated or damaged");
        }
    }

    private static List<string> Parse(ReadOnlySpan<byte> file)
    {
        var principals = new List<string>();
        if (BinaryPrimitives.ReadUInt16BigEndian(file) != Version)
        {
            throw new FormatException("it is not a keytab");
        }

        for (file = file[sizeof(ushort)..]; file.Length > 0;)
        {
            var size = BinaryPrimitives.ReadInt32BigEndian(file);
            file = file[sizeof(int)..];
            if (size > 0 && NameOf(file[..size]) is var name && !principals.Contains(name))
            {
                principals.Add(name);
            }

            // A deleted entry has a negative length.
            file = file[(size < 0 ? -size : size)..];
        }

        return principals;
    }

    private static string NameOf(ReadOnlySpan<byte> entry)
    {
        var count = BinaryPrimitives.ReadUInt16BigEndian(entry);
        entry = entry[sizeof(ushort)..];
        var realm = Text(ref entry);
        var parts = new List<string>();
        for (var i = 0; i < count; i++)
        {
            parts.Add(Text(ref entry));
        }

        return $"{string.Join('/', parts)}@{realm}";
    }

    private static string Text(ref ReadOnlySpan<byte> entry)
    {
        var length = BinaryPrimitives.ReadUInt16BigEndian(entry);
        var text = Encoding.UTF8.GetString(entry.Slice(sizeof(ushort), length));
        entry = entry[(sizeof(ushort) + length)..];
        return text;
    }
}
