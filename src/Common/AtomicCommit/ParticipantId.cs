using System.Buffers;

namespace GrainKeeper.Common.AtomicCommit;

/// <summary>The name of a participant, for example <c>tree.root</c> or <c>postgres.accounts</c>.</summary>
/// <param name="Name">1 to <see cref="MaxLength"/> characters of <c>a-z A-Z 0-9 . _ -</c>.</param>
internal readonly record struct ParticipantId(string Name) : IComparable<ParticipantId>
{
    /// <summary>The maximum length of a name.</summary>
    public const int MaxLength = 100;

    /// <summary>The beginning of the names of participants that are trees.</summary>
    internal const string TreePrefix = "tree.";

    /// <summary>Whether the name is valid.</summary>
    public bool IsValid => NameValidator.IsValid(Name, MaxLength);

    /// <summary>Whether the participant is a user's grain, and neither a tree nor a database.</summary>
    internal bool IsGrain => !Name.StartsWith(TreePrefix, StringComparison.Ordinal) && !IsDatabase;

    /// <summary>Whether the participant is a database of the servers.</summary>
    internal bool IsDatabase => Name.AsSpan().StartsWith("postgres.", StringComparison.Ordinal);

    /// <inheritdoc/>
    public int CompareTo(ParticipantId other) => string.CompareOrdinal(Name, other.Name);

    /// <summary>Order by name.</summary>
    public static bool operator <(ParticipantId left, ParticipantId right) => left.CompareTo(right) < 0;

    /// <summary>Order by name.</summary>
    public static bool operator >(ParticipantId left, ParticipantId right) => left.CompareTo(right) > 0;

    /// <summary>Order by name.</summary>
    public static bool operator <=(ParticipantId left, ParticipantId right) => left.CompareTo(right) <= 0;

    /// <summary>Order by name.</summary>
    public static bool operator >=(ParticipantId left, ParticipantId right) => left.CompareTo(right) >= 0;

    /// <inheritdoc/>
    public override string ToString() => Name;
}

/// <summary>Validates the names in ids. Valid names need no quoting in keys, paths and SQL.</summary>
internal static class NameValidator
{
    private static readonly SearchValues<char> Allowed =
        SearchValues.Create("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-");

    public static bool IsValid(string? name, int maxLength) =>
        !string.IsNullOrEmpty(name) && name.Length <= maxLength && !name.AsSpan().ContainsAnyExcept(Allowed);
}
