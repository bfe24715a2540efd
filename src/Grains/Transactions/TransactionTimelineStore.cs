using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Stores the timeline of each transaction: the events that <c>gk tx show</c> displays. Events are stored as text, because
/// the event objects would keep the operations in memory. The total number of lines is limited, and the oldest transactions
/// are deleted first; each transaction has its own limit, too. Timelines are kept longer than the state machines.
/// </summary>
/// <param name="server">This server.</param>
/// <param name="host">The name of the host in lines: its tree, or empty.</param>
/// <param name="limit">The maximum number of lines in total.</param>
internal sealed class TransactionTimelineStore(int server, string host, int limit)
{
    private const int MaxOfOne = 2_000;
    private const int MaxShared = 4_096;
    private readonly Dictionary<TransactionId, List<TransactionLine>> _all = [];
    private readonly Queue<TransactionId> _order = new();
    private readonly HashSet<string> _shared = new(StringComparer.Ordinal);
    private int _lines;

    /// <summary>Removes the reasons of a No vote from a line: they contain names of nodes, keys and values.</summary>
    public static string WithoutReasons(string what)
    {
        foreach (var marker in (ReadOnlySpan<string>)["No (", "abort ("])
        {
            if (what.IndexOf(marker, StringComparison.Ordinal) is >= 0 and var at && !what.AsSpan(at + marker.Length).StartsWith("by hand)"))
            {
                return what[..(at + marker.Length - 2)];
            }
        }

        return what;
    }

    /// <summary>Adds a line.</summary>
    public void Add(TransactionId id, TimelineEntry entry)
    {
        if (limit == 0)
        {
            return;
        }

        if (!_all.TryGetValue(id, out var lines))
        {
            _all[id] = lines = [];
            _order.Enqueue(id);
        }

        if (lines.Count >= MaxOfOne)
        {
            return;
        }

        lines.Add(new TransactionLine(entry.At, server, Share(entry.Role.ToString()), lines.Count < MaxOfOne - 1 ? Share(entry.What) : "further events are not recorded") { Host = host });
        _lines++;
        while (_lines > limit && _order.TryDequeue(out var oldest))
        {
            _lines -= _all[oldest].Count;
            _all.Remove(oldest);
        }
    }

    /// <summary>Returns the lines of a transaction, in order.</summary>
    public TransactionLine[] Of(TransactionId id) => _all.TryGetValue(id, out var lines) ? [.. lines] : [];

    /// <summary>Returns one object for equal texts. Most transactions have the same events, and their texts would take most of the memory.</summary>
    private string Share(string text)
    {
        if (_shared.TryGetValue(text, out var known))
        {
            return known;
        }

        if (_shared.Count >= MaxShared)
        {
            _shared.Clear();
        }

        _shared.Add(text);
        return text;
    }
}
