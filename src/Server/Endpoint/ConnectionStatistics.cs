using System.Buffers.Binary;
using System.Diagnostics;
using System.Net;
using System.Text.Json;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>
/// The statistics of a connection for <c>cons</c>, <c>stat</c> and the latencies. They are read from the headers of its frames. Responses
/// are in the order of their requests, so a queue of start times is sufficient to measure latencies. Thread-safe.
/// </summary>
internal sealed class ConnectionStatistics(EndPoint? remote, bool secure, EndpointStatistics statistics)
{
    private const int ReplyHeaderSize = 16;
    private const int ConnectResponseSize = 16;
    private const int SessionIdInConnectRequest = 16;
    private const int LargeAnswer = 16 * 1024;
    private readonly Lock _lock = new();

    // Most connections only send one ping at a time, so the initial capacity is 1.
    private readonly Queue<(long Start, int Xid, OpCode Type)> _pending = new(1);
    private bool _established;
    private bool _isSessionClosed;
    private long _received;
    private long _sent;
    private long _sessionId;
    private int _timeout;
    private OpCode? _lastOperation;
    private int _lastXid = -1;
    private long _lastZxid;
    private long _lastResponse;
    private LatencyRange _latency;
    private int _lastBytes;
    private TaskCompletionSource? _answered;

    /// <summary>Whether the connection uses TLS.</summary>
    public bool IsSecure => secure;

    /// <summary>The client's address.</summary>
    public EndPoint? Remote => remote;

    /// <summary>
    /// Whether a native client uses the connection for calls, without a session. No latencies are measured for calls, because they may take long and
    /// complete in any order.
    /// </summary>
    public bool IsForCalls { get; set; }

    /// <summary>The time at which it was accepted.</summary>
    public DateTimeOffset Since { get; } = DateTimeOffset.UtcNow;

    /// <summary>The id of its session; 0 before the session starts.</summary>
    public long SessionId => Interlocked.Read(ref _sessionId);

    /// <summary>The number of requests without a response.</summary>
    public int Outstanding
    {
        get
        {
            lock (_lock)
            {
                return _pending.Count;
            }
        }
    }

    /// <summary>Whether the connection has a session that the client has not closed.</summary>
    public bool HasOpenSession
    {
        get
        {
            lock (_lock)
            {
                return SessionId != 0 && !_isSessionClosed;
            }
        }
    }

    /// <summary>Counts frames that were received from the client.</summary>
    public void Received(IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        var now = Stopwatch.GetTimestamp();
        long bytes = 0;
        lock (_lock)
        {
            for (var i = 0; i < frames.Count; i++)
            {
                var frame = frames[i].Span;
                bytes += frame.Length + sizeof(int);
                _received++;
                if (_received == 1 && !_established && !IsForCalls && frame.Length >= SessionIdInConnectRequest + sizeof(long))
                {
                    statistics.AddSessionRequest(isReconnect: BinaryPrimitives.ReadInt64BigEndian(frame[SessionIdInConnectRequest..]) != 0);
                }

                if (_received > 1 && frame.Length >= 8 && !IsForCalls)
                {
                    var reader = new JuteReader(frame);
                    var (xid, type, _) = RequestHeader.Read(ref reader);
                    _pending.Enqueue((now, xid, type));
                }
            }
        }

        statistics.AddReceived(frames.Count, bytes);
    }

    /// <summary>Counts complete frames that are sent to the client.</summary>
    public void Sending(ReadOnlySpan<byte> frames)
    {
        var (now, time) = (Stopwatch.GetTimestamp(), Environment.TickCount64);
        lock (_lock)
        lock (statistics.Gate)
        {
            while (frames.Length >= sizeof(int))
            {
                var length = BinaryPrimitives.ReadInt32BigEndian(frames);
                Sending(frames.Slice(sizeof(int), length), now, time);
                frames = frames[(sizeof(int) + length)..];
            }
        }
    }

    /// <summary>
    /// Completes when further requests may be submitted: at once while responses are small. After a large response, all previous requests
    /// must be answered first, so that a few bytes of requests cannot produce gigabytes of responses at a time.
    /// </summary>
    public Task AnsweredAsync()
    {
        lock (_lock)
        {
            if (_pending.Count == 0 || _lastBytes < LargeAnswer)
            {
                return Task.CompletedTask;
            }

            _answered ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return _answered.Task;
        }
    }

    /// <summary>Resets the counters (<c>crst</c>).</summary>
    public void Reset()
    {
        lock (_lock)
        {
            // Keeps the information that the ConnectRequest has been received.
            _received = Math.Min(_received, 1);
            _sent = 0;
            _lastOperation = null;
            _lastXid = -1;
            _lastZxid = _lastResponse = 0;
            _latency = default;
        }
    }

    /// <summary>Formats a line of <c>stat</c> (brief) or <c>cons</c>.</summary>
    public string Describe(bool brief)
    {
        lock (_lock)
        {
            var text = string.Create(
                System.Globalization.CultureInfo.InvariantCulture,
                $" /{remote}[{(SessionId == 0 ? 0 : 1)}](queued={_pending.Count},recved={_received},sent={_sent}");
            if (!brief && SessionId != 0)
            {
                var xid = _lastXid >= 0 ? string.Create(System.Globalization.CultureInfo.InvariantCulture, $",lcxid=0x{_lastXid:x}") : string.Empty;
                text += string.Create(
                    System.Globalization.CultureInfo.InvariantCulture,
                    $",sid=0x{SessionId:x},lop={OperationNames.Of(_lastOperation)},est={Since.ToUnixTimeMilliseconds()},to={_timeout}{xid},lzxid=0x{_lastZxid:x}"
                    + $",lresp={_lastResponse},llat={_latency.Last},minlat={_latency.Min},avglat={(long)_latency.Average},maxlat={_latency.Max}");
            }

            return text + ")";
        }
    }

