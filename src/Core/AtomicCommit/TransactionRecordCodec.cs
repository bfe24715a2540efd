using System.Buffers;
using System.Diagnostics;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>
/// Encodes a <see cref="KeyedTransactionRecord"/>: a format byte, a type byte, the transaction and the owner, then the fields of the record in order.
/// Nothing may follow. The log adds length and checksum.
/// </summary>
internal static class TransactionRecordCodec
{
    /// <summary>The position of the key in an entry. It has the format of <see cref="EncodeKey"/>.</summary>
    internal const int KeyOffset = 2;

    private const byte Format = 1;

    // The stored form of Decided.IsDeferred, in place of the reason.
    private const string DeferredMark = "the participant was interrupted while it waited for its turn: try again";

    private enum Tag
    {
        Prepared = 1,
        PreCommitted = 2,
        Decided = 3,
        End = 4,
        Promised = 5,
        Accepted = 6,
        Announced = 7,
        DecidedByHand = 8,
    }

    /// <summary>Appends the bytes of an entry.</summary>
    /// <param name="output">The destination.</param>
    /// <param name="entry">The entry.</param>
    public static void Encode(IBufferWriter<byte> output, KeyedTransactionRecord entry)
    {
        ArgumentNullException.ThrowIfNull(output);
        ArgumentNullException.ThrowIfNull(entry);
        var w = new FixedWidthWriter(output);
        w.Byte(Format);
        w.Byte((int)TagOf(entry.Record));
        w.Id(entry.Id);
        w.Role(entry.Role);
        switch (entry.Record)
        {
            case TransactionRecord.Prepared r:
                w.Descriptor(r.Descriptor);
                w.Bytes(r.Redo.Span);
                w.Bytes(r.Undo.Span);
                break;
            case TransactionRecord.Announced r:
                w.Descriptor(r.Descriptor);
                w.Bytes(r.Mark.Span);
                break;
            case TransactionRecord.Decided r:
                w.Byte((int)r.Decision);
                // A grain's own reason can be any text, but must not be read as the mark.
                w.Text(r.IsDeferred ? DeferredMark : r.Reason == DeferredMark ? r.Reason + "." : r.Reason);
                w.Bool(r.Descriptor is not null);
                if (r.Descriptor is not null)
                {
                    w.Descriptor(r.Descriptor);
                }

                break;
            case TransactionRecord.Promised r:
                w.Ballot(r.Ballot);
                w.Descriptor(r.Descriptor);
                break;
            case TransactionRecord.Accepted r:
                w.Descriptor(r.Descriptor);
                w.Votes(r.Votes);
                break;
            default:
                break;
        }

        w.Flush();
    }

    /// <summary>Reads the owner of an entry from its first bytes.</summary>
    /// <param name="entry">The bytes of one entry.</param>
    /// <exception cref="FormatException">The bytes are truncated, or contain a value out of range.</exception>
    public static TransactionRoleKey KeyOf(ReadOnlyMemory<byte> entry)
    {
        var r = Begin(entry, out _);
        return new TransactionRoleKey(r.Id(), r.Role());
    }

    /// <summary>
    /// Whether a role is unfinished if this entry is its last one. A participant is unfinished if it may have voted Yes and does not know the decision. A
    /// coordinator is unfinished if it must still send its decision. Reads only the first bytes.
    /// </summary>
    /// <param name="entry">The bytes of one entry.</param>
    /// <returns>Null if the entry does not change the previous result, or was written by a newer version.</returns>
    /// <exception cref="FormatException">The bytes are truncated, or contain a value out of range.</exception>
    public static bool? LeavesUnfinished(ReadOnlyMemory<byte> entry)
    {
        var r = Begin(entry, out var tag);
        r.Id();
        var owner = r.Role();
        switch (tag)
        {
            case Tag.Announced or Tag.Prepared:
                return true;
            case Tag.Decided or Tag.DecidedByHand:
                r.Decision();

                // After a loss of records, a database with a deferral is in doubt.
                var isDeferred = r.Reason() == DeferredMark && owner.Participant.IsDatabase;
                return r.Bool("terms") && (isDeferred || owner.Kind == TransactionRoleKind.Coordinator);
            case Tag.End:
                return false;
            default:
                return null;
        }
    }

