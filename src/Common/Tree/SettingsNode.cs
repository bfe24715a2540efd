using System.Text;

namespace GrainKeeper.Common.Tree;

/// <summary>
/// A virtual node with the settings of a server that affect its clients, as lines of <c>key=value</c>. Only getData
/// finds it. It contains no secrets, because every admitted client may read it.
/// </summary>
internal static class SettingsNode
{
    /// <summary>The node.</summary>
    public const string Path = "/zookeeper/settings";

    /// <summary>Parses the data of the node.</summary>
    public static IReadOnlyDictionary<string, string> Parse(ReadOnlySpan<byte> data)
    {
        var settings = new Dictionary<string, string>(StringComparer.Ordinal);
        foreach (var line in Encoding.UTF8.GetString(data).Split('\n'))
        {
            if (line.Split('=', 2) is [var key, var value])
            {
                settings[key] = value;
            }
        }

        return settings;
    }

    internal static bool IsPath(ReadOnlySpan<byte> path) => path.SequenceEqual("/zookeeper/settings"u8);
}
