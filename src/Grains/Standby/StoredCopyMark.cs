using GrainKeeper.Core.Replica.Standby;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Standby;

/// <summary>Keeps this server's <see cref="FullCopyMark"/> as an empty file. Thread-safe.</summary>
internal sealed class StoredCopyMark
{
    private const string Name = "standby-copy";

    private readonly Lock _gate = new();
    private readonly string _directory;
    private readonly FullCopyMark _mark;
    private bool _exists;
    private bool _hasWarned;

    public StoredCopyMark(string directory)
    {
        (_directory, _exists) = (directory, File.Exists(Path.Combine(directory, Name)));
        _mark = new FullCopyMark(_exists, MonotonicClock.Milliseconds);
    }

    /// <summary>Whether the mark or its file exists.</summary>
    public bool IsPresent
    {
        get
        {
            lock (_gate)
            {
                return _mark.IsSet || _exists;
            }
        }
    }

    /// <inheritdoc cref="FullCopyMark.Describe"/>
    public string? Describe(int otherTrees)
    {
        lock (_gate)
        {
            return _mark.Describe(otherTrees);
        }
    }

    /// <summary>Changes the mark, and stores it. If the disk refuses that, the next call tries again.</summary>
    public void Change(Action<FullCopyMark> change, ILogger logger)
    {
        lock (_gate)
        {
            change(_mark);
            try
            {
                if (_mark.IsSet && !_exists)
                {
                    AtomicFile.Replace(DiskFileSystem.Instance, _directory, Name, string.Empty);
                }
                else if (!_mark.IsSet && _exists)
                {
                    DiskFileSystem.Instance.Delete(Path.Combine(_directory, Name));
                }

                (_exists, _hasWarned) = (_mark.IsSet, false);
            }
            catch (Exception e) when (e is StorageException or IOException or UnauthorizedAccessException)
            {
                if (!_hasWarned)
                {
                    logger.LogWarning("The file {Name} cannot be changed: {Reason}", Name, e.Message);
                }

                _hasWarned = true;
            }
        }
    }
}
