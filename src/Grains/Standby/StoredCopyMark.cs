using GrainKeeper.Core.Standby;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Standby;

/// <summary>Keeps this server's <see cref="FullCopyMark"/> as an empty file. Thread-safe.</summary>
internal sealed class StoredCopyMark
{
    private readonly Lock _gate = new();
    private readonly IFileSystem _files;
    private readonly string _directory;
    private readonly FullCopyMark _mark;
    private volatile bool _exists;

    public StoredCopyMark(string directory, IFileSystem? files = null)
    {
        (_directory, _files) = (directory, files ?? DiskFileSystem.Instance);
        _exists = SmallFiles.CopyMark.Exists(_files, directory);
        _mark = new FullCopyMark(_exists, MonotonicClock.Milliseconds);
    }

    /// <summary>Whether the mark is stored.</summary>
    public bool IsSet => _exists;

    /// <summary>Changes the mark, and stores it.</summary>
    /// <param name="change">The change.</param>
    /// <param name="changed">Is called when the file has changed, before another thread can rely on it.</param>
    /// <exception cref="StorageException">The disk refuses that. Each later call tries again.</exception>
    public void Change(Action<FullCopyMark> change, Action changed)
    {
        using var held = _gate.EnterScope();
        change(_mark);
        if (_mark.IsSet != _exists)
        {
            SmallFiles.CopyMark.Write(_files, _directory, _mark.IsSet ? string.Empty : null);
            _exists = _mark.IsSet;
            changed();
        }
    }
}
