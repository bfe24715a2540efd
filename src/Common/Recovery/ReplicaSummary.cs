using System.Buffers;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Common.Recovery;

/// <summary>The condition of one server's data of one tree. The values are sent between servers.</summary>
internal enum ReplicaCondition
{
    /// <summary>The replica is not loaded yet, or does not answer.</summary>
    Unknown = 0,

    /// <summary>The replica has everything that it has acknowledged.</summary>
    Complete = 1,

    /// <summary>The replica needs a copy, because it is new or has lost its disk.</summary>
    Empty = 2,

    /// <summary>The replica needs a copy, because its files are unreadable or too short.</summary>
    Damaged = 3,

    /// <summary>The replica needs a copy, because its state differs from that of a quorum.</summary>
    Diverged = 4,

    /// <summary>The replica needs a copy, and has set its files aside. An empty witness has this condition.</summary>
    HistoryLost = 5,

    /// <summary>The data belongs to another history. The replica keeps it, and waits for the operator.</summary>
    Foreign = 6,
}

/// <summary>Classifies conditions.</summary>
internal static class ReplicaConditions
{
    /// <summary>Whether the replica must copy the leader's data before its vote proves anything.</summary>
    public static bool NeedsCopy(this ReplicaCondition condition) => condition
        is ReplicaCondition.Empty or ReplicaCondition.Damaged or ReplicaCondition.Diverged
        or ReplicaCondition.HistoryLost;
}

/// <summary>What a server has of a tree, as it reports it to its peers and to <c>RecoveryPlan</c>.</summary>
/// <param name="Server">The server.</param>
/// <param name="Condition">The condition of its data.</param>
internal sealed record ReplicaSummary(ServerId Server, ReplicaCondition Condition)
{
    /// <summary>The identity of the history; none if the server has none.</summary>
    public HistoryId History { get; init; }

    /// <summary>The last epoch that it has promised.</summary>
    public Epoch AcceptedEpoch { get; init; }

    /// <summary>The last epoch that it has entered.</summary>
    public Epoch CurrentEpoch { get; init; }

    /// <summary>The last transaction that it can read.</summary>
    public Zxid LastZxid { get; init; }

    /// <summary>For damaged files: the last transaction that they are known to have had.</summary>
    public Zxid Extent { get; init; }

    /// <summary>The zxid of the tree's creation, which distinguishes trees of the same name.</summary>
    public Zxid Created { get; init; }

    /// <summary>Changes with each load and epoch. An order names it, so that a late order has no effect.</summary>
    public long Stamp { get; init; }

    /// <summary>Whether a core runs with the data.</summary>
    public bool IsLoaded { get; init; }

    /// <summary>Whether it leads or follows in an established epoch.</summary>
    public bool Serves { get; init; }

    /// <summary>Whether it cannot lead, because it lacks transactions that the witness has dropped.</summary>
    public bool IsBehindWitness { get; init; }

    /// <summary>For the root tree: whether the server has not yet started the trees that it lists.</summary>
    public bool StartsTrees { get; init; }

    /// <summary>Its server list; null if it has not answered.</summary>
    public QuorumConfiguration? Configuration { get; init; }

    /// <summary>A later list in its log that is not known to be committed. A leader needs quorums of both.</summary>
    public QuorumConfiguration? Proposed { get; init; }

    /// <summary>Where its last committed epochs have ended; at most 255.</summary>
    public IReadOnlyList<EpochEnd> EpochEnds { get; init; } = [];

    /// <summary>Whether its ensemble is active, and has a standby with a complete copy.</summary>
    public bool HasStandby { get; init; }

    /// <summary>Whether it has a leader's snapshot, but not all writes that were made while that was sent.</summary>
    public bool IsFuzzy { get; init; }

    /// <summary>The server's wall-clock time in ms; 0 if it has not answered.</summary>
    public long Clock { get; init; }

    /// <summary>The wall-clock time of its last transaction; 0 if that is unknown.</summary>
    public long LastWrite { get; init; }

    /// <summary>The last loss that it knows.</summary>
    internal LossRecord Loss { get; init; }

    /// <summary>The first epoch after the last <see cref="LossStage.RolledBack"/>.</summary>
    public Epoch SessionsFrom { get; init; }

    /// <summary>Whether it refuses clients, because <c>gk restore</c> has not finished.</summary>
    public bool IsRestoring { get; init; }

    /// <summary>Whether the server has <c>ZabOptions.ExplicitFounding</c>.</summary>
    public bool FoundsExplicitly { get; init; }

    /// <summary>Whether its ensemble belongs to a pair.</summary>
    public bool IsPaired { get; init; }

    /// <summary>Whether its ensemble is a standby.</summary>
    public bool IsStandby { get; init; }

    /// <summary>For the root tree: the other trees of which the server has files, even if they do not run.</summary>
    public IReadOnlyList<(string Name, Zxid Created)> StoredTrees { get; init; } = [];

