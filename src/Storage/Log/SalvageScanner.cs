using GrainKeeper.Common.Quorum;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Log;

/// <summary>Reads the valid records of a segment, including those after damaged or unreadable bytes.</summary>
internal sealed class SalvageScanner : IDisposable
{
    private readonly IStorageFile _file;
    private Zxid _last;

    private SalvageScanner(IStorageFile file, LogSegmentHeader header)
    {
        (_file, Header, _last) = (file, header, header.After);
        Record = new RecordScanner(file, header.Salt, LogFormat.HeaderSize, file.Length, header.After);
    }

    public LogSegmentHeader Header { get; }

    /// <summary>The current record.</summary>
    public RecordScanner Record { get; private set; }

    /// <summary>The last transaction before the current record; null if damage hides it.</summary>
    public Zxid? Previous { get; private set; }

    /// <summary>The number of damaged bytes directly before the current record.</summary>
    public long Skipped { get; private set; }

    /// <summary>Opens a segment; null if its header is damaged.</summary>
    public static SalvageScanner? Open(IFileSystem files, string path)
    {
        LogSegmentHeader header;
        try
        {
            header = LogSegmentHeader.Read(files, path);
        }
        catch (StorageCorruptException)
        {
            return null;
        }

        return new SalvageScanner(new DamagedFile(files.OpenRead(path)), header);
    }

    public bool MoveNext()
    {
        (Previous, Skipped) = (_last, 0);
        if (!Record.MoveNext())
        {
            if (TailInspector.FindRecord(_file, Header.Salt, Record.NextOffset, _last, onlyProof: false) is not { } at)
            {
                return false;
            }

            Skipped = at - Record.NextOffset;
            Record = new RecordScanner(_file, Header.Salt, at, _file.Length, previous: null);
            if (!Record.MoveNext())
            {
                return false;
            }

            var zxid = Record.Header.Zxid;
            Previous = Record.Header.IsMark ? zxid : zxid.Counter > 1 ? new Zxid(zxid.Value - 1) : null;
        }

        _last = Record.Header.Zxid;
        return true;
    }

    public void Dispose() => _file.Dispose();
}

/// <summary>A file whose unreadable blocks are read as zeros.</summary>
internal sealed class DamagedFile(IStorageFile file) : IStorageFile
{
    private const int BlockSize = 4096;

    public string Path => file.Path;

    public long Length => file.Length;

    public int Read(long offset, Span<byte> buffer)
    {
        buffer = buffer[..(int)Math.Clamp(Length - offset, 0, buffer.Length)];
        for (var done = 0; done < buffer.Length;)
        {
            var at = offset + done;
            var block = buffer.Slice(done, (int)Math.Min(buffer.Length - done, BlockSize - (at % BlockSize)));
            try
            {
                block[file.Read(at, block)..].Clear();
            }
            catch (StorageCorruptException)
            {
                block.Clear();
            }

            done += block.Length;
        }

        return buffer.Length;
    }

    public void Write(long offset, ReadOnlySpan<byte> data) => file.Write(offset, data);

    public void SetLength(long length) => file.SetLength(length);

    public void FlushData() => file.FlushData();

    public void Flush() => file.Flush();

    public void Dispose() => file.Dispose();
}
