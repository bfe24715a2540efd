using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Migration;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Platform.Native;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Migration;

/// <summary>
/// Manages the file of the <see cref="MigrationRecord"/> and the directories of the root tree's copies. Reads the file
/// on first use, when the process has exclusive access to the data.
/// </summary>
/// <remarks>
/// The record is JSON in trees/migration. During a migration the copy is in trees/root@ID, and the old tree stays in
/// trees/root. A cancellation deletes the copy. At the first start after the completion, the copy moves to trees/root,
/// and the old tree to trees/.deleted. Streams and elections carry the copy's ID, so a server with the old tree cannot
/// take part.
/// </remarks>
internal sealed class MigrationStore(string dataDirectory)
{
    private const string FileName = "migration";
    private readonly Lock _gate = new();
    private readonly Lock _writing = new();
    private readonly SmallFile _file = SmallFiles.Migration with { IsValid = IsRecord };
    private MigrationRecord? _record;
    private bool _isRead;

    /// <summary>The current decision; null if no migration was ever started. Thread-safe.</summary>
    /// <exception cref="StorageException">The file is damaged.</exception>
    public MigrationRecord? Record
    {
        get
        {
            lock (_gate)
            {
                if (!_isRead)
                {
                    _record = Read();
                    _isRead = true;
                    TidyUp(_record);
                }

                return _record;
            }
        }
    }

    /// <summary>The identity of the current root tree.</summary>
    public Zxid Root => Record?.Root ?? Zxid.Zero;

    /// <summary>Replaces the record, durably. One caller at a time.</summary>
    public void Save(MigrationRecord record)
    {
        // Create the directory before the record refers to it. A missing directory then always means that the copy was
        // renamed to the root tree's usual name.
        if (record.Root != Root && record.State != MigrationStage.None)
        {
            Directory.CreateDirectory(TreeDirectories.OfCopy(dataDirectory, record.Root));
            DiskFileSystem.Instance.FlushDirectory(dataDirectory);
        }

        record = record.StoredAfter(Record);
        using var held = _writing.EnterScope();
        Write(Encoding.UTF8.GetString(record.Encode()));
        lock (_gate)
        {
            _record = record;
        }
    }

    /// <summary>
    /// Deletes the current copy of the root tree so that a new copy can start. Does nothing if ZooKeeper's ensemble may
    /// rely on the copy.
    /// </summary>
    public void DiscardCopy()
    {
        if (Record is { IsDisposable: true } record)
        {
            // Keep the directory itself: without it, the previous root tree would be used as the copy.
            var copy = new DirectoryInfo(TreeDirectories.OfCopy(dataDirectory, record.Root));
            Array.ForEach(copy.GetDirectories(), d => d.Delete(recursive: true));
            Array.ForEach(copy.GetFiles(), f => f.Delete());
            DiskFileSystem.Instance.FlushDirectory(copy.FullName);
        }
    }

    /// <summary>Deletes the copy of a cancelled migration, and moves replaced trees aside.</summary>
    public void RemoveUnused()
    {
        if (Record is { } record)
        {
            RemoveUnused(record);
        }
    }

    /// <summary>Gives the root tree's directory its usual name after a migration. No tree may be open.</summary>
    public void TidyUp() => TidyUp(Record);

    /// <summary>Writes the file and its copy again if they differ from the record. Thread-safe.</summary>
    /// <returns>The path of the file, if it was damaged.</returns>
    public string? Repair()
    {
        using var held = _writing.EnterScope();
        if (Record is not { } record || (Encoding.UTF8.GetString(record.Encode()) is var text
            && _file.Holds(DiskFileSystem.Instance, dataDirectory, text)))
        {
            return null;
        }

        var found = CheckedCopy.ReadOriginal(DiskFileSystem.Instance, dataDirectory, FileName);
        Write(text);

        // The file of an earlier version only lacks its mark and its copy.
        return found is ['{', ..] && IsRecord(found) ? null : Path.Combine(dataDirectory, FileName);
    }

    private static bool IsRecord(string text)
    {
        try
        {
            _ = MigrationRecord.Decode(Encoding.UTF8.GetBytes(text));
            return true;
        }
        catch (FormatException)
        {
            return false;
        }
    }

    private void Write(string text)
    {
        // The files contain a password, so restrict them to their owner before writing.
        foreach (var name in (string[])[FileName, FileName + CheckedCopy.Suffix])
        {
            var temporary = Path.Combine(dataDirectory, name + FileNames.TemporarySuffix);
            File.Delete(temporary);
            PrivateFiles.Open(temporary, new() { Mode = FileMode.CreateNew, Access = FileAccess.Write }).Dispose();
        }

        _file.Write(DiskFileSystem.Instance, dataDirectory, text);
    }

    private MigrationRecord? Read()
    {
        var file = Path.Combine(dataDirectory, FileName);
        try
        {
            return _file.Read(DiskFileSystem.Instance, dataDirectory) is { } text
                ? MigrationRecord.Decode(Encoding.UTF8.GetBytes(text))
                : null;
        }
        catch (FormatException e)
        {
            throw new StorageException(
                $"{file}, the state of a migration from ZooKeeper, is damaged: {e.Message}. "
                    + "Copy the file of another server of the ensemble here",
                e);
        }
    }

    /// <summary>
    /// Completes a cancellation. After a migration, moves the previous root tree aside and renames the copy's directory
    /// to the root tree's usual name.
    /// </summary>
    private void TidyUp(MigrationRecord? record)
    {
        if (record is null)
        {
            return;
        }

        // A killed process may not have flushed the record's name. The earlier record needs what is removed here.
        DiskFileSystem.Instance.FlushDirectory(dataDirectory);
        RemoveUnused(record);
        var copy = TreeDirectories.OfCopy(dataDirectory, record.Root);
        if (record.IsActive)
        {
            // Without the directory, the previous root tree would be used as the copy.
            DiskFileSystem.CreateDurably(copy);
        }

        if (!record.IsActive && (record.HasEnded || record.State == MigrationStage.None) && Directory.Exists(copy))
        {
            var usual = Path.Combine(dataDirectory, TreeName.Root);
            BusyFiles.Change(() => TreeDirectories.SetAside(dataDirectory, usual));
            BusyFiles.MoveDirectory(copy, usual);
            DiskFileSystem.Instance.FlushDirectory(dataDirectory);
        }
    }

    private void RemoveUnused(MigrationRecord record)
    {
        foreach (var copy in TreeDirectories.FindCopies(dataDirectory))
        {
            // While the servers follow ZooKeeper, the previous root tree is kept in case the migration is cancelled.
            if (copy == TreeDirectories.OfCopy(dataDirectory, record.Root)
                || (record.IsActive && copy == TreeDirectories.OfCopy(dataDirectory, new Zxid(record.Before))))
            {
                continue;
            }

            if (copy == TreeDirectories.OfCopy(dataDirectory, new Zxid(record.Copy)))
            {
                BusyFiles.Change(() => Directory.Delete(copy, recursive: true));
            }
            else
            {
                BusyFiles.Change(() => TreeDirectories.SetAside(dataDirectory, copy));
            }
        }
    }
}
