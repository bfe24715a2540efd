using GrainKeeper.Platform.Native;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests real errors of the operating system.</summary>
public sealed class DiskFileTests
{
    [Fact]
    public void Operation_on_a_busy_file_is_repeated_up_to_a_limit_and_other_errors_are_not()
    {
        var busy = new IOException("In use.", unchecked((int)0x80070020));
        var errors = new Queue<Exception>([busy, busy]);
        BusyFiles.Change(Operation);
        Assert.Empty(errors);

        errors = new([busy, new UnauthorizedAccessException()]);
        var error = Assert.Throws<IOException>(() => BusyFiles.Repeat(Operation, BusyFiles.IsOpen, TimeSpan.Zero));
        Assert.StartsWith("In use. This has lasted 0 s: close the program", error.Message, StringComparison.Ordinal);
        Assert.Throws<UnauthorizedAccessException>(() => BusyFiles.Open(Operation));

        void Operation()
        {
            if (errors.TryDequeue(out var next))
            {
                throw next;
            }
        }
    }

    [Fact]
    public void Failed_flush_of_data_or_metadata_throws_StorageException()
    {
        // A device that cannot be flushed returns EINVAL, which the framework's own flush treats as success, like EROFS.
        using var file = DiskFileSystem.Instance.OpenWrite("/dev/null");
        Assert.Contains("cannot flush /dev/null", Assert.Throws<StorageException>(file.Flush).Message, StringComparison.Ordinal);
        Assert.Contains("cannot flush /dev/null", Assert.Throws<StorageException>(file.FlushData).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Write_to_a_full_disk_throws_DiskFullException()
    {
        using var file = DiskFileSystem.Instance.OpenWrite("/dev/full");
        var error = Assert.Throws<DiskFullException>(() => file.Write(0, "x"u8));
        Assert.Contains("cannot write 1 bytes at offset 0 to /dev/full", error.Message, StringComparison.Ordinal);
        Assert.Contains("free space or enlarge it", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Error_names_the_missing_file_or_directory()
    {
        Assert.Contains("cannot open /nowhere/log", Assert.Throws<StorageException>(() => DiskFileSystem.Instance.OpenRead("/nowhere/log")).Message, StringComparison.Ordinal);
        Assert.Contains("cannot list /nowhere", Assert.Throws<StorageException>(() => DiskFileSystem.Instance.List("/nowhere")).Message, StringComparison.Ordinal);
        Assert.Contains("cannot open the directory /nowhere", Assert.Throws<StorageException>(() => DiskFileSystem.Instance.FlushDirectory("/nowhere")).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void File_system_without_a_size_has_unknown_space_and_needs_no_flush_of_directories()
    {
        // Like ramfs and many FUSE file systems, /proc reports a size of 0. It answers fsync with EINVAL.
        Assert.Null(DiskFileSystem.Instance.FreeSpace("/proc"));
        DiskFileSystem.Instance.FlushDirectory("/proc");
        Assert.Null(CurrentPlatform.Plausible(-4096, -4096));
        Assert.Equal((1L << 56, 1L << 56), CurrentPlatform.Plausible(long.MaxValue, long.MaxValue));
    }

    [Theory]
    [InlineData(959, 1_024, false)]
    [InlineData(991, 1_024, false)]
    [InlineData(992, 1_024, true)]
    [InlineData(524_223, 524_288, false)]
    [InlineData(524_224, 524_288, true)]
    [InlineData(247, 256, false)]
    [InlineData(248, 256, true)]
    public void File_descriptors_near_the_limit_are_detected(int descriptor, int limit, bool isLast)
    {
        Assert.Equal(isLast, FileDescriptorLimit.IsNearLimit(descriptor, limit));
        Assert.Null(FileDescriptorLimit.Shortage());
    }
}
