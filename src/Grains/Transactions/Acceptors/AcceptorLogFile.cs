using System.Buffers.Binary;
using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Transactions.Acceptors;

/// <summary>
/// A file of an acceptor's log. A frame consists of a magic number, length, sequence number, checksum and operations. It is written only when the previous frame is durable, so after a crash only the last frame can be torn.
/// An invalid frame that is followed by a valid one with a later number was durable, and is therefore damaged.
/// </summary>
internal sealed class AcceptorLogFile : IDisposable
{
    private const string Prefix = "acceptor-";
    private const string Suffix = ".log";
    private const uint Magic = 0x43414B47;
    private const int HeaderSize = 20;
    private const int MaxFrame = 64 * 1024 * 1024;
    private const int RewriteFrame = 1024 * 1024;
    private const string Remedy = "This acceptor's promises are lost: check the disk";

    private readonly IStorageFile _file;
    private readonly ByteBuffer _frame = new(4096);
    private readonly long _generation;
    private long _next;

    private AcceptorLogFile(IStorageFile file, long generation) => (_file, _generation) = (file, generation);

    private delegate void OnFrame(ReadOnlySpan<byte> payload, long number, long offset);

    /// <summary>The number of bytes written.</summary>
    public long Length { get; private set; }

    /// <summary>The generation and the number of frames, as a number that only grows.</summary>
    public DurableExtent Extent => new() { Last = new Zxid((_generation << 32) + _next) };

    /// <summary>Renames a damaged log, so that <see cref="Open"/> creates one. Only the last is kept.</summary>
    public static void SetAside(IFileSystem files, string directory)
    {
        AcceptorHorizonFile.Write(files, directory, AcceptorHorizon.Unknown);
        foreach (var name in files.List(directory).Where(n => GenerationOf(n) is not null))
        {
            files.Rename(Path.Combine(directory, name), Path.Combine(directory, "log" + FileNames.DamagedSuffix));
        }

        files.FlushDirectory(directory);
    }

    /// <summary>Reads the frames up to an extent from the disk, and returns whether all are valid.</summary>
    public static bool IsIntact(IFileSystem files, string directory, DurableExtent extent, Action<long> pace)
    {
        var path = PathOf(directory, extent.Last.Epoch.Value);
        try
        {
            files.DropFromCache(path);
            using var log = new AcceptorLogFile(files.OpenRead(path), extent.Last.Epoch.Value);
            var end = log._file.Length;
            while (log.Extent != extent && log.FrameAt(log.Length, end) is { } frame && frame.Number == log._next)
            {
                log._next++;
                log.Length += HeaderSize + frame.Payload.Length;
                pace(HeaderSize + frame.Payload.Length);
            }

            return log.Extent == extent;
        }
        catch (StorageException e) when (e is StorageCorruptException || !files.FileExists(path))
        {
            return false;
        }
    }

