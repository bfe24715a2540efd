using System.Buffers;
using System.Diagnostics;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Encodes a <see cref="ZabEnvelope"/>: a format byte, a type byte, channel and sequence, then the fields of the message in order. Integers are
/// little-endian, and byte arrays follow their 32-bit length. Nothing may follow the last field.
/// </summary>
internal static class ZabEnvelopeCodec
{
    private const byte Format = 1;
    private const int HeaderLength = 18;
    private const int ProposalsHeaderLength = 12;
    private const int TxnHeaderLength = 13;
    private const byte ObserverFlag = 1;
    private const byte WitnessFlag = 2;

    // The origin in FOLLOWERINFO, from the highest byte down: this mark, a byte of flags, and the identity.
    private const long OriginMark = 0x7f;
    private const int OriginMarkShift = 56;
    private const long EmptyReasonMask = 3;
    private const long TransactionsFlag = 4;
    private const long EvidenceFlag = 16;

    /// <summary>The maximum length of a reason in characters. Longer ones are truncated.</summary>
    public const int MaxReasonLength = 200;

    /// <summary>
    /// The largest payload that servers can exchange. It is sent alone, and then fills 64 MiB together with the length
    /// of its message. Only a standalone server commits larger ones; others receive them as a part of its state.
    /// </summary>
    internal const int MaxTxnPayload =
        (64 << 20) - sizeof(int) - HeaderLength - ProposalsHeaderLength - TxnHeaderLength;

    private enum Tag : byte
    {
        FollowerInfo = 1,
        LeaderInfo = 2,
        AckEpoch = 3,
        SyncDiff = 4,
        SyncTruncate = 5,
        SyncSnapshot = 6,
        SnapshotChunk = 7,
        SnapshotChunkReceived = 8,
        NewLeader = 9,
        AckNewLeader = 10,
        UpToDate = 11,
        Proposals = 12,
        Ack = 13,
        Commit = 14,
        Ping = 15,
        Pong = 16,
        Application = 17,
        Leaving = 18,
        Confirm = 19,
        Confirmed = 20,
        HistoryRequest = 21,
        HistoryPart = 22,
        HistoryInfo = 23,
        HashRequest = 24,
        HashReport = 25,
        HashMismatch = 26,
        ConfigurationInfo = 27,
        AckHistoryInfo = 28,
        LossInfo = 29,
        OtherBranch = 30,
    }

