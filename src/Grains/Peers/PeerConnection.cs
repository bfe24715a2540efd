using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Streams;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Peers;

/// <summary>
/// The connection to one peer. It carries ZAB's messages of all trees, each in a stream of its own (<see cref="StreamMultiplexer"/>), and the frames of the host (the code that owns the sockets), such as pings.
/// Up to two sockets join two servers, one dialled by each side: one socket carries the streams, and when it breaks, the other takes over.
/// </summary>
/// <remarks>
/// Any thread can send. The first thread to send becomes the socket's sender, and also sends what other threads add until nothing is left. The thread that reads a socket hands the messages to the replicas.
/// One lock guards the streams and the state of all sockets. Threads add messages under this lock, and the sender holds it while it finds the queue empty and stops, so no message is left behind.
/// Replicas are never called under the lock, because they send from within these calls while other threads that run a replica wait for the lock. Sockets are also flushed and aborted outside the lock.
/// <para>A peer is lost if more than 256 MiB wait at the sender, or 128 MiB (on a witness 4 MiB) at the receiver. At
/// half of its limit the receiver pauses reading, for at most 0.5 s. Each start of a replica announces a new number, so
/// messages for an earlier start are dropped. Messages wait 2.5 s for that announcement, and 0.5 s for a connection. A
/// closing ZAB channel drops a long queue, because a slow connection would carry obsolete messages for minutes.</para>
/// </remarks>
internal sealed class PeerConnection : IDisposable
{
    /// <summary>The number of bytes that are written at a time. A message that another tree adds later waits behind these bytes and the data in the socket's send buffer.</summary>
    private const int MaxWrite = 64 * 1024;

    /// <summary>
    /// The minimum time in ms between two restarts of the timer that detects a silent peer. Restarting the timer for
    /// each read would take over 1 % of the processor time when writes arrive one at a time.
    /// </summary>
    private const int SilenceTimerInterval = 50;

    private const int LengthBytes = 2;
    private const int ExpiryInterval = 100;
    private const int PartialMessageInterval = 200;

    /// <summary>
    /// The longest time in ms for which reading pauses because a replica has a backlog. The pause also stops the messages
    /// of the connection's other trees, so it is shorter than the silence after which they abandon their leader.
    /// </summary>
    private const int MaxBacklogPause = 500;

    private const string Replaced = "another connection has replaced the previous one";

    private readonly Lock _lock = new();
    private readonly StreamMultiplexer _streams;
    private readonly Timer _expiry;
    private readonly ILogger _logger;
    private int _generation;
    private int _processes;
    private bool _expires;

    /// <param name="self">This server.</param>
    /// <param name="peer">The peer.</param>
    /// <param name="limits">Limits of the streams.</param>
    /// <param name="logger">Logs lost streams.</param>
    public PeerConnection(ServerId self, ServerId peer, StreamLimits limits, ILogger logger)
    {
        Id = peer;

        // Each choice of the socket that carries the streams has a number. The numbers start from the clock, because
        // the peer would ignore them if they restarted at 1. The Orleans generation does not always reveal a restart: a
        // server that loses its disk and starts twice within a second has the same generation again.
        _streams = new StreamMultiplexer(limits, choosesConnection: self > peer, lastChoice: self > peer ? DateTime.UtcNow.Ticks : 0);
        _logger = logger;
        _expiry = new Timer(static peer => ((PeerConnection)peer!).Expire(), this, Timeout.Infinite, Timeout.Infinite);
    }

    /// <summary>The peer.</summary>
    public ServerId Id { get; }

    /// <summary>Reads a frame: its length in two bytes, big-endian, its type, and the body.</summary>
    /// <param name="input">The bytes; the frame is removed from them.</param>
    /// <param name="maxFrame">The largest length.</param>
    /// <param name="type">The frame's type.</param>
    /// <param name="body">The frame's body, which may refer to the input.</param>
    /// <returns>False while the frame is incomplete.</returns>
    /// <exception cref="FormatException">The length is not allowed.</exception>
    public static bool TryReadFrame(ref ReadOnlySequence<byte> input, int maxFrame, out byte type, out ReadOnlyMemory<byte> body)
    {
        (type, body) = (0, default);
        if (input.Length < LengthBytes)
        {
            return false;
        }

        Span<byte> prefix = stackalloc byte[LengthBytes];
        input.Slice(0, LengthBytes).CopyTo(prefix);
        var length = BinaryPrimitives.ReadUInt16BigEndian(prefix);
        if (length == 0 || length > maxFrame)
        {
            throw new FormatException($"a frame of {length} bytes; 1 to {maxFrame} are allowed");
        }

        if (input.Length < LengthBytes + length)
        {
            return false;
        }

        var frame = input.Slice(LengthBytes, length);
        type = frame.FirstSpan[0];
        body = frame.IsSingleSegment ? frame.First[1..] : frame.Slice(1).ToArray();
        input = input.Slice(frame.End);
        return true;
    }

