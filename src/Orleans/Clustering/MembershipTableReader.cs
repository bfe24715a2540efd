using System.Collections.Frozen;
using System.Globalization;
using System.Security.Cryptography;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Orleans.Nodes;

namespace GrainKeeper.Orleans.Clustering;

/// <summary>Reads the membership table of a cluster. Does not read unchanged rows again.</summary>
internal sealed class MembershipTableReader(ProviderNamespace nodes)
{
    // The limit is reached only if listed rows are replaced before they can be read, this many times in a row.
    private const int MaxAttempts = 100;

    private const int ReadBatchSize = 500;

    private FrozenDictionary<string, SiloRecord> _known = FrozenDictionary<string, SiloRecord>.Empty;

    /// <summary>The nodes of the cluster.</summary>
    public ProviderNamespace Nodes => nodes;

    /// <summary>The parent node of the rows.</summary>
    public string SilosPath { get; } = nodes.RootPath + "/silos";

    /// <summary>The parent node of the silos' "I am alive" times.</summary>
    public string IAmAlivePath { get; } = nodes.RootPath + "/alive";

    /// <summary>Reads the table; null if it does not exist.</summary>
    public async Task<MembershipView?> ReadAsync(CancellationToken cancellationToken = default)
    {
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            var known = _known;
            var alive = new Dictionary<string, DateTime>(StringComparer.Ordinal);
            var living = known.Values.Where(s => s.Status != SiloStatus.Dead).Select(s => s.Silo).Distinct().ToList();
            var first = await ReadManyAsync([new TreeRead.Children(SilosPath), .. living.Select(ReadIAmAlive)], cancellationToken);
            Take(alive, living, first.Skip(1));
            if (first[0].Error == ErrorCode.NoNode)
            {
                return null;
            }

            var names = first[0].Children ?? throw new GrainKeeperException(first[0].Error, $"the membership table {SilosPath} cannot be read: {first[0].Error}", SilosPath);
            var unknown = names.Where(n => !known.ContainsKey(n) && MembershipNodeName.Parse(n) is { Subject: not MembershipNodeName.Table }).ToList();
            if (unknown.Count > 0)
            {
                var silos = unknown.Select(n => MembershipNodeName.Parse(n)!.Value.Subject).ToList();
                var read = await ReadManyAsync([.. unknown.Select(n => new TreeRead.Data($"{SilosPath}/{n}")), .. silos.Select(ReadIAmAlive)], cancellationToken);
                Take(alive, silos, read.Skip(unknown.Count));
                var listed = names.ToHashSet(StringComparer.Ordinal);
                known = known.Where(k => listed.Contains(k.Key))
                    .Concat(unknown.Zip(read).Where(r => r.Second.Node is not null).Select(r => KeyValuePair.Create(r.First, SiloRecord.Decode(r.Second.Node!.Data.Span))))
                    .ToFrozenDictionary(StringComparer.Ordinal);
                _known = known;
            }

            if (names.All(n => known.ContainsKey(n) || MembershipNodeName.Parse(n) is not { Subject: not MembershipNodeName.Table }))
            {
                return View(names, known, alive);
            }
        }

        throw new GrainKeeperException(ErrorCode.Throttled, $"the membership table {SilosPath} could not be read in {MaxAttempts} attempts: it changes too often", SilosPath);
    }

    /// <summary>Returns the read of a silo's "I am alive" time.</summary>
    public TreeRead ReadIAmAlive(string silo) => new TreeRead.Data($"{IAmAlivePath}/{silo}");

    private MembershipView View(IReadOnlyList<string> names, FrozenDictionary<string, SiloRecord> known, Dictionary<string, DateTime> alive)
    {
        MembershipNodeName? table = null;
        var rows = new Dictionary<string, (MembershipNodeName, SiloRecord)>(StringComparer.Ordinal);
        var superseded = new List<MembershipNodeName>();

        // A restore adds the nodes of its backup to the existing ones. The highest version of each subject is valid.
        var newestFirst = names.Select(MembershipNodeName.Parse).OfType<MembershipNodeName>()
            .OrderByDescending(n => n.Version).ThenBy(n => n.ETag, StringComparer.Ordinal);
        foreach (var name in newestFirst)
        {
            var isValid = name.Subject == MembershipNodeName.Table
                ? (table ??= name) == name
                : rows.TryAdd(name.Subject, (name, known[name.ToString()]));
            if (!isValid)
            {
                superseded.Add(name);
            }
        }

        return table is { } version
            ? new MembershipView(version, rows, alive) { Superseded = superseded }
            : throw new FormatException($"{SilosPath} is not a membership table: delete it, or choose another Root");
    }

    private async Task<IReadOnlyList<TreeReadResult>> ReadManyAsync(List<TreeRead> reads, CancellationToken cancellationToken)
    {
        var results = new List<TreeReadResult>(reads.Count);
        foreach (var some in reads.Chunk(ReadBatchSize))
        {
            results.AddRange(await nodes.Client.ReadManyAsync(some, ReadConsistency.Linearizable, cancellationToken));
        }

        return results;
    }

    private static void Take(Dictionary<string, DateTime> alive, List<string> silos, IEnumerable<TreeReadResult> results)
    {
        foreach (var (silo, result) in silos.Zip(results))
        {
            if (result.Node is { } node && DateTime.TryParse(node.GetText(), CultureInfo.InvariantCulture, DateTimeStyles.RoundtripKind, out var time))
            {
                alive[silo] = time;
            }
        }
    }
}

