namespace GrainKeeper.Common.Inspection;

/// <summary>The operations of all clients, and the busiest clients and paths in order.</summary>
internal sealed record TrafficReport(TrafficRow Total, TrafficRow[] Clients, TrafficRow[] Paths)
{
    /// <summary>Among more siblings than this, those with a smaller share than its inverse form one row.</summary>
    private const int ManySiblings = 20;

    private static readonly TrafficOrder[] Orders = Enum.GetValues<TrafficOrder>();

    /// <summary>Adds up the reports of several servers.</summary>
    public static TrafficReport Merge(IReadOnlyList<TrafficReport> reports, TrafficOrder order, int limit)
    {
        var total = TrafficRow.Sum(reports.Select(r => r.Total));
        var clients =
            from rows in reports.SelectMany(r => r.Clients).GroupBy(KeyOfClient)
            let main = rows.MaxBy(r => r.Rank(order))!
            select TrafficRow.Sum(rows) with
            {
                Path = main.Path, Client = main.Client, EndedSessions = rows.Sum(r => r.EndedSessions),
            };
        return new(total.Rounded(), Top(clients), Top(Fold(reports.SelectMany(r => r.Paths))));

        // The combined order includes each row that has most of one column.
        TrafficRow[] Top(IEnumerable<TrafficRow> rows) =>
        [
            .. rows.Select(r => r.Rounded()).Where(r => r.Rank(order) >= 1)
                .OrderByDescending(r => r.Rank(order)).ThenBy(r => r.Path, StringComparer.Ordinal)
                .Where((r, i) => i < limit
                    || (order == TrafficOrder.Load && Orders.Any(o => r.Rank(o) > total.Rank(o) / 2))),
        ];
    }

    /// <summary>Combines the ended sessions of a program, which may open a session for each request.</summary>
    internal static object KeyOfClient(TrafficRow row) => row is { EndedSessions: > 0, Client: { } client }
        ? (client.Claimed.Application, client.Claimed.Host, client.Address, string.Join('\n', client.Identities))
        : row.Client!.Session;

    /// <summary>Adds up rows by path. Load that is spread over many siblings gets the path <c>PARENT/*</c>.</summary>
    internal static List<TrafficRow> Fold(IEnumerable<TrafficRow> rows)
    {
        var folded = new List<TrafficRow>();
        Add(string.Empty, [.. rows.Where(r => r.Path is not null)]);
        return folded;

        void Add(string parent, List<TrafficRow> subtree)
        {
            var total = TrafficRow.Sum(subtree);
            var children = subtree.ToLookup(r => r.Path!.Length > parent.Length
                && r.Path.IndexOf('/', parent.Length + 1) is >= 0 and var end ? r.Path[..end] : r.Path);
            var (others, rest) = (parent + "/*", new List<TrafficRow>());
            foreach (var child in children)
            {
                var sum = TrafficRow.Sum(child);
                if (child.Key == parent)
                {
                    folded.Add(sum with { Path = parent });
                }
                else if (child.Key == others
                    || (children.Count > ManySiblings && Orders.All(o => sum.Rank(o) <= total.Rank(o) / ManySiblings)))
                {
                    rest.Add(sum);
                }
                else
                {
                    Add(child.Key, [.. child]);
                }
            }

            if (rest.Count > 0)
            {
                folded.Add(TrafficRow.Sum(rest) with { Path = others });
            }
        }
    }
}

/// <summary>The operations of a client or on a path during the last minute. Large numbers are estimates.</summary>
/// <param name="Reads">The number of reads.</param>
/// <param name="Writes">The number of writes.</param>
/// <param name="Bytes">The size of the requests, the replies to reads, and the events.</param>
/// <param name="Events">The number of watch events.</param>
/// <param name="Path">The path, or a client's busiest one. A final <c>*</c> stands for nodes at any depth.</param>
/// <param name="Client">The client; null in the row of a path.</param>
/// <param name="EndedSessions">The number of sampled sessions in this row, if they have ended; otherwise 0.</param>
internal sealed record TrafficRow(
    double Reads,
    double Writes,
    double Bytes,
    double Events,
    string? Path = null,
    SessionClient? Client = null,
    int EndedSessions = 0)
{
    internal static TrafficRow Sum(IEnumerable<TrafficRow> rows) => rows.Aggregate(
        new TrafficRow(0, 0, 0, 0),
        (a, b) => new(a.Reads + b.Reads, a.Writes + b.Writes, a.Bytes + b.Bytes, a.Events + b.Events));

    internal double Rank(TrafficOrder order) => order switch
    {
        TrafficOrder.Reads => Reads,
        TrafficOrder.Writes => Writes,
        TrafficOrder.Bytes => Bytes,
        TrafficOrder.Events => Events,
        _ => Reads + (5 * Writes) + (Bytes / 1_024) + Events,
    };

    internal TrafficRow Rounded() => this with
    {
        Reads = Math.Round(Reads), Writes = Math.Round(Writes), Bytes = Math.Round(Bytes), Events = Math.Round(Events),
    };
}

/// <summary>What makes a client or path the busiest.</summary>
internal enum TrafficOrder
{
    /// <summary>All columns: a read, an event and a KiB count once, a write five times.</summary>
    Load,

    /// <summary>Reads.</summary>
    Reads,

    /// <summary>Writes.</summary>
    Writes,

    /// <summary>Bytes.</summary>
    Bytes,

    /// <summary>Watch events.</summary>
    Events,
}
