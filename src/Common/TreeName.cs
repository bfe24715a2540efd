namespace GrainKeeper.Contracts;

/// <summary>
/// Validates names of trees. A name is part of grain keys, of directory names and of the path <c>/zookeeper/trees/NAME</c>, so it is restricted to
/// characters that are safe in all three: 1 to 63 lower-case letters, digits, <c>-</c>, <c>_</c> and <c>.</c>, starting with a letter or digit.
/// </summary>
public static class TreeName
{
    /// <summary>The tree that always exists and lists the others.</summary>
    public const string Root = "root";

    /// <summary>The znode of the root tree with the names of the other trees as its children.</summary>
    public const string ListPath = "/zookeeper/trees";

    /// <summary>The maximum length of a name, in characters.</summary>
    public const int MaxLength = 63;

    /// <summary>Precedes the name of a tree's directory if the system would take it for a device.</summary>
    internal const char DeviceEscape = '_';

    /// <summary>Whether the text is a valid name.</summary>
    public static bool IsValid(string? name)
    {
        if (string.IsNullOrEmpty(name) || name.Length > MaxLength || !char.IsAsciiLetterOrDigit(name[0]))
        {
            return false;
        }

        foreach (var c in name)
        {
            if (!char.IsAsciiLetterLower(c) && !char.IsAsciiDigit(c) && c is not ('-' or '_' or '.'))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Returns the tree that a directory belongs to, from a name such as <c>_aux.jobs@1f</c>.</summary>
    internal static string OfDirectory(string name) => name.Split('@')[0].TrimStart(DeviceEscape);

    /// <summary>Throws unless the text is a valid name.</summary>
    /// <exception cref="ArgumentException">The name is invalid; the message lists the allowed characters.</exception>
    public static string Require(string? name) => IsValid(name)
        ? name!
        : throw new ArgumentException(
            $"'{name}' cannot name a tree: use 1 to {MaxLength} lower-case letters, digits, '-', '_' or '.', beginning with a letter or digit", nameof(name));
}
