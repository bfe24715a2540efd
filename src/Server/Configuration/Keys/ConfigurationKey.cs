using System.Globalization;

namespace GrainKeeper.Silo.Configuration;

/// <summary>
/// A configuration key with its description. The loader, its messages and the tables of docs/use/configuration.md use this description. In <c>Name</c>, <c>N</c> and <c>NAME</c> are placeholders.
/// </summary>
internal abstract record ConfigurationKey(string Name, string Meaning)
{
    /// <summary>An alias of the key, or null.</summary>
    public string? OtherName { get; init; }

    /// <summary>The permitted values, as shown in the manual. An asterisk means that other numbers cause a warning instead of an error.</summary>
    public virtual string Range { get; init; } = string.Empty;

    /// <summary>The default value, as shown in the manual.</summary>
    public virtual string Default { get; init; } = "none";

    public ValueSyntax Form { get; init; }

    /// <summary>Whether the value is a comma-separated list, which can be an array in JSON.</summary>
    public bool IsList { get; init; }

    /// <summary>Whether an invalid value causes only a warning and the default applies, because ZooKeeper or an earlier version accepts the value.</summary>
    public bool IsLenient { get; init; }

    /// <summary>The name and the alias.</summary>
    public IEnumerable<string> Names => OtherName is null ? [Name] : [Name, OtherName];

    public static implicit operator string(ConfigurationKey configurationKey) => configurationKey.Name;

    /// <summary>Returns the configuration with the value of this key. Values that depend on several keys are applied by the rule of their table.</summary>
    public abstract ServerConfiguration Apply(ServerConfiguration configuration, ValueReader values);

    public sealed override string ToString() => Name;
}

/// <summary>A group of keys, which is a table in docs/use/configuration.md. <c>Rule</c> runs after all keys of the table are applied and handles keys that depend on each other.</summary>
internal sealed record KeyTable(string Heading, IReadOnlyList<ConfigurationKey> Keys, Func<ServerConfiguration, ValueReader, ServerConfiguration>? Rule = null)
{
    public ServerConfiguration Apply(ServerConfiguration configuration, ValueReader values)
    {
        var applied = Keys.Aggregate(configuration, (c, configurationKey) => configurationKey.Apply(c, values));
        return Rule is null ? applied : Rule(applied, values);
    }
}

/// <summary>A key with an integer value.</summary>
internal sealed record NumberKey(
    string Name, string Unit, long Min, long Max, long? DefaultValue, string Meaning, Func<ServerConfiguration, long, ServerConfiguration>? Set = null) : ConfigurationKey(Name, Meaning)
{
    /// <summary>Value of <see cref="Below"/> and <see cref="Above"/> that means the nearest permitted number.</summary>
    public const long Nearest = long.MaxValue;

    public override string Default { get; init; } = DefaultValue is { } usual ? Text(usual) : "none";

    /// <summary>The value that replaces numbers below <see cref="Min"/>, if ZooKeeper accepts them; null if they are an error.</summary>
    public long? Below { get; init; }

    /// <summary>The value that replaces numbers above <see cref="Max"/>; null if they are an error.</summary>
    public long? Above { get; init; }

    /// <summary>The consequence of this replacement, which is logged as a warning. If null, only a reduction to
    /// <see cref="Max"/> is logged.</summary>
    public string? Consequence { get; init; }

    /// <summary>A number that means that the key is not set.</summary>
    public long? Absent { get; init; }

    /// <summary>A description of the number for error messages; null to use the unit.</summary>
    public string? Hint { get; init; }

    private bool IsClamped => Below == Nearest && Above == Nearest;

    public override string Range
    {
        get
        {
            var (less, more) = (InsteadOf(Min - 1), InsteadOf(Max + 1));
            var others = IsClamped ? "; others become the nearest"
                : less == more && less is not null ? $"; others become {Text(less.Value)}"
                : (less is null ? string.Empty : $"; smaller become {Text(less.Value)}") + (more is null ? string.Empty : $"; larger become {Text(more.Value)}");
            var absent = Absent is { } none ? $"; {none} = not set" : string.Empty;
            var unit = Unit is "ms" or "ticks" or "bytes" ? " " + Unit : string.Empty;
            var warns = Consequence is not null || IsLenient || Above == Nearest;
            return $"{Text(Min)}–{Text(Max)}{unit}{others}{(warns ? "*" : string.Empty)}{absent}";
        }
    }

    public static NumberKey Port(string name, string meaning, Func<ServerConfiguration, long, ServerConfiguration>? set = null, long min = 1, long? usual = null) =>
        new(name, string.Empty, min, 65_535, usual, meaning, set) { Hint = "(a TCP port)" };

    /// <summary>Returns a key that reduces or raises other numbers with a warning, as ZooKeeper accepts them.</summary>
    public NumberKey Clamped() =>
        this with { Below = Nearest, Above = Nearest, Consequence = "it is the nearest permitted number" };

    public override ServerConfiguration Apply(ServerConfiguration configuration, ValueReader values) =>
        Set is not null && Read(values) is { } value ? Set(configuration, value) : configuration;

    /// <summary>Returns the number, or null if the key is not set or after an error.</summary>
    public long? Read(ValueReader values)
    {
        if (values.Text(Name) is not { } text || !TryParse(text, out var value))
        {
            return values.Has(Name) ? Refuse(values) : null;
        }

        if (value == Absent || (value >= Min && value <= Max))
        {
            return value == Absent ? null : value;
        }

        if (InsteadOf(value) is not { } instead)
        {
            return Refuse(values);
        }

        if ((Consequence ?? (instead == Max ? "it is the maximum" : null)) is { } consequence)
        {
            values.Warn(
                Name,
                string.Create(CultureInfo.InvariantCulture, $"{instead} is used: {consequence}"),
                string.Create(CultureInfo.InvariantCulture, $"set a number from {Min} to {Max}"));
        }

        return instead == Absent ? null : instead;
    }

    /// <summary>Whether the key is explicitly set to this number, as opposed to a default or a replaced value.</summary>
    public bool IsSetTo(ValueReader values, long value) => values.Text(Name) is { } text && TryParse(text, out var given) && given == value;

    /// <summary>Returns the replacement of a number outside the range, or null if it is an error.</summary>
    private long? InsteadOf(long value) => (value < Min ? Below : Above) switch
    {
        Nearest => Math.Clamp(value, Min, Max),
        var instead => instead,
    };

    private static string Text(long number) => number.ToString("N0", CultureInfo.InvariantCulture);

    internal static bool TryParse(string text, out long value) =>
        text.StartsWith("0x", StringComparison.OrdinalIgnoreCase)
            ? long.TryParse(text.AsSpan(2), NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out value)
            : long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out value);

    private long? Refuse(ValueReader values)
    {
        values.ReportInvalid(
            Name, IsLenient, string.Create(CultureInfo.InvariantCulture, $"must be an integer from {Min} to {Max} {Hint ?? Unit}"), "correct the number, or remove the line to use the default");
        return null;
    }
}

