using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Migration;

/// <summary>
/// The latest decision of this ensemble about a migration from ZooKeeper. Each server stores the record on disk. The servers exchange
/// their records and adopt the one with the highest number, so a server that was down also learns the decision.
/// </summary>
internal sealed record MigrationRecord
{
    /// <summary>The maximum size of a record from another server, in bytes.</summary>
    public const int MaxBytes = 256 * 1024;

    /// <summary>Grows with each decision.</summary>
    public long Number { get; init; }

    /// <summary><see cref="MigrationState.Following"/>, <see cref="MigrationState.Joined"/> or <see cref="MigrationState.Completed"/>; <see cref="MigrationState.None"/> after a cancellation.</summary>
    public MigrationState State { get; init; }

    /// <summary>
    /// Identifies the root tree that is copied from ZooKeeper, as <see cref="TreeLoadContext.Created"/> does for other trees. A
    /// server that still has the previous root tree exchanges no transactions with servers that have the copy.
    /// </summary>
    public long Copy { get; init; }

    /// <summary>Identifies the previous root tree: 0, or the copy of an earlier migration.</summary>
    public long Before { get; init; }

    /// <summary>The client addresses of ZooKeeper's servers.</summary>
    public string[] Source { get; init; } = [];

    /// <summary>Whether ZooKeeper's servers use TLS between each other.</summary>
    public bool UsesTls { get; init; }

    /// <summary>The user of ZooKeeper's servers for DIGEST-MD5, or empty.</summary>
    public string User { get; init; } = string.Empty;

    /// <summary>That user's password. A secret.</summary>
    public string Password { get; init; } = string.Empty;

    /// <summary>Maps the id of each server of this ensemble to its id in ZooKeeper's ensemble.</summary>
    public Dictionary<int, int> SourceIds { get; init; } = [];

    /// <summary>The election addresses of ZooKeeper's servers. A running server listens there in every state.</summary>
    public string[] ElectionAddresses { get; init; } = [];

    /// <summary>The addresses at which a leader of ZooKeeper accepts learners.</summary>
    public string[] QuorumAddresses { get; init; } = [];

    /// <summary>ZooKeeper's epoch when the migration began.</summary>
    public int SourceEpoch { get; init; }

    /// <summary>The epoch to which <see cref="SourceEpoch"/> is raised at the switch; later epochs rise by the same amount. It exceeds all earlier epochs of this ensemble and of ZooKeeper.</summary>
    public int EpochOffset { get; init; }

    /// <summary>Whether the servers have ever joined ZooKeeper's ensemble as followers. If so, ZooKeeper may rely on transactions that they have acknowledged, even after they have become observers again.</summary>
    public bool HasJoined { get; init; }

    /// <summary>Whether ZooKeeper has committed transactions without the new servers since they joined. If so, it no longer relies on their copies.</summary>
    public bool HasLeft { get; init; }

    /// <summary>Whether this server's replica takes part in elections again. This value is local to each server.</summary>
    public bool HasEnded { get; init; }

    /// <summary>The identity of the current root tree.</summary>
    [JsonIgnore]
    public Zxid Root => new(State == MigrationState.None ? Before : Copy);

    /// <summary>Whether the servers follow ZooKeeper.</summary>
    [JsonIgnore]
    public bool IsActive => State is MigrationState.Following or MigrationState.Joined;

    /// <summary>Whether a server may delete its copy and fetch a new one. If false, ZooKeeper may rely on transactions that only the new servers have.</summary>
    [JsonIgnore]
    public bool IsDisposable => State == MigrationState.Following && (!HasJoined || HasLeft);

    /// <summary>
    /// Returns whether this record supersedes another one. Two servers can decide concurrently, and all servers must choose the same record. A
    /// completed record supersedes all other states of the same copy, because the end of ZooKeeper's ensemble cannot be undone.
    /// </summary>
    public bool Replaces(MigrationRecord? other) =>
        other is null || (Copy == other.Copy && (State == MigrationState.Completed) != (other.State == MigrationState.Completed)
            ? State == MigrationState.Completed
            : (Number, State, Copy).CompareTo((other.Number, other.State, other.Copy)) > 0);

