namespace GrainKeeper.Console.Transfer;

/// <summary>
/// Omits the nodes that exist only for locks, unless a saved node is below them. Their copies would be ordinary nodes,
/// which the servers never delete.
/// </summary>
internal sealed class LockNodeFilter
{
    private readonly Dictionary<string, ExportNode> _withheld = new(StringComparer.Ordinal);

    /// <summary>Takes the next node, after its parent. Returns the nodes to write now, parents first.</summary>
    internal Stack<ExportNode> Pass(ExportNode node, bool isOnlyForLocks)
    {
        var due = new Stack<ExportNode>();
        if (isOnlyForLocks && node.Path != "/")
        {
            _withheld[node.Path] = node;
            return due;
        }

        due.Push(node);
        while (_withheld.Count > 0 && _withheld.Remove(SequenceNumbers.ParentOf(due.Peek().Path), out var parent))
        {
            due.Push(parent);
        }

        return due;
    }
}
