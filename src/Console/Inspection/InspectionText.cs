using System.Globalization;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Jute;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Live;

namespace GrainKeeper.Console.Inspection;

/// <summary>Formats a report as lines of plain text. The servers have made all its texts printable.</summary>
/// <param name="report">The report.</param>
/// <param name="width">Characters per line.</param>
internal sealed class InspectionText(InspectionReport report, int width)
{
    /// <summary>The entries of each lock that a list of several locks shows.</summary>
    private const int FirstEntries = 6;

    internal static string Count(long number, string noun) => $"{Number(number)} {noun}{(number == 1 ? null : "s")}";

    internal static string Size(double bytes)
    {
        string[] units = ["B", "KiB", "MiB", "GiB", "TiB"];
        var unit = Math.Min((int)Math.Log2(Math.Max(bytes, 1)) / 10, units.Length - 1);
        var value = bytes / (1L << (10 * unit));
        return $"{value.ToString(unit > 0 && value < 10 ? "0.0" : "0", CultureInfo.InvariantCulture)} {units[unit]}";
    }

    internal static string Duration(long milliseconds) => (milliseconds / 1_000) switch
    {
        < 1 => $"{milliseconds} ms",
        < 120 and var seconds => $"{seconds} s",
        < 7_200 and var seconds => $"{seconds / 60} min",
        < 172_800 and var seconds => $"{seconds / 3_600} h",
        var seconds => $"{seconds / 86_400} d",
    };

    internal IEnumerable<string> Locks(string scope = "")
    {
        if (report.Locks is not [_, ..] locks)
        {
            return [$"no lock is held{scope}"];
        }

        var shown = Array.ConvertAll(locks, l => l.Entries
            .Select((entry, i) => (Entry: entry, State: StateOf(entry, i + 1 - l.Entries.Count(e => e.Holds))))
            .Where((row, i) => i < FirstEntries || row.Entry.InCycle || row.Entry.MayHold || locks.Length == 1)
            .ToList());
        var rows = new Queue<string>(new ResponsiveTable<(LockEntry Entry, string State)>()
            .Add("state", 0, false, r => r.State)
            .Add("age", 0, true, r => Duration(r.Entry.AgeMs))
            .AddClient(r => r.Entry.Client)
            .Add("session", 0, false, r => r.Entry.Session == 0 ? "see 'gk tx list'" : Id(r.Entry.Session))
            .Add("data", 4, false, r => ClientName.Printable(r.Entry.Data, 32) ?? string.Empty)
            .Lines([.. shown.SelectMany(s => s)], width - 2).Select(line => "  " + line));
        List<string> lines = [.. Cycles(locks), rows.Dequeue()];
        foreach (var (found, entries) in locks.Zip(shown))
        {
            lines.Add(found.Path + (found.Waiters > 0 ? $"  ({Count(found.Waiters, "waiter")})" : null));
            lines.AddRange(found.Warning is { } warning ? [$"  warning: {warning}"] : []);
            lines.AddRange(entries.Select(_ => rows.Dequeue()));
            var rest = found.Holders + found.Waiters - entries.Count;
            lines.AddRange(rest > 0 ? [$"  and {Number(rest)} more"] : []);
        }

        return [.. lines, .. More(report.Total - locks.Length, "lock", "name a path, or raise --most")];
    }

    internal IEnumerable<string> Usage()
    {
        var usage = report.Usage!;
        return new ResponsiveTable<SubtreeUsage>()
            .Add("memory", 0, true, s => Size(s.Memory))
            .Add("share", 2, true, s => $"{Number(100.0 * s.Memory / usage.Total.Memory)} %")
            .Add("data", 0, true, s => Size(s.Bytes))
            .Add("nodes", 0, true, s => Number(s.Nodes))
            .Add("path", 0, false, s => s == usage.Total ? $"{s.Path} (total)" : s.Path)
            .Add("mostly in", 0, false, s => s.Mostly?.Path ?? string.Empty)
            .Lines([.. usage.Subtrees, usage.Total], width)
            .Concat(More(usage.Children - usage.Hidden - usage.Subtrees.Length, "subtree", "raise --most"));
    }

    internal IEnumerable<string> Traffic(string tree)
    {
        var traffic = report.Traffic!;
        var total = traffic.Total;
        var headline = $"tree {tree}, last minute: {Count((long)total.Reads, "read")}, "
            + $"{Count((long)total.Writes, "write")}, {Size(total.Bytes)}, {Count((long)total.Events, "watch event")}";
        var clients = Numbers().AddClient(r => r.Client)
            .Add("session", 0, false, r => r.EndedSessions > 0 ? $"{r.EndedSessions} ended" : Id(r.Client!.Session))
            .Add("busiest path", 4, false, r => ClientName.Printable(r.Path, 48) ?? string.Empty)
            .Lines(traffic.Clients, width);
        var paths = Numbers().Add("path", 0, false, r => r.Path!).Lines(traffic.Paths, width);
        return traffic.Clients is [] ? [headline] : [headline, string.Empty, .. clients, string.Empty, .. paths];

        static ResponsiveTable<TrafficRow> Numbers() => new ResponsiveTable<TrafficRow>()
            .Add("reads", 0, true, r => Number(r.Reads))
            .Add("writes", 0, true, r => Number(r.Writes))
            .Add("bytes", 0, true, r => Size(r.Bytes))
            .Add("events", 0, true, r => Number(r.Events));
    }

