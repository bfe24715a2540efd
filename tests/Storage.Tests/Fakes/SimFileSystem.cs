using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage.Tests.Fakes;

/// <summary>
/// A file system in memory that tracks which data is durable. A crash keeps the durable data and any subset of the rest: sectors of unflushed
/// writes, and directory entries. A fault makes one call fail, or crashes the machine at that call.
/// </summary>
internal sealed class SimFileSystem : IFileSystem
{
    private readonly object _gate = new();
    private readonly Dictionary<string, SimInode> _durable;
    private readonly Dictionary<string, SimInode> _current;
    private readonly List<DirectoryChange> _changes = [];
    private readonly HashSet<string> _locked = [];
    private SimFault? _fault;
    private bool _crashed;

    public SimFileSystem()
        : this([])
    {
    }

    private SimFileSystem(Dictionary<string, SimInode> files)
    {
        _durable = new(files);
        _current = new(files);
    }

    private delegate void DirectoryChange(Dictionary<string, SimInode> names);

    /// <summary>The number of calls so far, including reads if the fault counts them.</summary>
    public int Calls { get; private set; }

    public List<string> Trace { get; } = [];

    public bool FaultTriggered { get; private set; }

    /// <summary>The free space that it reports; writes do not reduce it.</summary>
    public long? Free { get; set; }

    /// <summary>Makes the n-th call from now on (starting with 1) fail.</summary>
    public void InjectFault(SimFault fault)
    {
        lock (_gate)
        {
            Calls = 0;
            Trace.Clear();
            FaultTriggered = false;
            _fault = fault;
        }
    }

    /// <summary>Ends the process, but not the machine: written data stays in the cache, locks are released.</summary>
    public void KillProcess()
    {
        lock (_gate)
        {
            _fault = null;
            _crashed = false;
            _locked.Clear();
        }
    }

    /// <summary>Simulates a power failure, and returns a possible content of the disk after it.</summary>
    public SimFileSystem LosePower(Random random)
    {
        lock (_gate)
        {
            var names = new Dictionary<string, SimInode>(_durable);
            var mode = random.Next(4);
            var prefix = random.Next(_changes.Count + 1);
            for (var i = 0; i < _changes.Count; i++)
            {
                if (mode switch { 0 => false, 1 => true, 2 => i < prefix, _ => random.Next(2) == 0 })
                {
                    _changes[i](names);
                }
            }

            return new SimFileSystem(names.ToDictionary(p => p.Key, p => p.Value.AfterPowerLoss(random)));
        }
    }

    /// <summary>Asserts that a power failure changes no file, except temporary ones.</summary>
    public void AssertDurable()
    {
        Assert.All(Enumerable.Range(0, 32), seed => Assert.Equal(Of(this), Of(LosePower(new Random(seed)))));

        static IEnumerable<string> Of(SimFileSystem files) =>
            from file in files._current
            where !file.Key.EndsWith(FileNames.TemporarySuffix, StringComparison.Ordinal)
            orderby file.Key
            select $"{file.Key} {Crc32C.Of(file.Value.Content.Span)}";
    }

    public byte[] ReadAll(string path)
    {
        lock (_gate)
        {
            return _current[path].Content.ToArray();
        }
    }

    /// <summary>Changes a file durably, without the knowledge of storage.</summary>
    public void Overwrite(string path, byte[] content)
    {
        lock (_gate)
        {
            _current[path] = _durable[path] = new SimInode(content);
        }
    }

    public void FlipBit(string path, long offset, int bit = 0)
    {
        var content = ReadAll(path);
        content[offset] ^= (byte)(1 << bit);
        Overwrite(path, content);
    }

    public void MakeUnreadable(string path) => _current[path].IsUnreadable = true;

    public void Remove(string path)
    {
        lock (_gate)
        {
            _current.Remove(path);
            _durable.Remove(path);
        }
    }

    public void CreateDirectory(string path)
    {
    }

    public bool DirectoryExists(string path) => true;

    public bool FileExists(string path)
    {
        lock (_gate)
        {
            Call("exists", path, changes: false);
            return _current.ContainsKey(path);
        }
    }

    public IReadOnlyList<string> List(string directory)
    {
        lock (_gate)
        {
            Call("list", directory, changes: false);
            return [.. _current.Keys.Select(p => Path.GetFileName(p)!).Order(StringComparer.Ordinal)];
        }
    }

    public IStorageFile Create(string path)
    {
        lock (_gate)
        {
            Call("create", path);
            var inode = new SimInode([]);
            Change(names => names[path] = inode);
            return new SimFile(this, inode, path);
        }
    }

    public IStorageFile OpenRead(string path) => Open(path);

    public IStorageFile OpenWrite(string path) => Open(path);

    public IFileWriter OpenDirect(string path, long offset) => DirectFileWriter.TryCreate(Open(path), offset)!;

    public void Rename(string from, string to)
    {
        lock (_gate)
        {
            Call("rename", from);
            var inode = _current[from];
            Change(names =>
            {
                if (names.GetValueOrDefault(from) == inode)
                {
                    names.Remove(from);
                }

                names[to] = inode;
            });
        }
    }

    public void Delete(string path)
    {
        lock (_gate)
        {
            Call("delete", path);
            if (_current.TryGetValue(path, out var inode))
            {
                Change(names =>
                {
                    if (names.GetValueOrDefault(path) == inode)
                    {
                        names.Remove(path);
                    }
                });
            }
        }
    }

    public void FlushDirectory(string path)
    {
        lock (_gate)
        {
            Call("flush directory", path);
            _durable.Clear();
            foreach (var (name, inode) in _current)
            {
                _durable[name] = inode;
            }

            _changes.Clear();
        }
    }

    public long? FreeSpace(string directory) => Free;

    public IDisposable Lock(string directory)
    {
        lock (_gate)
        {
            return _locked.Add(directory) ? new SimLock(this, directory) : throw new DirectoryInUseException(directory, 4711);
        }
    }

    /// <summary>Runs a file operation under the lock, unless the fault applies to it.</summary>
    internal T OnFile<T>(string what, string path, bool changes, Func<T> run, Action<bool>? partly = null)
    {
        lock (_gate)
        {
            Call(what, path, changes, partly);
            return run();
        }
    }

    private SimFile Open(string path)
    {
        lock (_gate)
        {
            Call("open", path, changes: false);
            return _current.TryGetValue(path, out var inode)
                ? new SimFile(this, inode, path)
                : throw new StorageException($"cannot open {path}: no such file");
        }
    }

    private void Change(DirectoryChange change)
    {
        change(_current);
        _changes.Add(change);
    }

    private void Call(string what, string path, bool changes = true, Action<bool>? partly = null)
    {
        if (_crashed)
        {
            throw new SimulatedCrashException();
        }

        if (_fault is null || (!changes && !_fault.CountReads))
        {
            return;
        }

        Calls++;
        Trace.Add($"{Calls} {what} {Path.GetFileName(path)}");
        if (Calls != _fault.AtCall)
        {
            return;
        }

        FaultTriggered = true;
        if (_fault.Error is not { } error)
        {
            _crashed = true;
            partly?.Invoke(true);
            throw new SimulatedCrashException();
        }

        partly?.Invoke(false);
        var message = $"cannot {what} {path}: {error}";
        throw error == SimFault.NoSpace ? new DiskFullException(message) : new StorageException(message);
    }

    private sealed class SimLock(SimFileSystem owner, string directory) : IDisposable
    {
        public void Dispose()
        {
            lock (owner._gate)
            {
                owner._locked.Remove(directory);
            }
        }
    }
}
