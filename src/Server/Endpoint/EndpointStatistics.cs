using System.Collections.Concurrent;
using GrainKeeper.Common;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>The traffic of client connections since the start or the last reset, and the open connections. Thread-safe.</summary>
internal sealed class EndpointStatistics
{
    private readonly ConcurrentDictionary<ConnectionStatistics, byte> _open = new();
    private readonly LatencyHistogram[] _latencies = [.. RequestKinds.Names.Select(_ => new LatencyHistogram())];
    private readonly long[] _requests = new long[RequestKinds.Operations.Count];
    private LatencyRange _latency;
    private long _received;
    private long _receivedBytes;
    private long _sent;
    private long _sentBytes;
    private int _lastResponse = -1;
    private int _minResponse = -1;
    private int _maxResponse = -1;
    private long _authFailures;
    private long _rejected;
    private long _expired;
    private long _dropped;
    private long _sessionRequests;
    private long _reconnects;

    /// <summary>The time at which the process started to serve, in monotonic ms.</summary>
    public long Since { get; } = Environment.TickCount64;

    /// <summary>Frames received.</summary>
    public long Received => Interlocked.Read(ref _received);

    /// <summary>Bytes received.</summary>
    public long ReceivedBytes => Interlocked.Read(ref _receivedBytes);

    /// <summary>Frames sent to clients, including watch events.</summary>
    public long Sent => Read(s => s._sent);

    /// <summary>Failed authentications.</summary>
    public long AuthFailures => Interlocked.Read(ref _authFailures);

    /// <summary>Connections refused by a limit.</summary>
    public long Rejected => Interlocked.Read(ref _rejected);

    /// <summary>Connections that were closed because no ConnectRequest was received.</summary>
    public long SessionlessExpired => Interlocked.Read(ref _expired);

    /// <summary>Connections since the start that ended before their client had closed its session.</summary>
    public long Dropped => Interlocked.Read(ref _dropped);

    /// <summary>Requests to create or resume a session, since the start.</summary>
    public long SessionRequests => Interlocked.Read(ref _sessionRequests);

    /// <summary>Requests to resume a session, since the start.</summary>
    public long Reconnects => Interlocked.Read(ref _reconnects);

    /// <summary>The sizes of responses in bytes: last, minimum and maximum; −1 before the first response.</summary>
    public (int Last, int Min, int Max) ResponseSizes => Read(s => (s._lastResponse, s._minResponse, s._maxResponse));

    /// <summary>Bytes sent.</summary>
    public long SentBytes => Read(s => s._sentBytes);

    internal LatencyRange Latency => Read(s => s._latency);

    /// <summary>Latencies since the start, indexed by the kinds of <see cref="RequestKinds"/>. Not affected by resets.</summary>
    internal IReadOnlyList<LatencyHistogram> Latencies => _latencies;

    /// <summary>
    /// Answered requests since the start, indexed by the operation numbers of <see cref="RequestKinds"/>. Not affected by resets.
    /// </summary>
    internal ReadOnlySpan<long> Requests => _requests;

    internal IEnumerable<ConnectionStatistics> Open => _open.Keys.OrderBy(static c => c.Since);

    internal int OpenCount => _open.Count;

    /// <summary>Must be held while sent frames are counted. It is taken once for all frames that are sent together.</summary>
    internal Lock Gate { get; } = new();

    internal void Add(ConnectionStatistics connection) => _open.TryAdd(connection, 0);

    internal void Remove(ConnectionStatistics connection)
    {
        if (_open.TryRemove(connection, out _) && connection.HasOpenSession)
        {
            Interlocked.Increment(ref _dropped);
        }
    }

    internal void AddSessionRequest(bool isReconnect)
    {
        Interlocked.Increment(ref _sessionRequests);
        Interlocked.Add(ref _reconnects, isReconnect ? 1 : 0);
    }

    internal void AddReceived(int frames, long bytes)
    {
        Interlocked.Add(ref _received, frames);
        Interlocked.Add(ref _receivedBytes, bytes);
    }

    /// <summary>Counts a sent frame. The caller must hold <see cref="Gate"/>.</summary>
    internal void AddSent(int bytes)
    {
        _sent++;
        _sentBytes += bytes;
    }

    /// <summary>Counts the last sent frame as a response. The caller must hold <see cref="Gate"/>.</summary>
    internal void AddAnswer(int bytes, OpCode type, TimeSpan took)
    {
        _latency.Add(took.Ticks / TimeSpan.TicksPerMillisecond);
        _lastResponse = bytes;
        _minResponse = _minResponse < 0 ? bytes : Math.Min(_minResponse, bytes);
        _maxResponse = Math.Max(_maxResponse, bytes);
        var operation = RequestKinds.NumberOf(type);
        _requests[operation]++;
        _latencies[RequestKinds.KindOf(operation)].Add(took.Ticks / TimeSpan.TicksPerMicrosecond);
    }

    internal void AddAuthFailure() => Interlocked.Increment(ref _authFailures);

    internal void AddRejected() => Interlocked.Increment(ref _rejected);

    internal void AddSessionlessExpired() => Interlocked.Increment(ref _expired);

