using System.Globalization;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Hosting;

/// <summary>A file that contains one number, replaced atomically and durably. A copy replaces it if damaged.</summary>
internal static class NumberFile
{
    private static readonly DiskFileSystem Files = DiskFileSystem.Instance;

    /// <summary>Returns the number; 0 if both the file and its copy are missing or damaged.</summary>
    public static long Read(string directory, string name) => Parse(Of(name).Read(Files, directory)) ?? 0;

    /// <summary>Replaces the number.</summary>
    public static void Write(string directory, string name, long number) =>
        Of(name).Write(Files, directory, number.ToString(CultureInfo.InvariantCulture));

    /// <summary>Whether the file and its copy agree, or are both missing.</summary>
    internal static bool IsIntact(string directory, string name) =>
        Of(name).Read(Files, directory) is not { } text || Of(name).Holds(Files, directory, text);

    /// <summary>Restores the file from its copy, or the reverse. Returns its path if that was necessary.</summary>
    internal static string? Repair(string directory, string name)
    {
        if (IsIntact(directory, name))
        {
            return null;
        }

        Write(directory, name, Read(directory, name));
        return Path.Combine(directory, name);
    }

    private static SmallFile Of(string name) =>
        SmallFiles.Number with { Name = name, IsValid = text => Parse(text) is not null };

    private static long? Parse(string? text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? number : null;
}
