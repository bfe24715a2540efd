using System.Text.Json;
using System.Text.Json.Serialization;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>The record of a transaction over a program's own database connections: the data of its node, in JSON. Later versions may add members.</summary>
/// <remarks>
/// Each database has a name (host, port and database), an id that all its hosts share, its xids, and "finished" when it
/// has no locks left. "unlisted" states that a scope may be prepared in further databases, or that an operator's
/// decision names no states of grains. The parent and its missing ancestors are created with the ACL of the nearest
/// existing ancestor, and new records get the parent's current ACL.
/// </remarks>
internal sealed partial record EnlistedTransactionRecord
{
    /// <summary>The parent node of all records, relative to the chroot of the program that writes them.</summary>
    public const string Parent = "/grainkeeper/transactions";

    /// <summary>The name of a record's ephemeral child, which belongs to the program's session.</summary>
    public const string Owner = "owner";

    /// <summary>The maximum number of databases and connections of a transaction.</summary>
    public const int MaxDatabases = 64;

    /// <summary>The maximum length of <see cref="Route"/>.</summary>
    public const int MaxRoute = 120;

    /// <summary>The value of <see cref="Decision"/> for a committed transaction.</summary>
    public const string Commit = "commit";

    /// <summary>The value of <see cref="Decision"/> if a promotion or restore may have lost the decision.</summary>
    public const string Lost = "unknown";

    /// <summary>The value of <see cref="Decision"/> if an operator or a last database has aborted it.</summary>
    public const string Abort = "abort";

    /// <summary>Begins the name of each of the <see cref="Barriers"/>. 32 hexadecimal digits follow.</summary>
    public const string BarrierPrefix = "_tx_";

    /// <summary>The program that runs the transaction.</summary>
    public string Program { get; init; } = string.Empty;

    /// <summary>The machine on which it runs.</summary>
    public string Host { get; init; } = string.Empty;

    /// <summary>Its process id.</summary>
    public int Process { get; init; }

    /// <summary>The W3C id of the trace in which it has begun, or null.</summary>
    public string? Trace { get; init; }

    /// <summary>The HTTP method and the route pattern of the endpoint in which it has begun, or null.</summary>
    public string? Route { get; init; }

    /// <summary>
    /// The servers' id of the transaction, which the program receives with the outcome; null if the transaction began with a <c>TransactionScope</c>.
    /// </summary>
    public string? Transaction { get; init; }

    /// <summary>
    /// In the branch of a called service: the name of the record whose commit also decides this one. Otherwise null.
    /// A branch has the <see cref="Transaction"/> of that record.
    /// </summary>
    public string? Caller { get; init; }

    /// <summary>Whether it is an <see cref="OpenBranch"/> until its caller commits.</summary>
    public bool Continues { get; init; }

    /// <summary>In a branch: whether it must see the earlier calls of its program that use its databases.</summary>
    public bool Follows { get; init; }

    /// <summary><see cref="Commit"/>, <see cref="Lost"/>, <see cref="Abort"/>, <see cref="Last"/>, or null.</summary>
    public string? Decision { get; init; }

    /// <summary>The databases that take part.</summary>
    public IReadOnlyList<EnlistedDatabase> Databases { get; init; } = [];

    /// <summary>The nodes that keep the next holders of locks waiting until it has finished, or null.</summary>
    public IReadOnlyList<string>? Barriers { get; init; }

    /// <summary>Whether a scope may be prepared in further databases, which need the decision.</summary>
    [JsonPropertyName("unlisted")]
    public bool HasUnlistedDatabases { get; init; }

    /// <summary>The databases in which the transaction is or may be prepared, and may therefore hold locks.</summary>
    [JsonIgnore]
    public IEnumerable<EnlistedDatabase> Unfinished => Databases.Where(d => !d.IsFinished);

    /// <summary>
    /// Whether workers have rolled it back everywhere. A later promotion leaves no doubt about that, because they
    /// delete a record in doubt instead of marking its last database.
    /// </summary>
    [JsonIgnore]
    public bool IsRolledBack => Decision is null && Databases.Count > 0 && !HasUnlistedDatabases && !Unfinished.Any();

