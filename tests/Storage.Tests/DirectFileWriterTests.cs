using GrainKeeper.Common;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests writes with direct I/O.</summary>
public sealed class DirectFileWriterTests : IDisposable
{
    private const int Block = DirectFileWriter.BlockSize;
    private const int IoError = 5;
    private const int InvalidArgument = 22;

    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Theory]
    [InlineData(0)]
    [InlineData(64)]
    [InlineData(Block)]
    [InlineData(Block + 1)]
    [Trait("Tier", "Full")]
    public void Readers_see_each_flush_on_a_real_disk(int start)
    {
        int[] sizes = [1, 24, Block - 25, Block, 3 * Block, 70_001, 7, 1 << 20, 2_500_003, 100];
        var content = RandomBytes(start + sizes.Sum());
        var path = Path.Combine(_directory.Path, "log");
        File.WriteAllBytes(path, [.. content[..start], .. new byte[4 << 20]]);
        using var writer = DiskFileSystem.Instance.OpenDirect(path, start);
        var end = start;
        foreach (var size in sizes)
        {
            writer.Write(end, content.AsSpan(end, size / 2));
            writer.Write(end + (size / 2), content.AsSpan(end + (size / 2), size - (size / 2)));
            writer.FlushData();
            end += size;

            // This also loads the following zeros into the page cache, where they must not hide the next write.
            var read = File.ReadAllBytes(path);
            Assert.Equal((start + (4 << 20), end, -1), (read.Length, read.AsSpan().CommonPrefixLength(content.AsSpan(0, end)), read.AsSpan(end).IndexOfAnyExcept((byte)0)));
        }
    }

    [Fact]
    public void Each_flush_writes_only_the_blocks_with_new_data()
    {
        var file = new RecordingFile(new SimFileSystem().Create("/log"));
        using var writer = DirectFileWriter.TryCreate(file, 0)!;
        var end = 0;
        foreach (var size in (int[])[100, 100, Block, Block - 200, 1])
        {
            writer.Write(end, RandomBytes(size));
            writer.FlushData();
            end += size;
        }

        Assert.Equal([(0, Block), (0, Block), (0, Block), (0, 2 * Block), (Block, Block), (2 * Block, Block)], file.Writes);
    }

    [Fact]
    public void File_that_rejects_the_alignment_gets_no_writer() =>
        Assert.Null(DirectFileWriter.TryCreate(new RecordingFile(new SimFileSystem().Create("/log")) { Errno = InvalidArgument }, 0));

    [Fact]
    public void Disk_error_is_not_mistaken_for_missing_support()
    {
        var error = Assert.Throws<StorageException>(() => DirectFileWriter.TryCreate(new RecordingFile(new SimFileSystem().Create("/log")) { Errno = IoError }, 0));
        Assert.Contains("The disk reports an error", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Offset_after_the_end_of_the_file_is_refused()
    {
        var error = Assert.Throws<StorageException>(() => DirectFileWriter.TryCreate(new SimFileSystem().Create("/log"), 64));
        Assert.Contains("cannot append to /log: it has fewer than 64 bytes", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Write_that_leaves_a_gap_violates_an_invariant()
    {
        using var writer = DirectFileWriter.TryCreate(new SimFileSystem().Create("/log"), 0)!;
        Assert.Throws<InvariantViolationException>(() => writer.Write(1, "x"u8));
    }

    [Fact]
    public void Disposed_writer_does_not_use_its_freed_buffer()
    {
        var writer = DirectFileWriter.TryCreate(new SimFileSystem().Create("/log"), 0)!;
        writer.Dispose();
        Assert.Throws<ObjectDisposedException>(() => writer.Write(0, "x"u8));
        Assert.Throws<ObjectDisposedException>(writer.FlushData);
    }

    private static byte[] RandomBytes(int length)
    {
        var bytes = new byte[length];
        new Random(length).NextBytes(bytes);
        return bytes;
    }

    private sealed class RecordingFile(IStorageFile file) : DelegatingFile(file)
    {
        public int Errno { get; init; }

        public List<(long Offset, int Length)> Writes { get; } = [];

        public override void Write(long offset, ReadOnlySpan<byte> data)
        {
            if (Errno != 0)
            {
                throw DiskErrorTranslator.From("write to", Path, new IOException("failed", Errno));
            }

            Writes.Add((offset, data.Length));
            base.Write(offset, data);
        }
    }
}
