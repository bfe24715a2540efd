using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// A message between a leader and a learner. Learner to leader: <see cref="FollowerInfo"/>, <see cref="AckEpoch"/>, <see cref="AckNewLeader"/>, <see
/// cref="HashReport"/>, <see
/// cref="Pong"/>, <see cref="LeadershipConfirmed"/>, <see cref="SnapshotChunkReceived"/>, <see cref="HistoryPart"/>. Both directions: <see cref="Ack"/>, <see
/// cref="Application"/>, <see cref="Leaving"/>. Leader to learner: all others.
/// </summary>
internal abstract record ZabMessage
{
    private ZabMessage()
    {
    }

    /// <summary>Phase 1: a learner joins. The first message of a channel (ZooKeeper's FOLLOWERINFO and OBSERVERINFO).</summary>
    /// <param name="AcceptedEpoch">The learner's accepted epoch.</param>
    /// <param name="Observer">Whether it has no vote.</param>
    /// <param name="Origin">The origin of its data.</param>
    /// <param name="Witness">Whether it keeps only the end of the log, and no tree.</param>
    public sealed record FollowerInfo(
        Epoch AcceptedEpoch, bool Observer, HistoryOrigin Origin, bool Witness = false) : ZabMessage
    {
        /// <summary>Its branch. A learner of 0.10.0 without a loss omits it until it knows its leader.</summary>
        internal HistoryBranch? Branch { get; init; }
    }

    /// <summary>Phase 1: refuses a learner that has reported another branch than this one.</summary>
    internal sealed record OtherBranch(HistoryBranch Branch) : ZabMessage;

    /// <summary>
    /// In any phase: the identity of the leader's history. The learner stores the identity, or leaves if it has
    /// transactions of another history.
    /// </summary>
    /// <param name="Id">The identity.</param>
    /// <param name="IsEstablished">Whether a quorum follows the leader.</param>
    /// <param name="IsProven">Whether the leader knows that the learner has this history without its identity.</param>
    public sealed record HistoryInfo(HistoryId Id, bool IsEstablished, bool IsProven = false) : ZabMessage;

    /// <summary>Learner to leader: the original identity of a history that is not established is on its disk.</summary>
    public sealed record AckHistoryInfo : ZabMessage;

    /// <summary>Phase 1, in a tree other than the root tree: the leader's server list, before LEADERINFO.</summary>
    /// <param name="Version">The version of the list. A learner with another one promises nothing.</param>
    public sealed record ConfigurationInfo(Zxid Version) : ZabMessage;

    /// <summary>Phase 1, in both directions: the sender's last loss.</summary>
    /// <param name="Loss">The record.</param>
    internal sealed record LossInfo(LossRecord Loss) : ZabMessage;

    /// <summary>Phase 1: the epoch that the leader proposes (LEADERINFO).</summary>
    /// <param name="NewEpoch">The epoch; greater than every accepted epoch of a quorum.</param>
    public sealed record LeaderInfo(Epoch NewEpoch) : ZabMessage;

    /// <summary>Phase 1: the learner has made its promise of the epoch durable, and describes its history (ACKEPOCH).</summary>
    /// <param name="CurrentEpoch">Its current epoch.</param>
    /// <param name="LastZxid">The last zxid in its log, durable.</param>
    /// <param name="OldestZxid">The lowest zxid to which it can truncate its log. Below it, the learner needs a snapshot.</param>
    /// <param name="NewlyAccepted">False if it had accepted the same epoch before. The answer then does not count toward the quorum.</param>
    /// <param name="Promised">
    /// The promised epoch, so that a late answer to an earlier leadership does not count for another epoch. If the sender does not state the epoch, the value
    /// is <see cref="Epoch.None"/>, which no leader accepts.
    /// </param>
    public sealed record AckEpoch(Epoch CurrentEpoch, Zxid LastZxid, Zxid OldestZxid, bool NewlyAccepted, Epoch Promised = default) : ZabMessage;

    /// <summary>Phase 1: the elected leader lacks transactions that the witness has, and asks for those after its own last one.</summary>
    /// <param name="After">The last zxid of the leader's log.</param>
    public sealed record HistoryRequest(Zxid After) : ZabMessage;