/// <summary>
/// The name of a node of the membership table. It consists of the subject (a silo, or the table itself), the table's
/// version when the node was created, and a random part that makes the name unique forever. Such a node is never
/// changed, only replaced. A single listing of the children therefore yields the versions of the table and of every row.
/// </summary>
/// <param name="Subject">A silo, or <see cref="Table"/>.</param>
/// <param name="ETag">The version and the random part.</param>
internal readonly record struct MembershipNodeName(string Subject, string ETag)
{
    /// <summary>The subject of the node that represents the table itself.</summary>
    public const string Table = "version";

    /// <summary>The table's version when the node was created.</summary>
    public int Version => int.Parse(ETag.AsSpan(0, ETag.IndexOf('-', StringComparison.Ordinal)), NumberStyles.None, CultureInfo.InvariantCulture);

    /// <summary>Returns the table's version for Orleans.</summary>
    public TableVersion ToTableVersion() => new(Version, ETag);

    /// <summary>Creates a new unique name.</summary>
    public static MembershipNodeName New(string subject, int version) =>
        new(subject, string.Create(CultureInfo.InvariantCulture, $"{version}-{RandomNumberGenerator.GetHexString(8, lowercase: true)}"));

    /// <summary>Parses a name; null if it does not have this form.</summary>
    public static MembershipNodeName? Parse(string name)
    {
        var last = name.LastIndexOf('-');
        var first = last > 0 ? name.LastIndexOf('-', last - 1) : -1;
        return first > 0 && int.TryParse(name.AsSpan(first + 1, last - first - 1), NumberStyles.None, CultureInfo.InvariantCulture, out _)
            ? new MembershipNodeName(name[..first], name[(first + 1)..])
            : null;
    }

    /// <inheritdoc/>
    public override string ToString() => $"{Subject}-{ETag}";
}

/// <summary>The membership table at one moment.</summary>
/// <param name="Table">The name of the node that represents the table.</param>
/// <param name="Rows">The rows, by silo.</param>
/// <param name="IAmAliveTimes">The last "I am alive" times, by silo.</param>
internal sealed record MembershipView(MembershipNodeName Table, IReadOnlyDictionary<string, (MembershipNodeName Name, SiloRecord Silo)> Rows, IReadOnlyDictionary<string, DateTime> IAmAliveTimes)
{
    /// <summary>Older nodes of the table and its rows, which a restore has brought back.</summary>
    public IReadOnlyList<MembershipNodeName> Superseded { get; init; } = [];

    /// <summary>Returns the whole table for Orleans.</summary>
    public MembershipTableData ToData() => new([.. Rows.Values.Select(ToRow)], Table.ToTableVersion());

    /// <summary>Returns one silo's row and the table's version.</summary>
    public MembershipTableData ToData(string silo) =>
        Rows.TryGetValue(silo, out var row) ? new MembershipTableData(ToRow(row), Table.ToTableVersion()) : new MembershipTableData(Table.ToTableVersion());

    /// <summary>Returns the entry of a row.</summary>
    public MembershipEntry EntryOf(SiloRecord silo) => silo.ToEntry(IAmAliveTimes.TryGetValue(silo.Silo, out var alive) ? alive : null);

    private Tuple<MembershipEntry, string> ToRow((MembershipNodeName Name, SiloRecord Silo) row) => Tuple.Create(EntryOf(row.Silo), row.Name.ETag);
}

/// <summary>A row of the membership table in its stored form, which is readable text.</summary>
internal sealed record SiloRecord(
    string Silo,
    SiloStatus Status,
    string? SiloName,
    string? HostName,
    int ProxyPort,
    DateTime StartTime,
    DateTime IAmAliveTime,
    SuspectRecord[]? Suspects,
    string? RoleName,
    int UpdateZone,
    int FaultZone)
{
    /// <summary>Converts an entry to a row.</summary>
    public static SiloRecord Of(MembershipEntry entry) => new(
        entry.SiloAddress.ToParsableString(),
        entry.Status,
        entry.SiloName,
        entry.HostName,
        entry.ProxyPort,
        entry.StartTime,
        entry.IAmAliveTime,
        entry.SuspectTimes?.Select(s => new SuspectRecord(s.Item1.ToParsableString(), s.Item2)).ToArray(),
        entry.RoleName,
        entry.UpdateZone,
        entry.FaultZone);

    /// <summary>Decodes a row that <see cref="Encode"/> has written.</summary>
    /// <exception cref="JsonException">The data has another format.</exception>
    public static SiloRecord Decode(ReadOnlySpan<byte> data) => JsonSerializer.Deserialize(data, StoredJsonContext.Default.SiloRecord) ?? throw new JsonException("a row of the membership table is null");

    /// <summary>Encodes the row as it is stored.</summary>
    public byte[] Encode() => JsonSerializer.SerializeToUtf8Bytes(this, StoredJsonContext.Default.SiloRecord);

    /// <summary>Returns a new entry, which the caller may change.</summary>
    /// <param name="alive">The silo's separately stored "I am alive" time, if known.</param>
    public MembershipEntry ToEntry(DateTime? alive) => new()
    {
        SiloAddress = SiloAddress.FromParsableString(Silo),
        Status = Status,
        SiloName = SiloName!,
        HostName = HostName!,
        ProxyPort = ProxyPort,
        StartTime = StartTime,
        IAmAliveTime = alive > IAmAliveTime ? alive.Value : IAmAliveTime,
        SuspectTimes = Suspects?.Select(s => Tuple.Create(SiloAddress.FromParsableString(s.Silo), s.Time)).ToList(),
        RoleName = RoleName,
        UpdateZone = UpdateZone,
        FaultZone = FaultZone,
    };
}

/// <summary>A silo that suspects another one, and the time of the suspicion.</summary>
internal sealed record SuspectRecord(string Silo, DateTime Time);
