using System.Buffers;
using GrainKeeper.Common.Wire;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Peers;

/// <summary>
/// Sends one kind of messages to one peer in one tree by grain calls. Orleans does not preserve the order of calls, so batches are
/// numbered, and the receiver accepts each number once and in order. One call is in progress at a time, and messages that are queued
/// during the call form the next batch. A call with an unknown outcome is repeated. If that does not help, or the peer's connection
/// drops, the link breaks: it discards its queue and notifies its owner. Later messages are sent under a new link number.
/// </summary>
/// <remarks>
/// A probing link (elections) discards messages while it is broken, probes the peer with empty batches, and notifies its owner when the peer answers. Other links (ZAB, on hosts without
/// <see cref="PeerTransport"/>) try again with the next message, so that the owner is notified if that message is lost.
/// </remarks>
internal sealed partial class PeerLink : IAsyncDisposable
{
    private readonly Lock _gate = new();
    private readonly AsyncSignal _work = new();
    private readonly Queue<OutgoingBatch> _pending = new();
    private readonly Stack<OutgoingBatch> _pool = new();
    private readonly CancellationTokenSource _closing = new();
    private readonly PeerLinkIdentity _identity;
    private readonly PeerLinkOptions _options;
    private readonly IPeerLiveness _liveness;
    private readonly Func<PeerBatch, Task<PeerBatchAck>> _call;
    private readonly IPeerLinkListener _owner;
    private readonly ILogger _logger;
    private readonly bool _probes;
    private readonly Task _loop;
    private OutgoingBatch? _last;
    private long _queuedBytes;
    private long _link = 1;
    private long _number;
    private long _receiver;
    private bool _connected;
    private bool _used;
    private bool _sending;
    private bool _closed;

    public PeerLink(
        PeerLinkIdentity identity,
        ServerId peer,
        bool probes,
        PeerLinkOptions options,
        IPeerLiveness liveness,
        Func<PeerBatch, Task<PeerBatchAck>> call,
        IPeerLinkListener owner,
        ILogger logger)
    {
        _identity = identity;
        Peer = peer;
        _probes = probes;
        _sender = (identity.Incarnation, identity.Signer.Sign(identity.Self, peer, identity.Incarnation, identity.TreeCreated));
        _options = options;
        _liveness = liveness;
        _call = call;
        _owner = owner;
        _logger = logger;
        _liveness.PeerUp += OnPeerUp;
        _liveness.PeerDown += OnPeerDown;
        _loop = Task.Run(RunAsync);
    }

    /// <summary>The peer that receives the messages.</summary>
    public ServerId Peer { get; }

    /// <summary>How often the link has broken.</summary>
    public long Breaks { get; private set; }

    /// <summary>Whether no message is queued or in progress.</summary>
    public bool Idle
    {
        get
        {
            lock (_gate)
            {
                return _pending.Count == 0 && !_sending;
            }
        }
    }

