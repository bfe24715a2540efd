using GrainKeeper.Platform.Native;

namespace GrainKeeper.Testing.Members;

/// <summary>
/// A temporary folder for the data of a test's servers, which is deleted when this object is disposed of. If the
/// process was killed, a later process deletes the folder when it creates its first <see cref="TestFolder"/>. The
/// folder is in memory (<c>/dev/shm</c>) if enough space is available there, so that flushes do not wait for a disk.
/// </summary>
internal sealed class TestFolder : IDisposable
{
    private const string Prefix = "grainkeeper-test-";
    private const string OwnerFile = "owner";
    private const long MinFreeBytes = 512L * 1024 * 1024;
    private static readonly TimeSpan _young = TimeSpan.FromMinutes(1);
    private static readonly string _parent = FindParent();

    // The file remains locked until the process ends, for whatever reason.
    private readonly FileStream _owner;

    public TestFolder()
    {
        Path = System.IO.Path.Combine(_parent, Prefix + System.IO.Path.GetRandomFileName());
        PrivateFiles.CreateDirectory(Path);
        _owner = Own(Path, FileMode.CreateNew);
    }

    public string Path { get; }

    public void Dispose()
    {
        _owner.Dispose();
        try
        {
            Directory.Delete(Path, recursive: true);
        }
        catch (Exception e) when (e is DirectoryNotFoundException
            || (OperatingSystem.IsWindows() && e is IOException or UnauthorizedAccessException))
        {
            // If a virus scanner has a file open, a later process deletes the folder.
        }
    }

    private static FileStream Own(string folder, FileMode mode) => new(System.IO.Path.Combine(folder, OwnerFile), mode, FileAccess.ReadWrite, FileShare.None);

    private static string FindParent()
    {
        var parent = CurrentPlatform.IsLinux && CurrentPlatform.SpaceOf(LinuxFiles.SharedMemory)?.Free >= MinFreeBytes
            ? LinuxFiles.SharedMemory
            : System.IO.Path.GetTempPath();
        foreach (var left in Directory.EnumerateDirectories(parent, Prefix + "*"))
        {
            DeleteAbandoned(left);
        }

        CurrentPlatform.PrefixOfTestData = System.IO.Path.Combine(parent, Prefix);
        return parent;
    }

    private static void DeleteAbandoned(string folder)
    {
        try
        {
            // A folder that is being created has no lock yet.
            if (DateTime.UtcNow - Directory.GetLastWriteTimeUtc(folder) > _young)
            {
                Own(folder, OperatingSystem.IsWindows() ? FileMode.OpenOrCreate : FileMode.Open).Dispose();
                Directory.Delete(folder, recursive: true);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // Its process still runs, or it belongs to another user.
        }
    }
}
