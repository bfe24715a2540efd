using System.Buffers.Binary;
using System.Security.Cryptography;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Peers;

/// <summary>The receiving end of all peers' links of one kind in one tree: verifies batches, and accepts each one once and in order. Not thread-safe.</summary>
/// <remarks>
/// An incarnation can be lower after a server has lost its disk and its clock was set back. So a lower one is accepted
/// too, unless the known one was just active. A rejected sender increases its number until it is accepted.
/// </remarks>
/// <typeparam name="T">The type of the messages.</typeparam>
internal sealed class PeerReceiver<T>
{
    /// <summary>The maximum number of messages in one batch. Senders limit batches in bytes, and each message takes several bytes.</summary>
    private const int MaxMessages = 1_000_000;

    private const long LogInterval = 60_000;

    /// <summary>The number of earlier incarnations of a peer that are remembered. Only the latest of them can still have a batch in transit.</summary>
    private const int MaxReplaced = 16;

    /// <summary>
    /// For this many milliseconds after the last batch of a peer's known incarnation, an unknown incarnation with a
    /// lower number counts as older. See <see cref="Compare"/>.
    /// </summary>
    private const long StaleIncarnationWindow = 1_000;

    private readonly PeerLinkIdentity _self;
    private readonly Func<ServerId, bool> _isPeer;
    private readonly Func<ReadOnlyMemory<byte>, T> _decode;
    private readonly Func<IncomingBatch<T>, bool> _enqueue;
    private readonly ILogger _logger;
    private readonly Func<long> _clock;
    private readonly Dictionary<ServerId, LinkProgress> _positions = [];
    private readonly Dictionary<ServerId, List<long>> _replaced = [];
    private readonly Dictionary<ServerId, VerifiedSender> _proven = [];
    private long _unknownSenders;
    private long? _strangersLogged;

    /// <param name="self">This server's identity.</param>
    /// <param name="isPeer">Whether a server may send.</param>
    /// <param name="decode">Decodes a message; throws <see cref="FormatException"/> for a bad one. The result may refer to the bytes.</param>
    /// <param name="enqueue">Queues a batch for the core; returns false when too much is queued.</param>
    /// <param name="logger">Logs rejected senders.</param>
    /// <param name="clock">A monotonic clock in milliseconds; null for the machine's.</param>
    public PeerReceiver(
        PeerLinkIdentity self,
        Func<ServerId, bool> isPeer,
        Func<ReadOnlyMemory<byte>, T> decode,
        Func<IncomingBatch<T>, bool> enqueue,
        ILogger logger,
        Func<long>? clock = null)
    {
        _clock = clock ?? (static () => Environment.TickCount64);
        _logger = logger;
        _self = self;
        _isPeer = isPeer;
        _decode = decode;
        _enqueue = enqueue;
    }

    /// <summary>Queues the messages of a batch, or returns the reason for rejecting it.</summary>
    public PeerBatchAck Deliver(PeerBatch batch)
    {
        var sender = new ServerId(batch.Sender);
        if (Check(batch, sender) is { } problem)
        {
            return problem;
        }

        if (batch.Number == 0)
        {
            return batch is { Count: 0, Payload.Length: 0 }
                ? Answer(PeerBatchOutcome.Accepted, null)
                : Answer(PeerBatchOutcome.Refused, "a probe must be empty");
        }

        var known = _positions.TryGetValue(sender, out var linkProgress);
        var order = known ? Compare(sender, batch, linkProgress!) : 1;
        if (order < 0)
        {
            return Answer(PeerBatchOutcome.Reset, PeerBatchAck.NewerLinkKnown);
        }

        if (order == 0 && batch.Number < linkProgress!.Next)
        {
            return Answer(PeerBatchOutcome.Accepted, null);
        }

        var due = order == 0 ? linkProgress!.Next : 1;
        if (batch.Number != due)
        {
            return Answer(PeerBatchOutcome.Reset, $"batch {batch.Number} arrived, but {due} was expected");
        }

        if (Enqueue(sender, batch, newLink: known && order > 0, firstContact: order > 0) is { } refusal)
        {
            return refusal;
        }

        if (order > 0)
        {
            if (known && linkProgress!.Incarnation != batch.SenderIncarnation)
            {
                NoteReplaced(sender, linkProgress.Incarnation);
            }

            _positions[sender] = linkProgress = new LinkProgress(batch.SenderIncarnation, batch.Link);
        }

        linkProgress!.LastReceivedAt = _clock();
        linkProgress.Next++;
        return Answer(PeerBatchOutcome.Accepted, null);
    }

    /// <summary>
    /// Compares a batch's link with the known link of its sender: positive for a newer link, 0 for the same, negative for an older one. An incarnation with a greater number is newer. An unknown incarnation
    /// with a lower number is newer, too, because the server's clock may have been set back and its disk lost. The exception: while batches of the known incarnation
    /// are still arriving, the unknown incarnation counts as older, because its batch may have been delayed in transit.
    /// </summary>
    private int Compare(ServerId sender, PeerBatch batch, LinkProgress linkProgress)
    {
        if (batch.SenderIncarnation == linkProgress.Incarnation)
        {
            return batch.Link.CompareTo(linkProgress.Link);
        }

        if (_replaced.TryGetValue(sender, out var replaced) && replaced.Contains(batch.SenderIncarnation))
        {
            return -1;
        }

        return batch.SenderIncarnation > linkProgress.Incarnation || _clock() - linkProgress.LastReceivedAt >= StaleIncarnationWindow ? 1 : -1;
    }

