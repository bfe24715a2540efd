using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>A request from a replica in one ensemble to a replica of the same tree in the other ensemble. A request may be lost, and may be repeated.</summary>
/// <param name="Pair">The number that identifies the pair of ensembles.</param>
/// <param name="Generation">The highest generation that the sender knows.</param>
internal abstract record StandbyQuestion(long Pair, int Generation)
{
    /// <summary>Requests the committed transactions after a given zxid. If no such transaction exists yet, the receiver waits briefly for the next commit.</summary>
    /// <param name="Pair">The number that identifies the pair of ensembles.</param>
    /// <param name="Generation">The highest generation that the sender knows.</param>
    /// <param name="After">The last transaction in the sender's log.</param>
    /// <param name="Committed">The last transaction that a quorum of the sender's ensemble has.</param>
    /// <param name="IsComplete">Whether the sender's ensemble has a complete copy of all trees.</param>
    /// <param name="MaxBytes">The approximate maximum size of the response.</param>
    /// <param name="MaxTxns">The maximum number of transactions, used when another request covers the following range; 0 for no limit.</param>
    public sealed record Fetch(long Pair, int Generation, Zxid After, Zxid Committed, bool IsComplete, int MaxBytes, int MaxTxns) : StandbyQuestion(Pair, Generation);

    /// <summary>Requests a slice of a copy of the whole state.</summary>
    /// <param name="Pair">The number that identifies the pair of ensembles.</param>
    /// <param name="Generation">The highest generation that the sender knows.</param>
    /// <param name="CopyId">The id of the copy, from the first response; 0 starts a new copy.</param>
    /// <param name="Index">The number of the slice, from 0.</param>
    /// <param name="Last">The last transaction in the sender's log. The copy must be newer.</param>
    public sealed record Copy(long Pair, int Generation, long CopyId, int Index, Zxid Last) : StandbyQuestion(Pair, Generation);

    /// <summary>Asks the leader for the last transaction that may have been committed before this request.</summary>
    /// <param name="Pair">The number that identifies the pair of ensembles.</param>
    /// <param name="Generation">The highest generation that the sender knows.</param>
    public sealed record Position(long Pair, int Generation) : StandbyQuestion(Pair, Generation);

    /// <summary>Asks a server for permission to acknowledge writes. The replica of the root tree decides which ensemble may do so. Replicas of other trees only check whether they have transactions that the sender lacks.</summary>
    /// <param name="Pair">The number that identifies the pair of ensembles.</param>
    /// <param name="Generation">The generation that the sender's ensemble has begun.</param>
    /// <param name="Last">The last transaction in the sender's log.</param>
    /// <param name="Promotion">The generation of the last promotion that the sender knows; 0 if it knows of no promotion. The sender need not have the transactions that this promotion replaced.</param>
    public sealed record Permission(long Pair, int Generation, Zxid Last, int Promotion)
        : StandbyQuestion(Pair, Generation)
    {
        /// <summary>
        /// The sender's epoch, if a failed promotion has moved it into the range of a later generation. The receiver
        /// must reach that range before it permits, so that its own promotion uses later epochs.
        /// </summary>
        public Epoch Epoch { get; init; }
    }

    /// <summary>
    /// Reports the voters of the sender's ensemble. The receiver answers <see cref="StandbyAnswer.Permitted"/>.
    /// </summary>
    /// <param name="Pair">The number that identifies the pair of ensembles.</param>
    /// <param name="Generation">The generation of the sender's record.</param>
    /// <param name="Voters">The voters.</param>
    public sealed record Servers(long Pair, int Generation, IReadOnlyList<StandbyServer> Voters)
        : StandbyQuestion(Pair, Generation);

    /// <summary>Asks any server for the address of a voter that the sender's record lacks.</summary>
    /// <param name="Pair">The number that identifies the pair of ensembles.</param>
    /// <param name="Generation">The highest generation that the sender knows.</param>
    /// <param name="Server">The voter.</param>
    public sealed record FindServer(long Pair, int Generation, ServerId Server) : StandbyQuestion(Pair, Generation);

