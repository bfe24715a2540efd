using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Requests;

/// <summary>Paths that the servers themselves use.</summary>
internal static class SystemPaths
{
    /// <summary>The name of the root tree, which contains the list of all other trees.</summary>
    public const string RootTree = "root";

    /// <summary>The node in which <c>gk restore</c> names the backup with which it fills an empty tree.</summary>
    public const string RestoreMark = "/zookeeper/config/restore";

    /// <summary>The maximum length of a tree's name.</summary>
    public const int LongestTreeName = 63;

    /// <summary>The parent of the nodes that list the ensemble's trees.</summary>
    public static ReadOnlySpan<byte> Trees => "/zookeeper/trees"u8;

    /// <summary>The node that holds the server list.</summary>
    public static ReadOnlySpan<byte> Config => "/zookeeper/config"u8;

    /// <summary>The node with the key of session passwords. Only an ensemble without a secret has it.</summary>
    public static ReadOnlySpan<byte> SessionKey => "/zookeeper/config/sessions"u8;

    /// <summary>Whether a node may have a child that <see cref="IsHidden"/>.</summary>
    public static bool HidesChild(ReadOnlySpan<byte> path) =>
        path.SequenceEqual("/zookeeper"u8) || path.SequenceEqual(Config);

    /// <summary>
    /// Whether the list of children and the stat of its parent omit a node. Some programs expect the same nodes below
    /// <c>/zookeeper</c> as in ZooKeeper, and must be able to read them all. The node can still be read by its path.
    /// </summary>
    public static bool IsHidden(ReadOnlySpan<byte> path) => path.SequenceEqual(Trees) || path.SequenceEqual(SessionKey);

    /// <summary>The stat of a node without the child <see cref="Trees"/>, which every tree has.</summary>
    public static Stat WithoutHidden(in Stat stat, ReadOnlySpan<byte> path) =>
        path.SequenceEqual("/zookeeper"u8) ? stat with { NumChildren = stat.NumChildren - 1 } : stat;

    /// <summary>Whether the node may never be deleted.</summary>
    public static bool IsPermanent(ReadOnlySpan<byte> path) =>
        path.SequenceEqual("/"u8) || path.SequenceEqual("/zookeeper"u8) || path.SequenceEqual("/zookeeper/quota"u8)
        || path.SequenceEqual(Config) || IsHidden(path);

    /// <summary>Whether the node lists a tree: a child of <see cref="Trees"/>.</summary>
    public static bool IsTree(ReadOnlySpan<byte> path) =>
        path.Length > Trees.Length + 1 && path[Trees.Length] == (byte)'/' && path.StartsWith(Trees) && !path[(Trees.Length + 1)..].Contains((byte)'/');

    /// <summary>Whether a witness keeps the node: the server list, and the list of trees.</summary>
    public static bool IsKeptByWitness(ReadOnlySpan<byte> path) => path.SequenceEqual(Config) || path.SequenceEqual(Trees) || IsTree(path);

    /// <summary>Whether a tree may have this name: 1 to 63 of a-z, 0-9, '-', '_' and '.', beginning with a letter or digit, and not <c>root</c>.</summary>
    public static bool IsTreeName(ReadOnlySpan<byte> name)
    {
        foreach (var b in name)
        {
            if (!IsLetterOrDigit(b) && b is not ((byte)'-' or (byte)'_' or (byte)'.'))
            {
                return false;
            }
        }

        return name.Length is >= 1 and <= LongestTreeName && IsLetterOrDigit(name[0]) && !name.SequenceEqual("root"u8);
    }

    private static bool IsLetterOrDigit(byte b) => b is (>= (byte)'a' and <= (byte)'z') or (>= (byte)'0' and <= (byte)'9');
}
