using GrainKeeper.Common;

namespace GrainKeeper.Silo.Configuration;

/// <summary>An error or a warning about the configuration.</summary>
/// <param name="IsError">Whether the server must not start; otherwise a warning.</param>
/// <param name="Key">The key.</param>
/// <param name="Where">File and line, environment or command line; null if the key is not set.</param>
/// <param name="Value">The value as written; null if the key is not set or secret.</param>
/// <param name="What">The problem, and the permitted values.</param>
/// <param name="Remedy">The remedy.</param>
public sealed record ConfigurationProblem(bool IsError, string Key, string? Where, string? Value, string What, string Remedy)
{
    /// <summary>Formats the problem as one line.</summary>
    public override string ToString()
    {
        var where = Where is null ? string.Empty : Where + ": ";
        var value = Value is null ? string.Empty : $" = '{Clip(Value)}'";
        return $"{where}{Key}{value}: {What}; {Remedy}";
    }

    // Limits the length and removes control characters, because the value can be arbitrary pasted text.
    internal static string Clip(string value)
    {
        var clean = string.Concat(value.Take(120).Select(c => char.IsControl(c) ? '?' : c));
        return value.Length > 120 ? clean + "…" : clean;
    }
}

/// <summary>The configuration has errors. The message lists all of them, one per line.</summary>
/// <param name="problems">All problems found, errors and warnings.</param>
internal sealed class ConfigurationException(IReadOnlyList<ConfigurationProblem> problems)
    : Exception(string.Join(Environment.NewLine, problems.Where(p => p.IsError))), IFailure
{
    /// <summary>All problems found, errors and warnings.</summary>
    public IReadOnlyList<ConfigurationProblem> Problems { get; } = problems;

    bool IFailure.IsNotApplied => true;

    bool IFailure.IsTransient => false;
}
