using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Common.Watches;

/// <summary>
/// The position of a watch event in the history of a tree. Every server numbers the events of a transaction in the same way, whether or not they are watched. So a client can
/// state to any server which events it has seen.
/// </summary>
/// <param name="Zxid">The transaction.</param>
/// <param name="Ordinal">
/// The event's number within the transaction, from 1. A node that is created, changed or deleted has one event. After a creation or deletion, another one follows for the parent's children.
/// </param>
internal readonly record struct WatchEventPosition(Zxid Zxid, int Ordinal) : IComparable<WatchEventPosition>
{
    /// <summary>The number after all events of a transaction.</summary>
    public const int End = int.MaxValue;

    /// <summary>The position after all events of a transaction and of all earlier ones.</summary>
    public static WatchEventPosition After(Zxid zxid) => new(zxid, End);

    /// <summary>The last transaction with all its events before this position.</summary>
    public Zxid LastCompleteZxid => Ordinal == End ? Zxid : new Zxid(Zxid.Value - 1);

    /// <inheritdoc/>
    public int CompareTo(WatchEventPosition other) => Zxid == other.Zxid ? Ordinal.CompareTo(other.Ordinal) : Zxid.CompareTo(other.Zxid);

    /// <summary>Order by transaction, then number.</summary>
    public static bool operator <(WatchEventPosition left, WatchEventPosition right) => left.CompareTo(right) < 0;

    /// <summary>Order by transaction, then number.</summary>
    public static bool operator >(WatchEventPosition left, WatchEventPosition right) => left.CompareTo(right) > 0;

    /// <summary>Order by transaction, then number.</summary>
    public static bool operator <=(WatchEventPosition left, WatchEventPosition right) => left.CompareTo(right) <= 0;

    /// <summary>Order by transaction, then number.</summary>
    public static bool operator >=(WatchEventPosition left, WatchEventPosition right) => left.CompareTo(right) >= 0;

    /// <summary>Formats the position for messages.</summary>
    public override string ToString() => Ordinal == End ? $"{Zxid}" : $"{Zxid}/{Ordinal}";
}
