namespace GrainKeeper.Client.Sessions;

/// <summary>
/// The records of the last branches that have reported their commit to a session. A report may precede the wait for
/// it. Only the session's scheduler uses it.
/// </summary>
internal sealed class ReportedCommits
{
    /// <summary>A forgotten report counts as lost.</summary>
    private const int Capacity = 4_096;

    private readonly HashSet<string> _paths = new(StringComparer.Ordinal);
    private readonly Queue<string> _order = new();

    internal bool Contains(string path) => _paths.Contains(path);

    internal void Add(string path)
    {
        if (_paths.Add(path))
        {
            _order.Enqueue(path);
        }

        if (_order.Count > Capacity)
        {
            _paths.Remove(_order.Dequeue());
        }
    }
}
