using System.Buffers;
using System.Buffers.Binary;
using System.Globalization;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Storage;

/// <summary>
/// The files with the <see cref="SessionClient"/> records of a tree. They serve diagnosis, so they are not flushed,
/// and readers skip damaged parts. Methods throw the exceptions of the file system. Not thread-safe.
/// </summary>
/// <remarks>
/// Records are appended to <c>clients</c>. A full file becomes <c>clients-ZXID</c>, and the next one begins with the
/// sessions that exist at that zxid. So a file is needed only while the log reaches back before its zxid.
/// </remarks>
/// <param name="directory">The directory of the replica. It is never created here.</param>
internal sealed class ClientFiles(string directory)
{
    private const string Name = "clients";
    private const int HeaderSize = 6;
    private const int MaxRecord = 8 * 1024;

    private string Current => Path.Combine(directory, Name);

    /// <summary>Encodes records, each after its length and its checksum.</summary>
    public static byte[] Frame(IEnumerable<SessionClient> clients)
    {
        var (frames, record) = (new ArrayBufferWriter<byte>(), new ArrayBufferWriter<byte>());
        foreach (var client in clients)
        {
            record.ResetWrittenCount();
            client.Encode(record);
            var header = frames.GetSpan(HeaderSize);
            BinaryPrimitives.WriteUInt16LittleEndian(header, (ushort)record.WrittenCount);
            BinaryPrimitives.WriteUInt32LittleEndian(header[sizeof(ushort)..], Crc32C.Of(record.WrittenSpan));
            frames.Advance(HeaderSize);
            frames.Write(record.WrittenSpan);
        }

        return frames.WrittenSpan.ToArray();
    }

    /// <summary>Returns the intact records of <see cref="Frame"/>, of all sessions or of the wanted ones.</summary>
    public static IEnumerable<SessionClient> Parse(byte[] bytes, Func<long, bool>? isWanted = null)
    {
        for (var at = 0; at + HeaderSize < bytes.Length; at++)
        {
            int length = BinaryPrimitives.ReadUInt16LittleEndian(bytes.AsSpan(at));
            var checksum = BinaryPrimitives.ReadUInt32LittleEndian(bytes.AsSpan(at + sizeof(ushort)));
            if (length is > sizeof(long) and <= MaxRecord && length <= bytes.Length - at - HeaderSize
                && Crc32C.Of(bytes.AsSpan(at + HeaderSize, length)) == checksum)
            {
                if (Decode(bytes.AsSpan(at + HeaderSize, length), isWanted) is { } client)
                {
                    yield return client;
                }

                at += HeaderSize + length - 1;
            }
        }
    }

    public void Append(byte[] frames) => File.AppendAllBytes(Current, frames);

    /// <summary>Reads the current file, and the earlier ones that can describe the given transactions.</summary>
    public IEnumerable<SessionClient> Read(params IEnumerable<long> zxids)
    {
        // Another server's record may have arrived just after its file was full.
        var full = ListFull();
        return zxids.SelectMany(zxid => full.SkipWhile(f => f.Last < zxid).Take(2)).Select(f => f.File.FullName)
            .Distinct().Append(Current).Where(File.Exists).SelectMany(file => Parse(File.ReadAllBytes(file)));
    }

    /// <summary>Begins the next file with the records of the sessions that exist after a transaction.</summary>
    public void Roll(Zxid applied, byte[] living)
    {
        var last = ListFull().Select(f => f.Last + 1).Append(applied.Value).Max();
        File.Move(Current, string.Create(CultureInfo.InvariantCulture, $"{Current}-{last:x16}"));
        Append(living);
    }

    /// <summary>Deletes the full files that the log no longer needs, and the oldest beyond a total size.</summary>
    public void Purge(Zxid oldest, long maxBytes)
    {
        foreach (var (file, last) in Enumerable.Reverse(ListFull()))
        {
            if ((maxBytes -= file.Length) < 0 || last < oldest.Value)
            {
                file.Delete();
            }
        }
    }

    private static SessionClient? Decode(ReadOnlySpan<byte> record, Func<long, bool>? isWanted)
    {
        try
        {
            return isWanted?.Invoke(SessionClient.DecodeSession(record)) == false ? null : SessionClient.Decode(record);
        }
        catch (FormatException)
        {
            return null;
        }
    }

    private List<(FileInfo File, long Last)> ListFull() =>
    [
        .. from file in new DirectoryInfo(directory).EnumerateFiles(Name + "-*")
           let last = HexadecimalConverter.Parse(file.Name[(Name.Length + 1)..])
           where last is not null
           orderby last
           select (file, last.Value),
    ];
}
