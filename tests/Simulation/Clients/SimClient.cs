using System.Buffers.Binary;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Simulation.Model;

namespace GrainKeeper.Simulation.Clients;

/// <summary>
/// A ZooKeeper client: one session over changing connections, a window of requests, pings, watches that are set again after a reconnect, and a new session after
/// the old one has expired. It can also act as GrainKeeper's own client, which numbers its writes and sends unanswered ones again after a lost connection. Reports its events to an <see cref="IClientListener"/>.
/// </summary>
internal sealed partial class SimClient
{
    /// <summary>For clients that number their writes: the start of the separate range of xids for all other requests.</summary>
    private const int FirstOther = 1_000_000;

    private readonly IClientWorld _world;
    private readonly SimRandom _random;
    private readonly Workload _workload;
    private readonly IClientListener _listener;
    private readonly Queue<ClientRequest> _outstanding = new();
    private readonly Queue<ClientRequest> _due = new();
    private readonly List<ClientRequest> _again = [];
    private byte[] _password = new byte[16];
    private ClientConnection? _connection;
    private bool _handshaken;
    private int _askedTimeout;
    private readonly HashSet<int> _timeoutsAsked = [];
    private int _nextServer;
    private int _xid;
    private int _write;
    private long _lastReceived;
    private long _lastFrame;
    private long _lastSent;

    /// <summary>Creates a client that is not connected.</summary>
    public SimClient(int number, IClientWorld world, SimRandom random, IClientListener listener)
    {
        Number = number;
        _world = world;
        _random = random;
        _listener = listener;
        _workload = new Workload(number, random.Fork(), world.Profile, world.NextValue);
        _nextServer = random.Below(world.Profile.Servers);
        _askedTimeout = world.Profile.TickTime * random.Between(2, 6);
        KeptResults = number < world.Profile.NumberingClients ? world.Profile.ClientWindow + 6 : 0;
        _xid = KeptResults > 0 ? FirstOther : 0;
    }

    /// <summary>Its number, from 0.</summary>
    public int Number { get; }

    /// <summary>The number of results that its sessions keep; 0 for a ZooKeeper client.</summary>
    public int KeptResults { get; }

    /// <summary>The number of requests sent again.</summary>
    public int SentAgain { get; private set; }

    /// <summary>Its name in the trace.</summary>
    public string Name => $"c{Number}";

    /// <summary>Its current behaviour.</summary>
    public ClientPhase Phase { get; private set; } = ClientPhase.Working;

    /// <summary>Its session; 0 if it has none.</summary>
    public long Session { get; private set; }

    /// <summary>The negotiated timeout in milliseconds.</summary>
    public int Timeout { get; private set; }

    /// <summary>
    /// All timeouts that the client has requested for its session, in milliseconds. Any of them may be in effect: a new timeout applies before the client is
    /// notified, and a request on an abandoned connection may still change the timeout.
    /// </summary>
    public IReadOnlyCollection<int> TimeoutsAsked => _timeoutsAsked;

    /// <summary>The greatest zxid in any reply of this session.</summary>
    public Zxid LastSeen { get; private set; }

    /// <summary>Its watches.</summary>
    public ClientWatches Watches { get; } = new();

    /// <summary>Whether it is connected with a valid session.</summary>
    public bool Connected => _handshaken;

    /// <summary>The number of lost connections.</summary>
    public int Drops { get; private set; }

    /// <summary>The server that it is connected to.</summary>
    public ServerId? Server => _connection?.Server.Id;

    /// <summary>The process of that server.</summary>
    public VirtualServer? Process => _connection?.Server;

    /// <summary>The number of its connection.</summary>
    public ConnectionId? Connection => _connection?.Id;

    /// <summary>Whether all requests of <see cref="Finish"/> are answered.</summary>
    public bool Finished => Phase == ClientPhase.Finishing && _due.Count == 0 && _outstanding.Count == 0 && _again.Count == 0;

