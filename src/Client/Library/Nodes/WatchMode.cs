namespace GrainKeeper.Client;

/// <summary>What a persistent watch covers (AddWatchMode).</summary>
public enum WatchMode
{
    /// <summary>The node and the set of its children.</summary>
    Persistent = 0,

    /// <summary>The node and everything below it. Reports events of the children themselves instead of changes of the set of children.</summary>
    PersistentRecursive = 1,
}
