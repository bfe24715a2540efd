namespace GrainKeeper.Core.Jute;

/// <summary>The flags of a create request (CreateMode).</summary>
public enum CreateMode
{
    /// <summary>A node that exists until it is deleted.</summary>
    Persistent = 0,

    /// <summary>A node that exists as long as its session.</summary>
    Ephemeral = 1,

    /// <summary>A persistent node with a sequence number appended to its name.</summary>
    PersistentSequential = 2,

    /// <summary>An ephemeral node with a sequence number appended to its name.</summary>
    EphemeralSequential = 3,

    /// <summary>A container.</summary>
    Container = 4,

    /// <summary>A node with a time to live.</summary>
    PersistentTtl = 5,

    /// <summary>A node with a time to live and a sequence number appended to its name.</summary>
    PersistentSequentialTtl = 6,
}