    /// <summary>Resets the counters (<c>srst</c>).</summary>
    public void Reset()
    {
        lock (Gate)
        {
            _latency = default;
            _sent = _sentBytes = 0;
            _lastResponse = _minResponse = _maxResponse = -1;
        }

        Interlocked.Exchange(ref _received, 0);
        Interlocked.Exchange(ref _receivedBytes, 0);
        Interlocked.Exchange(ref _authFailures, 0);
        Interlocked.Exchange(ref _rejected, 0);
        Interlocked.Exchange(ref _expired, 0);
    }

    /// <summary>Resets the counters of all connections (<c>crst</c>).</summary>
    internal void ResetConnections()
    {
        foreach (var connection in Open)
        {
            connection.Reset();
        }
    }

    private T Read<T>(Func<EndpointStatistics, T> read)
    {
        lock (Gate)
        {
            return read(this);
        }
    }
}

/// <summary>The minimum, mean and maximum of a series of latencies in ms. Not thread-safe.</summary>
internal struct LatencyRange
{
    private long _count;
    private long _sum;

    public long Last { get; private set; }

    public long Min { get; private set; }

    public long Max { get; private set; }

    public readonly double Average => _count == 0 ? 0 : (double)_sum / _count;

    public void Add(long milliseconds)
    {
        Last = milliseconds;
        Min = _count == 0 ? milliseconds : Math.Min(Min, milliseconds);
        Max = Math.Max(Max, milliseconds);
        _count++;
        _sum += milliseconds;
    }
}

/// <summary>
/// Assigns consecutive numbers from 0 to operations, so that counting a request takes a single addition, and distinguishes reads from
/// updates like ZooKeeper's latency metrics.
/// </summary>
internal static class RequestKinds
{
    /// <summary>Reads of nodes.</summary>
    public const int Read = 0;

    /// <summary>Changes of nodes.</summary>
    public const int Update = 1;

    /// <summary>All other requests: pings, authentication, watches, syncs.</summary>
    public const int Other = 2;

    private const int FirstOfClients = 100;
    private const int FirstOfKeeper = (int)OpCode.FilteredList;
    private const int EndOfKeeper = (int)OpCode.ListRecursive + 1;
    private const int FirstOfOurs = 10_001;

    private static readonly OpCode[] _operations = [.. Enum.GetValues<OpCode>().Where(o => o is > OpCode.Notification or OpCode.CloseSession).OrderBy(o => (int)o)];
    private static readonly byte[] _small = PlacesFrom(0, FirstOfClients);
    private static readonly byte[] _large = PlacesFrom(FirstOfClients, 2 * FirstOfClients);
    private static readonly byte[] _keeper = PlacesFrom(FirstOfKeeper, EndOfKeeper);
    private static readonly byte[] _ours = PlacesFrom(FirstOfOurs, FirstOfOurs + FirstOfClients);
    private static readonly byte[] _kinds = [.. _operations.Select(KindOf), Other];

    /// <summary>The names of the kinds, by number.</summary>
    public static IReadOnlyList<string> Names { get; } = ["read", "update", "other"];

    /// <summary>The names of the operations, by number. The last one stands for unknown operations.</summary>
    public static IReadOnlyList<string> Operations { get; } = [.. _operations.Select(o => char.ToLowerInvariant(o.ToString()[0]) + o.ToString()[1..]), "unknown"];

    /// <summary>Returns the number of an operation.</summary>
    public static int NumberOf(OpCode type) => (int)type switch
    {
        >= 0 and < FirstOfClients and var value => _small[value],
        >= FirstOfClients and < 2 * FirstOfClients and var value => _large[value - FirstOfClients],
        >= FirstOfKeeper and < EndOfKeeper and var value => _keeper[value - FirstOfKeeper],
        >= FirstOfOurs and < FirstOfOurs + FirstOfClients and var value => _ours[value - FirstOfOurs],
        (int)OpCode.CloseSession => 0,
        _ => (byte)_operations.Length,
    };

    /// <summary>Returns the kind of an operation, by its number.</summary>
    public static int KindOf(int operation) => _kinds[operation];

    private static byte[] PlacesFrom(int first, int end) =>
        [.. Enumerable.Range(first, end - first).Select(value => (byte)(Array.IndexOf(_operations, (OpCode)value) is >= 0 and var place ? place : _operations.Length))];

    private static byte KindOf(OpCode type) => type switch
    {
        OpCode.Exists or OpCode.GetData or OpCode.GetAcl or OpCode.GetChildren or OpCode.GetChildren2 or OpCode.GetAllChildrenNumber or OpCode.GetEphemerals or OpCode.MultiRead
            or OpCode.GetChildrenPage or OpCode.GetSubtreePage or OpCode.GetNode or OpCode.WhoAmI
            or OpCode.FilteredList or OpCode.FilteredListWithStatsAndData or OpCode.ListRecursive => Read,
        OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl or OpCode.Delete or OpCode.DeleteContainer or OpCode.SetData or OpCode.SetAcl or OpCode.Multi or OpCode.Reconfig
            or OpCode.Check or OpCode.CloseSession
            or OpCode.CheckNotExists or OpCode.CreateIfNotExists or OpCode.RemoveRecursive or OpCode.CheckStat or OpCode.TryRemove => Update,
        _ => Other,
    };
}
