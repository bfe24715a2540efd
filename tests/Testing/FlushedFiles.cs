using System.Runtime.InteropServices;
using System.Text;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Testing.Shared;

/// <summary>
/// Simulates a power failure for code that uses a real directory. It records the content of each file and the entries
/// of each directory when the process flushes them. All that exists at its creation counts as durable. Needs Linux.
/// </summary>
internal sealed class FlushedFiles : IDisposable
{
    private readonly Lock _gate = new();
    private readonly Dictionary<string, byte[]> _contents = [];
    private readonly Dictionary<string, Dictionary<string, string>> _entries = [];
    private readonly string _root;

    public FlushedFiles(string root)
    {
        _root = root;
        Array.ForEach([root, .. Directory.GetFileSystemEntries(root, "*", SearchOption.AllDirectories)], Record);
        Libc.Flushed += OnFlushed;
    }

    /// <summary>The names in the root directory, at its creation and at each flush.</summary>
    public List<string[]> Listings { get; } = [];

    public void Dispose() => Libc.Flushed -= OnFlushed;

    /// <summary>Describes what a power failure could change now. Lock files hold no data.</summary>
    public List<string> FindLosses()
    {
        lock (_gate)
        {
            return [.. FindLosses(_root).Where(loss => !loss.EndsWith("lock", StringComparison.Ordinal))];
        }
    }

    // The inode's number and time of birth stay the same when a file is renamed.
    private static string IdentityOf(string path)
    {
        const int WorkingDirectory = -100, InodeAndBirth = 0x900;
        var status = new byte[256];
        return Statx(WorkingDirectory, Encoding.UTF8.GetBytes(path + '\0'), 0, InodeAndBirth, status) == 0
            ? Convert.ToHexString([.. status[32..40], .. status[80..92]])
            : string.Empty;
    }

    private static Dictionary<string, string> List(string directory) =>
        Directory.GetFileSystemEntries(directory).ToDictionary(path => Path.GetFileName(path), IdentityOf);

    // The framework's own ways to open a file fail while its writer has locked it.
    private static byte[] Read(string path)
    {
        using var handle = new Microsoft.Win32.SafeHandles.SafeFileHandle(Libc.Open(path, 0, 0), ownsHandle: true);
        var content = new byte[RandomAccess.GetLength(handle)];
        return content[..RandomAccess.Read(handle, content, 0)];
    }

    [DllImport("libc", EntryPoint = "statx")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.System32)]
    private static extern int Statx(int directory, byte[] path, int flags, int mask, byte[] status);

    private IEnumerable<string> FindLosses(string path)
    {
        if (!Directory.Exists(path))
        {
            var flushed = _contents.GetValueOrDefault(IdentityOf(path), []);
            return flushed.SequenceEqual(Read(path)) ? [] : [$"the content of {path}"];
        }

        var (present, durable) = (List(path), _entries.GetValueOrDefault(IdentityOf(path), []));
        return present.Except(durable).Select(entry => $"the name {Path.Combine(path, entry.Key)}")
            .Concat(durable.Keys.Except(present.Keys).Select(name => $"the removal of {Path.Combine(path, name)}"))
            .Concat(present.Keys.SelectMany(name => FindLosses(Path.Combine(path, name))));
    }

    private void OnFlushed(nint descriptor)
    {
        if (new FileInfo($"/proc/self/fd/{descriptor}").LinkTarget is { } path
            && $"{path}/".StartsWith($"{_root}/", StringComparison.Ordinal) && Path.Exists(path))
        {
            Record(path);
        }
    }

    private void Record(string path)
    {
        lock (_gate)
        {
            if (!Directory.Exists(path))
            {
                _contents[IdentityOf(path)] = Read(path);
                return;
            }

            var entries = _entries[IdentityOf(path)] = List(path);
            if (path == _root)
            {
                Listings.Add([.. entries.Keys]);
            }
        }
    }
}