    /// <summary>Phase 1: the answer of the witness.</summary>
    /// <param name="Common">The last zxid in the witness's log that does not exceed the requested zxid. The counter is 0 if the log has nothing of that
    /// epoch.</param>
    /// <param name="Txns">If <paramref name="Common"/> is the requested zxid, the transactions after it, as many as fit into a message; empty if the log begins later.</param>
    public sealed record HistoryPart(Zxid Common, IReadOnlyList<Txn> Txns) : ZabMessage;

    /// <summary>Phase 2: the learner's log is a prefix of the leader's. The missing transactions follow as proposals (DIFF).</summary>
    /// <param name="UpTo">The last zxid of the leader's log when synchronization began.</param>
    public sealed record SyncDiff(Zxid UpTo) : ZabMessage;

    /// <summary>Phase 2: the learner must durably truncate its log after a zxid. The rest is the same as for <see cref="SyncDiff"/> (TRUNC).</summary>
    /// <param name="KeepUpTo">The last zxid to keep.</param>
    /// <param name="UpTo">The last zxid of the leader's log when synchronization began.</param>
    public sealed record SyncTruncate(Zxid KeepUpTo, Zxid UpTo) : ZabMessage;

    /// <summary>Phase 2: a whole state follows in chunks, then later transactions as proposals (SNAP).</summary>
    /// <param name="Zxid">The committed zxid at which the fuzzy snapshot began. The proposals after it follow the state.</param>
    /// <param name="UpTo">The last zxid of the leader's log when synchronization began.</param>
    public sealed record SyncSnapshot(Zxid Zxid, Zxid UpTo) : ZabMessage;

    /// <summary>Phase 2: a chunk of the state.</summary>
    /// <param name="Index">The index of the chunk, from 0.</param>
    /// <param name="Last">Whether this is the last chunk.</param>
    /// <param name="Data">The bytes, which only the application reads.</param>
    public sealed record SnapshotChunk(int Index, bool Last, ReadOnlyMemory<byte> Data) : ZabMessage;

    /// <summary>Phase 2: the learner has received a chunk, and the leader may send more.</summary>
    /// <param name="Index">The index of the chunk.</param>
    public sealed record SnapshotChunkReceived(int Index) : ZabMessage;

    /// <summary>Phase 2: the learner must make the history durable, then the epoch, then acknowledge (NEWLEADER).</summary>
    /// <param name="Epoch">The new epoch.</param>
    /// <param name="LastZxid">The last zxid of the history sent before this message.</param>
    public sealed record NewLeader(Epoch Epoch, Zxid LastZxid) : ZabMessage;

    /// <summary>Phase 2: the learner's history and epoch are durable.</summary>
    /// <param name="LastZxid">The last durable zxid.</param>
    public sealed record AckNewLeader(Zxid LastZxid) : ZabMessage;

    /// <summary>Phase 3: the epoch is established. The learner applies committed transactions and serves (UPTODATE).</summary>
    /// <param name="Committed">The last committed zxid.</param>
    public sealed record UpToDate(Zxid Committed) : ZabMessage;

    /// <summary>Transactions in order, also during synchronization (PROPOSAL). Observers receive only committed ones (INFORM).</summary>
    /// <param name="Txns">At least one.</param>
    /// <param name="Committed">The last committed zxid, at most that of the last transaction in this message.</param>
    public sealed record Proposals(IReadOnlyList<Txn> Txns, Zxid Committed) : ZabMessage;

    /// <summary>
    /// All transactions up to the zxid are durable at the sender (ACK). A leader sends it only to a learner with which it forms a quorum. The learner
    /// then commits what both disks have, without waiting for <see cref="Commit"/>.
    /// </summary>
    /// <param name="UpTo">The zxid.</param>
    public sealed record Ack(Zxid UpTo) : ZabMessage;

    /// <summary>All transactions up to the zxid are committed (COMMIT).</summary>
    /// <param name="UpTo">The zxid.</param>
    public sealed record Commit(Zxid UpTo) : ZabMessage;

    /// <summary>The heartbeat of the leader (PING).</summary>
    /// <param name="Committed">Its last committed zxid.</param>
    public sealed record Ping(Zxid Committed) : ZabMessage;

    /// <summary>The answer to <see cref="Ping"/>.</summary>
    /// <param name="LogStart">On a witness: its log has all transactions after this one.</param>
    public sealed record Pong(Zxid LogStart = default) : ZabMessage;

    /// <summary>Phase 3: asks whether the receiver still follows this leader. Sent only to learners that have acknowledged the epoch.</summary>
    /// <param name="Round">The number of the round, from 1 in each leadership.</param>
    public sealed record ConfirmLeadership(long Round) : ZabMessage;

