namespace GrainKeeper.Core.Watches;

/// <summary>What a watch event reports (Watcher.Event.EventType).</summary>
public enum WatchEventType
{
    /// <summary>
    /// Specific to GrainKeeper, and never on ZooKeeper's wire: events of a persistent watch are missing before this one, because no server's log reaches back to the last event that the
    /// client has seen. Read the watched nodes again.
    /// </summary>
    EventsLost = -2,

    /// <summary>Not an event of a node, but a change of the connection's state.</summary>
    None = -1,

    /// <summary>The node was created.</summary>
    NodeCreated = 1,

    /// <summary>The node was deleted.</summary>
    NodeDeleted = 2,

    /// <summary>The node's data was replaced.</summary>
    NodeDataChanged = 3,

    /// <summary>A child was created or deleted.</summary>
    NodeChildrenChanged = 4,
}