    /// <summary>
    /// Informs a server that does not know the pair that its ensemble belongs to it. The receiver lacks the key of the
    /// pair, so the hosts sign this request with the ensembles' common secret.
    /// </summary>
    /// <param name="Record">The record as the receiver had it, without keys.</param>
    /// <param name="Time">The sender's wall-clock time in ms.</param>
    public sealed record Claim(StandbyRecord Record, long Time) : StandbyQuestion(Record.Pair, Record.Generation)
    {
        /// <summary>The first byte of the encoded request.</summary>
        public const byte Kind = 35;
    }

    /// <summary>Encodes the request.</summary>
    public byte[] Encode()
    {
        var output = new ArrayBufferWriter<byte>(48);
        var writer = new CompactWriter(output);
        writer.Byte(this switch
        {
            Fetch => 1,
            Copy => 2,
            Position => 3,
            Servers => 32,
            FindServer => 33,
            Claim => Claim.Kind,
            Permission { Epoch.Value: > 0 } => 34,
            _ => 4,
        });
        writer.Fixed64(Pair);
        writer.Unsigned((uint)Generation);
        switch (this)
        {
            case Fetch fetch:
                writer.Fixed64(fetch.After.Value);
                writer.Fixed64(fetch.Committed.Value);
                writer.Byte(fetch.IsComplete ? (byte)1 : (byte)0);
                writer.Unsigned((uint)fetch.MaxBytes);
                writer.Unsigned((uint)fetch.MaxTxns);
                break;
            case Copy copy:
                writer.Fixed64(copy.CopyId);
                writer.Unsigned((uint)copy.Index);
                writer.Fixed64(copy.Last.Value);
                break;
            case Claim claim:
                var record = new ArrayBufferWriter<byte>();
                StandbyRecord.Encode(record, claim.Record);
                writer.Bytes(record.WrittenSpan);
                writer.Fixed64(claim.Time);
                break;
            case FindServer find:
                writer.Signed(find.Server.Value);
                break;
            case Servers servers:
                StandbyRecord.Encode(writer, servers.Voters);
                break;
            case Permission permission:
                writer.Fixed64(permission.Last.Value);
                writer.Unsigned((uint)permission.Promotion);
                if (permission.Epoch != Epoch.None)
                {
                    writer.Unsigned((uint)permission.Epoch.Value);
                }

                break;
            default:
                break;
        }

        return output.WrittenSpan.ToArray();
    }

    /// <summary>Decodes a request.</summary>
    /// <exception cref="FormatException">The bytes are not a valid request.</exception>
    public static StandbyQuestion Decode(ReadOnlySpan<byte> input)
    {
        var reader = new CompactReader(input);
        var kind = reader.Byte("kind of a question");
        var pair = reader.Fixed64("pair");
        var generation = (int)Math.Min(reader.Unsigned32("generation"), int.MaxValue);
        StandbyQuestion question = kind switch
        {
            1 => new Fetch(pair, generation, Zxid(ref reader), Zxid(ref reader), reader.Byte("flag") != 0, Number(ref reader, "size"), Number(ref reader, "count")),
            2 => new Copy(pair, generation, reader.Fixed64("copy"), Number(ref reader, "index"), Zxid(ref reader)),
            3 => new Position(pair, generation),
            4 => new Permission(pair, generation, Zxid(ref reader), Number(ref reader, "promotion")),
            32 => new Servers(pair, generation, StandbyRecord.DecodeServers(ref reader)),
            33 => new FindServer(pair, generation, new ServerId(reader.Signed32("server"))),
            34 => new Permission(pair, generation, Zxid(ref reader), Number(ref reader, "promotion"))
            {
                Epoch = new Epoch(Number(ref reader, "epoch")),
            },
            Claim.Kind => new Claim(
                StandbyRecord.Decode(reader.Bytes("record")) ?? throw new FormatException("a claim has no record"),
                reader.Fixed64("time")),
            _ => throw new FormatException($"request type {kind} of another ensemble is not known: run the same version in both ensembles"),
        };
        reader.ExpectEnd("a request of another ensemble");
        return question;
    }

    private static Zxid Zxid(ref CompactReader reader) => new(reader.Fixed64("zxid"));

