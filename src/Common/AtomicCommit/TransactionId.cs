using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// The globally unique id of a transaction, which its coordinator allocates. Only the incarnation of the coordinator that has allocated an id may
/// begin the transaction. A later incarnation without records of it answers as its protocol requires, so a transaction never runs twice. The text
/// form is <c>home:incarnation:sequence</c>, at most <see cref="MaxLength"/> characters, and is valid as a grain key, a znode name and a PostgreSQL
/// gid.
/// </summary>
/// <param name="Home">The name of the coordinator's tree: 1 to <see cref="MaxHomeLength"/> characters of <c>a-z A-Z 0-9 . _ -</c>.</param>
/// <param name="Incarnation">The incarnation of the coordinator. It is greater than 0 and increases.</param>
/// <param name="Sequence">The number of the transaction within the incarnation, greater than 0.</param>
public readonly record struct TransactionId(string Home, long Incarnation, long Sequence) : IComparable<TransactionId>
{
    /// <summary>The maximum length of <see cref="Home"/>.</summary>
    public const int MaxHomeLength = 64;

    /// <summary>The maximum length of the text form.</summary>
    public const int MaxLength = MaxHomeLength + 2 + (2 * 19);

    /// <summary>Whether all parts are within their ranges.</summary>
    public bool IsValid => Incarnation > 0 && Sequence > 0 && NameValidator.IsValid(Home, MaxHomeLength);

    /// <summary>Parses the text form.</summary>
    /// <param name="text">The text.</param>
    /// <param name="id">The id, if the method returns true.</param>
    public static bool TryParse([NotNullWhen(true)] string? text, out TransactionId id)
    {
        id = default;
        if (text is null || text.Length > MaxLength || text.Split(':') is not [var homeTree, var incarnation, var sequence])
        {
            return false;
        }

        if (!long.TryParse(incarnation, NumberStyles.None, CultureInfo.InvariantCulture, out var life)
            || !long.TryParse(sequence, NumberStyles.None, CultureInfo.InvariantCulture, out var number))
        {
            return false;
        }

        id = new TransactionId(homeTree, life, number);
        return id.IsValid && id.ToString() == text;
    }

    /// <summary>Parses the text form.</summary>
    /// <exception cref="FormatException">The text is not a valid id.</exception>
    public static TransactionId Parse(string text) => TryParse(text, out var id)
        ? id
        : throw new FormatException($"'{text}' is not a transaction id: the format is home:incarnation:sequence, for example root:7:42");

    /// <summary>Validates the id.</summary>
    /// <exception cref="FormatException">A part is out of range. The message contains the id and the ranges.</exception>
    public TransactionId Demand() => IsValid
        ? this
        : throw new FormatException($"transaction id '{this}': the home has 1 to {MaxHomeLength} characters of a-z A-Z 0-9 . _ -, the numbers are greater than 0");

    /// <summary>Order by home, incarnation and sequence.</summary>
    public int CompareTo(TransactionId other)
    {
        var order = string.CompareOrdinal(Home, other.Home);
        order = order != 0 ? order : Incarnation.CompareTo(other.Incarnation);
        return order != 0 ? order : Sequence.CompareTo(other.Sequence);
    }

    /// <summary>The order of <see cref="CompareTo"/>.</summary>
    public static bool operator <(TransactionId left, TransactionId right) => left.CompareTo(right) < 0;

    /// <summary>The order of <see cref="CompareTo"/>.</summary>
    public static bool operator >(TransactionId left, TransactionId right) => left.CompareTo(right) > 0;

    /// <summary>The order of <see cref="CompareTo"/>.</summary>
    public static bool operator <=(TransactionId left, TransactionId right) => left.CompareTo(right) <= 0;

    /// <summary>The order of <see cref="CompareTo"/>.</summary>
    public static bool operator >=(TransactionId left, TransactionId right) => left.CompareTo(right) >= 0;

    /// <inheritdoc/>
    public override string ToString() => string.Create(CultureInfo.InvariantCulture, $"{Home}:{Incarnation}:{Sequence}");
}