    /// <summary>Appends the bytes of an envelope.</summary>
    /// <param name="output">The destination. An <see cref="IGatheringWriter"/> references long payloads instead of copying them.</param>
    /// <param name="envelope">The envelope.</param>
    public static void Encode(IBufferWriter<byte> output, ZabEnvelope envelope)
    {
        ArgumentNullException.ThrowIfNull(output);
        ArgumentNullException.ThrowIfNull(envelope);
        var w = new FixedWidthWriter(output);
        switch (envelope.Message)
        {
            case ZabMessage.FollowerInfo m:
                w.Header(envelope, Tag.FollowerInfo);
                w.Int(m.AcceptedEpoch.Value);
                w.Byte((byte)((m.Observer ? ObserverFlag : 0) | (m.Witness ? WitnessFlag : 0)));
                w.Long(Pack(m.Origin));
                if (m.Branch is { } branch)
                {
                    w.Branch(branch);
                }

                break;
            case ZabMessage.OtherBranch m:
                w.Header(envelope, Tag.OtherBranch);
                w.Branch(m.Branch);
                break;
            case ZabMessage.HistoryInfo m:
                w.Header(envelope, Tag.HistoryInfo);
                w.Long(m.Id.Value);
                w.Bool(m.IsEstablished);
                w.Bool(m.IsProven);
                break;
            case ZabMessage.AckHistoryInfo:
                w.Header(envelope, Tag.AckHistoryInfo);
                break;
            case ZabMessage.ConfigurationInfo m:
                w.Header(envelope, Tag.ConfigurationInfo);
                w.Long(m.Version.Value);
                break;
            case ZabMessage.LossInfo m:
                w.Header(envelope, Tag.LossInfo);
                m.Loss.Write(ref w);
                if (m.Loss.Tag != default)
                {
                    w.Long(m.Loss.Tag.Value);
                }

                break;
            case ZabMessage.LeaderInfo m:
                w.Header(envelope, Tag.LeaderInfo);
                w.Int(m.NewEpoch.Value);
                break;
            case ZabMessage.AckEpoch m:
                w.Header(envelope, Tag.AckEpoch);
                w.Int(m.CurrentEpoch.Value);
                w.Long(m.LastZxid.Value);
                w.Long(m.OldestZxid.Value);
                w.Bool(m.NewlyAccepted);
                w.Int(m.Promised.Value);
                break;
            case ZabMessage.SyncDiff m:
                w.Header(envelope, Tag.SyncDiff);
                w.Long(m.UpTo.Value);
                break;
            case ZabMessage.SyncTruncate m:
                w.Header(envelope, Tag.SyncTruncate);
                w.Long(m.KeepUpTo.Value);
                w.Long(m.UpTo.Value);
                break;
            case ZabMessage.SyncSnapshot m:
                w.Header(envelope, Tag.SyncSnapshot);
                w.Long(m.Zxid.Value);
                w.Long(m.UpTo.Value);
                break;
            case ZabMessage.SnapshotChunk m:
                w.Header(envelope, Tag.SnapshotChunk);
                w.Int(m.Index);
                w.Bool(m.Last);
                w.Bytes(m.Data.Span);
                break;
            case ZabMessage.SnapshotChunkReceived m:
                w.Header(envelope, Tag.SnapshotChunkReceived);
                w.Int(m.Index);
                break;
            case ZabMessage.NewLeader m:
                w.Header(envelope, Tag.NewLeader);
                w.Int(m.Epoch.Value);
                w.Long(m.LastZxid.Value);
                break;
            case ZabMessage.AckNewLeader m:
                w.Header(envelope, Tag.AckNewLeader);
                w.Long(m.LastZxid.Value);
                break;
            case ZabMessage.UpToDate m:
                w.Header(envelope, Tag.UpToDate);
                w.Long(m.Committed.Value);
                break;
            case ZabMessage.Proposals m:
                EncodeTxns(ref w, envelope, Tag.Proposals, m.Committed, m.Txns);
                break;
            case ZabMessage.HistoryPart m:
                EncodeTxns(ref w, envelope, Tag.HistoryPart, m.Common, m.Txns);
                break;
            case ZabMessage.HistoryRequest m:
                w.Header(envelope, Tag.HistoryRequest);
                w.Long(m.After.Value);
                break;
            case ZabMessage.Ack m:
                w.Header(envelope, Tag.Ack);
                w.Long(m.UpTo.Value);
                break;
            case ZabMessage.Commit m:
                w.Header(envelope, Tag.Commit);
                w.Long(m.UpTo.Value);
                break;
            case ZabMessage.Ping m:
                w.Header(envelope, Tag.Ping);
                w.Long(m.Committed.Value);
                break;
            case ZabMessage.Pong m:
                w.Header(envelope, Tag.Pong);
                if (m.LogStart != default)
                {
                    w.Long(m.LogStart.Value);
                }

                break;
            case ZabMessage.Application m:
                w.Header(envelope, Tag.Application);
                w.Payload(m.Payload);
                break;
            case ZabMessage.Leaving m:
                var reason = Encoding.UTF8.GetBytes(m.Reason.Length <= MaxReasonLength ? m.Reason : m.Reason[..MaxReasonLength]);
                w.Header(envelope, Tag.Leaving);
                w.Bytes(reason);
                break;
            case ZabMessage.ConfirmLeadership m:
                w.Header(envelope, Tag.Confirm);
                w.Long(m.Round);
                break;
            case ZabMessage.LeadershipConfirmed m:
                w.Header(envelope, Tag.Confirmed);
                w.Long(m.Round);
                break;
            case ZabMessage.HashRequest m:
                w.Header(envelope, Tag.HashRequest);
                w.Long(m.At.Value);
                break;
            case ZabMessage.HashReport m:
                w.Header(envelope, Tag.HashReport);
                w.Long(m.At.Value);
                w.Bool(m.Hash is not null);
                if (m.Hash is { } hash)
                {
                    w.Long(unchecked((long)hash));
                }

                break;
            case ZabMessage.HashMismatch m:
                w.Header(envelope, Tag.HashMismatch);
                w.Long(m.At.Value);
                w.Long(unchecked((long)m.Hash));
                w.Long(unchecked((long)m.OfQuorum));
                break;
            default:
                throw new UnreachableException($"unknown message {envelope.Message.GetType().Name}");
        }

        w.Flush();
    }