    /// <summary>Encodes the record.</summary>
    public byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, MigrationRecordContext.Default.MigrationRecord);

    /// <summary>Decodes a record.</summary>
    /// <exception cref="FormatException">The bytes are not a record.</exception>
    public static MigrationRecord Decode(ReadOnlySpan<byte> bytes)
    {
        try
        {
            return bytes.Length <= MaxBytes && JsonSerializer.Deserialize(bytes, MigrationRecordContext.Default.MigrationRecord) is { Source: not null, SourceIds: not null, ElectionAddresses: not null, QuorumAddresses: not null } record && Enum.IsDefined(record.State)
                ? record
                : throw new FormatException("it is not a record of a migration");
        }
        catch (JsonException e)
        {
            throw new FormatException(e.Message, e);
        }
    }

    /// <summary>Returns the state, without secrets.</summary>
    public override string ToString() => $"{State} ({Number})";
}

[JsonSerializable(typeof(MigrationRecord))]
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, WriteIndented = true)]
internal sealed partial class MigrationRecordContext : JsonSerializerContext;

/// <summary>Manages the file of the <see cref="MigrationRecord"/> and the directories of the root tree's copies. Reads the file on first use, when the process has exclusive access to the data.</summary>
internal sealed class MigrationStore(string dataDirectory)
{
    private const string FileName = "migration";
    private readonly Lock _gate = new();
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
        // Create the directory before the record refers to it. A missing directory then always means that the copy was renamed to the root tree's usual name.
        if (record.Root != Root && record.State != MigrationState.None)
        {
            Directory.CreateDirectory(TreeDirectories.OfCopy(dataDirectory, record.Root));
            DiskFileSystem.Instance.FlushDirectory(dataDirectory);
        }

        if (record.State == MigrationState.Completed && Record is { State: MigrationState.Completed, HasEnded: true } present && present.Copy == record.Copy)
        {
            // Another server has stored the same decision under a different number.
            record = record with { HasEnded = true };
        }

        if (!record.IsActive)
        {
            // The server no longer connects to ZooKeeper, so it does not need the credentials.
            record = record with { User = string.Empty, Password = string.Empty };
        }

        // The file contains a password, so restrict it to its owner before writing.
        var temporary = Path.Combine(dataDirectory, FileName + FileNames.TemporarySuffix);
        File.Create(temporary).Dispose();
        if (!OperatingSystem.IsWindows())
        {
            File.SetUnixFileMode(temporary, UnixFileMode.UserRead | UnixFileMode.UserWrite);
        }

        AtomicFile.Replace(DiskFileSystem.Instance, dataDirectory, FileName, Encoding.UTF8.GetString(record.Encode()));
        lock (_gate)
        {
            _record = record;
        }
    }

    /// <summary>Deletes the current copy of the root tree so that a new copy can start. Does nothing if ZooKeeper's ensemble may rely on the copy.</summary>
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

    private MigrationRecord? Read()
    {
        var file = Path.Combine(dataDirectory, FileName);
        try
        {
            return File.Exists(file) ? MigrationRecord.Decode(File.ReadAllBytes(file)) : null;
        }
        catch (FormatException e)
        {
            throw new StorageException($"{file}, the state of a migration from ZooKeeper, is damaged: {e.Message}. Copy the file of another server of the ensemble here", e);
        }
    }

    /// <summary>Completes a cancellation. After a migration, moves the previous root tree aside and renames the copy's directory to the root tree's usual name.</summary>
    private void TidyUp(MigrationRecord? record)
    {
        if (record is null)
        {
            return;
        }

        RemoveUnused(record);
        var copy = TreeDirectories.OfCopy(dataDirectory, record.Root);
        if (record.IsActive)
        {
            // Without the directory, the previous root tree would be used as the copy.
            Directory.CreateDirectory(copy);
        }

        if (!record.IsActive && (record.HasEnded || record.State == MigrationState.None) && Directory.Exists(copy))
        {
            var usual = Path.Combine(dataDirectory, TreeName.Root);
            TreeDirectories.SetAside(dataDirectory, usual);
            Directory.Move(copy, usual);
            DiskFileSystem.Instance.FlushDirectory(dataDirectory);
        }
    }

    private void RemoveUnused(MigrationRecord record)
    {
        foreach (var copy in TreeDirectories.FindCopies(dataDirectory))
        {
            // While the servers follow ZooKeeper, the previous root tree is kept in case the migration is cancelled.
            if (copy == TreeDirectories.OfCopy(dataDirectory, record.Root) || (record.IsActive && copy == TreeDirectories.OfCopy(dataDirectory, new Zxid(record.Before))))
            {
                continue;
            }

            if (copy == TreeDirectories.OfCopy(dataDirectory, new Zxid(record.Copy)))
            {
                Directory.Delete(copy, recursive: true);
            }
            else
            {
                TreeDirectories.SetAside(dataDirectory, copy);
            }
        }
    }
}
