using GrainKeeper.Common.Inspection;

namespace GrainKeeper.Core.Inspection;

/// <summary>
/// Finds sessions that wait for each other. In the graph a session points to the locks that it waits for, and a lock to
/// its holders. A session that waits for its own lock is ignored, because the tasks of a program share a session.
/// </summary>
internal static class LockCycles
{
    /// <summary>Returns the same locks in the same order, with their cycles marked.</summary>
    public static IEnumerable<LockReport> Mark(LockReport[] locks)
    {
        var sessions = new Dictionary<long, Vertex>();
        var vertices =
            Array.ConvertAll(locks, l => new Vertex { NeedsAny = l.Entries[0].Mode == LockEntryMode.Permit });
        foreach (var (report, vertex) in locks.Zip(vertices).Where(pair => CanDeadlock(pair.First)))
        {
            foreach (var entry in report.Entries.DistinctBy(e => e.Session))
            {
                var session = sessions.GetValueOrDefault(entry.Session) ?? (sessions[entry.Session] = new());
                var (from, to) = entry.Holds ? (vertex, session) : (session, vertex);
                from.Next.Add(to);
                to.Previous.Add(from);
            }
        }

        Vertex[] all = [.. vertices, .. sessions.Values];
        RemoveUnblocked(all);
        NumberCycles(all);
        return locks.Zip(vertices, (report, vertex) => vertex.Cycle is not { } cycle ? report : report with
        {
            Cycle = cycle,
            Entries = Array.ConvertAll(
                report.Entries, e => e with { InCycle = sessions.GetValueOrDefault(e.Session)?.Cycle == cycle }),
        });
    }

    /// <summary>
    /// Candidates and the consumers of a queue wait indefinitely in a healthy program. One candidate identifies an
    /// election, because those of other libraries and versions look like the waiters of a lock.
    /// </summary>
    private static bool CanDeadlock(LockReport report) =>
        report.Entries.All(e => e.Mode != LockEntryMode.Leader)
        && !report.Path.EndsWith("/takers", StringComparison.Ordinal);

    /// <summary>Removes what can continue. For a semaphore, one holder that can continue is enough.</summary>
    private static void RemoveUnblocked(Vertex[] all)
    {
        var free = new Queue<Vertex>(all.Where(v => v.Next.Count == 0));
        while (free.TryDequeue(out var vertex))
        {
            vertex.IsRemoved = true;
            foreach (var waiting in vertex.Previous)
            {
                if (++waiting.Freed == (waiting.NeedsAny ? 1 : waiting.Next.Count))
                {
                    free.Enqueue(waiting);
                }
            }
        }
    }

    /// <summary>Numbers the strongly connected components, by Kosaraju's algorithm without recursion.</summary>
    private static void NumberCycles(Vertex[] all)
    {
        var (finished, path) = (new Stack<Vertex>(), new Stack<(Vertex Vertex, int Edge)>());
        var visited = new HashSet<Vertex>();
        foreach (var start in all.Where(visited.Add))
        {
            path.Push((start, 0));
            while (path.TryPop(out var at))
            {
                if (at.Vertex.IsRemoved || at.Edge == at.Vertex.Next.Count)
                {
                    finished.Push(at.Vertex);
                    continue;
                }

                path.Push((at.Vertex, at.Edge + 1));
                if (visited.Add(at.Vertex.Next[at.Edge]))
                {
                    path.Push((at.Vertex.Next[at.Edge], 0));
                }
            }
        }

        var cycles = 0;
        foreach (var start in finished.Where(TryRemove))
        {
            List<Vertex> component = [start];
            for (var i = 0; i < component.Count; i++)
            {
                component.AddRange(component[i].Previous.Where(TryRemove));
            }

            int? cycle = component.Count > 1 ? ++cycles : null;
            component.ForEach(v => v.Cycle = cycle);
        }

        bool TryRemove(Vertex vertex) => !vertex.IsRemoved && visited.Remove(vertex);
    }

    private sealed class Vertex
    {
        public List<Vertex> Next { get; } = [];

        public List<Vertex> Previous { get; } = [];

        public bool NeedsAny { get; init; }

        public int Freed { get; set; }

        public bool IsRemoved { get; set; }

        public int? Cycle { get; set; }
    }
}