    private void NoteReplaced(ServerId sender, long incarnation)
    {
        if (!_replaced.TryGetValue(sender, out var replaced))
        {
            _replaced[sender] = replaced = [];
        }

        replaced.Add(incarnation);
        if (replaced.Count > MaxReplaced)
        {
            replaced.RemoveAt(0);
        }
    }

    private PeerBatchAck? Check(PeerBatch batch, ServerId sender)
    {
        if (sender == _self.Self)
        {
            return Answer(PeerBatchOutcome.Refused, $"server {sender} is this server itself: compare the server lists");
        }

        if (!_isPeer(sender))
        {
            // The sender may be a server that is being added, whose handshake (hello) or reconfiguration has not arrived here yet.
            return Answer(PeerBatchOutcome.NotReady, $"server {batch.Sender} is not in this server's list and has sent no hello: compare the server lists");
        }

        if (!IsProven(sender, batch.SenderIncarnation, batch.TreeCreated, batch.Proof))
        {
            ReportUnknownPeer(sender);
            return Answer(
                PeerBatchOutcome.Refused,
                $"the batch does not prove that server {sender} sent it: only servers that know the ensemble's secret may call this (secretFile, the same on all servers)");
        }

        if (batch.TreeCreated != _self.TreeCreated.Value)
        {
            // The two servers have different trees of this name. The server that is behind will learn of the newer one from the root tree.
            // Until then, neither server may accept the other's messages.
            return Answer(PeerBatchOutcome.NotReady, $"this server's tree was created at {_self.TreeCreated}, the sender's at {new Zxid(batch.TreeCreated)}");
        }

        return batch.Payload is null || batch.Payload.Length > PeerBatch.MaxPayload || batch.Count is < 0 or > MaxMessages || batch.Number < 0
            ? Answer(PeerBatchOutcome.Refused, $"the batch is malformed or larger than {PeerBatch.MaxPayload} bytes: do all servers run the same version?")
            : null;
    }

    private PeerBatchAck? Enqueue(ServerId sender, PeerBatch batch, bool newLink, bool firstContact)
    {
        IReadOnlyList<T> messages;
        try
        {
            messages = Split(batch);
        }
        catch (FormatException e)
        {
            return Answer(PeerBatchOutcome.Refused, "a message cannot be read: " + e.Message);
        }

        return _enqueue(new IncomingBatch<T>(sender, newLink, firstContact, messages, batch.Payload.Length))
            ? null
            : Answer(PeerBatchOutcome.NotReady, "the receive queue is full");
    }

    /// <summary>Verifies a proof. The HMAC is computed once for each incarnation of a sender; later batches cost only a comparison. Claims without a valid proof are not remembered.</summary>
    private bool IsProven(ServerId sender, long incarnation, long treeCreated, byte[] proof)
    {
        if (_proven.TryGetValue(sender, out var known) && (known.Incarnation, known.TreeCreated) == (incarnation, treeCreated))
        {
            return CryptographicOperations.FixedTimeEquals(known.Proof, proof);
        }

        var expected = _self.Signer.Sign(sender, _self.Self, incarnation, new Zxid(treeCreated));
        var proven = CryptographicOperations.FixedTimeEquals(expected, proof);
        if (proven)
        {
            _proven[sender] = new VerifiedSender(incarnation, treeCreated, expected);
        }

        return proven;
    }

    private void ReportUnknownPeer(ServerId claimed)
    {
        GrainKeeperMetrics.UnknownPeerRejected();
        _unknownSenders++;
        var now = _clock();
        if (_strangersLogged is { } last && now - last < LogInterval)
        {
            return;
        }

        _strangersLogged = now;
        _logger.LogWarning(
            "Refused {Count} batches that claim to come from a server, the last from server {Claimed}, but do not prove it: either a client of the gateway port impersonates a server, or that server has another secret",
            _unknownSenders,
            claimed);
    }

    private T[] Split(PeerBatch batch)
    {
        var messages = new T[batch.Count];
        ReadOnlyMemory<byte> rest = batch.Payload;
        for (var i = 0; i < messages.Length; i++)
        {
            var length = rest.Length >= 4 ? BinaryPrimitives.ReadInt32BigEndian(rest.Span) : -1;
            if (length < 0 || length > rest.Length - 4)
            {
                throw new FormatException($"message {i} of {batch.Count} does not fit the batch");
            }

            messages[i] = _decode(rest.Slice(4, length));
            rest = rest[(4 + length)..];
        }

        return rest.IsEmpty ? messages : throw new FormatException($"{rest.Length} bytes follow the last of {batch.Count} messages");
    }

    private PeerBatchAck Answer(PeerBatchOutcome outcome, string? reason) => new(outcome, _self.Incarnation, reason);

    private readonly record struct VerifiedSender(long Incarnation, long TreeCreated, byte[] Proof);

    private sealed class LinkProgress(long incarnation, long link)
    {
        public long Incarnation => incarnation;

        public long Link => link;

        public long Next { get; set; } = 1;

        public long LastReceivedAt { get; set; }
    }
}

/// <summary>The messages of an accepted batch.</summary>
/// <typeparam name="T">The messages.</typeparam>
/// <param name="From">The sender.</param>
/// <param name="NewLink">Whether the batch is the first one of a link that replaces another: earlier messages of the sender may be lost.</param>
/// <param name="FirstContact">Whether the batch is the first one of a link, regardless of whether that link replaces another.</param>
/// <param name="Messages">The messages, in order.</param>
/// <param name="Bytes">Their size.</param>
internal sealed record IncomingBatch<T>(ServerId From, bool NewLink, bool FirstContact, IReadOnlyList<T> Messages, int Bytes);
