using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;

namespace GrainKeeper.Storage.Tests;

public sealed class DiskErrorTests
{
    [Theory]
    [InlineData(5, true, false, "The disk reports an error")]
    [InlineData(13, false, false, "Give the server's user permission")]
    [InlineData(24, false, false, "Raise the limit of open files")]
    [InlineData(28, false, true, "The disk is full")]
    [InlineData(39, false, true, "The disk is full")]
    [InlineData(74, true, false, "The server stops")]
    [InlineData(112, false, true, "The disk is full")]
    [InlineData(117, true, false, "The server stops")]
    [InlineData(122, false, true, "The disk quota is used up")]
    [InlineData(unchecked((int)0x80070017), true, false, "The server stops")]
    [InlineData(unchecked((int)0x80070002), false, false, "The server stops")]
    public void Error_is_damage_or_a_full_disk_and_names_its_remedy(int code, bool isDamage, bool isFull, string remedy)
    {
        var cause = new IOException("cause.", code);

        var error = DiskErrorTranslator.From("read", "/a", cause);

        Assert.Equal(
            (isDamage, isFull),
            (DiskErrorTranslator.FindDamage("/a", 0, cause) is not null, error is DiskFullException));
        Assert.StartsWith($"cannot read /a: cause. {remedy}", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Missing_permission_is_no_damage()
    {
        var cause = new UnauthorizedAccessException("cause.");

        Assert.Null(DiskErrorTranslator.FindDamage("/a", 0, cause));
        Assert.Contains(
            "user permission", DiskErrorTranslator.From("read", "/a", cause).Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(22, true)]
    [InlineData(95, true)]
    [InlineData(5, false)]
    public void Flush_may_fail_only_because_the_file_system_lacks_it(int errno, bool isUnsupported) =>
        Assert.Equal(isUnsupported, DiskErrorTranslator.IsUnsupported(errno));

    [Theory]
    [InlineData(1, true)]
    [InlineData(13, true)]
    [InlineData(30, true)]
    [InlineData(5, false)]
    public void Parent_of_the_data_may_forbid_its_flush_but_must_not_fail(int errno, bool isForbidden) =>
        Assert.Equal(isForbidden, DiskErrorTranslator.IsForbidden(errno));

    [Fact]
    [Trait("Needs", "Linux")]
    public void Directory_can_be_created_unless_a_file_is_in_its_path_and_flushed_unless_it_is_missing()
    {
        using var directory = new TemporaryDirectory();
        var disk = DiskFileSystem.Instance;
        File.WriteAllText(directory.Below("file"), "");

        // The first has no parent, and the parent of the second cannot be flushed.
        Array.ForEach(["/", "/proc/self"], disk.CreateDirectory);

        Assert.Throws<StorageException>(() => disk.CreateDirectory(directory.Below("file", "data")));
        Assert.Throws<StorageException>(
            () => DiskFileSystem.FlushDirectory(directory.Below("missing"), mayBeUnreadable: true));
    }

    [Fact]
    public void Second_release_of_a_lock_does_not_affect_its_next_holder()
    {
        using var directory = new TemporaryDirectory();
        var held = DirectoryLock.Take(directory.Path);
        Assert.Throws<StorageException>(() => DirectoryLock.Take(directory.Below("missing/deeper")));

        held.Dispose();
        using var next = DirectoryLock.Take(directory.Path);
        held.Dispose();

        Assert.Throws<DirectoryInUseException>(() => DirectoryLock.Take(directory.Path));
    }

    [Fact]
    public void Lock_without_a_readable_process_id_names_no_holder()
    {
        Assert.Contains(
            "in use by another process.", new DirectoryInUseException("/a", null).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Missing_file_or_directory_is_no_damage_and_has_no_history()
    {
        using var directory = new TemporaryDirectory();
        var (disk, missing) = (DiskFileSystem.Instance, directory.Below("missing"));

        Assert.Throws<StorageException>(() => disk.OpenRead(missing));
        Assert.Throws<StorageException>(() => disk.OpenDirect(missing, 0));
        Assert.Equal(0, ReplicaSalvage.Inspect(disk, StorageHarness.Options with { Directory = missing }).Extent.Value);
        Assert.InRange(disk.VolumeSize(directory.Path)!.Value, disk.FreeSpace(directory.Path)!.Value, long.MaxValue);
    }

    [Theory]
    [InlineData(0x80070020, true)]
    [InlineData(0x800704C8, true)]
    [InlineData(0x80070002, false)]
    public void File_is_busy_if_it_is_open_or_mapped_on_Windows(uint code, bool isBusy) =>
        Assert.Equal(isBusy, BusyFiles.MayBeOpen(new IOException("cause", (int)code)));
}