    /// <summary>Writes a frame as <see cref="TryReadFrame"/> reads it.</summary>
    public static void WriteFrame(IBufferWriter<byte> output, byte type, ReadOnlySpan<byte> body)
    {
        var frame = output.GetSpan(LengthBytes + 1 + body.Length);
        BinaryPrimitives.WriteUInt16BigEndian(frame, checked((ushort)(1 + body.Length)));
        frame[LengthBytes] = type;
        body.CopyTo(frame[(LengthBytes + 1)..]);
        output.Advance(LengthBytes + 1 + body.Length);
    }

    /// <summary>Adds a socket after its other end has proven its identity.</summary>
    /// <param name="generation">
    /// The Orleans generation of the peer's process. It decreases if the peer has lost its disk and its clock was set back, so processes are ordered by when their sockets are added, not by generation.
    /// </param>
    /// <param name="output">Writes to the socket. Only this class may use it from now on.</param>
    /// <param name="abort">Aborts the socket. May be called from any thread, and more than once.</param>
    public PeerSocket AddSocket(int generation, PipeWriter output, Action abort)
    {
        lock (_lock)
        {
            _processes += generation == _generation && _processes > 0 ? 0 : 1;
            _generation = generation;
            return new PeerSocket(this, _processes, output, abort);
        }
    }

    /// <summary>Records that one of the two servers has announced itself as active over a socket. When both have, the socket can carry the streams.</summary>
    /// <param name="socket">The socket.</param>
    /// <param name="isPeer">Whether it is the peer that has announced this.</param>
    public void SetActive(PeerSocket socket, bool isPeer) => Change(
        (now, lost) =>
        {
            var wasReady = socket.IsReady;
            socket.IsPeerActive |= isPeer;
            socket.IsSelfActive |= !isPeer;

            // The announcement may have been under way when the socket ended.
            if (socket.IsReady && !wasReady && !socket.HasEnded)
            {
                _streams.AddConnection(socket, socket.Process, now, lost);
            }
        },
        Replaced);

    /// <summary>Removes a socket from which nothing more is read.</summary>
    /// <param name="socket">The socket.</param>
    /// <param name="reason">The reason, for the log.</param>
    /// <returns>Completes when nothing more is written to it either.</returns>
    public Task RemoveSocketAsync(PeerSocket socket, string reason)
    {
        var sent = Task.CompletedTask;
        Change(
            (now, lost) =>
            {
                socket.HasEnded = true;
                _streams.RemoveConnection(socket, now, lost);
                if (socket.IsSending)
                {
                    socket.Sent = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                    sent = socket.Sent.Task;
                }
            },
            reason);
        if (!sent.IsCompleted)
        {
            // Abort the pending send, because the peer will never read the remaining data.
            socket.Abort();
        }

        return sent;
    }

    /// <summary>Opens a tree's stream. <see cref="Flush()"/> announces it to the peer.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="created">The zxid of the tree's creation.</param>
    /// <param name="handler">Receives its messages.</param>
    public MessageStream Open(string tree, Zxid created, IReplicaStreamHandler handler)
    {
        lock (_lock)
        {
            return _streams.Open(tree, created.Value, handler);
        }
    }

    /// <summary>Closes a stream.</summary>
    public void Close(MessageStream stream)
    {
        lock (_lock)
        {
            _streams.Close(stream);
        }

        Flush();
    }

    /// <summary>Whether all messages of a stream were sent.</summary>
    public bool IsIdle(MessageStream stream)
    {
        lock (_lock)
        {
            return stream.Waiting == 0 && _streams.Connection is not PeerSocket { IsSending: true };
        }
    }

