using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Records the changes of a tree as text.</summary>
internal sealed class TreeEvents(bool acceptsSubtrees = false) : ITreeChangeListener
{
    public List<string> Lines { get; } = [];

    public void NodeCreated(Zxid zxid, OpCode type, NodeRef node, NodeRef parent) => Add(type, node.Path);

    public void NodeDeleted(Zxid zxid, OpCode type, ReadOnlySpan<byte> path, AclList acl, NodeRef parent) =>
        Lines.Add($"{type} {Text(path)} {acl} in {Text(parent.Path)}");

    public bool TryDescendantsDeleted(Zxid zxid, ReadOnlySpan<byte> top, int count)
    {
        Lines.AddRange(acceptsSubtrees ? [$"{count} below {Text(top)}"] : []);
        return acceptsSubtrees;
    }

    public void NodeDataChanged(Zxid zxid, OpCode type, NodeRef node) => Add(type, node.Path);

    public void NodeAclChanged(Zxid zxid, NodeRef node) => Assert.Fail("the former ACL is missing");

    void ITreeChangeListener.NodeAclChanged(Zxid zxid, NodeRef node, AclList former) =>
        Lines.Add($"SetAcl {Text(node.Path)} from {former} to {node.Acl}");

    public void Checked(Zxid zxid, ReadOnlySpan<byte> path) => Add(OpCode.Check, path);

    public void Failed(Zxid zxid, ErrorCode code) => Lines.Add($"{code}");

    private static string Text(ReadOnlySpan<byte> path) => Encoding.UTF8.GetString(path);

    private void Add(OpCode type, ReadOnlySpan<byte> path) => Lines.Add($"{type} {Text(path)}");
}
