using System.Buffers.Binary;
using System.Collections.Concurrent;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Transactions.Participants;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Sends the messages of transactions in batches to the servers that host their receivers, and checks the batches of other
/// servers. A coordinator runs on the leader of its coordinator tree. A participant runs on the leader of the tree that stores
/// its records. Acceptors and Paxos Commit leaders run on the servers that the transaction's descriptor names. Thread-safe.
/// </summary>
/// <param name="options">The server.</param>
/// <param name="leaderOf">Returns the server that leads a tree, as far as this one knows.</param>
/// <param name="hostOf">Returns the host of a tree on this server, or null.</param>
/// <param name="participants">The participants.</param>
/// <param name="ensemble">The servers of the ensemble.</param>
/// <param name="liveness">Which servers are up.</param>
/// <param name="grains">For calls to other servers.</param>
/// <param name="memory">Counts the queued messages.</param>
/// <param name="logger">For batches that are refused or lost.</param>
internal sealed class TransactionMessageRouter(
    GrainKeeperServerOptions options,
    Func<string, ServerId?> leaderOf,
    Func<string, TransactionHost?> hostOf,
    ParticipantRegistry participants,
    EnsembleDirectory ensemble,
    IPeerLiveness liveness,
    IGrainFactory grains,
    TransactionMemory memory,
    ILogger logger) : ITransactionMessageRouter
{
    private const string Kind = "commit";

    /// <summary>The estimated memory of a queued message without its operations.</summary>
    private const int MessageBytes = 128;
    private readonly ConcurrentDictionary<(string? Tree, ServerId Server), Link> _links = new();
    private readonly CommitBatchAuthenticator _authenticator = new(options.Self, new PeerLinkSigner(options.Replica.Secret, options.ClusterId, TreeName.Root, Kind));
    private readonly GrainKeeperServerOptions _options = options;
    private readonly IPeerLiveness _liveness = liveness;
    private readonly TransactionMemory _memory = memory;
    private readonly ILogger _logger = logger;
    private readonly Func<ParticipantId, string?> _logTreeOf = participants.LogTreeOf;

    /// <inheritdoc/>
    public void Send(TransactionDelivery delivery, TransactionDescriptor? terms)
    {
        var tree = delivery.FindTree(_logTreeOf);
        var server = tree is not null ? leaderOf(tree)
            : delivery.FindSite(terms) is { } site ? new ServerId(site) : null;
        if (server == _options.Self && tree is not null && hostOf(tree) is { } host)
        {
            var message = delivery.Envelope.Message;
            var operations = (message as TransactionMessage.Prepare)?.Payload
                ?? (message as TransactionMessage.CanCommit)?.Payload;
            host.TryDeliver([delivery], MessageBytes + (operations?.Length ?? 0));
        }
        else if (server is { } known)
        {
            _links.GetOrAdd((tree, known), static (key, router) => router.LinkTo(key.Tree, key.Server), this).Send(delivery);
        }
    }

    /// <summary>Checks a batch of another server and passes its messages to a host.</summary>
    /// <param name="host">The host; null while none exists.</param>
    /// <param name="batch">The batch.</param>
    public PeerBatchOutcome Receive(TransactionHost? host, CommitBatch batch)
    {
        var sender = new ServerId(batch.Sender);
        if (sender != _options.Self && !ensemble.Quorum.Contains(sender) && !_liveness.IsUp(sender))
        {
            return PeerBatchOutcome.NotReady;
        }

        if (!_authenticator.IsProven(batch))
        {
            GrainKeeperMetrics.UnknownPeerRejected();
            return PeerBatchOutcome.Refused;
        }

        if (host is null)
        {
            return PeerBatchOutcome.NotReady;
        }

        try
        {
            return host.TryDeliver(CommitBatchCodec.Read(batch), batch.Payload.Length) ? PeerBatchOutcome.Accepted : PeerBatchOutcome.NotReady;
        }
        catch (FormatException e)
        {
            _logger.LogError("Server {Peer} sends messages of transactions that cannot be read: {Problem}. Run the same version on every server", sender, e.Message);
            return PeerBatchOutcome.Refused;
        }
    }

    /// <summary>Whether a server's acceptor has last reported that it is nearly full.</summary>
    public bool IsAcceptorFull(ServerId server) => _links.GetValueOrDefault((null, server))?.IsFull == true;

    /// <summary>Drops the links to the hosts of a deleted tree.</summary>
    public void RemoveTree(string tree)
    {
        foreach (var key in _links.Keys.Where(k => k.Tree == tree))
        {
            _links.TryRemove(key, out _);
        }
    }

    private Link LinkTo(string? tree, ServerId server)
    {
        var key = ServerGrainKey.Format(tree ?? TreeName.Root, server);
        return new Link(
            this,
            server,
            tree is null ? grains.GetGrain<IAcceptorGrain>(key) : grains.GetGrain<ITransactionGrain>(key),
            tree is null ? $"the acceptor of server {server}" : $"transactions of tree {tree} on server {server}");
    }

    /// <summary>
    /// Sends messages to one grain of one server. One batch is in transit at a time, and the messages that are queued in the meantime
    /// form the next batch. A batch that cannot be delivered is dropped, and the roles repeat the messages that they still need.
    /// </summary>
    private sealed class Link(TransactionMessageRouter router, ServerId server, ICommitGrain grain, string name)
    {
        private const int BatchBytes = 2 * 1024 * 1024;
        private const int ProbeInterval = 500;
        private readonly Func<int, byte[], CommitBatch> _wrap = router._authenticator.WrapperFor(server);
        private readonly Lock _gate = new();
        private readonly Queue<(FrameBuffer Bytes, int Count)> _waiting = new();
        private readonly TransactionMemory.Account _account = router._memory.Open();
        private FrameBuffer _filling = new(1024);
        private int _count;
        private long _queued;
        private bool _running;
        private volatile bool _isFull;
        private long _nextProbe;

        /// <summary>The receiver's last report. A full one gets few messages, so an empty batch asks again.</summary>
        public bool IsFull
        {
            get
            {
                if (_isFull && Environment.TickCount64 >= Volatile.Read(ref _nextProbe))
                {
                    Volatile.Write(ref _nextProbe, Environment.TickCount64 + ProbeInterval);
                    _ = Task.Run(() => DeliverAsync(_wrap(0, [])));
                }

                return _isFull;
            }
        }

        /// <summary>Queues a message, or drops it when too much waits.</summary>
        public void Send(TransactionDelivery delivery)
        {
            lock (_gate)
            {
                if (_queued + _filling.Length >= router._options.Transactions.MaxQueuedBytes)
                {
                    return;
                }

                CommitBatchCodec.Append(_filling, delivery);
                _count++;
                _account.Set(_queued + _filling.Length);
                if (_filling.Length >= BatchBytes || _count >= CommitBatch.MaxCount)
                {
                    Seal();
                }

                if (_running)
                {
                    return;
                }

                _running = true;
            }

            _ = Task.Run(RunAsync);
        }

        private void Seal()
        {
            if (_count > 0)
            {
                _waiting.Enqueue((_filling, _count));
                _queued += _filling.Length;
                (_filling, _count) = (new FrameBuffer(1024), 0);
            }
        }

        private async Task RunAsync()
        {
            while (true)
            {
                (FrameBuffer Bytes, int Count) batch;
                lock (_gate)
                {
                    _account.Set(_queued + _filling.Length);
                    if (_waiting.Count == 0)
                    {
                        Seal();
                    }

                    if (!_waiting.TryDequeue(out batch))
                    {
                        _running = false;
                        return;
                    }

                    _queued -= batch.Bytes.Length;
                }

                await DeliverAsync(_wrap(batch.Count, batch.Bytes.Written.ToArray()));
            }
        }

        private async Task DeliverAsync(CommitBatch batch)
        {
            var token = server == router._options.Self ? CancellationToken.None : router._liveness.DownToken(server);
            if (token.IsCancellationRequested)
            {
                return;
            }

            Task<PeerBatchOutcome>? answer = null;
            try
            {
                answer = grain.DeliverCommitBatch(batch);
                answer.Ignore();
                var outcome = await answer.WaitAsync(TimeSpan.FromMilliseconds(router._options.Transactions.CallTimeout), token);
                _isFull = outcome == PeerBatchOutcome.NearlyFull;
                if (outcome == PeerBatchOutcome.Refused)
                {
                    router._logger.LogError("{Grain} refuses messages of transactions: do all servers run the same version with the same secret?", name);
                }
            }
            catch (Exception e)
            {
                router._logger.LogDebug("{Count} messages of transactions to {Grain} may be lost: {Problem}", batch.Count, name, e.Message);
            }

            router._liveness.ReportCall(server, answer ?? Task.CompletedTask);
        }
    }
}

