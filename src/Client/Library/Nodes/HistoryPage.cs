namespace GrainKeeper.Client;

/// <summary>A page of the past changes of a node.</summary>
/// <param name="Since">The log covers all changes after this zxid, and the page includes those that this session may read. Earlier changes are unknown.</param>
/// <param name="Position">The last zxid that was examined: the next page starts after it.</param>
/// <param name="LastZxid">The server's last zxid when it answered.</param>
/// <param name="Changes">The changes, oldest first.</param>
public sealed record HistoryPage(long Since, long Position, long LastZxid, IReadOnlyList<NodeChange> Changes)
{
    /// <summary>The zxid of the page's last change that ACLs hide; 0 without one.</summary>
    internal long LastWithheld { get; init; }

    /// <summary>The same among the paths whose other changes may be visible.</summary>
    internal long LastGap { get; init; }

    /// <summary>Whether the server has set <see cref="NodeChange.MayHaveGaps"/>.</summary>
    internal bool MarksGaps { get; init; }
}
