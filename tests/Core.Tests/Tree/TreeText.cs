using System.Text;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Formats a tree as text, one node per line, in the order of paths. Equal trees have equal texts.</summary>
internal static class TreeText
{
    public static string Of(DataTree tree)
    {
        var lines = new List<string>();
        Add(tree, tree.Root, lines);
        lines.Sort(StringComparer.Ordinal);
        Assert.Equal(tree.Count, lines.Count);
        return string.Join('\n', lines);
    }

    public static byte[] Utf8(string text) => Encoding.UTF8.GetBytes(text);

    public static NodeRef Get(this DataTree tree, string path)
    {
        Assert.True(tree.TryFind(Utf8(path), out var node), $"{path} is missing");
        Assert.Equal(path, Encoding.UTF8.GetString(node.Path));
        return node;
    }

    public static bool Has(this DataTree tree, string path) => tree.TryFind(Utf8(path), out _);

    public static string[] ChildNames(this NodeRef node)
    {
        var names = new List<string>();
        foreach (var child in node.Children)
        {
            names.Add(Encoding.UTF8.GetString(child.Name));
        }

        names.Sort(StringComparer.Ordinal);
        return [.. names];
    }

    public static string[] Paths(this NodeList list)
    {
        var paths = new List<string>();
        foreach (var node in list)
        {
            paths.Add(Encoding.UTF8.GetString(node.Path));
        }

        Assert.Equal(list.Count, paths.Count);
        paths.Sort(StringComparer.Ordinal);
        return [.. paths];
    }

    /// <returns>The size of the subtree, which is also compared with the totals that the tree keeps.</returns>
    private static QuotaUsage Add(DataTree tree, NodeRef node, List<string> lines)
    {
        var usage = new QuotaUsage(1, node.Data.Length);
        var data = node.DataIsNull ? "null" : Convert.ToHexString(node.Data);
        lines.Add($"{Encoding.UTF8.GetString(node.Path)} {node.Stat} internal {node.InternalCVersion} {node.Kind} {node.EphemeralOwner:x} {node.Ttl} {node.Acl} {data}");
        foreach (var child in node.Children)
        {
            Assert.True(child.Parent.Path.SequenceEqual(node.Path));
            var below = Add(tree, child, lines);
            usage = usage.Plus(below.Count, below.Bytes);
        }

        Assert.True(node.IsRoot || usage == tree.Store.UsageOf(tree.Store.Find(node.Path)), "the totals are wrong");
        return usage;
    }
}