    /// <summary>Whether a worker has created it. Then it names no program, and only the databases in doubt.</summary>
    [JsonIgnore]
    public bool IsOfWorker => this is { Program: "", Transaction: null };

    /// <summary>Returns the state of a record. The client, the servers and <c>gk</c> all ask this method.</summary>
    /// <param name="record">Its content; null if that cannot be read.</param>
    /// <param name="hasOwner">Whether its owner exists.</param>
    /// <param name="mayLackDecision">Whether a promotion or restore has followed its creation.</param>
    public static EnlistedTransactionState StateOf(
        EnlistedTransactionRecord? record, bool hasOwner, bool mayLackDecision) => record switch
        {
            null => EnlistedTransactionState.Unknown,
            _ when hasOwner => EnlistedTransactionState.Open,
            { Decision: null, IsRolledBack: false } when mayLackDecision => EnlistedTransactionState.InDoubt,
            { Decision: null or Abort } => EnlistedTransactionState.Aborted,
            { Decision: Commit } => EnlistedTransactionState.Committed,
            { Decision: Lost } => EnlistedTransactionState.InDoubt,
            { Decision: Last, DecidedBy.Name: not null } => EnlistedTransactionState.Deciding,
            _ => EnlistedTransactionState.Unknown,
        };

    /// <summary>Whether it has a decision, and states that a database has carried that out.</summary>
    public bool HasCarriedOut(string database) => Decision is not null
        && (Databases.Any(d => d.Id == database && d.IsFinished)
            || (this is { Decision: not Lost, IsOfWorker: true, Databases.Count: > 0 } && !Unfinished.Any()));

    /// <summary>Returns the record after some databases have finished.</summary>
    public EnlistedTransactionRecord WithFinished(IEnumerable<string> ids) =>
        this with { Databases = [.. Databases.Select(d => ids.Contains(d.Id) ? d with { IsFinished = true } : d)] };

    /// <summary>Returns the record after a worker has found it in doubt; null if it states that already.</summary>
    public EnlistedTransactionRecord? WithDoubtIn(EnlistedDatabase database) =>
        Decision is not null && Unfinished.Any(d => d.Id == database.Id)
            ? null
            : this with { Decision = Lost, Databases = [.. Databases.Where(d => d.Id != database.Id), database] };

    /// <summary>
    /// Returns whether a copy of a subtree must omit a node because the node belongs to the transaction records of any chroot. Transaction ids begin
    /// with a prefix that must be unique to the tree that stores the records. If a copy had the same prefix, recovery for the original tree would
    /// roll back transactions that only the copy knows, and vice versa.
    /// </summary>
    /// <param name="root">The root of the subtree. If it is itself a record or the parent of the records, the records are copied.</param>
    /// <param name="path">The node.</param>
    public static bool IsOmitted(string root, string path) =>
        (IsPartOfRecords(path) && !IsPartOfRecords(root)) || (IsBarrier(path) && path != root);

    /// <summary>
    /// Returns whether a node is the parent of the records in some chroot. If it is protected, a copy keeps its ACL,
    /// but not its data. The first transaction there assigns a new prefix.
    /// </summary>
    public static bool IsParent(string path) =>
        path.EndsWith(Parent, StringComparison.Ordinal) && !IsPartOfRecords(path[..^Parent.Length]);

    /// <summary>Returns whether a path or name is that of one of the <see cref="Barriers"/> of a transaction.</summary>
    public static bool IsBarrier(ReadOnlySpan<char> path)
    {
        var name = path[(path.LastIndexOf('/') + 1)..];
        return name.StartsWith(BarrierPrefix, StringComparison.Ordinal) && name.Length > 47 && name[36] == '-'
            && Guid.TryParseExact(name[4..36], "N", out _) && !name[^10..].ContainsAnyExceptInRange('0', '9');
    }

