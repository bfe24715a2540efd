using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Migration;

/// <summary>
/// The latest decision of this ensemble about a migration from ZooKeeper. Each server stores the record on disk. The
/// servers exchange their records and adopt the one with the highest number, so a server that was down also learns the
/// decision. Methods that decide return the next record, or null if this one does not allow the decision.
/// </summary>
/// <remarks>
/// Completed overrides all other decisions of the same migration. After Joined, a cancellation is refused unless
/// ZooKeeper commits without the new servers.
/// </remarks>
internal sealed record MigrationRecord
{
    /// <summary>The maximum size of a record from another server, in bytes.</summary>
    public const int MaxBytes = 256 * 1024;

    /// <summary>Grows with each decision.</summary>
    public long Number { get; init; }

    /// <summary>Following, Joined or Completed; <see cref="MigrationStage.None"/> after a cancellation.</summary>
    public MigrationStage State { get; init; }

    /// <summary>
    /// Identifies the root tree that is copied from ZooKeeper, as the zxid of their creation does for other trees. A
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

    /// <summary>
    /// The epoch to which <see cref="SourceEpoch"/> is raised at the switch; later epochs rise by the same amount. It
    /// exceeds all earlier epochs of this ensemble and of ZooKeeper.
    /// </summary>
    public int EpochOffset { get; init; }

    /// <summary>
    /// Whether the servers have ever joined ZooKeeper's ensemble as followers. If so, ZooKeeper may rely on
    /// transactions that they have acknowledged, even after they have become observers again.
    /// </summary>
    public bool HasJoined { get; init; }

    /// <summary>
    /// Whether ZooKeeper has committed transactions without the new servers since they joined. If so, it no longer
    /// relies on their copies.
    /// </summary>
    public bool HasLeft { get; init; }

    /// <summary>Whether this server's replica takes part in elections again. It is local to each server.</summary>
    public bool HasEnded { get; init; }

    /// <summary>The identity of the current root tree.</summary>
    [JsonIgnore]
    public Zxid Root => new(State == MigrationStage.None ? Before : Copy);

    /// <summary>Whether the servers follow ZooKeeper.</summary>
    [JsonIgnore]
    public bool IsActive => State is MigrationStage.Following or MigrationStage.Joined;

    /// <summary>Whether a <see cref="ZooKeeperLeaderProxy"/> leads this server's replica of the root tree.</summary>
    [JsonIgnore]
    public bool NeedsProxy => IsActive || (State == MigrationStage.Completed && !HasEnded);

    /// <summary>
    /// Whether a server may delete its copy and fetch a new one. If false, ZooKeeper may rely on transactions that only
    /// the new servers have.
    /// </summary>
    [JsonIgnore]
    public bool IsDisposable => State == MigrationStage.Following && (!HasJoined || HasLeft);

    /// <summary>Makes the servers followers in ZooKeeper's ensemble.</summary>
    public MigrationRecord? Join() => State == MigrationStage.Following
        ? Decide(MigrationStage.Joined) with { HasJoined = true, HasLeft = false }
        : null;

    /// <summary>Makes the servers observers again: see <see cref="LeaveProcedure"/>.</summary>
    public MigrationRecord? Observe() => State == MigrationStage.Joined ? Decide(MigrationStage.Following) : null;

    /// <summary>Repeats the decision to follow.</summary>
    /// <param name="hasLeft">Whether a <see cref="LeaveProcedure"/> has just succeeded.</param>
    /// <param name="credentials">New credentials for ZooKeeper's servers; null keeps the present ones.</param>
    public MigrationRecord? FollowAgain(bool hasLeft, (bool UsesTls, string User, string Password)? credentials)
    {
        var (usesTls, user, password) = credentials ?? (UsesTls, User, Password);
        var next = this with
        {
            State = MigrationStage.Following,
            HasLeft = HasLeft || (hasLeft && State == MigrationStage.Following),
            UsesTls = usesTls,
            User = user,
            Password = password,
        };
        return IsActive && next != this ? next.Decide(MigrationStage.Following) : null;
    }

