using System.Text;
using GrainKeeper.Common.Tree;

namespace GrainKeeper.Client.Sessions;

/// <summary>Maps the client's paths to the server's and back.</summary>
/// <param name="prefix">The node that the client sees as <c>/</c>; empty for the whole tree.</param>
internal sealed class Chroot(string prefix)
{
    private volatile bool _exists = prefix.Length == 0;

    /// <summary>Whether the chroot is known to exist. A client with a chroot checks this after the first error that a missing chroot would explain.</summary>
    internal bool Exists
    {
        get => _exists;
        set => _exists = value;
    }

    /// <summary>Removes trailing slashes from a node's path, which users and templates often add.</summary>
    internal static string Node(string path) => path.Length > 1 && path[^1] == '/' && path.TrimEnd('/') is { Length: > 0 } node ? node : path;

    /// <summary>Returns the path of a node's parent; empty for the root.</summary>
    internal static string Parent(string path) =>
        path.Length <= 1 ? string.Empty : path[..Math.Max(path.LastIndexOf('/'), 1)];

    /// <summary>Returns the path of a node's child.</summary>
    internal static string Child(string path, string name) => path == "/" ? path + name : $"{path}/{name}";

    /// <summary>Returns the server's path in UTF-8.</summary>
    /// <param name="path">The client's path.</param>
    /// <param name="sequential">Whether the server appends a number, so that the last segment may be empty.</param>
    /// <exception cref="ArgumentException">The path is invalid.</exception>
    internal byte[] ToServer(string path, bool sequential = false)
    {
        path = sequential ? path : Node(path);
        var bytes = Encoding.UTF8.GetBytes(path);
        var problem = PathValidator.Check(bytes, sequential);
        if (!problem.IsValid)
        {
            throw new ArgumentException($"path '{path}': {problem}", nameof(path));
        }

        return prefix.Length == 0 ? bytes : Encoding.UTF8.GetBytes(path == "/" && !sequential ? prefix : prefix + path);
    }

    /// <summary>The size of the prefix in bytes.</summary>
    internal int Length => Encoding.UTF8.GetByteCount(prefix);

    /// <summary>Returns the client's path, or the server's own if it is outside the chroot.</summary>
    internal string FromServer(ReadOnlySpan<byte> path)
    {
        var text = Encoding.UTF8.GetString(path);
        if (prefix.Length == 0 || !text.StartsWith(prefix, StringComparison.Ordinal))
        {
            return text;
        }

        return text.Length == prefix.Length ? "/" : text[prefix.Length] == '/' ? text[prefix.Length..] : text;
    }
}
