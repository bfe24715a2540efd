using System.Globalization;
using GrainKeeper.Storage;

namespace GrainKeeper.Grains.Hosting;

/// <summary>A file that contains one number, replaced atomically and durably. A copy replaces it if damaged.</summary>
public static class NumberFile
{
    /// <summary>Returns the number; 0 if both the file and its copy are missing or damaged.</summary>
    public static long Read(string directory, string name) => Parse(Of(directory, name).Read()) ?? 0;

    /// <summary>Replaces the number.</summary>
    public static void Write(string directory, string name, long number) =>
        Of(directory, name).Write(number.ToString(CultureInfo.InvariantCulture));

    /// <summary>Whether the file and its copy agree, or are both missing.</summary>
    internal static bool IsIntact(string directory, string name) =>
        Of(directory, name) is var file && (file.Read() is not { } text || file.Holds(text));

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

    private static CopiedFile Of(string directory, string name) => new(directory, name, '0', t => Parse(t) is not null);

    private static long? Parse(string? text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? number : null;
}