    internal IEnumerable<string> Sessions(bool isFiltered) => report.Sessions is not [_, ..] sessions
        ? [isFiltered ? "no session matches the filter" : "no session was found"]
        : new ResponsiveTable<SessionDetails>()
            .Add("session", 0, false, s => Id(s.Id))
            .AddClient(s => s.Client)
            .Add("server", 3, true, s => s.IsEnding ? "ending" : ServerRow.Text(s.Server))
            .Add("nodes", 0, true, s => Number(s.Ephemerals))
            .Add("watches", 0, true, s => s.Watches is { } watches ? Number(watches) : "-")
            .Add("version", 7, false, s => s.Client?.Claimed.Version ?? string.Empty)
            .Lines(sessions, width)
            .Concat(More(report.Total - sessions.Length, "session", "use --filter, or raise --most"));

    internal IEnumerable<string> Session()
    {
        var session = report.Sessions![0];
        var name = session.Client?.Claimed ?? ClientName.None;
        var state = session.IsEnding ? "ended by the administrator; its timeout is running"
            : session.Server is null ? "not connected to a server that answered"
            : $"connected to server {session.Server}, {Count(session.Waiting ?? 0, "pending request")}";
        (string Label, string? Value)[] fields =
        [
            ("session", Id(session.Id)), ("state", state), ("timeout", Duration(session.Timeout)),
            ("address", session.Client?.Address), ("identity", ClientColumns.Identities(session.Client)),
            ("claimed application", name.Application), ("claimed host", name.Host),
            ("claimed process", $"{name.ProcessId}"), ("claimed version", name.Version),
        ];
        return
        [
            .. fields.Where(f => f.Value?.Length > 0).Select(f => $"{f.Label,-21}{f.Value}"),
            .. report.Locks is [] ? [] : Locks().Prepend(string.Empty),
            .. Paths(session.Ephemerals, "ephemeral node", session.Nodes!),
            .. session.Watches is { } watches ? Paths(watches, "watched path", session.Watched!) : [],
        ];

        static IEnumerable<string> Paths(int count, string noun, string[] paths) =>
        [
            string.Empty, Count(count, noun), .. paths.Select(path => "  " + path),
            .. More(count - paths.Length, "path", "beyond --most, or hidden by ACLs"),
        ];
    }

    private static IEnumerable<string> Cycles(LockReport[] locks)
    {
        foreach (var cycle in locks.Where(l => l.Cycle is not null).GroupBy(l => l.Cycle))
        {
            yield return "CYCLE: these sessions wait for each other. This may be a deadlock, or independent tasks "
                + "or elections";
            foreach (var found in cycle)
            {
                yield return $"  {Name(found, holds: false)} waits for {found.Path}, "
                    + $"held by {Name(found, holds: true)}";
            }

            yield return string.Empty;
        }

        static string Name(LockReport found, bool holds) =>
            found.Entries.First(e => e.InCycle && e.Holds == holds) is var entry
            && entry.Client?.Claimed.Application is { } application ? application : Id(entry.Session);
    }

    private static string StateOf(LockEntry entry, int place) =>
        (entry.Holds ? "holds" : entry.MayHold ? "may hold" : $"waits {place}")
        + (entry.Mode == LockEntryMode.Exclusive ? null : $" ({entry.Mode.ToString().ToLowerInvariant()})")
        + (entry.InCycle ? " CYCLE" : null);

    private static string[] More(int? count, string noun, string remedy) =>
        count > 0 ? [$"{Count(count.Value, "more " + noun)}: {remedy}"] : [];

    private static string Id(long session) => OutputFormat.Zxid(session);

    private static string Number(double value) => value.ToString("N0", CultureInfo.InvariantCulture);
}

/// <summary>Shows a client. What it claims never shares a column with what its server has verified.</summary>
internal static class ClientColumns
{
    internal static ResponsiveTable<T> AddClient<T>(this ResponsiveTable<T> table, Func<T, SessionClient?> client) =>
        table.Add("client (claimed)", 0, false, r => Claim(client(r)))
            .Add("pid", 6, true, r => $"{client(r)?.Claimed.ProcessId}")
            .Add("address", 5, false, r => client(r)?.Address ?? string.Empty)
            .KeepIf(r => client(r) is { Claimed.Host: null })
            .Add("identity", 1, false, r => Identities(client(r)));

    internal static string Claim(SessionClient? client) => client?.Claimed is { Application: { } application } name
        ? ClientName.Printable(application, 40) + (name.Host is null ? null : "@" + name.Host)
        : string.Empty;

    internal static string Identities(SessionClient? client) => string.Join(", ", client?.Identities ?? []);

    internal static string Describe(SessionClient? client) =>
        Claim(client) is [_, ..] claim ? $"'{claim}'" : client?.Address ?? "an unknown client";
}