    /// <summary>Reads an envelope. Payloads and chunks of the result are slices of the input, which must therefore not change afterwards.</summary>
    /// <param name="input">The bytes of exactly one envelope.</param>
    /// <exception cref="FormatException">The bytes are truncated, too long, or contain a value out of range.</exception>
    public static ZabEnvelope Decode(ReadOnlyMemory<byte> input)
    {
        var r = new FixedWidthReader(input, "ZAB envelope");
        var format = r.Byte("format");
        if (format != Format)
        {
            throw r.CreateError("format", $"{format} is unknown, this server reads {Format}: run the same version on every server");
        }

        var tag = (Tag)r.Byte("type");
        var channel = r.Long("channel");
        var sequence = r.Long("sequence");
        if (channel < 0 || sequence < 0)
        {
            throw r.CreateError("channel", $"{channel}, or sequence {sequence}, is negative");
        }

        ZabMessage message = tag switch
        {
            Tag.FollowerInfo => DecodeFollowerInfo(ref r),
            Tag.ConfigurationInfo => new ZabMessage.ConfigurationInfo(r.Zxid()),
            Tag.LossInfo => new ZabMessage.LossInfo(
                LossRecord.Read(ref r) with { Tag = r.Remaining > 0 ? r.Identity() : default }),
            Tag.OtherBranch => new ZabMessage.OtherBranch(r.Branch()),
            Tag.LeaderInfo => new ZabMessage.LeaderInfo(r.Epoch()),
            Tag.AckEpoch => new ZabMessage.AckEpoch(r.Epoch(), r.Zxid(), r.Zxid(), r.Bool("newlyAccepted"), r.Epoch()),
            Tag.SyncDiff => new ZabMessage.SyncDiff(r.Zxid()),
            Tag.SyncTruncate => new ZabMessage.SyncTruncate(r.Zxid(), r.Zxid()),
            Tag.SyncSnapshot => new ZabMessage.SyncSnapshot(r.Zxid(), r.Zxid()),
            Tag.SnapshotChunk => new ZabMessage.SnapshotChunk(r.Index(), r.Bool("last"), r.Bytes("chunk")),
            Tag.SnapshotChunkReceived => new ZabMessage.SnapshotChunkReceived(r.Index()),
            Tag.NewLeader => new ZabMessage.NewLeader(r.Epoch(), r.Zxid()),
            Tag.AckNewLeader => new ZabMessage.AckNewLeader(r.Zxid()),
            Tag.UpToDate => new ZabMessage.UpToDate(r.Zxid()),
            Tag.Proposals => new ZabMessage.Proposals(DecodeTxns(ref r, min: 1, out var committed), committed),
            Tag.Ack => new ZabMessage.Ack(r.Zxid()),
            Tag.Commit => new ZabMessage.Commit(r.Zxid()),
            Tag.Ping => new ZabMessage.Ping(r.Zxid()),
            Tag.Pong => new ZabMessage.Pong(r.Remaining > 0 ? r.Zxid() : default),
            Tag.Application => new ZabMessage.Application(r.Bytes("payload")),
            Tag.Leaving => new ZabMessage.Leaving(r.Reason()),
            Tag.Confirm => new ZabMessage.ConfirmLeadership(r.Long("round")),
            Tag.Confirmed => new ZabMessage.LeadershipConfirmed(r.Long("round")),
            Tag.HistoryRequest => new ZabMessage.HistoryRequest(r.Zxid()),
            Tag.HistoryPart => DecodeHistoryPart(ref r),
            Tag.HistoryInfo => new ZabMessage.HistoryInfo(r.Identity(), r.Bool("established"), r.Bool("proven")),
            Tag.AckHistoryInfo => new ZabMessage.AckHistoryInfo(),
            Tag.HashRequest => new ZabMessage.HashRequest(r.Zxid()),
            Tag.HashReport => new ZabMessage.HashReport(r.Zxid(), r.Bool("hasHash") ? r.Hash() : null),
            Tag.HashMismatch => new ZabMessage.HashMismatch(r.Zxid(), r.Hash(), r.Hash()),
            _ => throw r.CreateError("type", $"{(byte)tag} is unknown"),
        };
        r.ExpectEnd();
        return new ZabEnvelope(channel, sequence, message);
    }

    private static ZabMessage.FollowerInfo DecodeFollowerInfo(ref FixedWidthReader r)
    {
        var epoch = r.Epoch();
        var flags = r.Byte("role");
        var packed = flags <= (ObserverFlag | WitnessFlag)
            ? r.Long("origin")
            : throw r.CreateError("role", $"{flags} is unknown");
        var bits = packed >> HistoryId.Bits;
        var reason = (EmptyReason)(bits & EmptyReasonMask);
        var origin = new HistoryOrigin(new HistoryId(packed), (bits & TransactionsFlag) != 0, reason);
        origin = (bits & EvidenceFlag) == 0 ? origin : origin with { Id = HistoryId.None, Evidence = origin.Id };
        HistoryBranch? branch = r.Remaining > 0 ? r.Branch() : null;
        return Pack(origin) == packed
            ? new(epoch, (flags & ObserverFlag) != 0, origin, (flags & WitnessFlag) != 0) { Branch = branch }
            : throw r.CreateError("origin", $"0x{packed:x} has unknown flags");
    }