    private static int Number(ref CompactReader reader, string what) => (int)Math.Min(reader.Unsigned32(what), int.MaxValue);
}

/// <summary>The refusals in a pair on which a decision depends.</summary>
internal enum RefusalKind
{
    /// <summary>The reason is only for the operator.</summary>
    Other,

    /// <summary>The server does not know the pair.</summary>
    NotInPair,

    /// <summary>Its ensemble is a detached standby.</summary>
    Detached,

    /// <summary>Its version does not know the command.</summary>
    UnknownRequest,

    /// <summary>It cannot ask the leader of a tree.</summary>
    NoLeader,

    /// <summary>Its trees have different histories.</summary>
    MixedHistories,

    /// <summary>The same, until the other trees have caught up with a full copy.</summary>
    NewerTree,
}

/// <summary>The response to a <see cref="StandbyQuestion"/>.</summary>
internal abstract record StandbyAnswer
{
    private StandbyAnswer()
    {
    }

    /// <summary>The response of a server that does not know the pair. Its text is part of the protocol.</summary>
    public static Refused NotInPair { get; } = new(0, null, RefusalCodec.NotInPair);

    /// <summary>Returns the reason in a detached standby's refusals. The text is part of the protocol.</summary>
    internal static string DescribeDetached(StandbyEnsemble standby) => standby.Name + RefusalCodec.Detached;

    /// <summary>This server cannot serve the request, or cannot serve it now.</summary>
    /// <param name="Generation">The highest generation that this server knows; 0 if it belongs to no pair or to a different pair.</param>
    /// <param name="Leader">The leader of the tree, if that is another server.</param>
    /// <param name="Reason">The reason.</param>
    public sealed record Refused(int Generation, ServerId? Leader, string Reason) : StandbyAnswer
    {
        internal RefusalKind Kind => RefusalCodec.Read(this);
    }

    /// <summary>The committed transactions that directly follow the requested zxid.</summary>
    /// <param name="Committed">The last committed transaction.</param>
    /// <param name="Txns">The transactions; empty if no transaction was committed while the request waited.</param>
    public sealed record Transactions(Zxid Committed, IReadOnlyList<Txn> Txns) : StandbyAnswer;

    /// <summary>The requester needs a copy of the whole state: the requested transactions are no longer in the log, or the requester's last transaction was never in the log.</summary>
    /// <param name="Forks">The promotions in the history of the tree, see <see cref="StandbyRecord.FindFork"/>.</param>
    /// <param name="IsUnknown">
    /// True if the requester's last transaction was certainly never in the responder's log. If false, only <paramref name="Forks"/> can show whether it was.
    /// </param>
    public sealed record Diverged(IReadOnlyList<StandbyFork> Forks, bool IsUnknown) : StandbyAnswer;

    /// <summary>A part of a copy of the state.</summary>
    /// <param name="CopyId">The number of the copy.</param>
    /// <param name="Index">The number of the slice.</param>
    /// <param name="Zxid">The transaction after which the log must be applied.</param>
    /// <param name="IsLast">Whether the copy is complete with this slice.</param>
    /// <param name="Data">The slice.</param>
    public sealed record Slice(long CopyId, int Index, Zxid Zxid, bool IsLast, ReadOnlyMemory<byte> Data) : StandbyAnswer;

    /// <summary>All writes that were acknowledged before the request are in the history up to this transaction.</summary>
    /// <param name="Zxid">The transaction.</param>
    public sealed record Reached(Zxid Zxid) : StandbyAnswer;

    /// <summary>This server permits the requester to acknowledge writes.</summary>
    public sealed record Permitted : StandbyAnswer;

    /// <summary>The answer to <see cref="StandbyQuestion.FindServer"/>.</summary>
    /// <param name="Address">The server's client address.</param>
    public sealed record Found(string Address) : StandbyAnswer;