/// <summary>A key with a Boolean value.</summary>
internal sealed record BooleanKey(string Name, bool DefaultValue, string Meaning, Func<ServerConfiguration, bool, ServerConfiguration>? Set = null) : ConfigurationKey(Name, Meaning)
{
    public override string Default { get; init; } = DefaultValue ? "true" : "false";

    public override ServerConfiguration Apply(ServerConfiguration configuration, ValueReader values) => Set is null ? configuration : Set(configuration, Read(values));

    /// <summary>Returns the value or the default. Reports an invalid word.</summary>
    public bool Read(ValueReader values)
    {
        if (values.Has(Name) && Parse(values) is null)
        {
            if (IsLenient)
            {
                values.Warn(Name, $"is treated as {Default}", "write true or false");
            }
            else
            {
                values.Error(Name, "must be true, yes, false or no", "write one of these words");
            }
        }

        return IsOn(values);
    }

    /// <summary>Returns the value or the default without reporting an invalid word.</summary>
    public bool IsOn(ValueReader values) => Parse(values) ?? DefaultValue;

    private bool? Parse(ValueReader values) => values.Text(Name)?.ToUpperInvariant() switch
    {
        "TRUE" or "YES" => true,
        "FALSE" or "NO" => false,
        _ => null,
    };
}

/// <summary>A key with a text value.</summary>
internal sealed record TextKey(string Name, string Range, string Meaning, Func<ServerConfiguration, string, ServerConfiguration>? Set = null) : ConfigurationKey(Name, Meaning)
{
    public override string Range { get; init; } = Range;

    /// <summary>A check of the value, with the message and remedy if it fails; null if all values are valid.</summary>
    public (Func<string, bool> IsGood, string What, string Remedy)? Demand { get; init; }

    public override ServerConfiguration Apply(ServerConfiguration configuration, ValueReader values)
    {
        if (Set is null || values.Text(Name) is not { } text)
        {
            return configuration;
        }

        if (Demand is var (isGood, what, remedy) && !isGood(text))
        {
            values.ReportInvalid(Name, IsLenient, what, remedy);
            return configuration;
        }

        return Set(configuration, text);
    }
}

/// <summary>A key with an enumerated value.</summary>
internal sealed record EnumKey<T>(string Name, T? DefaultValue, string Meaning) : ConfigurationKey(Name, Meaning)
    where T : struct, Enum
{
    private static readonly string[] Words = [.. Enum.GetNames<T>().Select(n => n.ToLowerInvariant())];

    public override string Default { get; init; } = DefaultValue is { } usual ? usual.ToString().ToLowerInvariant() : "none";

    public override string Range => string.Join(", ", Words);

    /// <summary>Parses a name, ignoring case. Unlike <see cref="Enum.TryParse{TEnum}(string, out TEnum)"/>, it accepts no numbers and no lists of names.</summary>
    public static T? Parse(string text) => Words.Contains(text.ToLowerInvariant()) ? Enum.Parse<T>(text, ignoreCase: true) : null;

    public override ServerConfiguration Apply(ServerConfiguration configuration, ValueReader values) => configuration;

    /// <summary>Returns the value or the default, or null after an error.</summary>
    public T? Read(ValueReader values)
    {
        if (values.Text(Name) is not { } text)
        {
            return DefaultValue;
        }

        if (Parse(text) is { } word)
        {
            return word;
        }

        var instead = DefaultValue is { } usual ? $" to use {usual.ToString().ToLowerInvariant()}" : string.Empty;
        values.Error(Name, $"must be {string.Join(", ", Words.SkipLast(1))} or {Words[^1]}", $"write one of these words, or remove the line{instead}");
        return null;
    }
}

/// <summary>How a key's value is parsed.</summary>
internal enum ValueSyntax
{
    /// <summary>Trailing comments and enclosing quotes are removed, and <c>${NAME}</c> is expanded.</summary>
    Text,

    /// <summary>Like <see cref="Text"/>; <c>~</c> and <c>$NAME</c> are also expanded.</summary>
    Path,

    /// <summary>Only trailing comments are removed.</summary>
    Name,

    /// <summary>The value is used as written.</summary>
    Literal,

    /// <summary>The value is used as written and never shown.</summary>
    Secret,
}