/// <summary>Sends messages to the servers that host their receivers.</summary>
internal interface ITransactionMessageRouter
{
    /// <summary>Sends a message. Never waits, and may lose it.</summary>
    /// <param name="delivery">The message.</param>
    /// <param name="terms">
    /// The transaction's descriptor, which names the servers of acceptors and Paxos Commit leaders; null when the sender does not know it.
    /// </param>
    void Send(TransactionDelivery delivery, TransactionDescriptor? terms);
}

/// <summary>Encodes and decodes the payload of a <see cref="CommitBatch"/>.</summary>
internal static class CommitBatchCodec
{
    private const int LengthSize = 4;

    /// <summary>Appends a message.</summary>
    public static void Append(FrameBuffer output, TransactionDelivery delivery)
    {
        var length = output.BeginLength();
        output.Append([(byte)delivery.Protocol]);
        TransactionMessageCodec.Encode(output, delivery.Envelope);
        output.EndLength(length);
    }

    /// <summary>Reads a batch. Payloads are slices of it.</summary>
    /// <exception cref="FormatException">The batch is malformed.</exception>
    public static TransactionDelivery[] Read(CommitBatch batch)
    {
        if (batch.Payload is null || batch.Payload.Length > CommitBatch.MaxPayload || batch.Count is < 0 or > CommitBatch.MaxCount)
        {
            throw new FormatException($"the batch is malformed, or larger than {CommitBatch.MaxPayload} bytes or {CommitBatch.MaxCount} messages");
        }

        var messages = new List<TransactionDelivery>();
        ReadOnlyMemory<byte> rest = batch.Payload;
        while (messages.Count < batch.Count)
        {
            var length = rest.Length >= LengthSize ? BinaryPrimitives.ReadInt32BigEndian(rest.Span) : -1;
            if (length < 1 || length > rest.Length - LengthSize)
            {
                throw new FormatException($"message {messages.Count} of {batch.Count} does not fit the batch");
            }

            var protocol = (CommitProtocol)rest.Span[LengthSize];
            if (protocol is not (CommitProtocol.TwoPhase or CommitProtocol.ThreePhase or CommitProtocol.PaxosCommit))
            {
                throw new FormatException($"message {messages.Count}: commit protocol {(int)protocol} is unknown");
            }

            messages.Add(new TransactionDelivery(protocol, TransactionMessageCodec.Decode(rest.Slice(LengthSize + 1, length - 1))));
            rest = rest[(LengthSize + length)..];
        }

        return rest.IsEmpty ? [.. messages] : throw new FormatException($"{rest.Length} bytes follow the last of {batch.Count} messages");
    }
}