    /// <summary>Returns the node's data.</summary>
    public byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, EnlistedTransactionJson.Default.EnlistedTransactionRecord);

    /// <summary>Parses a node's data; null if it has another form.</summary>
    public static EnlistedTransactionRecord? Decode(ReadOnlySpan<byte> data) =>
        Parse(data) is { Program: not null, Host: not null, Databases: not null } record
        && record.DecidedBy is not { Address: null }
        && record.Databases.All(d => d is { Name: not null, Id: not null, Xids: not null } && !d.Xids.Contains(null))
            ? record
            : null;

    /// <summary>Parses only the decision, and whether each database has finished; null without databases.</summary>
    public static EnlistedTransactionRecord? DecodeProgress(ReadOnlySpan<byte> data) =>
        Parse(data) is { Databases: { } all } record
            ? new()
            {
                Decision = record.Decision,
                Databases = [.. all.Select(d => new EnlistedDatabase("", "") { IsFinished = d?.IsFinished == true })],
            }
            : null;

    private static EnlistedTransactionRecord? Parse(ReadOnlySpan<byte> data)
    {
        try
        {
            return JsonSerializer.Deserialize(data, EnlistedTransactionJson.Default.EnlistedTransactionRecord);
        }
        catch (JsonException)
        {
            return null;
        }
    }

    private static bool IsPartOfRecords(string path) =>
        path.IndexOf(Parent, StringComparison.Ordinal) is >= 0 and var start && (path.Length == start + Parent.Length || path[start + Parent.Length] == '/');
}

/// <summary>The state of an enlisted transaction.</summary>
internal enum EnlistedTransactionState
{
    /// <summary>The session of its program exists: the program may still commit it.</summary>
    Open,

    /// <summary>It is committed. Databases that have not finished commit when they are available.</summary>
    Committed,

    /// <summary>It can no longer be committed. Unfinished databases roll back when they are available.</summary>
    Aborted,

    /// <summary>
    /// This session may not read the record, or this version does not know the record's
    /// format. This process must neither commit nor roll back the transaction.
    /// </summary>
    Unknown,

    /// <summary>A promotion or restore may have lost its decision. Only an operator may finish it.</summary>
    InDoubt,

    /// <summary>The local commit of its caller's last database decides it. All participants wait for that.</summary>
    Deciding,
}

/// <summary>What the participants and the workers conclude from a state.</summary>
internal static class EnlistedTransactionStates
{
    extension(EnlistedTransactionState state)
    {
        /// <summary>Whether either outcome may follow without an operator, so that each reader must wait.</summary>
        public bool IsPending => state
            is EnlistedTransactionState.Open or EnlistedTransactionState.Deciding or EnlistedTransactionState.Unknown;
    }
}

/// <summary>A database in the record of an enlisted transaction.</summary>
/// <param name="Name">Where the program has reached it: host, port and database, without secrets.</param>
/// <param name="Id">Identifies the database itself, regardless of its host names and of which host is the primary.</param>
internal sealed partial record EnlistedDatabase(string Name, string Id)
{
    /// <summary>Begins the <see cref="Id"/> of the grains of an Orleans service.</summary>
    public const string GrainsPrefix = "orleans:";

    /// <summary>Whether it stands for the grains of an Orleans service.</summary>
    [JsonIgnore]
    public bool IsOfGrains => Id.StartsWith(GrainsPrefix, StringComparison.Ordinal);

    /// <summary>The ids that the database assigned to its prepared transactions. They are used later to query whether these committed or aborted.</summary>
    public IReadOnlyList<string> Xids { get; init; } = [];

    /// <summary>Whether no part of the transaction remains prepared in this database.</summary>
    [JsonPropertyName("finished")]
    public bool IsFinished { get; init; }
}

[JsonSourceGenerationOptions(PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase, DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingDefault)]
[JsonSerializable(typeof(EnlistedTransactionRecord))]
[JsonSerializable(typeof(DecidingDatabase))]
internal sealed partial class EnlistedTransactionJson : JsonSerializerContext;