    /// <summary>Returns to the old tree. Servers that have joined first need a <see cref="LeaveProcedure"/>.</summary>
    public MigrationRecord? Cancel() => State == MigrationStage.Following ? Decide(MigrationStage.None) : null;

    /// <summary>Records that ZooKeeper's ensemble has ended.</summary>
    public MigrationRecord? Complete() => IsActive ? Decide(MigrationStage.Completed) : null;

    /// <summary>Records that this server's replica has raised its epochs.</summary>
    public MigrationRecord? End() => State == MigrationStage.Completed ? this with { HasEnded = true } : null;

    /// <summary>
    /// Returns whether this record supersedes another one. Two servers can decide concurrently, and all servers must
    /// choose the same record. A completed record supersedes all other states of the same copy, because the end of
    /// ZooKeeper's ensemble cannot be undone.
    /// </summary>
    public bool Replaces(MigrationRecord? other) => other is null
        || (Copy == other.Copy && (State == MigrationStage.Completed) != (other.State == MigrationStage.Completed)
            ? State == MigrationStage.Completed
            : (Number, State, Copy).CompareTo((other.Number, other.State, other.Copy)) > 0);

    /// <summary>Returns the record that a server must store in place of its present one; null to keep that.</summary>
    /// <param name="present">The record on the server's disk, if any.</param>
    /// <param name="server">The server.</param>
    /// <param name="isOwn">Whether the server has made this decision itself.</param>
    public MigrationRecord? AdoptAt(MigrationRecord? present, ServerId server, bool isOwn)
    {
        // A replica may take part in elections only after it has raised its own epochs, whatever its peers have done.
        var hasEnded = isOwn && HasEnded;

        // A server that will be added later has no id in ZooKeeper's ensemble. It gets the data after the migration.
        if ((IsActive && !SourceIds.ContainsKey(server.Value))
            || !(Replaces(present) || (hasEnded && Number == present?.Number)))
        {
            return null;
        }

        return (this with { HasEnded = hasEnded }).StoredAfter(present);
    }

    /// <summary>Returns this record as a server stores it in place of its present one.</summary>
    public MigrationRecord StoredAfter(MigrationRecord? present) => IsActive ? this : this with
    {
        // Another server may have stored the same completion under a different number.
        HasEnded = HasEnded || (State == MigrationStage.Completed
            && present is { State: MigrationStage.Completed, HasEnded: true } && present.Copy == Copy),

        // The server no longer connects to ZooKeeper, so it does not need the credentials.
        User = string.Empty,
        Password = string.Empty,
    };

    /// <summary>Encodes the record.</summary>
    public byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, MigrationRecordContext.Default.MigrationRecord);

    /// <summary>Decodes a record.</summary>
    /// <exception cref="FormatException">The bytes are not a record.</exception>
    public static MigrationRecord Decode(ReadOnlySpan<byte> bytes)
    {
        try
        {
            var record = bytes.Length > MaxBytes ? null
                : JsonSerializer.Deserialize(bytes, MigrationRecordContext.Default.MigrationRecord);
            return record is { Source: { }, SourceIds: { }, ElectionAddresses: { }, QuorumAddresses: { } }
                && Enum.IsDefined(record.State)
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

    private MigrationRecord Decide(MigrationStage state) => this with { Number = Number + 1, State = state };
}

/// <summary>The progress of a migration. The numbers are stored in records, and sent to clients.</summary>
internal enum MigrationStage
{
    /// <summary>The ensemble does not follow ZooKeeper.</summary>
    None = 0,

    /// <summary>The server looks for ZooKeeper's leader.</summary>
    Connecting = 1,

    /// <summary>The server receives ZooKeeper's state.</summary>
    Copying = 2,

    /// <summary>The server is an observer of ZooKeeper.</summary>
    Following = 3,

    /// <summary>The server is a follower of ZooKeeper, and acknowledges its proposals.</summary>
    Joined = 4,

    /// <summary>ZooKeeper's ensemble has ended, and this one serves its clients.</summary>
    Completed = 5,
}

[JsonSerializable(typeof(MigrationRecord))]
[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, WriteIndented = true)]
internal sealed partial class MigrationRecordContext : JsonSerializerContext;
