using System.Globalization;

namespace GrainKeeper.Core.Quorum;

/// <summary>The id of a server in the ensemble, 0 to 65,535, as in <c>server.N</c> of a zoo.cfg. The default value is no server and sorts before all servers.</summary>
/// <param name="Value">The number; -1 for no server.</param>
public readonly record struct ServerId(int Value) : IComparable<ServerId>
{
    /// <summary>The maximum id. A session id has at most two bytes for the id of its server.</summary>
    public const int Max = 65_535;

    // Stored with an offset of 1, so that an uninitialized value does not equal server 0.
    private readonly int _place = unchecked(Value + 1);

    /// <summary>The number; -1 for no server.</summary>
    public int Value
    {
        get => unchecked(_place - 1);
        init => _place = unchecked(value + 1);
    }

    /// <summary>Whether a server can have this number.</summary>
    public bool IsServer => Value is >= 0 and <= Max;

    /// <summary>Whether the id fits the one byte that old formats have for it.</summary>
    public bool IsShort => Value is >= 1 and <= byte.MaxValue;

    /// <summary>Parses an id in decimal notation.</summary>
    /// <param name="text">Decimal digits.</param>
    /// <param name="id">The id, or the default value.</param>
    /// <returns>Whether the text is a valid id.</returns>
    public static bool TryParse(ReadOnlySpan<char> text, out ServerId id)
    {
        id = int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out var number) ? new ServerId(number) : default;
        id = id.IsServer ? id : default;
        return id.IsServer;
    }

    /// <inheritdoc/>
    public int CompareTo(ServerId other) => _place.CompareTo(other._place);

    /// <summary>Order by number.</summary>
    public static bool operator <(ServerId left, ServerId right) => left._place < right._place;

    /// <summary>Order by number.</summary>
    public static bool operator >(ServerId left, ServerId right) => left._place > right._place;

    /// <summary>Order by number.</summary>
    public static bool operator <=(ServerId left, ServerId right) => left._place <= right._place;

    /// <summary>Order by number.</summary>
    public static bool operator >=(ServerId left, ServerId right) => left._place >= right._place;

    /// <inheritdoc/>
    public override string ToString() => Value.ToString(CultureInfo.InvariantCulture);
}
