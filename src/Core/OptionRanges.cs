namespace GrainKeeper.Core;

/// <summary>The allowed ranges of a class's options, for its own validation and for the configuration keys that set them.</summary>
/// <typeparam name="T">The class.</typeparam>
/// <param name="ranges">The name, value, minimum and maximum of each option.</param>
internal sealed class OptionRanges<T>(params (string Name, Func<T, long> Value, long Least, long Most)[] ranges)
{
    /// <summary>The range of an option.</summary>
    /// <param name="option">The name of the option.</param>
    public (string Name, Func<T, long> Value, long Least, long Most) this[string option] => Array.Find(ranges, r => r.Name == option) is { Name: not null } found
        ? found
        : throw new ArgumentException($"{typeof(T).Name}.{option} has no range", nameof(option));

    /// <summary>Throws if an option is out of range.</summary>
    /// <param name="options">The options.</param>
    /// <exception cref="ArgumentOutOfRangeException">The message contains the option, the value and the range.</exception>
    public void Check(T options)
    {
        foreach (var (name, value, least, most) in ranges)
        {
            Check(name, value(options), least, most);
        }
    }

    /// <summary>Throws if a value is out of range. For options with a range that depends on another option.</summary>
    /// <param name="name">The name of the option.</param>
    /// <param name="value">The value.</param>
    /// <param name="least">The minimum.</param>
    /// <param name="most">The maximum.</param>
    public static void Check(string name, long value, long least, long most)
    {
        if (value < least || value > most)
        {
            throw new ArgumentOutOfRangeException(name, value, $"{typeof(T).Name}.{name} must be {least} to {most}");
        }
    }
}