    /// <summary>The sender followed the leader when it sent this answer, so it had promised no later epoch.</summary>
    /// <param name="Round">The round that it answers.</param>
    public sealed record LeadershipConfirmed(long Round) : ZabMessage;

    /// <summary>
    /// Phase 3: asks for the hash of the learner's state. Sent only to a learner that has reported its origin.
    /// </summary>
    /// <param name="At">The transaction after which the hash must be taken. It may not have been sent yet.</param>
    public sealed record HashRequest(Zxid At) : ZabMessage;

    /// <summary>A learner's answer to <see cref="HashRequest"/>.</summary>
    /// <param name="At">The transaction.</param>
    /// <param name="Hash">The hash after it; null if the learner had none.</param>
    public sealed record HashReport(Zxid At, ulong? Hash) : ZabMessage;

    /// <summary>Phase 3: the learner's state differs from that of a quorum, so it must stop serving.</summary>
    /// <param name="At">The transaction after which the hashes were taken.</param>
    /// <param name="Hash">The learner's hash.</param>
    /// <param name="OfQuorum">The hash of a quorum.</param>
    public sealed record HashMismatch(Zxid At, ulong Hash, ulong OfQuorum) : ZabMessage;

    /// <summary>A message of the application, in order with all others of the channel.</summary>
    /// <param name="Payload">The bytes.</param>
    public sealed record Application(ReadOnlyMemory<byte> Payload) : ZabMessage;

    /// <summary>The sender closes the channel on purpose, so that the receiver need not wait for a timeout.</summary>
    /// <param name="Reason">The reason, for the receiver's log; at most 200 characters.</param>
    public sealed record Leaving(string Reason) : ZabMessage;
}

/// <summary>
/// One end of a channel: numbers outgoing messages and checks the order of incoming ones. The low 8 bits of a channel's number identify which of the
/// two servers has opened it. So two servers that lead each other in turn never confuse their channels.
/// </summary>
internal sealed class ZabChannel(ServerId peer, long number)
{
    private const int OpenerBits = 8;
    private long _nextSent;
    private long _nextReceived;

    public enum SequenceCheck
    {
        /// <summary>The expected message.</summary>
        Next,

        /// <summary>A message that was received before.</summary>
        Repeated,

        /// <summary>An earlier message was lost.</summary>
        Gap,
    }

    public ServerId Peer { get; } = peer;

    public long Number { get; } = number;

    /// <summary>The number of a learner's nth channel.</summary>
    public static long NumberOf(ServerId learner, ServerId leader, long count) => (count << OpenerBits) | MarkOf(learner, leader);

    /// <summary>Whether the learner can have assigned this number to a channel to the leader.</summary>
    public static bool IsOpenedBy(long number, ServerId learner, ServerId leader) => (byte)number == MarkOf(learner, leader);

    public void Send(ZabMessage message, List<Effect> effects) =>
        effects.Add(new ZabEffect.Send(Peer, new ZabEnvelope(Number, _nextSent++, message)));

    public SequenceCheck Receive(ZabEnvelope envelope)
    {
        if (envelope.Sequence != _nextReceived)
        {
            return envelope.Sequence < _nextReceived ? SequenceCheck.Repeated : SequenceCheck.Gap;
        }

        _nextReceived++;
        return SequenceCheck.Next;
    }

    /// <summary>The low byte of the opener's id. If both servers have the same low byte, as 1 and 257 do, the server with the greater id inverts it.</summary>
    private static byte MarkOf(ServerId opener, ServerId other)
    {
        var mark = (byte)opener.Value;
        return mark == (byte)other.Value && opener > other ? (byte)~mark : mark;
    }
}

/// <summary>
/// A message on a channel. A learner opens a channel with FollowerInfo, under a number that it has never used before. Both sides number their
/// messages from 0. A repeated message, or one of an older channel, is ignored; a gap closes the channel. So a late, repeated or lost message can
/// never be mistaken for one of the present leadership.
/// </summary>
/// <param name="Channel">The channel's number, chosen by the learner. It increases, and is unique for the pair of servers across restarts.</param>
/// <param name="Sequence">The message's number in its direction, from 0.</param>
/// <param name="Message">The message.</param>
internal sealed record ZabEnvelope(long Channel, long Sequence, ZabMessage Message);