    /// <summary>The time in milliseconds since it last received data in the session.</summary>
    public long Silence => (Loop.Now - _lastFrame) / EventLoop.Millisecond;

    private EventLoop Loop => _world.Loop;

    /// <summary>Starts to connect and to send requests.</summary>
    public void Start()
    {
        Loop.After(_random.Between(0, 500 * EventLoop.Millisecond), Connect);
        Loop.After(_random.Between(0, 500 * EventLoop.Millisecond), Work);
        Loop.After(100 * EventLoop.Millisecond, Beat);
    }

    /// <summary>Breaks the connection, or makes it stop delivering.</summary>
    public void BreakConnection(bool silently)
    {
        if (_connection is null)
        {
            return;
        }

        if (silently)
        {
            _connection.Silent = true;
            return;
        }

        if (_handshaken && Phase == ClientPhase.Working && _random.Chance(0.6))
        {
            // The last requests are still in transit when the client is already connected to another server.
            _connection.HoldBack(_random.Between(0, 500 * EventLoop.Millisecond));
            SendNow([_workload.Next(), _workload.Next(), _workload.Next()]);
        }

        Drop("cut", close: true);
        Reconnect();
    }

    /// <summary>Disconnects without closing the session, and reconnects after a while, possibly too late.</summary>
    public void GoAway(long time)
    {
        if (Phase != ClientPhase.Working && !Finished)
        {
            return;
        }

        _world.Trace.Write(Name, $"goes away for {time / 1000} ms");
        Phase = ClientPhase.Away;
        Drop("away", close: _random.Chance(0.5));
        Loop.After(time, () =>
        {
            if (Phase == ClientPhase.Away)
            {
                ComeBack(ClientPhase.Working);
            }
        });
    }

    /// <summary>Sends a request to close the session; the client then opens a new one.</summary>
    public void CloseSession()
    {
        if (_handshaken && Phase == ClientPhase.Working)
        {
            var close = new ClientRequest { Type = OpCode.CloseSession };
            SendNow(_random.Chance(0.5) ? [close] : [_workload.Ephemeral(), _workload.Next(), _workload.Ephemeral(), close]);
            if (_random.Chance(0.3))
            {
                // The client reconnects before the end of the session is committed.
                BreakConnection(silently: false);
            }
        }
    }

    /// <summary>Sends only these requests from now on, and repeats each until it is answered.</summary>
    public void Finish(IReadOnlyList<ClientRequest> requests)
    {
        foreach (var request in requests)
        {
            _due.Enqueue(request);
        }

        if (Phase == ClientPhase.Away)
        {
            ComeBack(ClientPhase.Finishing);
        }

        Phase = ClientPhase.Finishing;
    }

    /// <summary>Receives frames with their length prefixes.</summary>
    public void Receive(ClientConnection connection, ReadOnlyMemory<byte> bytes)
    {
        if (connection != _connection)
        {
            return;
        }

        _lastReceived = Loop.Now;
        var rest = bytes.Span;
        while (rest.Length > 0 && connection == _connection)
        {
            var length = BinaryPrimitives.ReadInt32BigEndian(rest);
            if (length < 0 || length > rest.Length - 4)
            {
                throw new PropertyViolatedException("reply format", $"a frame of {length} bytes where {rest.Length - 4} are left");
            }

            Frame(rest.Slice(4, length));
            rest = rest[(4 + length)..];
        }
    }

    /// <summary>Called when the server has closed the connection.</summary>
    public void Disconnected(ClientConnection connection)
    {
        if (connection == _connection)
        {
            Drop("closed by the server", close: false);
            Reconnect();
        }
    }

    private void ComeBack(ClientPhase phase)
    {
        Phase = phase;
        Connect();
    }