    private static HistoryBranch Branch(this ref FixedWidthReader r) =>
        new(r.Epoch(), r.Epoch(), r.Epoch(), r.Bool("serves"), new(r.Long("tag"))) { MayBeVoid = r.Bool("void") };

    private static void Branch(this ref FixedWidthWriter w, HistoryBranch branch)
    {
        w.Int(branch.Loss.Value);
        w.Int(branch.Current.Value);
        w.Int(branch.Accepted.Value);
        w.Bool(branch.Serves);
        w.Long(branch.Tag.Value);
        w.Bool(branch.MayBeVoid);
    }

    private static long Pack(HistoryOrigin origin) =>
        (OriginMark << OriginMarkShift)
        | (((long)origin.EmptyReason | (origin.HasTransactions ? TransactionsFlag : 0)) << HistoryId.Bits)
        | (origin.Evidence == HistoryId.None ? 0 : EvidenceFlag << HistoryId.Bits)
        | origin.Evidence.Value
        | origin.Id.Value;

    private static HistoryId Identity(this ref FixedWidthReader r)
    {
        var value = r.Long("identity");
        var id = new HistoryId(value);
        return value > 0 && id.Value == value ? id : throw r.CreateError("identity", $"0x{value:x} is out of range");
    }

    private static ZabMessage.HistoryPart DecodeHistoryPart(ref FixedWidthReader r)
    {
        var txns = DecodeTxns(ref r, min: 0, out var common);
        return new ZabMessage.HistoryPart(common, txns);
    }

    private static void EncodeTxns(ref FixedWidthWriter w, ZabEnvelope envelope, Tag tag, Zxid position, IReadOnlyList<Txn> txns)
    {
        long size = HeaderLength + ProposalsHeaderLength;
        for (var i = 0; i < txns.Count; i++)
        {
            size += TxnHeaderLength + w.CopiedLength(txns[i].Payload);
        }

        w.Reserve(checked((int)size));
        w.Header(envelope, tag);
        w.Long(position.Value);
        w.Int(txns.Count);
        for (var i = 0; i < txns.Count; i++)
        {
            var txn = txns[i];
            w.Long(txn.Zxid.Value);
            w.Byte((byte)txn.Kind);
            w.Payload(txn.Payload);
        }
    }

    private static Txn[] DecodeTxns(ref FixedWidthReader r, int min, out Zxid position)
    {
        position = r.Zxid();
        var count = r.Int("count");
        if (count < min || (long)count * TxnHeaderLength > r.Remaining)
        {
            throw r.CreateError("count", $"{count} transactions do not fit the {r.Remaining} bytes left");
        }

        var txns = new Txn[count];
        for (var i = 0; i < count; i++)
        {
            var zxid = r.Zxid();
            var kind = r.Byte("kind");
            if (kind > (byte)TxnKind.Reconfiguration)
            {
                throw r.CreateError("kind", $"{kind} of transaction {zxid} is unknown");
            }

            txns[i] = new Txn(zxid, (TxnKind)kind, r.Bytes("transaction"));
        }

        return txns;
    }

    private static void Header(this ref FixedWidthWriter w, ZabEnvelope envelope, Tag tag)
    {
        w.Byte(Format);
        w.Byte((byte)tag);
        w.Long(envelope.Channel);
        w.Long(envelope.Sequence);
    }

    private static ulong Hash(this ref FixedWidthReader r) => unchecked((ulong)r.Long("hash"));

    private static int Index(this ref FixedWidthReader r)
    {
        var value = r.Int("index");
        return value >= 0 ? value : throw r.CreateError("index", $"{value} is negative");
    }

    private static Epoch Epoch(this ref FixedWidthReader r)
    {
        var value = r.Int("epoch");
        return value >= 0 ? new Epoch(value) : throw r.CreateError("epoch", $"{value} is negative");
    }

    private static Zxid Zxid(this ref FixedWidthReader r)
    {
        var value = r.Long("zxid");
        return value >= 0 ? new Zxid(value) : throw r.CreateError("zxid", $"0x{value:x} is negative");
    }

    private static string Reason(this ref FixedWidthReader r)
    {
        // The text may have been truncated within a character.
        var text = Encoding.UTF8.GetString(r.Bytes("reason").Span);
        return text.Length <= MaxReasonLength ? text : throw r.CreateError("reason", $"{text.Length} characters, at most {MaxReasonLength}");
    }
}
