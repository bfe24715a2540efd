using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Simulation.Clients;

/// <summary>The watches of one client, managed as in ZooKeeper's client: a reply sets them, their event removes them.</summary>
internal sealed class ClientWatches
{
    /// <summary>Watches on a node's data or existence, by path.</summary>
    public SortedDictionary<string, WatchEntry> Data { get; } = new(StringComparer.Ordinal);

    /// <summary>Watches on a node's children, by path.</summary>
    public SortedDictionary<string, WatchEntry> Children { get; } = new(StringComparer.Ordinal);

    /// <summary>Whether there are no watches.</summary>
    public bool Empty => Data.Count == 0 && Children.Count == 0;

    /// <summary>Adds a watch. If the watch already exists, it keeps the zxid at which it was first set.</summary>
    public void Add(bool children, string path, Zxid since, bool onAbsent) =>
        (children ? Children : Data).TryAdd(path, new WatchEntry(since, onAbsent, Rearmed: false));

    /// <summary>Called after a reconnect: events may now combine several missed changes.</summary>
    public void Rearm()
    {
        foreach (var book in new[] { Data, Children })
        {
            foreach (var path in book.Keys.ToArray())
            {
                book[path] = book[path] with { Rearmed = true };
            }
        }
    }

    /// <summary>Removes all watches after the end of the session.</summary>
    public void Clear()
    {
        Data.Clear();
        Children.Clear();
    }
}