    /// <summary>Opens and reads the newest file of a directory, or creates the first one.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="directory">The directory.</param>
    /// <param name="identity">The expected owner.</param>
    /// <param name="apply">Receives each operation.</param>
    public static AcceptorLogFile Open(IFileSystem files, string directory, string identity, Func<AcceptorLogOperation, long> apply)
    {
        var newest = 0L;
        foreach (var name in files.List(directory))
        {
            if (name.StartsWith(Prefix, StringComparison.Ordinal) && name.EndsWith(FileNames.TemporarySuffix, StringComparison.Ordinal))
            {
                files.Delete(Path.Combine(directory, name));
            }
            else if (GenerationOf(name) is { } generation)
            {
                newest = Math.Max(newest, generation);
            }
        }

        if (newest == 0)
        {
            // The server may have had another log. The horizon is durable before this one exists.
            AcceptorHorizonFile.Write(files, directory, AcceptorHorizon.Unknown);
            ExtentFile.Delete(files, directory);
            files.FlushDirectory(directory);
            return Create(files, directory, identity, 1, []);
        }

        // A process that was killed may have renamed this file, or written to it, without a flush. The acceptor's
        // answers rely on the content that is read here, so make the file durable first.
        files.FlushDirectory(directory);
        DeleteOthers(files, directory, newest);
        var file = files.OpenWrite(PathOf(directory, newest));
        try
        {
            var opened = new AcceptorLogFile(file, newest);
            opened.Read(identity, apply);
            if ((files.FileExists(Path.Combine(directory, FileNames.Extent)) || ExtentFile.IsLost(files, directory))
                && !(DurableExtent.Find(files, directory)?.Last <= opened.Extent.Last))
            {
                throw opened.Corrupt(opened.Length, "the log may have lost its end");
            }

            file.Flush();
            return opened;
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>Creates a file with the live records, which replaces another one.</summary>
    public static AcceptorLogFile Replace(IFileSystem files, string directory, string identity, AcceptorLogFile old, IEnumerable<AcceptorLogOperation> operations)
    {
        var replacement = Create(files, directory, identity, old._generation + 1, operations);
        old.Dispose();
        DeleteOthers(files, directory, replacement._generation);
        return replacement;
    }

    /// <summary>Appends operations as one frame, durably.</summary>
    /// <returns>False if the disk is full; the file is then unchanged.</returns>
    public bool TryWrite(IReadOnlyList<AcceptorLogOperation> operations)
    {
        if (operations.Count == 0)
        {
            return true;
        }

        try
        {
            WriteFrame(operations);
        }
        catch (DiskFullException)
        {
            // Removes the part that was written.
            _file.SetLength(Length);
            _file.Flush();
            return false;
        }

        _file.FlushData();
        return true;
    }

    public void Dispose() => _file.Dispose();

    private static AcceptorLogFile Create(IFileSystem files, string directory, string identity, long generation, IEnumerable<AcceptorLogOperation> operations)
    {
        var path = PathOf(directory, generation);
        var temporary = path + FileNames.TemporarySuffix;
        var file = files.Create(temporary);
        try
        {
            var created = new AcceptorLogFile(file, generation);
            created._frame.TruncateTo(0);
            created._frame.GetSpan(HeaderSize);
            created._frame.Advance(HeaderSize);
            created._frame.Append(Encoding.UTF8.GetBytes(identity));
            created.Append();
            var some = new List<AcceptorLogOperation>();
            var bytes = 0;
            foreach (var operation in operations)
            {
                some.Add(operation);
                bytes += operation.Entry?.Length ?? 0;
                if (bytes >= RewriteFrame)
                {
                    created.WriteFrame(some);
                    some.Clear();
                    bytes = 0;
                }
            }

            if (some.Count > 0)
            {
                created.WriteFrame(some);
            }

            file.Flush();
            files.Rename(temporary, path);
            files.FlushDirectory(directory);
            return created;
        }
        catch (DiskFullException) when (generation > 1)
        {
            file.Dispose();
            files.Delete(temporary);
            throw;
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    private static void DeleteOthers(IFileSystem files, string directory, long newest)
    {
        foreach (var name in files.List(directory))
        {
            if (GenerationOf(name) is { } generation && generation != newest)
            {
                files.Delete(Path.Combine(directory, name));
            }
        }
    }

    private static string PathOf(string directory, long generation) =>
        Path.Combine(directory, string.Create(CultureInfo.InvariantCulture, $"{Prefix}{generation:x16}{Suffix}"));

    private static long? GenerationOf(string name) =>
        name.StartsWith(Prefix, StringComparison.Ordinal)
        && name.EndsWith(Suffix, StringComparison.Ordinal)
        && long.TryParse(name.AsSpan(Prefix.Length, name.Length - Prefix.Length - Suffix.Length), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var generation)
        && generation > 0
            ? generation
            : null;

    private static uint ChecksumOf(uint length, long number, ReadOnlySpan<byte> payload) =>
        Crc32C.Finish(Crc32C.Add(Crc32C.Add(Crc32C.Add(Crc32C.Seed, length), (ulong)number), payload));

    private void WriteFrame(IReadOnlyList<AcceptorLogOperation> operations)
    {
        _frame.TruncateTo(0);
        _frame.GetSpan(HeaderSize);
        _frame.Advance(HeaderSize);
        foreach (var operation in operations)
        {
            var at = _frame.BeginLength();
            if (operation.Entry is { } entry)
            {
                _frame.Append([1]);
                _frame.Append(entry);
            }
            else
            {
                // A deletion has a key but no record. It is encoded with an End record as a placeholder, and applies to all records of the role.
                _frame.Append([2]);
                TransactionRecordCodec.Encode(_frame, new KeyedTransactionRecord(operation.Key.Id, operation.Key.Role, new TransactionRecord.End()));
            }

            _frame.EndLength(at);
        }

        Append();
    }

    private void Append()
    {
        var frame = _frame.Written.ToArray();
        var payload = frame.AsSpan(HeaderSize);
        BinaryPrimitives.WriteUInt32LittleEndian(frame, Magic);
        BinaryPrimitives.WriteUInt32LittleEndian(frame.AsSpan(4), (uint)payload.Length);
        BinaryPrimitives.WriteInt64LittleEndian(frame.AsSpan(8), _next);
        BinaryPrimitives.WriteUInt32LittleEndian(frame.AsSpan(16), ChecksumOf((uint)payload.Length, _next, payload));
        _file.Write(Length, frame);
        Length += frame.Length;
        _next++;
    }

    private void Read(string identity, Func<AcceptorLogOperation, long> apply)
    {
        // The file may be larger than the memory, so it is read frame by frame.
        var (at, end) = (0L, _file.Length);
        while (at < end)
        {
            if (FrameAt(at, end) is not { } frame || frame.Number != _next)
            {
                CutTornTail(at, end);
                break;
            }

            var payload = frame.Payload;
            if (_next == 0)
            {
                var owner = Encoding.UTF8.GetString(payload.Span);
                if (owner != identity)
                {
                    throw new WrongDirectoryException($"the acceptor's log {_file.Path} belongs to {owner}, but this server is {identity}. Correct the server id, the cluster's name or dataDir");
                }
            }
            else
            {
                Apply(payload, at, apply);
            }

            _next++;
            at += HeaderSize + payload.Length;
        }

        if (_next == 0)
        {
            throw Corrupt(0, "its first frame is damaged, although it was durable before the file was renamed");
        }

        Length = at;
    }

    private void CutTornTail(long at, long end)
    {
        // Windows overlap, so that each contains the magic numbers that begin in its first RewriteFrame bytes.
        for (var start = at + 1; start <= end - HeaderSize; start += RewriteFrame)
        {
            var window = ReadAt(start, (int)Math.Min(RewriteFrame + sizeof(uint) - 1, end - start)).Span;
            for (var i = 0; i <= window.Length - sizeof(uint); i++)
            {
                if (BinaryPrimitives.ReadUInt32LittleEndian(window[i..]) == Magic
                    && FrameAt(start + i, end) is { } frame && frame.Number >= _next)
                {
                    throw Corrupt(
                        at,
                        $"frame {_next} is damaged, but the later frame {frame.Number} is valid, so it was durable");
                }
            }
        }

        _file.SetLength(at);
    }

    private void Apply(ReadOnlyMemory<byte> payload, long offset, Func<AcceptorLogOperation, long> apply)
    {
        while (!payload.IsEmpty)
        {
            var length = payload.Length >= 4 ? BinaryPrimitives.ReadInt32BigEndian(payload.Span) : -1;
            if (length < 1 || length > payload.Length - 4)
            {
                throw Corrupt(offset, "an operation exceeds its frame");
            }

            var type = payload.Span[4];
            var entry = payload.Slice(5, length - 1).ToArray();
            KeyedTransactionRecord decoded;
            try
            {
                decoded = TransactionRecordCodec.Decode(entry);
            }
            catch (FormatException e)
            {
                throw Corrupt(offset, e.Message);
            }

            apply(new AcceptorLogOperation(new TransactionRoleKey(decoded.Id, decoded.Role), type switch
            {
                1 => entry,
                2 => null,
                _ => throw Corrupt(offset, $"operation {type} is unknown: a newer version has written it"),
            }));
            payload = payload[(4 + length)..];
        }
    }

    private (ReadOnlyMemory<byte> Payload, long Number)? FrameAt(long at, long end)
    {
        var header = ReadAt(at, (int)Math.Min(HeaderSize, end - at)).Span;
        if (header.Length < HeaderSize || BinaryPrimitives.ReadUInt32LittleEndian(header) != Magic)
        {
            return null;
        }

        var length = BinaryPrimitives.ReadUInt32LittleEndian(header[4..]);
        var number = BinaryPrimitives.ReadInt64LittleEndian(header[8..]);
        if (length > MaxFrame || length > end - at - HeaderSize || number < 0)
        {
            return null;
        }

        var payload = ReadAt(at + HeaderSize, (int)length);
        var checksum = BinaryPrimitives.ReadUInt32LittleEndian(header[16..]);
        return ChecksumOf(length, number, payload.Span) == checksum ? (payload, number) : null;
    }

    private ReadOnlyMemory<byte> ReadAt(long offset, int length)
    {
        var bytes = new byte[length];
        return _file.Read(offset, bytes) == length ? bytes : throw Corrupt(offset, "it cannot be read completely");
    }

    private StorageCorruptException Corrupt(long offset, string what) => new(_file.Path, offset, what, Remedy);
}

/// <summary>A change of an acceptor's log.</summary>
/// <param name="Key">The role.</param>
/// <param name="Entry">The bytes of a new record; null deletes the role's records.</param>
internal readonly record struct AcceptorLogOperation(TransactionRoleKey Key, byte[]? Entry)
{
    public static AcceptorLogOperation Write(KeyedTransactionRecord entry)
    {
        var bytes = new ByteBuffer();
        TransactionRecordCodec.Encode(bytes, entry);
        return new AcceptorLogOperation(new TransactionRoleKey(entry.Id, entry.Role), bytes.Written.ToArray());
    }

    public static AcceptorLogOperation Forget(TransactionRoleKey key) => new(key, null);
}
