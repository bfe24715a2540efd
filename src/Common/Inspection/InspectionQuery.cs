using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Inspection;

/// <summary>A question of <c>gk</c> or the dashboard about one tree.</summary>
/// <param name="Topic">What is asked.</param>
/// <param name="Path">The node, for locks and usage.</param>
/// <param name="Limit">The maximum number of rows.</param>
/// <param name="Order">The order of traffic.</param>
/// <param name="ByNodes">Whether usage is ordered by nodes instead of memory.</param>
/// <param name="Filter">Selects sessions with this text in their id, name, address or identities.</param>
/// <param name="Sessions">The sessions; null for all.</param>
/// <param name="Zxids">For authors: the transaction of each of the sessions.</param>
/// <param name="ExactPaths">Between servers only: whether the paths of sessions stay whole.</param>
internal sealed record InspectionQuery(
    InspectionTopic Topic,
    string Path = "/",
    int Limit = 20,
    TrafficOrder Order = TrafficOrder.Load,
    bool ByNodes = false,
    string? Filter = null,
    long[]? Sessions = null,
    long[]? Zxids = null,
    bool ExactPaths = false)
{
    public const int MaxLimit = 10_000;
    public const int MaxBytes = 1024 * 1024;

    /// <exception cref="JuteFormatException">The bytes are not a query.</exception>
    public static InspectionQuery Decode(byte[] bytes)
    {
        try
        {
            return (bytes.Length <= MaxBytes ? JsonSerializer.Deserialize(bytes, InspectionJson.Default.Query) : null)
                ?? throw new JuteFormatException($"a query must be a JSON object of at most {MaxBytes} bytes");
        }
        catch (JsonException e)
        {
            throw new JuteFormatException($"the query cannot be read: {e.Message}");
        }
    }

    public byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, InspectionJson.Default.Query);
}

internal enum InspectionTopic
{
    Locks,
    Traffic,
    Usage,
    Sessions,

    /// <summary>One session with its nodes, watches and locks.</summary>
    Session,

    /// <summary>The clients that made past changes.</summary>
    Authors,

    /// <summary>Between servers only: revokes a session if the server leads.</summary>
    Revoke,

    /// <summary>Between servers only: disconnects the client of a session that the leader has revoked.</summary>
    Disconnect,

    /// <summary>The checklist for production, for the settings of all servers.</summary>
    Settings,

    /// <summary>The same for the nodes of a tree.</summary>
    Protection,

    /// <summary>The chroots with records of transactions. The filter names one record.</summary>
    Chroots,

    /// <summary>The same in all trees.</summary>
    AllChroots,
}

/// <summary>The answer to a query, and the JSON output of the commands. Its topic decides what is set.</summary>
internal sealed record InspectionReport
{
    /// <summary>Why there is no answer; null on success.</summary>
    public InspectionFailure? Failure { get; init; }

    public LockReport[]? Locks { get; init; }

    public TrafficReport? Traffic { get; init; }

    public UsageReport? Usage { get; init; }

    public SessionDetails[]? Sessions { get; init; }

    /// <summary>A client for each change of the query; null where it is unknown.</summary>
    public SessionClient?[]? Authors { get; init; }

    public ProductionFinding[]? Findings { get; init; }

    /// <summary>With the findings about settings: the trees that any server has.</summary>
    public string[]? Trees { get; init; }

    /// <summary>Between servers only: with the findings about settings, the trust stores.</summary>
    public TrustSummary[]? Trust { get; init; }

    /// <summary>Empty with the findings about settings. Without it, <c>gk</c> 0.10.0 prints a warning.</summary>
    public int[]? Uncompared { get; init; }

    public RecordLocation[]? Chroots { get; init; }

    /// <summary>The number of locks or sessions before the limit was applied.</summary>
    public int? Total { get; init; }

    /// <summary>The servers that did not answer.</summary>
    public int[]? Silent { get; init; }

    /// <summary>Why the answer may be incomplete, for people.</summary>
    public string[]? Warnings { get; init; }

    public static InspectionReport Failed(ErrorCode code, string message) => new() { Failure = new(code, message) };

    public static InspectionReport Decode(byte[] bytes) =>
        JsonSerializer.Deserialize(bytes, InspectionJson.Default.Report)!;

    public byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, InspectionJson.Default.Report);

    public InspectionReport WarnIf(bool condition, string warning) =>
        condition ? this with { Warnings = [.. Warnings ?? [], warning] } : this;
}

/// <summary>An item of the checklist for production that is not met.</summary>
/// <param name="Item">Its name.</param>
/// <param name="Risk">What can happen.</param>
/// <param name="Remedy">What the operator should do.</param>
/// <param name="Where">The servers, or the tree and its nodes; null for a file.</param>
internal sealed record ProductionFinding(string Item, string Risk, string Remedy, string? Where = null)
{
    /// <summary>Returns the last line of a check.</summary>
    public static string Summarize(int count) => count == 0
        ? "The checklist for production has no findings."
        : $"Not ready for production: {count} {(count == 1 ? "finding" : "findings")}. See docs/use/production.md.";

    public override string ToString() => $"warning: {Item}{(Where is null ? null : $" ({Where})")}: {Risk}. {Remedy}.";
}

/// <summary>A tree and a chroot, which may be empty, with records of programs' transactions.</summary>
internal sealed record RecordLocation(string Tree, string Chroot);

/// <summary>A refusal, with its remedy.</summary>
internal sealed record InspectionFailure(ErrorCode Code, string Message);

[JsonSourceGenerationOptions(
    PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase,
    UseStringEnumConverter = true,
    GenerationMode = JsonSourceGenerationMode.Metadata,
    DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(InspectionQuery), TypeInfoPropertyName = "Query")]
[JsonSerializable(typeof(InspectionReport), TypeInfoPropertyName = "Report")]
internal sealed partial class InspectionJson : JsonSerializerContext;