    /// <summary>Decodes a summary. Later versions may append fields.</summary>
    /// <exception cref="FormatException">The bytes are malformed.</exception>
    public static ReplicaSummary Decode(ReadOnlyMemory<byte> bytes)
    {
        var reader = new FixedWidthReader(bytes, "summary of a replica");
        var server = new ServerId(reader.Short("server"));
        var summary = new ReplicaSummary(server, (ReplicaCondition)reader.Byte("condition"))
        {
            History = new HistoryId(reader.Long("history")),
            AcceptedEpoch = new Epoch(reader.Int("accepted epoch")),
            CurrentEpoch = new Epoch(reader.Int("current epoch")),
            LastZxid = new Zxid(reader.Long("last zxid")),
            Extent = new Zxid(reader.Long("extent")),
            Created = new Zxid(reader.Long("created")),
            Stamp = reader.Long("stamp"),
            IsLoaded = reader.Bool("is loaded"),
            Serves = reader.Bool("serves"),
            IsBehindWitness = reader.Bool("is behind the witness"),
            StartsTrees = reader.Bool("starts trees"),
            Configuration = DecodeList(reader.Bytes("server list")),
            EpochEnds = ReadEpochEnds(ref reader),
            HasStandby = reader.Bool("has a standby"),
            IsFuzzy = reader.Bool("is fuzzy"),
            Proposed = DecodeList(reader.Bytes("proposed server list")),
            Clock = reader.Long("clock"),
            LastWrite = reader.Long("last write"),
            Loss = LossRecord.Read(ref reader),
            SessionsFrom = new Epoch(reader.Int("first epoch of sessions")),
            IsRestoring = reader.Bool("is restoring"),
            FoundsExplicitly = reader.Bool("founds explicitly"),
            IsPaired = reader.Bool("is paired"),
            IsStandby = reader.Bool("is a standby"),
            StoredTrees = ReadTrees(ref reader),
        };
        _ = (reader.Int("unused epoch"), reader.Long("unused zxid"), reader.Bool("unused flag"));
        return summary with { Loss = summary.Loss with { Tag = new(reader.Long("tag")) } };
    }

    /// <summary>Encodes the summary.</summary>
    public byte[] Encode()
    {
        var output = new ArrayBufferWriter<byte>();
        var writer = new FixedWidthWriter(output);
        writer.Short(Server.Value);
        writer.Byte((int)Condition);
        writer.Long(History.Value);
        writer.Int(AcceptedEpoch.Value);
        writer.Int(CurrentEpoch.Value);
        writer.Long(LastZxid.Value);
        writer.Long(Extent.Value);
        writer.Long(Created.Value);
        writer.Long(Stamp);
        writer.Bool(IsLoaded);
        writer.Bool(Serves);
        writer.Bool(IsBehindWitness);
        writer.Bool(StartsTrees);
        writer.Bytes(EncodeList(Configuration));
        writer.Byte(EpochEnds.Count);
        foreach (var (last, next) in EpochEnds)
        {
            writer.Long(last.Value);
            writer.Int(next.Value);
        }

        writer.Bool(HasStandby);
        writer.Bool(IsFuzzy);
        writer.Bytes(EncodeList(Proposed));
        writer.Long(Clock);
        writer.Long(LastWrite);
        Loss.Write(ref writer);
        writer.Int(SessionsFrom.Value);
        writer.Bool(IsRestoring);
        writer.Bool(FoundsExplicitly);
        writer.Bool(IsPaired);
        writer.Bool(IsStandby);
        writer.Int(StoredTrees.Count);
        foreach (var (name, created) in StoredTrees)
        {
            writer.Bytes(Encoding.ASCII.GetBytes(name));
            writer.Long(created.Value);
        }

        // Version 0.10.0 skips these 13 bytes before it reads the tag.
        writer.Int(0);
        writer.Long(0);
        writer.Bool(false);
        writer.Long(Loss.Tag.Value);
        writer.Flush();
        return output.WrittenSpan.ToArray();
    }

    /// <summary>Whether the replica shows that the tree has had data, so that it must not be founded again.</summary>
    /// <param name="configuration">Names the witness, whose history also counts as lost when it is new.</param>
    /// <remarks>A witness that is still to be added is named only by its own list.</remarks>
    public bool ProvesHistory(QuorumConfiguration configuration) => LastZxid != Zxid.Zero
        || Condition is ReplicaCondition.Damaged or ReplicaCondition.Diverged
        || (Condition == ReplicaCondition.HistoryLost && !configuration.IsWitness(Server)
            && Configuration?.IsWitness(Server) != true);

    private static QuorumConfiguration? DecodeList(ReadOnlyMemory<byte> bytes) =>
        bytes.IsEmpty ? null : QuorumConfigurationCodec.Decode(bytes.Span, out _);

    private static ReadOnlySpan<byte> EncodeList(QuorumConfiguration? list)
    {
        var output = new ArrayBufferWriter<byte>();
        if (list is not null)
        {
            QuorumConfigurationCodec.Encode(output, list);
        }

        return output.WrittenSpan;
    }

    private static (string, Zxid)[] ReadTrees(ref FixedWidthReader reader)
    {
        List<(string, Zxid)> trees = [];
        for (var left = reader.Int("number of trees"); left > 0; left--)
        {
            trees.Add((Encoding.ASCII.GetString(reader.Bytes("tree").Span), new Zxid(reader.Long("its creation"))));
        }

        return [.. trees];
    }

    private static EpochEnd[] ReadEpochEnds(ref FixedWidthReader reader)
    {
        var ends = new EpochEnd[reader.Byte("number of epochs")];
        for (var i = 0; i < ends.Length; i++)
        {
            ends[i] = new EpochEnd(new Zxid(reader.Long("end of an epoch")), new Epoch(reader.Int("next epoch")));
        }

        return ends;
    }
}

/// <summary>The end of an epoch in a history. A snapshot does not show which earlier zxids it contains.</summary>
/// <param name="Last">The last transaction of the epoch.</param>
/// <param name="Next">The epoch of the next transaction.</param>
internal readonly record struct EpochEnd(Zxid Last, Epoch Next);