    /// <summary>
    /// Whether a grain or database must still apply a commit after this entry. Such a participant logs the decision twice: with the descriptor when it
    /// learns the decision, and without it when the decision is applied. Reads only the first bytes.
    /// </summary>
    /// <returns>Null if the entry does not change the previous result.</returns>
    /// <exception cref="FormatException">The bytes are truncated, or contain a value out of range.</exception>
    internal static bool? LeavesUnapplied(ReadOnlyMemory<byte> entry)
    {
        var r = Begin(entry, out var tag);
        if (tag is not (Tag.Decided or Tag.DecidedByHand))
        {
            return null;
        }

        r.Id();
        var (owner, decision) = (r.Role(), r.Decision());
        r.Reason();
        return r.Bool("terms") && decision == Decision.Commit
            && owner.Kind == TransactionRoleKind.Participant && !owner.Participant.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal);
    }

    /// <summary>
    /// Whether the role's resource may hold work after this entry, or an acceptor's votes may be needed. A tree ends
    /// its work without a record. Reads only the first bytes.
    /// </summary>
    /// <returns>Null if the entry does not change the previous result.</returns>
    /// <exception cref="FormatException">The bytes are truncated, or contain a value out of range.</exception>
    internal static bool? LeavesWork(ReadOnlyMemory<byte> entry)
    {
        var r = Begin(entry, out var tag);
        if (tag is not (Tag.Decided or Tag.DecidedByHand))
        {
            return tag is Tag.End or Tag.PreCommitted ? null : true;
        }

        r.Id();
        var owner = r.Role();
        r.Decision();
        r.Reason();
        var isEnd = owner.Kind != TransactionRoleKind.Participant || (!r.Bool("terms")
            && !owner.Participant.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal));
        return isEnd ? false : null;
    }

    /// <summary>Whether this version knows the type of an entry.</summary>
    internal static bool IsKnown(ReadOnlySpan<byte> entry) => (Tag)entry[1] is >= Tag.Prepared and <= Tag.DecidedByHand;

    /// <summary>Returns an entry without its redo and undo.</summary>
    /// <exception cref="FormatException">It is a malformed prepared record.</exception>
    internal static ReadOnlyMemory<byte> WithoutPayloads(ReadOnlyMemory<byte> entry)
    {
        if ((Tag)entry.Span[1] != Tag.Prepared)
        {
            return entry;
        }

        // They are the last two fields, and each follows its length.
        var prepared = (TransactionRecord.Prepared)Decode(entry).Record;
        var shortened = new byte[entry.Length - prepared.Redo.Length - prepared.Undo.Length];
        entry.Span[..(shortened.Length - (2 * sizeof(int)))].CopyTo(shortened);
        return shortened;
    }

    /// <summary>Appends the bytes of a key.</summary>
    /// <param name="output">The destination.</param>
    /// <param name="key">The key.</param>
    public static void EncodeKey(IBufferWriter<byte> output, TransactionRoleKey key)
    {
        ArgumentNullException.ThrowIfNull(output);
        var w = new FixedWidthWriter(output);
        w.Id(key.Id);
        w.Role(key.Role);
        w.Flush();
    }

    /// <summary>Reads a key.</summary>
    /// <param name="input">The bytes of exactly one key.</param>
    /// <exception cref="FormatException">The bytes are truncated, too long, or contain a value out of range.</exception>
    public static TransactionRoleKey DecodeKey(ReadOnlyMemory<byte> input)
    {
        var r = new FixedWidthReader(input, "atomic commit key");
        var key = new TransactionRoleKey(r.Id(), r.Role());
        r.ExpectEnd();
        return key;
    }

    /// <summary>Reads an entry. Redo and undo are slices of the input, which must therefore not change afterwards.</summary>
    /// <param name="input">The bytes of exactly one entry.</param>
    /// <exception cref="FormatException">The bytes are truncated, too long, or contain a value out of range.</exception>
    public static KeyedTransactionRecord Decode(ReadOnlyMemory<byte> input)
    {
        var r = Begin(input, out var tag);
        var id = r.Id();
        var owner = r.Role();
        TransactionRecord record;
        switch (tag)
        {
            case Tag.Prepared:
                record = new TransactionRecord.Prepared(r.Descriptor(), r.Payload("redo"), r.Payload("undo"));
                break;
            case Tag.Announced:
                record = new TransactionRecord.Announced(r.Descriptor(), r.Payload("mark"));
                break;
            case Tag.PreCommitted:
                record = new TransactionRecord.PreCommitted();
                break;
            case Tag.Decided or Tag.DecidedByHand:
                var decision = r.Decision();
                var reason = r.Reason();
                record = new TransactionRecord.Decided(decision, r.Bool("terms") ? r.Descriptor() : null, reason)
                {
                    ByHand = tag == Tag.DecidedByHand,
                    IsDeferred = reason == DeferredMark,
                };
                break;
            case Tag.End:
                record = new TransactionRecord.End();
                break;
            case Tag.Promised:
                record = new TransactionRecord.Promised(r.Ballot(), r.Descriptor());
                break;
            case Tag.Accepted:
                var terms = r.Descriptor();
                var votes = r.Votes(atLeast: 1);
                record = Array.TrueForAll(votes, v => v.Participant < terms.Participants.Count && v.Ballot == votes[0].Ballot)
                    ? new TransactionRecord.Accepted(terms, votes)
                    : throw r.CreateError("votes", "a vote belongs to an unknown participant or to another ballot");
                break;
            default:
                throw r.CreateError("type", $"{(int)tag} is unknown");
        }

        r.ExpectEnd();
        return new KeyedTransactionRecord(id, owner, record);
    }

    private static FixedWidthReader Begin(ReadOnlyMemory<byte> input, out Tag tag)
    {
        var r = new FixedWidthReader(input, "atomic commit record");
        var format = r.Byte("format");
        if (format != Format)
        {
            throw r.CreateError("format", $"{format} is unknown, this server reads {Format}: it was written by a newer version");
        }

        tag = (Tag)r.Byte("type");
        return r;
    }

    private static Tag TagOf(TransactionRecord record) => record switch
    {
        TransactionRecord.Prepared => Tag.Prepared,
        TransactionRecord.PreCommitted => Tag.PreCommitted,
        TransactionRecord.Decided { ByHand: true } => Tag.DecidedByHand,
        TransactionRecord.Decided => Tag.Decided,
        TransactionRecord.End => Tag.End,
        TransactionRecord.Promised => Tag.Promised,
        TransactionRecord.Accepted => Tag.Accepted,
        TransactionRecord.Announced => Tag.Announced,
        _ => throw new UnreachableException($"unknown record {record.GetType().Name}"),
    };
}