    /// <summary>Encodes the response.</summary>
    public byte[] Encode()
    {
        var output = new ArrayBufferWriter<byte>(64);
        var writer = new CompactWriter(output);
        switch (this)
        {
            case Refused refused:
                writer.Byte(1);
                writer.Unsigned((uint)refused.Generation);
                writer.Signed(refused.Leader?.Value ?? -1);
                writer.Text(refused.Reason);
                break;
            case Transactions transactions:
                writer.Byte(2);
                writer.Fixed64(transactions.Committed.Value);
                writer.Unsigned((uint)transactions.Txns.Count);
                foreach (var txn in transactions.Txns)
                {
                    writer.Fixed64(txn.Zxid.Value);
                    writer.Byte((byte)txn.Kind);
                    writer.Bytes(txn.Payload.Span);
                }

                break;
            case Diverged diverged:
                writer.Byte(3);
                StandbyRecord.Encode(writer, diverged.Forks);
                writer.Byte(diverged.IsUnknown ? (byte)1 : (byte)0);
                break;
            case Slice slice:
                writer.Byte(4);
                writer.Fixed64(slice.CopyId);
                writer.Unsigned((uint)slice.Index);
                writer.Fixed64(slice.Zxid.Value);
                writer.Byte(slice.IsLast ? (byte)1 : (byte)0);
                writer.Bytes(slice.Data.Span);
                break;
            case Found found:
                writer.Byte(32);
                writer.Text(found.Address);
                break;
            case Reached reached:
                writer.Byte(5);
                writer.Fixed64(reached.Zxid.Value);
                break;
            default:
                writer.Byte(6);
                break;
        }

        return output.WrittenSpan.ToArray();
    }

    /// <summary>Decodes a response.</summary>
    /// <exception cref="FormatException">The bytes are not a valid response.</exception>
    public static StandbyAnswer Decode(ReadOnlyMemory<byte> input)
    {
        var reader = new CompactReader(input.Span);
        var kind = reader.Byte("kind of an answer");
        StandbyAnswer answer = kind switch
        {
            1 => ReadRefused(ref reader),
            2 => ReadTransactions(ref reader, input),
            3 => new Diverged(StandbyRecord.DecodeForks(ref reader), reader.Byte("flag") != 0),
            4 => ReadSlice(ref reader, input),
            5 => new Reached(new Zxid(reader.Fixed64("zxid"))),
            6 => new Permitted(),
            32 => new Found(reader.Text("address")),
            _ => throw new FormatException($"answer {kind} of another ensemble is not known: run the same version in both ensembles"),
        };
        reader.ExpectEnd("an answer of another ensemble");
        return answer;
    }

    private static Refused ReadRefused(ref CompactReader reader)
    {
        var generation = (int)Math.Min(reader.Unsigned32("generation"), int.MaxValue);
        var leader = new ServerId(reader.Signed32("leader"));
        return new Refused(generation, leader.IsServer ? leader : null, reader.Text("reason"));
    }

    private static Transactions ReadTransactions(ref CompactReader reader, ReadOnlyMemory<byte> input)
    {
        var committed = new Zxid(reader.Fixed64("zxid"));
        var txns = new Txn[reader.Count(smallest: 10, int.MaxValue, "transactions")];
        for (var i = 0; i < txns.Length; i++)
        {
            var zxid = new Zxid(reader.Fixed64("zxid"));
            var kind = (TxnKind)reader.Byte("kind of a transaction");
            if (kind is not (TxnKind.Application or TxnKind.Reconfiguration))
            {
                throw new FormatException($"transaction {zxid} has the unknown kind {(int)kind}");
            }

            txns[i] = new Txn(zxid, kind, ReadBytes(ref reader, input, "transaction"));
        }

        return new Transactions(committed, txns);
    }

    private static Slice ReadSlice(ref CompactReader reader, ReadOnlyMemory<byte> input) => new(
        reader.Fixed64("copy"),
        (int)Math.Min(reader.Unsigned32("index"), int.MaxValue),
        new Zxid(reader.Fixed64("zxid")),
        reader.Byte("flag") != 0,
        ReadBytes(ref reader, input, "slice"));

    /// <summary>Returns a part of the input, without copying it.</summary>
    private static ReadOnlyMemory<byte> ReadBytes(ref CompactReader reader, ReadOnlyMemory<byte> input, string what)
    {
        var length = reader.Bytes(what).Length;
        return input.Slice(reader.Position - length, length);
    }
}