    /// <summary>Adds a message to a stream; <see cref="Flush()"/> sends it.</summary>
    public void Send(MessageStream stream, ZabEnvelope message)
    {
        lock (_lock)
        {
            if (_streams.Send(stream, message, ZabEnvelopeCodec.Encode, Environment.TickCount64, isFinal: message.Message is ZabMessage.Leaving))
            {
                if (stream.WaitingSince is not null && !_expires)
                {
                    _expires = true;
                    _expiry.Change(ExpiryInterval, Timeout.Infinite);
                }

                return;
            }
        }

        NotifyLost([stream], "the send queue for the peer is full");
    }

    /// <summary>Sends a frame of the host over a socket, before the streams' messages.</summary>
    /// <param name="socket">The socket.</param>
    /// <param name="type">The frame's type, which must not be a value of <see cref="StreamFrameType"/>.</param>
    /// <param name="body">The frame's body.</param>
    public void Send(PeerSocket socket, byte type, ReadOnlySpan<byte> body)
    {
        lock (_lock)
        {
            WriteFrame(socket.Frames, type, body);
        }

        if (BeginSending(socket) is not null)
        {
            SendAll(socket);
        }
    }

    /// <summary>Sends the messages that were added, unless another thread is already sending: then that thread sends them.</summary>
    public void Flush()
    {
        if (BeginSending() is { } socket)
        {
            SendAll(socket);
        }
    }

