using System.Globalization;
using System.Text;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Silo.Postgres;

/// <summary>
/// Identifies a prepared transaction by its global id, <c>gk:ENSEMBLE:EPOCH:TRANSACTION</c>, and, after it has been prepared, by its number in the
/// database. A transaction is prepared at most once per epoch, so no two attempts share a global id.
/// </summary>
/// <remarks>
/// ENSEMBLE depends on the ensemble's name and secret, and on the participant. Outside a pair it ends with a dot and
/// the identity of the root tree's history, so no two histories share a global id. The fence omits the identity, so
/// that it excludes a second history with the same configuration.
/// </remarks>
/// <param name="Gid">The global id. It has at most 161 characters; PostgreSQL allows 199.</param>
/// <param name="Epoch">The epoch of the leadership that prepares it.</param>
/// <param name="Id">The transaction.</param>
/// <param name="Xid">Its number in the database (<c>xid8</c>); null until it is known.</param>
internal sealed record PreparedTransactionId(string Gid, long Epoch, TransactionId Id, string? Xid)
{
    /// <summary>Returns the prefix of all ids of an ensemble and participant.</summary>
    /// <param name="identity">Identifies the ensemble and the participant.</param>
    public static string PrefixOf(string identity) => $"gk:{identity}:";

    /// <summary>Returns the start of the ids that also name a history, which follows it.</summary>
    /// <inheritdoc cref="PrefixOf"/>
    public static string StartOfHistories(string identity) => $"gk:{identity}.";

    /// <summary>Parses a global id of any ensemble; null if it has another form.</summary>
    public static PreparedTransactionId? Parse(string gid) =>
        gid.Split(':', 3) is ["gk", var identity, _] ? Parse(PrefixOf(identity), gid) : null;

    /// <summary>Creates the id, before the transaction is prepared.</summary>
    public static PreparedTransactionId Of(string prefix, long epoch, TransactionId id) => new(string.Create(CultureInfo.InvariantCulture, $"{prefix}{epoch}:{id}"), epoch, id, null);

    /// <summary>Parses a global id from the database's list.</summary>
    /// <returns>The id; null when it does not have the prefix.</returns>
    public static PreparedTransactionId? Parse(string prefix, string gid)
    {
        if (!gid.StartsWith(prefix, StringComparison.Ordinal) || gid[prefix.Length..].Split(':', 2) is not [var epoch, var id])
        {
            return null;
        }

        return long.TryParse(epoch, NumberStyles.None, CultureInfo.InvariantCulture, out var incarnation) && TransactionId.TryParse(id, out var transaction)
            ? new PreparedTransactionId(gid, incarnation, transaction, null)
            : null;
    }

    /// <summary>Decodes the format of <see cref="Encode"/>.</summary>
    /// <exception cref="FormatException">The bytes are not in this format.</exception>
    public static PreparedTransactionId Decode(ReadOnlyMemory<byte> bytes)
    {
        var lines = Encoding.ASCII.GetString(bytes.Span).Split('\n');
        if (lines.Length is 1 or 2 && Parse(lines[0]) is { } mark
            && (lines.Length == 1 || ulong.TryParse(lines[1], NumberStyles.None, CultureInfo.InvariantCulture, out _)))
        {
            return mark with { Xid = lines.Length == 2 ? lines[1] : null };
        }

        throw new FormatException("a record of a database's part in a transaction contains no valid id: it was written by a newer version, or for another kind of participant");
    }

    /// <summary>Encodes the id for the log.</summary>
    public byte[] Encode() => Encoding.ASCII.GetBytes(Xid is null ? Gid : $"{Gid}\n{Xid}");
}

/// <summary>A prepared transaction of this ensemble in a database.</summary>
/// <param name="Mark">Its id.</param>
/// <param name="Since">The time at which it was prepared, by the database's clock, in ms since the Unix epoch.</param>
/// <param name="Age">Its age in ms.</param>
/// <param name="State">Its state in the log, as text.</param>
internal sealed record PostgresPreparedTransaction(PreparedTransactionId Mark, long Since, long Age, string State);
