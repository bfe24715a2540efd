using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client;

/// <summary>An event of a watch.</summary>
/// <param name="Type">The type of the event.</param>
/// <param name="Path">The node's path as the client sees it; for <see cref="WatchEventType.EventsLost"/> the path of the watch.</param>
/// <param name="Zxid">The transaction that caused the event; for <see cref="WatchEventType.EventsLost"/> the last one with missing events; −1 when the server does not report it, for one-time watches.</param>
public sealed record WatchEvent(WatchEventType Type, string Path, long Zxid)
{
    /// <summary>The number of the event among all events of its transaction, from 1, including events that the watch does not cover; 0 when the server does not report it.</summary>
    public int Index { get; init; }

    /// <summary>The position from which another watch delivers everything after this event.</summary>
    public WatchPosition Position => new(Zxid, Index);
}

/// <summary>The values of <see cref="WatchEventType"/>, for use without its namespace.</summary>
public static class WatchEventTypes
{
    /// <inheritdoc cref="WatchEventType.EventsLost"/>
    public const WatchEventType EventsLost = WatchEventType.EventsLost;

    /// <inheritdoc cref="WatchEventType.None"/>
    public const WatchEventType None = WatchEventType.None;

    /// <inheritdoc cref="WatchEventType.NodeCreated"/>
    public const WatchEventType NodeCreated = WatchEventType.NodeCreated;

    /// <inheritdoc cref="WatchEventType.NodeDeleted"/>
    public const WatchEventType NodeDeleted = WatchEventType.NodeDeleted;

    /// <inheritdoc cref="WatchEventType.NodeDataChanged"/>
    public const WatchEventType NodeDataChanged = WatchEventType.NodeDataChanged;

    /// <inheritdoc cref="WatchEventType.NodeChildrenChanged"/>
    public const WatchEventType NodeChildrenChanged = WatchEventType.NodeChildrenChanged;
}