    /// <summary>Receives frames until the socket ends. Passes the messages of the streams to the replicas, and all other frames to the host.</summary>
    /// <param name="socket">The socket.</param>
    /// <param name="input">Reads from it.</param>
    /// <param name="maxFrame">The largest frame.</param>
    /// <param name="silenceLimit">How long the peer may send nothing.</param>
    /// <param name="handle">Processes a frame of the host. A result other than null ends the reading.</param>
    /// <param name="cancellationToken">Ends the reading.</param>
    /// <returns>The result of <paramref name="handle"/>; null when the peer has closed the socket.</returns>
    /// <exception cref="FormatException">The peer has sent data that violates the protocol: the socket must be closed.</exception>
    /// <exception cref="TimeoutException">The peer has sent nothing for too long.</exception>
    public async Task<string?> ReceiveAsync(
        PeerSocket socket, PipeReader input, int maxFrame, TimeSpan silenceLimit, Func<byte, ReadOnlyMemory<byte>, ValueTask<string?>> handle, CancellationToken cancellationToken)
    {
        using var silence = new CancellationTokenSource(Timeout.InfiniteTimeSpan, CoalescingTimeProvider.Instance);
        using var either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, silence.Token);
        var nextRestart = 0L;
        while (true)
        {
            if (MonotonicClock.Milliseconds is var now && now >= nextRestart)
            {
                silence.CancelAfter(silenceLimit + TimeSpan.FromMilliseconds(SilenceTimerInterval));
                nextRestart = now + SilenceTimerInterval;
            }

            ReadResult result;
            try
            {
                result = await input.ReadAsync(either.Token);
            }
            catch (OperationCanceledException) when (silence.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
            {
                throw new TimeoutException($"the peer has sent nothing for {silenceLimit.TotalSeconds} s");
            }

            var rest = result.Buffer;
            while (TryReadFrame(ref rest, maxFrame, out var type, out var body))
            {
                if ((StreamFrameType)type is >= StreamFrameType.Begin and <= StreamFrameType.Part)
                {
                    Receive(socket, (StreamFrameType)type, body);
                }
                else if (await handle(type, body) is { } reason)
                {
                    return reason;
                }
            }

            var backlogged = Deliver(socket);
            input.AdvanceTo(rest.Start, rest.End);
            if (result.IsCompleted || result.IsCanceled)
            {
                return rest.IsEmpty || result.IsCanceled ? null : throw new FormatException("the connection ended within a frame");
            }

            if (backlogged is not null)
            {
                await PauseForBacklogAsync(backlogged, cancellationToken);
            }
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _expiry.Dispose();

    /// <summary>Makes the calling thread the sender of a socket, and writes the first bytes to it.</summary>
    /// <param name="socket">The socket; null for the one that carries the streams.</param>
    /// <returns>The socket; null when nothing waits, another thread is its sender, or it has ended.</returns>
    private PeerSocket? BeginSending(PeerSocket? socket = null)
    {
        lock (_lock)
        {
            socket ??= (PeerSocket?)_streams.Connection;
            return socket is { IsSending: false } && Write(socket) ? socket : null;
        }
    }

    /// <summary>Flushes what the sender of a socket has written, and continues to send until no more frames wait.</summary>
    private async void SendAll(PeerSocket socket)
    {
        bool hasMore;
        do
        {
            bool isOpen;
            try
            {
                isOpen = !(await socket.Output.FlushAsync().ConfigureAwait(false)).IsCompleted;
            }
            catch (Exception e) when (e is InvalidOperationException or IOException or OperationCanceledException)
            {
                isOpen = false;
            }

            lock (_lock)
            {
                socket.HasEnded |= !isOpen;
                hasMore = Write(socket);
            }

            if (!isOpen)
            {
                // The thread that reads the socket then detects that it has ended, and removes it.
                socket.Abort();
            }
        }
        while (hasMore);
    }

    /// <summary>Writes waiting frames to a socket. Only the socket's sender may call it, and it must hold the lock.</summary>
    /// <returns>False when no frames wait or the socket has ended: the caller is no longer its sender.</returns>
    private bool Write(PeerSocket socket)
    {
        var written = 0;
        if (!socket.HasEnded)
        {
            written = socket.Frames.WrittenCount;
            if (written > 0)
            {
                socket.Output.Write(socket.Frames.WrittenSpan);
                socket.Frames.ResetWrittenCount();
            }

            written += _streams.Write(socket, socket.Output, MaxWrite);
        }

        socket.IsSending = written > 0;
        if (!socket.IsSending)
        {
            socket.Sent?.TrySetResult();
        }

        return socket.IsSending;
    }

    private void Receive(PeerSocket socket, StreamFrameType type, ReadOnlyMemory<byte> body)
    {
        if (type == StreamFrameType.Begin)
        {
            Begin(socket, body);
            return;
        }

        // Copy the body, because replicas process messages later, when the input buffer has been reused. A part needs no copy here, because it is copied into the reassembled message.
        body = type == StreamFrameType.Part ? body : body.ToArray();
        MessageStream? incomplete;
        lock (_lock)
        {
            incomplete = _streams.Receive(socket, type, body, socket.Received);
        }

        if (type is StreamFrameType.Open or StreamFrameType.Close)
        {
            // Flush, because messages may have been waiting for the peer to open its stream, or the stream must be opened again.
            Flush();
        }

        // Report the partial message: otherwise the peer would seem silent while a slow network carries its large message.
        if (incomplete is not null && Environment.TickCount64 - incomplete.PartialMessageReportedAt >= PartialMessageInterval)
        {
            incomplete.PartialMessageReportedAt = Environment.TickCount64;
            HandlerOf(incomplete).OnPartialMessage(Id);
        }
    }

    // A separate method, so that only its own calls allocate a closure.
    private void Begin(PeerSocket socket, ReadOnlyMemory<byte> body) => Change((now, lost) => _streams.Begin(socket, socket.Process, body.Span, now, lost), Replaced);

    /// <summary>Hands the received messages to the replicas.</summary>
    /// <returns>A stream that must not get further messages before its replica has worked off its backlog; otherwise null.</returns>
    private MessageStream? Deliver(PeerSocket socket)
    {
        MessageStream? backlogged = null;
        var received = socket.Received;
        for (var first = 0; first < received.Count;)
        {
            var stream = received[first].Stream;
            var end = first;
            while (end < received.Count && received[end].Stream == stream && received[end].Message is not null)
            {
                end++;
            }

            if (end == first)
            {
                HandlerOf(stream).OnStreamLost(Id, "its replica has ended, or refused messages");
                end++;
            }
            else if (Deliver(stream, received, first, end) is { } problem)
            {
                lock (_lock)
                {
                    _streams.Reset(stream);
                }

                NotifyLost([stream], problem);
                Flush();
            }
            else if (!HandlerOf(stream).HasBacklog)
            {
                stream.IsOwnerStalled = false;
            }
            else if (!stream.IsOwnerStalled)
            {
                backlogged = stream;
            }

            first = end;
        }

        received.Clear();
        return backlogged;
    }

    /// <summary>
    /// Pauses reading while a replica's disk is slower than the network, so that further messages wait at the sender. Otherwise a burst of writes would overflow the small queue of a witness.
    /// A replica that hangs delays the other trees only once, and then loses its stream when its queue is full.
    /// </summary>
    private static async Task PauseForBacklogAsync(MessageStream stream, CancellationToken cancellationToken)
    {
        var until = MonotonicClock.Milliseconds + MaxBacklogPause;
        while (HandlerOf(stream).HasBacklog && MonotonicClock.Milliseconds < until)
        {
            await Task.Delay(1, cancellationToken);
        }

        stream.IsOwnerStalled = HandlerOf(stream).HasBacklog;
    }

    /// <returns>The reason why the replica does not receive the messages; null when it does.</returns>
    private string? Deliver(MessageStream stream, List<StreamEvent> received, int first, int end)
    {
        var messages = new ZabEnvelope[end - first];
        var bytes = 0;
        for (var i = 0; i < messages.Length; i++)
        {
            var message = received[first + i].Message!.Value;
            try
            {
                messages[i] = ZabEnvelopeCodec.Decode(message);
            }
            catch (FormatException e)
            {
                return "a message cannot be read: " + e.Message;
            }

            bytes += message.Length;
        }

        return HandlerOf(stream).TryReceiveMessages(Id, messages, bytes) ? null : "the replica's receive queue is full";
    }

    /// <summary>Changes which socket carries the streams, notifies the replicas of lost streams, and sends waiting frames.</summary>
    private void Change(Action<long, List<MessageStream>> change, string reason)
    {
        List<MessageStream> lost = [];
        lock (_lock)
        {
            change(Environment.TickCount64, lost);
        }

        NotifyLost(lost, reason);
        Flush();
    }

    private void Expire()
    {
        List<MessageStream> lost = [];
        lock (_lock)
        {
            _expires = _streams.Expire(Environment.TickCount64, lost) is not null;
            if (_expires)
            {
                _expiry.Change(ExpiryInterval, Timeout.Infinite);
            }
        }

        NotifyLost(lost, "the peer's replica is not connected");
    }

    private void NotifyLost(List<MessageStream> lost, string reason)
    {
        foreach (var stream in lost)
        {
            _logger.LogInformation("The stream to server {Peer} is lost: {Reason}", Id, reason);
            GrainKeeperMetrics.LinkBroken();
            HandlerOf(stream).OnStreamLost(Id, reason);
        }
    }

    private static IReplicaStreamHandler HandlerOf(MessageStream stream) => (IReplicaStreamHandler)stream.Owner;
}

/// <summary>One of the sockets of a <see cref="PeerConnection"/>. The connection's lock guards the mutable state.</summary>
internal sealed class PeerSocket(PeerConnection peer, int process, PipeWriter output, Action abort)
{
    public PeerConnection Peer => peer;

    /// <summary>The number of the peer's process at the other end. The peer's processes are numbered in the order in which their sockets were added.</summary>
    public int Process => process;

    public PipeWriter Output => output;

    public Action Abort => abort;

    /// <summary>The host's frames that wait to be sent.</summary>
    public ArrayBufferWriter<byte> Frames { get; } = new(64);

    /// <summary>Messages that have not been passed to the replicas yet. Used only by the thread that reads the socket.</summary>
    public List<StreamEvent> Received { get; } = [];

    public bool IsSelfActive { get; set; }

    public bool IsPeerActive { get; set; }

    /// <summary>Whether it can carry the streams.</summary>
    public bool IsReady => IsSelfActive && IsPeerActive;

    /// <summary>Whether a thread is currently sending on this socket.</summary>
    public bool IsSending { get; set; }

    /// <summary>Whether nothing more can be sent.</summary>
    public bool HasEnded { get; set; }

    /// <summary>Completes when the last sender has stopped; null while that is not awaited.</summary>
    public TaskCompletionSource? Sent { get; set; }
}

/// <summary>Receives the messages of a tree's peers for its replica. Any thread may call it, but only one at a time for each peer. Implementations must return quickly and never wait.</summary>
internal interface IReplicaStreamHandler
{
    /// <summary>Whether more than half of the replica's receive queue is in use.</summary>
    bool HasBacklog { get; }

    /// <summary>Receives messages of a peer that arrived together, in order.</summary>
    /// <param name="from">The peer.</param>
    /// <param name="messages">The messages; the replica owns them from now on.</param>
    /// <param name="bytes">Their size.</param>
    /// <returns>False when too much is queued: the stream is lost.</returns>
    bool TryReceiveMessages(ServerId from, IReadOnlyList<ZabEnvelope> messages, int bytes);

    /// <summary>A part of a large message has arrived. Not called for each part.</summary>
    void OnPartialMessage(ServerId from);

    /// <summary>A stream is lost: messages in both directions may not have arrived. Later ones use a new stream.</summary>
    void OnStreamLost(ServerId peer, string reason);
}
