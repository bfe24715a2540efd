namespace GrainKeeper.Client;

/// <summary>The type of a change of a node.</summary>
public enum NodeChangeType
{
    /// <summary>The node was created.</summary>
    Created,

    /// <summary>The node's data was replaced.</summary>
    DataChanged,

    /// <summary>The node's ACL was replaced.</summary>
    AclChanged,

    /// <summary>The node was deleted, possibly because its session ended.</summary>
    Deleted,
}