    private void Connect()
    {
        if (Phase == ClientPhase.Away || _connection is not null)
        {
            return;
        }

        var server = _world.Servers[_nextServer++ % _world.Servers.Count];
        if (!server.Running || server.IsWitness)
        {
            Reconnect();
            return;
        }

        if (_world.Profile.ChangingTimeouts)
        {
            _askedTimeout = _world.Profile.TickTime * (2 + (Drops % 5));
        }

        _timeoutsAsked.Add(_askedTimeout);

        var connection = new ClientConnection(_world.NextConnection(), this, server, Loop, _random);
        _connection = connection;
        _lastReceived = _lastSent = Loop.Now;
        _world.Trace.Write(Name, $"connects to {server.Id} as connection {connection.Id}, session {Session:x}, seen {LastSeen}");
        connection.Open();
        connection.Send([Frames.Connect(LastSeen, _askedTimeout, Session, _password)]);
    }

    private void Reconnect() => Loop.After(_random.Between(5 * EventLoop.Millisecond, 100 * EventLoop.Millisecond), Connect);

    private void Drop(string why, bool close)
    {
        if (_connection is null)
        {
            return;
        }

        _world.Trace.Write(Name, $"connection {_connection.Id} is gone: {why}; {_outstanding.Count} requests without an answer");
        if (close)
        {
            _connection.CloseByClient();
        }

        Drops++;
        _connection = null;
        _handshaken = false;
        if (KeptResults > 0 && Session != 0)
        {
            // The outstanding requests are older than those that still wait to be resent, so they are queued first.
            _again.InsertRange(0, _outstanding);
            _outstanding.Clear();
            return;
        }

        _again.AddRange(_outstanding);
        _outstanding.Clear();
        foreach (var lost in _again)
        {
            if (Phase == ClientPhase.Finishing || _random.Chance(0.2))
            {
                _due.Enqueue(Workload.Copy(lost));
            }
        }

        _again.Clear();
    }

    private void Work()
    {
        Loop.After(_random.Between(0, 2 * _world.Profile.ClientPause), Work);
        if (!_handshaken || _outstanding.Count >= _world.Profile.ClientWindow)
        {
            return;
        }

        var batch = new List<ClientRequest>();
        var capacity = Math.Min(_random.Between(1, 3), _world.Profile.ClientWindow - _outstanding.Count);
        while (capacity-- > 0)
        {
            if (_due.TryDequeue(out var due))
            {
                batch.Add(due);
            }
            else if (Phase == ClientPhase.Working)
            {
                batch.Add(_workload.Next());
            }
        }

        SendNow(batch);
    }

    private void Beat()
    {
        Loop.After(Math.Max(_askedTimeout / 6, 20) * EventLoop.Millisecond, Beat);
        if (_connection is null)
        {
            return;
        }

        var timeout = (Timeout > 0 ? Timeout : _askedTimeout) * EventLoop.Millisecond;
        if (Loop.Now - _lastReceived > timeout * 2 / 3)
        {
            Drop("silent for too long", close: true);
            Reconnect();
        }
        else if (_handshaken && Loop.Now - _lastSent > timeout / 3)
        {
            _lastSent = Loop.Now;
            _connection.Send([Frames.Ping()]);
        }
    }

    private void SendNow(List<ClientRequest> batch)
    {
        if (batch.Count == 0)
        {
            return;
        }

        var frames = new List<ReadOnlyMemory<byte>>();
        foreach (var request in batch)
        {
            frames.Add(Frames.Request(Begin(request)));
        }

        _lastSent = Loop.Now;
        _connection!.Send(frames);
    }

    private void Frame(ReadOnlySpan<byte> frame)
    {
        var reader = new JuteReader(frame);
        if (!_handshaken)
        {
            Handshake(ref reader);
            return;
        }

        _lastFrame = Loop.Now;
        var (xid, zxid, error) = (reader.ReadInt(), new Zxid(reader.ReadLong()), (ErrorCode)reader.ReadInt());
        switch (xid)
        {
            case Frames.NotificationXid:
                var (type, _, path) = ((WatchEventType)reader.ReadInt(), reader.ReadInt(), reader.ReadString());
                _world.Trace.Write(Name, $"receives {type} {path}");
                _listener.Notified(this, type, path);
                break;
            case Frames.SetWatchesXid:
                _listener.WatchesSet(this, zxid);
                See(zxid, error, null);
                break;
            case Frames.AuthXid when error == ErrorCode.Ok:
                break;
            case Frames.PingXid:
                See(zxid, error, null);
                break;
            default:
                Reply(ref reader, xid, zxid, error);
                break;
        }
    }

