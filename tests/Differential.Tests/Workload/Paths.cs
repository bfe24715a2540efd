using System.Globalization;

namespace GrainKeeper.Differential.Tests.Workload;

/// <summary>Random paths below a seed's root. There are few, so that requests affect the same nodes; some are malformed.</summary>
internal sealed class Paths(Random random, string root)
{
    private static readonly string[] Names = ["a", "b", "c"];
    private static readonly string[] OddNames = ["é", "日本", "a b", "%", ".a", "..a", "a.", "quota", new string('n', 300)];
    private static readonly string[] BadNames = [".", "..", "", "\0", "\u0001", "\u001f", "\u007f", "\u009f", "\ud83d\ude00", "\ue000", "\uf8ff", "\ufff0", "\uffff", "\ufffd"];

    /// <summary>The modes of watches, with the numbers of addWatch.</summary>
    internal enum WatchMode
    {
        Standard = -1,
        Persistent = 0,
        Recursive = 1,
    }

    public string Root => root;

    /// <summary>Returns the path of a node that may or may not exist.</summary>
    public string Any()
    {
        var dice = random.Next(100);
        return dice switch
        {
            < 82 => Good(),
            < 88 => Sequential(),
            < 92 => root + "/" + Pick(OddNames),
            < 95 => Special(),
            _ => Bad(),
        };
    }

    /// <summary>
    /// Returns the mode of watches that may be set on a path. ZooKeeper 3.8 keeps only the last mode of a client's watches on a path (ZOOKEEPER-4466), so each path has a single one.
    /// </summary>
    public WatchMode ModeOf(string path)
    {
        var sum = path.StartsWith(root, StringComparison.Ordinal) ? path[root.Length..].Sum(c => c) + path.Length - root.Length : 0;
        return (sum % 5) switch { 3 => WatchMode.Persistent, 4 => WatchMode.Recursive, _ => WatchMode.Standard };
    }

    /// <summary>Returns a path on which watches of a mode may be set.</summary>
    public string ToWatch(WatchMode mode)
    {
        while (true)
        {
            var path = random.Next(20) == 0 ? AnyToRead() : Good();
            if (ModeOf(path) == mode)
            {
                return path;
            }
        }
    }

    public string Good()
    {
        var path = root;
        for (var depth = random.Next(10) switch { 0 => 0, < 6 => 1, < 9 => 2, _ => 3 }; depth > 0; depth--)
        {
            path += "/" + Pick(Names);
        }

        return path;
    }

    /// <summary>Returns a path to delete or to check. Other operations must not use /zookeeper, because GrainKeeper has one more node below it, which their answers would show.</summary>
    public string AnyOrSystem() => random.Next(50) == 0 ? "/zookeeper" : Any();

    /// <summary>
    /// Returns a path that can safely appear in an answer. Excludes surrogates, which ZooKeeper encodes as invalid
    /// UTF-8, and the empty path, which ZooKeeper resolves to the root.
    /// </summary>
    public string AnyToRead() => Any() is { Length: > 0 } path && !path.Any(char.IsSurrogate) ? path : root;

    private string Sequential() => $"{root}/{Pick(Names)}{random.Next(12).ToString("D10", CultureInfo.InvariantCulture)}";

    /// <summary>Returns the path of a node that the servers create themselves, or a similar one that does not exist.</summary>
    private string Special() => Pick(["/", "/zookeeper/config", "/zookeeper/quota", "/zookeeper/none/below"]);

    private string Bad() => random.Next(8) switch
    {
        0 => string.Empty,
        1 => root + "/",
        2 => root[1..],
        3 => "/" + root,
        4 => root + "//a",
        5 => root + "/" + Pick(BadNames) + "/a",
        _ => root + "/" + Pick(BadNames),
    };

    private string Pick(string[] from) => from[random.Next(from.Length)];
}
