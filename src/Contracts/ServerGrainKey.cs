using System.Globalization;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Contracts;

/// <summary>The key of every grain that belongs to one server: <c>tree/serverId</c>, for example <c>root/3</c>. Such grains are activated only on that server's silo.</summary>
/// <param name="Tree">The tree's name, valid by <see cref="TreeName"/>.</param>
/// <param name="Server">The server, 0 to <see cref="ServerId.Max"/>.</param>
internal readonly record struct ServerGrainKey(string Tree, ServerId Server)
{
    /// <summary>Formats a key.</summary>
    public static string Format(string tree, ServerId server) =>
        string.Create(CultureInfo.InvariantCulture, $"{tree}/{server.Value}");

    /// <summary>Parses a key.</summary>
    /// <returns>False if the text is not a valid key.</returns>
    public static bool TryParse(string? text, out ServerGrainKey key)
    {
        key = default;
        var slash = text?.IndexOf('/', StringComparison.Ordinal) ?? -1;
        // Only one spelling is valid: "root/01" would be a second grain beside "root/1" with the same disk.
        if (slash < 0
            || (text.AsSpan(slash + 1).StartsWith("0") && text!.Length > slash + 2)
            || !ServerId.TryParse(text.AsSpan(slash + 1), out var server)
            || !TreeName.IsValid(text![..slash]))
        {
            return false;
        }

        key = new ServerGrainKey(text[..slash], server);
        return true;
    }

    /// <summary>Parses a key.</summary>
    /// <exception cref="FormatException">The text is not a valid key.</exception>
    public static ServerGrainKey Parse(string text) => TryParse(text, out var key)
        ? key
        : throw new FormatException($"grain key '{text}' is not of the form tree/serverId with a server id of 0 to {ServerId.Max}");

    /// <inheritdoc/>
    public override string ToString() => Format(Tree, Server);
}