    private void Reply(ref JuteReader reader, int xid, Zxid zxid, ErrorCode error)
    {
        if (KeptResults > 0 && error == ErrorCode.SessionMoved)
        {
            // The request had no effect, and is sent again.
            Drop("moved", close: true);
            Reconnect();
            return;
        }

        if (!_outstanding.TryDequeue(out var request) || request.Xid != xid)
        {
            throw new PropertyViolatedException("replies in order", $"{Name} got a reply to #{xid} while {request} was the oldest without an answer");
        }

        Replies.ReadBody(ref reader, request, error);
        request.Returned = Loop.Now;
        request.ReplyZxid = zxid;
        _world.Trace.Write(Name, $"got {(request.Outcome == Outcome.Ok ? "ok" : error.ToString())} at {zxid} for {request}");
        See(zxid, error, request);
        _workload.Learn(request);
        if (request.Type == OpCode.CloseSession && error == ErrorCode.Ok)
        {
            ForgetSession();
            Drop("session closed", close: true);
            Reconnect();
        }
        else if (error is ErrorCode.SessionMoved or ErrorCode.SessionExpired or ErrorCode.Closing)
        {
            Drop(error.ToString(), close: true);
            Reconnect();
        }
    }

    private void See(Zxid zxid, ErrorCode error, ClientRequest? request)
    {
        _listener.Replied(this, zxid, error, request);
        LastSeen = zxid > LastSeen ? zxid : LastSeen;
    }

    private void Handshake(ref JuteReader reader)
    {
        var kept = reader.ReadInt();
        var timeout = reader.ReadInt();
        var session = reader.ReadLong();
        var password = reader.ReadBuffer().ToArray();
        if (session == 0)
        {
            _world.Trace.Write(Name, $"learns that session {Session:x} has expired");
            _listener.Expired(this);
            ForgetSession();
            Drop("session expired", close: true);
            Reconnect();
            return;
        }

        _handshaken = true;
        _lastFrame = Loop.Now;
        Timeout = timeout;
        var isNew = Session != session;
        if (isNew && kept != KeptResults)
        {
            throw new PropertyViolatedException("a session keeps the requested number of results", $"{Name} requested {KeptResults} and received {kept}");
        }

        _listener.Attached(this, session, isNew, timeout);
        _world.Trace.Write(Name, $"is {(isNew ? "given" : "back in")} session {session:x}, timeout {timeout} ms");
        (Session, _password) = (session, password);
        if (_world.Profile.Acls)
        {
            _connection!.Send([Frames.Auth(ModelAcl.LoginOf(Number))]);
        }

        if (isNew)
        {
            SendNow([.. Workload.Prelude.Select(Workload.Copy)]);
        }
        else if (!Watches.Empty)
        {
            Watches.Rearm();
            _lastSent = Loop.Now;
            _connection!.Send([Frames.SetWatches(
                LastSeen,
                [.. Watches.Data.Where(w => !w.Value.OnAbsent).Select(w => w.Key)],
                [.. Watches.Data.Where(w => w.Value.OnAbsent).Select(w => w.Key)],
                [.. Watches.Children.Keys])]);
        }

        if (!isNew)
        {
            SendAgain();
        }
    }

    private void ForgetSession()
    {
        Session = 0;
        Timeout = 0;
        _timeoutsAsked.Clear();
        _password = new byte[16];
        _xid = KeptResults > 0 ? FirstOther : 0;
        _write = 0;
        LastSeen = Zxid.Zero;
        Watches.Clear();
        _askedTimeout = _world.Profile.TickTime * _random.Between(2, 6);
    }
}
