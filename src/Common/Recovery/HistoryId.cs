using System.Globalization;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Identifies the origin of a tree's history in one ensemble. It is created once and never changes. Epochs and zxids
/// are comparable only within one history, because every new ensemble counts from the same start.
/// </summary>
public readonly record struct HistoryId
{
    /// <summary>The number of bits in an identity.</summary>
    public const int Bits = 48;

    private const long OriginalFlag = 1L << (Bits - 1);

    /// <summary>Creates the identity that consists of the low <see cref="Bits"/> bits of a number.</summary>
    public HistoryId(long value) => Value = value & ((1L << Bits) - 1);

    /// <summary>The value of a replica that knows no identity.</summary>
    public static HistoryId None => default;

    /// <summary>The number; 0 for <see cref="None"/>.</summary>
    public long Value { get; }

    /// <summary>
    /// Whether the history has had this identity since before its first transaction. Transactions without an identity,
    /// such as those of version 0.3.0, then belong to another history, unless <c>OriginEvidence</c> exists.
    /// </summary>
    public bool IsOriginal => (Value & OriginalFlag) != 0;

    /// <summary>Creates an identity other than <see cref="None"/> from 8 random bytes or the start of a hash.</summary>
    public static HistoryId From(ReadOnlySpan<byte> bytes) => new((BitConverter.ToInt64(bytes) & ~OriginalFlag) | 1);

    /// <summary>Returns this identity with the given value of <see cref="IsOriginal"/>.</summary>
    public HistoryId WithOriginal(bool isOriginal) => new(isOriginal ? Value | OriginalFlag : Value & ~OriginalFlag);

    /// <inheritdoc/>
    public override string ToString() => Value.ToString("x12", CultureInfo.InvariantCulture);
}

/// <summary>What a server knows about the origin of its data.</summary>
/// <param name="Id">The identity that it has stored, or <see cref="HistoryId.None"/>.</param>
/// <param name="HasTransactions">Whether it has transactions. Without any, it may adopt another identity.</param>
/// <param name="EmptyReason">Valid only while the server has not entered an epoch.</param>
internal readonly record struct HistoryOrigin(HistoryId Id, bool HasTransactions, EmptyReason EmptyReason)
{
    /// <summary>Begins the problem of a foreign replica. The dashboard recognizes it by these words.</summary>
    public const string Conflict = "its data has another origin";

    /// <summary>The same for a replica that has diverged.</summary>
    public const string Mismatch = "its data differs from that of the majority";

    /// <summary>Only for transactions without an identity: a value of <c>OriginEvidence</c>, if any.</summary>
    public HistoryId Evidence { get; init; }

    /// <summary>Whether the server has transactions of another history than the given one.</summary>
    public bool ConflictsWith(HistoryId other) => HasTransactions && other != HistoryId.None && Id != other
        && (Id != HistoryId.None || (other.IsOriginal && other != Evidence));
}

/// <summary>Why a replica has never entered an epoch. The values are sent between servers.</summary>
internal enum EmptyReason
{
    /// <summary>The server is new, or it has lost its data.</summary>
    Unknown = 0,

    /// <summary>The tree is newer than the server's other data.</summary>
    NothingToRecover = 1,

    /// <summary>The tree is older than the server's data directory, so other servers may have its history.</summary>
    JoinedLater = 2,

    /// <summary>The operator has accepted the loss of the server's data.</summary>
    LossAccepted = 3,
}
