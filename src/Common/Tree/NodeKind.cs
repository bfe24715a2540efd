namespace GrainKeeper.Core.Tree;

/// <summary>The lifetime of a node.</summary>
public enum NodeKind
{
    /// <summary>Exists until it is deleted.</summary>
    Persistent = 0,

    /// <summary>Exists as long as the session that created it.</summary>
    Ephemeral = 1,

    /// <summary>Is deleted automatically after its last child was deleted.</summary>
    Container = 2,

    /// <summary>Is deleted if it has no children and was not changed for its time to live.</summary>
    Ttl = 3,
}