    /// <summary>Queues a message. Never blocks; the link breaks if too much is queued.</summary>
    public void Send<T>(T message, Action<IBufferWriter<byte>, T> encode)
    {
        long link;
        lock (_gate)
        {
            if (_closed || (_probes && !_connected))
            {
                return;
            }

            if (_last is null || _last.Length >= _options.MaxBatchBytes)
            {
                _last = _pool.TryPop(out var spare) ? spare : new OutgoingBatch();
                _pending.Enqueue(_last);
            }

            var before = _last.Length;
            var added = _last.Add(message, encode);
            if (before > 0 && before + added > PeerBatch.MaxPayload)
            {
                // The messages are too large for one batch: the last one moves to a batch of its own.
                _last.RemoveLast(before);
                _last = new OutgoingBatch();
                _pending.Enqueue(_last);
                _last.Add(message, encode);
            }

            _used = true;
            _queuedBytes += added;
            link = _queuedBytes > _options.MaxQueuedBytes ? _link : 0;
        }

        _work.Set();
        if (link != 0)
        {
            Break(link, $"more than {_options.MaxQueuedBytes} bytes wait for the peer");
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        lock (_gate)
        {
            if (_closed)
            {
                return;
            }

            _closed = true;
            _pending.Clear();
            _last = null;
        }

        _liveness.PeerUp -= OnPeerUp;
        _liveness.PeerDown -= OnPeerDown;
        await _closing.CancelAsync();
        _work.Set();
        await _loop;
        _work.Dispose();
        _closing.Dispose();
    }

    private void OnPeerUp(PeerLivenessChange change)
    {
        if (change.Peer == Peer)
        {
            _work.Set();
        }
    }

    private void OnPeerDown(PeerLivenessChange change)
    {
        if (change.Peer != Peer)
        {
            return;
        }

        long link;
        lock (_gate)
        {
            // An idle link breaks, too: its owner may rely on the peer although it has nothing to send at the moment.
            link = _used || _connected ? _link : 0;
        }

        if (link != 0)
        {
            Break(link, "its connection dropped: " + change.Reason);
        }
    }

    private async Task RunAsync()
    {
        while (true)
        {
            OutgoingBatch? batch = null;
            PeerBatch? message = null;
            bool probe;
            lock (_gate)
            {
                _sending = false;
                if (_closed)
                {
                    return;
                }

                probe = _probes && !_connected;
                if (!probe && _pending.Count > 0)
                {
                    batch = Dequeue();
                    message = Make(++_number, batch.Count, batch.ToArray());
                    _sending = true;
                }
            }

            if (message is not null)
            {
                var failure = await DeliverAsync(message);
                lock (_gate)
                {
                    Recycle(batch!);
                    if (failure is null && _link == message.Link)
                    {
                        _failures = 0;
                    }
                }

                if (failure is not null)
                {
                    Break(message.Link, failure);
                }
            }
            else if (!probe)
            {
                await _work.WaitAsync(null);
            }
            else if (!_liveness.IsUp(Peer))
            {
                // The PeerUp event wakes the link; the timeout covers a missed event.
                await _work.WaitAsync(_options.ProbeInterval * 4);
            }
            else if (_failures > MaxLoggedFailures)
            {
                // The peer answers probes but accepts no batch, so the problem is not transient.
                _failures = MaxLoggedFailures;
                await PauseAsync(_options.ProbeInterval);
            }
            else if (!await ProbeAsync())
            {
                await _work.WaitAsync(_options.ProbeInterval);
            }
        }
    }

    private OutgoingBatch Dequeue()
    {
        var batch = _pending.Dequeue();
        _last = ReferenceEquals(_last, batch) ? null : _last;
        _queuedBytes -= batch.Length;
        return batch;
    }

    private PeerBatch Make(long number, int count, byte[] payload) =>
        new(_identity.Self.Value, _sender.Incarnation, _link, number, count, payload, _identity.TreeCreated.Value, _sender.Proof);

    /// <returns>Null when the batch has arrived or the link was broken during the call; otherwise the reason why the link must break.</returns>
    private async Task<string?> DeliverAsync(PeerBatch batch)
    {
        var begun = Environment.TickCount64;
        var delay = _options.RetryDelay;
        var wasUp = _receiver != 0;
        while (IsCurrent(batch))
        {
            var elapsed = Environment.TickCount64 - begun;
            var down = _liveness.DownToken(Peer);
            string problem;
            if (down.IsCancellationRequested)
            {
                if (wasUp)
                {
                    return "its connection dropped";
                }

                if (elapsed >= _options.ConnectTimeout)
                {
                    return $"it has been down for at least {elapsed} ms";
                }

                await PauseAsync(delay);
                continue;
            }

            wasUp = true;
            try
            {
                var ack = await CallAsync(batch, down);
                switch (ack.Outcome)
                {
                    case PeerBatchOutcome.Accepted when _receiver != 0 && _receiver != ack.ReceiverIncarnation:
                        return "it has restarted";
                    case PeerBatchOutcome.Accepted:
                        _receiver = ack.ReceiverIncarnation;
                        return null;
                    case PeerBatchOutcome.NotReady:
                        problem = "it is not ready: " + ack.Reason;
                        break;
                    case PeerBatchOutcome.Reset when ack.Reason == PeerBatchAck.NewerLinkKnown && Raise(batch) is { } raised:
                        batch = raised;
                        continue;
                    case PeerBatchOutcome.Reset:
                        return "it has lost earlier batches: " + ack.Reason;
                    case PeerBatchOutcome.Refused:
                        if (ShouldLog(stay: true))
                        {
                            _logger.LogError("Server {Peer} refuses batches of server {Self}: {Reason}", Peer, _identity.Self, ack.Reason);
                        }

                        return "it refuses: " + ack.Reason;
                    default:
                        return $"it returned the unknown outcome {ack.Outcome}";
                }
            }
            catch (OperationCanceledException) when (down.IsCancellationRequested || _closing.IsCancellationRequested)
            {
                return "its connection dropped";
            }
            catch (TimeoutException)
            {
                problem = $"no answer within {_options.CallTimeout} ms";
            }
            catch (Exception e)
            {
                problem = $"{e.GetType().Name}: {e.Message}";
            }

            elapsed = Environment.TickCount64 - begun;
            if (elapsed >= _options.BatchTimeout)
            {
                return $"{problem} (tried for {elapsed} ms)";
            }

            await PauseAsync(delay);
            delay = Math.Min(delay * 2, _options.RetryDelay * 16);
        }

        return null;
    }

    private async Task<bool> ProbeAsync()
    {
        PeerBatch probe;
        lock (_gate)
        {
            probe = Make(0, 0, []);
        }

        try
        {
            var ack = await CallAsync(probe, _liveness.DownToken(Peer));
            if (ack.Outcome != PeerBatchOutcome.Accepted)
            {
                return false;
            }

            lock (_gate)
            {
                if (_closed || _link != probe.Link)
                {
                    return false;
                }

                _receiver = ack.ReceiverIncarnation;
                _connected = true;
            }
        }
        catch (Exception)
        {
            // After any exception the peer counts as unreachable, and is probed again.
            return false;
        }

        _owner.LinkConnected(Peer);
        return true;
    }

    private async Task<PeerBatchAck> CallAsync(PeerBatch batch, CancellationToken down)
    {
        var call = _call(batch);
        if (call.IsCompleted)
        {
            return await call;
        }

        // Nothing awaits an answer that arrives after the deadline.
        call.Ignore();
        using var either = CancellationTokenSource.CreateLinkedTokenSource(down, _closing.Token);
        try
        {
            return await call.WaitAsync(TimeSpan.FromMilliseconds(_options.CallTimeout), either.Token);
        }
        finally
        {
            _liveness.ReportCall(Peer, call);
        }
    }

    private bool IsCurrent(PeerBatch batch)
    {
        lock (_gate)
        {
            return !_closed && _link == batch.Link;
        }
    }

    private async Task PauseAsync(int milliseconds)
    {
        try
        {
            await Task.Delay(milliseconds, _closing.Token);
        }
        catch (OperationCanceledException)
        {
            // The link is closing: the caller checks its state again.
        }
    }

    private void Break(long link, string reason)
    {
        lock (_gate)
        {
            if (_closed || _link != link)
            {
                return;
            }

            _link++;
            _number = 0;
            _receiver = 0;
            _connected = false;
            _used = false;
            _queuedBytes = 0;
            _last = null;
            _pending.Clear();
            Breaks++;
            _failures++;
        }

        GrainKeeperMetrics.LinkBroken();
        if (ShouldLog(stay: false))
        {
            _logger.LogInformation("The link to server {Peer} broke: {Reason}", Peer, reason);
        }

        _owner.LinkLost(Peer, reason);
        _work.Set();
    }

    private void Recycle(OutgoingBatch batch)
    {
        batch.Clear();
        if (batch.Reusable && _pool.Count < 4)
        {
            _pool.Push(batch);
        }
    }
}

/// <summary>Is notified when a link breaks or connects. Called from the link's own task or from the liveness dispatcher: implementations must queue the event and return.</summary>
internal interface IPeerLinkListener
{
    /// <summary>The link has broken: messages that were queued or in progress may not have arrived. Later messages use a new link.</summary>
    void LinkLost(ServerId peer, string reason);

