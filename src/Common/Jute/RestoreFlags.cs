using GrainKeeper.Core.Jute;

namespace GrainKeeper.Common.Jute;

/// <summary>
/// GrainKeeper extension: flags of a create request that restores a copy. The records are ZooKeeper's, so servers of
/// earlier versions forward them and apply their transactions. An earlier leader answers BadArguments.
/// </summary>
internal static class RestoreFlags
{
    /// <summary>
    /// Added to a <see cref="CreateMode"/>: the administrator may store an ACL that is not valid here. Imported nodes
    /// can have such ACLs.
    /// </summary>
    public const int AnyAcl = 0x100;

    /// <summary>
    /// Replaces the mode: creates a persistent node, and raises the next sequence number of its parent to the int in
    /// the data. The numbers are compared as unsigned. Needs the permissions CREATE and ADMIN on the parent.
    /// If the next operation of a multi deletes the node, quotas do not apply, and fewer permissions suffice: CREATE
    /// for numbers up to 2³⁰, or the permission to replace a parent that has no children.
    /// </summary>
    public const int RaiseSequence = 0x200;
}
