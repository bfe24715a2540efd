namespace GrainKeeper.Contracts.Transactions;

/// <summary>One event in a transaction's timeline: a message, a forced write, a vote, a decision.</summary>
/// <param name="At">The time by the server's clock, in milliseconds since the Unix epoch.</param>
/// <param name="Server">The server on which it happened.</param>
/// <param name="Party">The party of the event: <c>coordinator</c>, a participant's name, <c>acceptor 1</c>, <c>leader 1</c>.</param>
/// <param name="What">A description of the event.</param>
[Immutable, Alias("gk.TransactionLine")]
public sealed record TransactionLine(long At, int Server, string Party, string What)
{
    /// <summary>
    /// The transaction host that recorded the event: the name of a tree whose leader hosts the party, or empty for the server's acceptor. The events
    /// of one host are in order.
    /// </summary>
    public string Host { get; init; } = string.Empty;
}

/// <summary>
/// Merges the timelines of hosts on several servers. Events of one host keep their order. Events of different hosts are sorted by time, except that
/// the receipt of a message is never placed before its sending. This exception is needed because clocks can differ by more than the latency of a
/// message.
/// </summary>
internal static class TimelineMerger
{
    private const string SentMark = "→ ";
    private const string ReceivedMark = "← ";

    internal static IReadOnlyList<TransactionLine> Merge(IEnumerable<TransactionLine> lines)
    {
        var hosts = lines.GroupBy(l => (l.Server, l.Host)).OrderBy(g => g.Key.Server).ThenBy(g => g.Key.Host, StringComparer.Ordinal).Select(g => new Queue<TransactionLine>(g)).ToList();
        var toCome = hosts.SelectMany(h => h).Select(SentOf).Where(k => k is not null).GroupBy(k => k!, StringComparer.Ordinal).ToDictionary(g => g.Key, g => g.Count(), StringComparer.Ordinal);
        var inTransit = new Dictionary<string, int>(StringComparer.Ordinal);
        var merged = new List<TransactionLine>();
        while (true)
        {
            var heads = hosts.Where(h => h.Count > 0).ToList();
            if (heads.Count == 0)
            {
                return merged;
            }

            var free = heads.Where(h => ReceivedOf(h.Peek()) is not { } message || inTransit.GetValueOrDefault(message) > 0 || toCome.GetValueOrDefault(message) == 0).ToList();
            var line = (free.Count > 0 ? free : heads).MinBy(h => h.Peek().At)!.Dequeue();
            merged.Add(line);
            if (SentOf(line) is { } sent)
            {
                toCome[sent]--;
                inTransit[sent] = inTransit.GetValueOrDefault(sent) + 1;
            }
            else if (ReceivedOf(line) is { } received && inTransit.GetValueOrDefault(received) > 0 && toCome.GetValueOrDefault(received) > 0)
            {
                // A receipt consumes a sent copy only if the message is sent again later. The last copy stays in transit, because it may arrive twice.
                inTransit[received]--;
            }
        }
    }

    /// <summary>
    /// Returns the senders of received messages that have no send event. A server keeps its timeline only in memory, so these events were lost when
    /// the sender's server restarted.
    /// </summary>
    internal static IReadOnlyList<string> IncompleteOf(IReadOnlyList<TransactionLine> lines)
    {
        var sent = lines.Select(SentOf).OfType<string>().ToHashSet(StringComparer.Ordinal);
        return [.. lines.Where(l => ReceivedOf(l) is { } message && !sent.Contains(message)).Select(l => Message(l, ReceivedMark)!.Value.Other).Distinct(StringComparer.Ordinal).Order(StringComparer.Ordinal)];
    }

    private static string? SentOf(TransactionLine line) => Message(line, SentMark) is var (other, text) ? $"{line.Party}>{other}:{text}" : null;

    private static string? ReceivedOf(TransactionLine line) => Message(line, ReceivedMark) is var (other, text) ? $"{other}>{line.Party}:{text}" : null;

    private static (string Other, string Text)? Message(TransactionLine line, string mark)
    {
        var colon = line.What.IndexOf(": ", StringComparison.Ordinal);
        return line.What.StartsWith(mark, StringComparison.Ordinal) && colon > 0 ? (line.What[mark.Length..colon], line.What[(colon + 2)..]) : null;
    }
}