    /// <summary>The peer's grain answers, for the first time or again. Only probing links report this.</summary>
    void LinkConnected(ServerId peer);
}

/// <summary>Messages to one peer that are sent in one batch.</summary>
internal sealed class OutgoingBatch
{
    private readonly ByteBuffer _bytes = new(1024);

    /// <summary>The number of messages.</summary>
    public int Count { get; private set; }

    /// <summary>The size in bytes.</summary>
    public int Length => _bytes.Length;

    /// <summary>Whether the buffer is small enough to be reused for later batches.</summary>
    public bool Reusable => _bytes.Capacity <= 4 * 1024 * 1024;

    /// <summary>Adds a message with a length prefix.</summary>
    /// <returns>The number of bytes that were added.</returns>
    public int Add<T>(T message, Action<IBufferWriter<byte>, T> encode)
    {
        var at = _bytes.BeginLength();
        try
        {
            encode(_bytes, message);
        }
        catch
        {
            _bytes.TruncateTo(at);
            throw;
        }

        _bytes.EndLength(at);
        Count++;
        return _bytes.Length - at;
    }

    /// <summary>Removes the last message.</summary>
    /// <param name="before">The batch's length before it was added.</param>
    public void RemoveLast(int before)
    {
        _bytes.TruncateTo(before);
        Count--;
    }

    /// <summary>A copy of the batch's bytes.</summary>
    public byte[] ToArray() => _bytes.Written.ToArray();

    /// <summary>Removes all messages.</summary>
    public void Clear()
    {
        _bytes.TruncateTo(0);
        Count = 0;
    }
}