    /// <summary>Writes the same data as JSON, with ZooKeeper's names.</summary>
    public void Write(Utf8JsonWriter json, bool brief)
    {
        lock (_lock)
        {
            json.WriteStartObject();
            json.WriteString("remote_socket_address", remote?.ToString());
            json.WriteNumber("interest_ops", 1);
            json.WriteNumber("outstanding_requests", _pending.Count);
            json.WriteNumber("packets_received", _received);
            json.WriteNumber("packets_sent", _sent);
            if (!brief)
            {
                json.WriteNumber("session_id", SessionId);
                json.WriteString("last_operation", OperationNames.Of(_lastOperation));
                json.WriteNumber("established", Since.ToUnixTimeMilliseconds());
                json.WriteNumber("session_timeout", _timeout);
                json.WriteNumber("last_cxid", _lastXid);
                json.WriteZxid("last_zxid", _lastZxid);
                json.WriteNumber("last_response_time", _lastResponse);
                json.WriteNumber("last_latency", _latency.Last);
                json.WriteNumber("min_latency", _latency.Min);
                json.WriteNumber("avg_latency", (long)_latency.Average);
                json.WriteNumber("max_latency", _latency.Max);
            }

            json.WriteEndObject();
        }
    }

    private void Sending(ReadOnlySpan<byte> frame, long now, long time)
    {
        _sent++;
        statistics.AddSent(frame.Length);
        if (IsForCalls)
        {
            return;
        }

        if (!_established)
        {
            if (frame.Length >= ConnectResponseSize)
            {
                _timeout = BinaryPrimitives.ReadInt32BigEndian(frame[4..]);
                Interlocked.Exchange(ref _sessionId, BinaryPrimitives.ReadInt64BigEndian(frame[8..]));
            }

            _established = true;
            return;
        }

        if (frame.Length < ReplyHeaderSize || BinaryPrimitives.ReadInt32BigEndian(frame) == ReservedXid.Notification || !_pending.TryDequeue(out var request))
        {
            return;
        }

        _lastBytes = frame.Length;
        if (_pending.Count == 0)
        {
            _answered?.TrySetResult();
            _answered = null;
        }

        var took = Stopwatch.GetElapsedTime(request.Start, now);
        _latency.Add(took.Ticks / TimeSpan.TicksPerMillisecond);
        _lastOperation = request.Type;
        _isSessionClosed |= request.Type == OpCode.CloseSession;
        _lastXid = request.Xid >= 0 ? request.Xid : _lastXid;
        _lastZxid = BinaryPrimitives.ReadInt64BigEndian(frame[4..]);
        _lastResponse = time;
        statistics.AddAnswer(frame.Length, request.Type, took);
        if (request.Type == OpCode.Auth && BinaryPrimitives.ReadInt32BigEndian(frame[12..]) == (int)ErrorCode.AuthFailed)
        {
            statistics.AddAuthFailure();
        }
    }
}

/// <summary>ZooKeeper's short names of operations, which <c>cons</c> shows for a connection's last operation.</summary>
internal static class OperationNames
{
    public static string Of(OpCode? type) => type switch
    {
        OpCode.Ping => "PING",
        OpCode.CreateSession => "SESS",
        OpCode.Multi => "MULT",
        OpCode.MultiRead => "MLTR",
        OpCode.Create or OpCode.Create2 or OpCode.CreateTtl or OpCode.CreateContainer or OpCode.CreateIfNotExists => "CREA",
        OpCode.Delete or OpCode.DeleteContainer or OpCode.TryRemove or OpCode.RemoveRecursive => "DELE",
        OpCode.SetData => "SETD",
        OpCode.Reconfig => "RECO",
        OpCode.SetAcl => "SETA",
        OpCode.CloseSession => "CLOS",
        OpCode.Sync => "SYNC",
        OpCode.Check or OpCode.CheckNotExists or OpCode.CheckStat => "CHEC",
        OpCode.Exists => "EXIS",
        OpCode.GetData => "GETD",
        OpCode.SetWatches => "SETW",
        OpCode.SetWatches2 => "STW2",
        OpCode.AddWatch => "ADDW",
        OpCode.GetAcl => "GETA",
        OpCode.GetChildren or OpCode.GetChildren2 or OpCode.FilteredList or OpCode.FilteredListWithStatsAndData or OpCode.ListRecursive => "GETC",
        OpCode.GetAllChildrenNumber => "GETACN",
        OpCode.CheckWatches => "CHKW",
        OpCode.RemoveWatches => "REMW",
        OpCode.WhoAmI => "HOMI",
        OpCode.GetEphemerals => "GETE",
        OpCode.ResumeWatches => "RESW",
        OpCode.GetChildrenPage or OpCode.GetSubtreePage => "GETP",
        OpCode.GetNode => "GETN",
        OpCode.GetHistory => "GETH",
        _ => "NA",
    };
}
