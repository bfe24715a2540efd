using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Grains.Clients;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Grains.Trees;

/// <summary>A session that the server itself opens, with the identity of its connection. Requests are answered in order. Not thread-safe.</summary>
internal sealed class InternalSession : IConnectionSink, IAsyncDisposable
{
    private const int Timeout = 30_000;
    private const int CloseTimeout = 5_000;
    private readonly Lock _gate = new();
    private readonly Queue<TaskCompletionSource<ErrorCode>> _asked = new();
    private IReplicaConnection? _connection;
    private string? _closed;
    private long _last;
    private int _xid;

    /// <summary>The server's last zxid when it sent the last reply.</summary>
    public Zxid LastSeen => new(Interlocked.Read(ref _last));

    /// <summary>Whether its writes have <see cref="RequestHeader.IsRestore"/>, and so may exceed quotas.</summary>
    public bool IsRestoring { get; init; } = true;

    /// <summary>Opens the session.</summary>
    /// <param name="open">Opens the connection.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <exception cref="IOException">The server has no replica of the tree, or the tree has no leader.</exception>
    public async Task BeginAsync(Func<IConnectionSink, IReplicaConnection?> open, CancellationToken cancellationToken)
    {
        _connection = open(this) ?? throw new IOException("the tree does not run on this server");
        var request = new ArrayBufferWriter<byte>();
        new ConnectRequest(0, 0, Timeout, 0, new byte[16], false).Write(new JuteWriter(request));
        if (await (await PostAsync(request.WrittenMemory, cancellationToken)).WaitAsync(cancellationToken) is not ErrorCode.Ok and var error)
        {
            throw new IOException($"no session was created: {error}");
        }
    }

    /// <summary>Sends a write, or the end of the session.</summary>
    /// <returns>Completes with the request's result; for a multi with that of the first failed operation.</returns>
    /// <exception cref="IOException">The connection has ended.</exception>
    public async ValueTask<Task<ErrorCode>> SendAsync(OpCode type, ReadOnlyMemory<byte> body, CancellationToken cancellationToken)
    {
        var request = new ArrayBufferWriter<byte>(RequestHeader.Size + body.Length);
        var isRestore = IsRestoring && type != OpCode.CloseSession;
        new RequestHeader(++_xid, type) { IsRestore = isRestore }.Write(new JuteWriter(request));
        request.Write(body.Span);
        return await PostAsync(request.WrittenMemory, cancellationToken);
    }

    public async ValueTask DisposeAsync()
    {
        if (_connection is null || _closed is not null)
        {
            return;
        }

        try
        {
            using var timeout = new CancellationTokenSource(CloseTimeout);
            await (await SendAsync(OpCode.CloseSession, default, timeout.Token)).WaitAsync(timeout.Token);
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            // The session will expire.
        }

        _connection.Close();
    }

    bool IConnectionSink.TryWrite(ReadOnlySpan<byte> frames)
    {
        while (!frames.IsEmpty)
        {
            var length = BinaryPrimitives.ReadInt32BigEndian(frames);
            ReceiveFrame(frames.Slice(sizeof(int), length));
            frames = frames[(sizeof(int) + length)..];
        }

        return true;
    }

    void IConnectionSink.Flush()
    {
        // Incoming frames are processed immediately.
    }

    void IConnectionSink.PauseReading(bool paused)
    {
        // Pausing is unnecessary, because only a few requests are in flight at the same time.
    }

    void IConnectionSink.Close(string reason)
    {
        lock (_gate)
        {
            _closed = reason;
            while (_asked.TryDequeue(out var asked))
            {
                asked.TrySetException(new IOException(reason));
            }
        }
    }

    private async ValueTask<Task<ErrorCode>> PostAsync(ReadOnlyMemory<byte> frame, CancellationToken cancellationToken)
    {
        var asked = new TaskCompletionSource<ErrorCode>(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_gate)
        {
            if (_closed is { } reason)
            {
                throw new IOException(reason);
            }

            _asked.Enqueue(asked);
        }

        while (!_connection!.TryPost([frame]))
        {
            if (!await _connection.WaitToPostAsync(cancellationToken))
            {
                throw new IOException(_closed ?? "the connection has ended");
            }
        }

        return asked.Task;
    }

    private void ReceiveFrame(ReadOnlySpan<byte> frame)
    {
        var reader = new JuteReader(frame);
        if (_last == 0)
        {
            // The reply to the ConnectRequest.
            _last = 1;
            Answer(ConnectResponse.Read(ref reader).SessionId == 0 ? ErrorCode.SessionExpired : ErrorCode.Ok);
            return;
        }

        var header = ReplyHeader.Read(ref reader);
        if (header.Xid > 0)
        {
            Interlocked.Exchange(ref _last, Math.Max(header.Zxid, _last));
            Answer(header.Error == ErrorCode.Ok ? FirstErrorOf(ref reader) : header.Error);
        }
    }

    /// <summary>Returns the first error in a multi's reply, which has a result for each operation. Other replies start with a path's length or a zxid, and are empty if the request failed.</summary>
    private static ErrorCode FirstErrorOf(ref JuteReader reader)
    {
        while (reader.Remaining >= MultiHeader.Size + sizeof(int) && MultiHeader.Read(ref reader) is { Type: OpCode.Error, Done: false })
        {
            if ((ErrorCode)reader.ReadInt() is not (ErrorCode.Ok or ErrorCode.RuntimeInconsistency) and var error)
            {
                return error;
            }
        }

        return ErrorCode.Ok;
    }

    private void Answer(ErrorCode error)
    {
        lock (_gate)
        {
            if (_asked.TryDequeue(out var asked))
            {
                asked.TrySetResult(error);
            }
        }
    }
}
