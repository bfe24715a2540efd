using System.CommandLine.Parsing;
using System.Globalization;
using System.Numerics;

namespace GrainKeeper.Console.Commands;

/// <summary>Parses the numbers of a command line. Times and sizes may have a unit. Errors name the option, the valid range and the format.</summary>
internal static class NumberParser
{
    /// <summary>Keeps the product of a number and its unit within the range of <see cref="decimal"/>.</summary>
    private const decimal MaxNumber = 1_000_000_000_000_000_000_000m;

    /// <summary>Creates the parser of an option or argument that always has a value.</summary>
    /// <param name="min">The smallest value.</param>
    /// <param name="max">The largest value.</param>
    /// <param name="unit">The unit of a number without one; null for counts.</param>
    internal static Func<ArgumentResult, T> Between<T>(T min, T max, NumberUnit? unit = null)
        where T : struct, INumber<T>, IMinMaxValue<T> => result => Parse(result, min, max, unit) ?? default;

    /// <summary>Creates the parser of an option or argument that is null when it is not given.</summary>
    /// <inheritdoc cref="Between"/>
    internal static Func<ArgumentResult, T?> OptionalBetween<T>(T min, T max, NumberUnit? unit = null)
        where T : struct, INumber<T>, IMinMaxValue<T> => result => Parse(result, min, max, unit);

    private static T? Parse<T>(ArgumentResult result, T min, T max, NumberUnit? unit)
        where T : struct, INumber<T>, IMinMaxValue<T>
    {
        if (result.Tokens is not [var token])
        {
            return null;
        }

        if (Read(token.Value, unit) is { } value && value >= decimal.CreateChecked(min) && value <= decimal.CreateChecked(max) && (decimal.IsInteger(value) || typeof(T) == typeof(double)))
        {
            return T.CreateChecked(value);
        }

        var name = result.Parent is OptionResult option ? option.Option.Name : result.Argument.Name;
        var range = max != T.MaxValue || (min == T.MinValue && typeof(T) == typeof(int)) ? $"{Text(min)} to {Text(max)}"
            : min == T.MinValue ? "a whole number"
            : $"{Text(min)} or more";
        result.AddError($"{name} {token.Value}: give {range}{(unit is null ? string.Empty : $" {unit.Name}, as a number or with a unit: {unit.Examples}")}");
        return null;
    }

    private static decimal? Read(string text, NumberUnit? unit)
    {
        var end = text.Length;
        while (unit is not null && end > 0 && char.IsAsciiLetter(text[end - 1]))
        {
            end--;
        }

        return decimal.TryParse(text.AsSpan(0, end), NumberStyles.AllowLeadingSign | NumberStyles.AllowDecimalPoint | NumberStyles.AllowTrailingWhite, CultureInfo.InvariantCulture, out var number)
            && Math.Abs(number) < MaxNumber
            && (end == text.Length ? 1 : unit!.FactorOf(text[end..])) is { } factor
            ? number * factor
            : null;
    }

    private static string Text<T>(T number)
        where T : IFormattable => number.ToString(null, CultureInfo.InvariantCulture);
}

/// <summary>The unit of a number that is given without one, and the units that may follow a number.</summary>
internal sealed class NumberUnit
{
    internal static readonly NumberUnit Seconds = new("seconds", "90, 90s, 5m", [("ms", 0.001m), ("s", 1), ("m", 60), ("min", 60), ("h", 3_600), ("d", 86_400)]);
    internal static readonly NumberUnit Milliseconds = new("ms", "500, 30s, 5m", [("ms", 1), ("s", 1_000), ("m", 60_000), ("min", 60_000), ("h", 3_600_000), ("d", 86_400_000)]);
    internal static readonly NumberUnit Bytes = new("bytes", "4096, 10K, 5M", [("b", 1), ("k", 1L << 10), ("m", 1L << 20), ("g", 1L << 30), ("t", 1L << 40)]);

    private readonly (string Name, decimal Factor)[] _units;

    private NumberUnit(string name, string examples, (string Name, decimal Factor)[] units) => (Name, Examples, _units) = (name, examples, units);

    /// <summary>The unit's name in messages.</summary>
    internal string Name { get; }

    /// <summary>Examples of valid values.</summary>
    internal string Examples { get; }

    /// <summary>Returns the factor of a unit; null when it is unknown. K, KB and KiB are all 1,024 bytes.</summary>
    internal decimal? FactorOf(string unit)
    {
        var name = unit.ToLowerInvariant();
        if (this == Bytes && name.Length > 1)
        {
            name = name[1..] is "b" or "ib" ? name[..1] : name;
        }

        return Array.Find(_units, u => u.Name == name) is { Name: not null } found ? found.Factor : null;
    }
}
