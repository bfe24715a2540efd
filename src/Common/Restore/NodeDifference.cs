using GrainKeeper.Core.Tree;

namespace GrainKeeper.Common.Restore;

/// <summary>The parts of an existing node that differ from its copy.</summary>
/// <param name="Data">The data.</param>
/// <param name="Acl">The ACL.</param>
/// <param name="Kind">The kind or the time to live. Only creating the node again changes them.</param>
internal readonly record struct NodeDifference(bool Data, bool Acl, bool Kind)
{
    /// <summary>Compares the parts that the copy has.</summary>
    public static NodeDifference Of(NodeContent copy, NodeContent present) => new(
        copy.Data is { } data && (!data.Span.SequenceEqual(present.Data.GetValueOrDefault().Span)
            || (copy.DataIsNull ?? present.DataIsNull) != present.DataIsNull),
        copy.Acl?.Equals(present.Acl) == false,
        copy.Kind is { } kind && (kind != present.Kind || (kind == NodeKind.Ttl && copy.Ttl != present.Ttl)));
}

/// <summary>What a restore keeps of a node. Unknown parts are null.</summary>
internal readonly record struct NodeContent(
    ReadOnlyMemory<byte>? Data, bool? DataIsNull, AclList? Acl, NodeKind? Kind, TimeSpan? Ttl);
