using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Tree;
using GrainKeeper.Lab.Ensemble;
using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Clients;

/// <summary>
/// A client that uses ZooKeeper's protocol with one server at a time, and sends one request after the other. It waits 3 s for a reply, then closes its connection: the request may
/// or may not have been executed.
/// </summary>
internal sealed class LabClient(LabContext context, string name) : INetworkEndpoint
{
    /// <summary>The time to wait for a reply.</summary>
    internal const long ReplyTimeout = 3 * EventLoop.Second;

    private const int SessionTimeout = 40_000;
    private const long PingInterval = 10 * EventLoop.Second;

    private readonly Queue<ClientRequest> _queue = new();
    private LabServer? _server;
    private long _connections;
    private long _connection;
    private bool _open;
    private bool _connecting;
    private bool _readOnly;
    private long _session;
    private byte[] _password = new byte[16];
    private Zxid _lastSeen;
    private ClientRequest? _current;
    private bool _sent;
    private int _xid;
    private int _deadline;

    public string Name => name;

    public bool Running => true;

    public int Incarnation => 1;

    internal ClientOutcome Outcome { get; private set; }

    /// <summary>The error, with <see cref="ClientOutcome.Refused"/>.</summary>
    internal ErrorCode Error { get; private set; }

    /// <summary>The data returned by its last get.</summary>
    internal string? LastRead { get; private set; }

    /// <summary>Whether the scenario has connected it to a server.</summary>
    internal bool HasServer => _server is not null;

    /// <summary>Connects to a server, with the existing session if there is one.</summary>
    internal void Connect(LabServer server, bool readOnly)
    {
        Disconnect();
        if (_current is not null)
        {
            Finish(ClientOutcome.Unknown, $"{_current.Label}: the client closed the connection");
        }

        (_server, _readOnly) = (server, readOnly);
        Dial();
    }

    /// <summary>Queues a request, which is sent after the earlier ones are completed.</summary>
    internal void SendRequest(ClientRequest request)
    {
        _queue.Enqueue(request);
        Outcome = ClientOutcome.Waiting;
        Next();
    }

    private void Next()
    {
        if (_current is not null || _queue.Count == 0)
        {
            return;
        }

        if (!_open)
        {
            if (!_connecting)
            {
                Dial();
            }

            return;
        }

        _current = _queue.Dequeue();
        context.Trace.State(name, "WAITING", _current.Label, StateMood.Busy);
        _sent = true;
        var frame = _current.ToFrame(++_xid);
        CheckDeadline();
        ToServer(_current.Label, routine: false, frame);
    }

    private void Dial()
    {
        _connecting = true;
        var (server, connection) = (_server!, ++_connections);
        _connection = connection;
        var request = ConnectRequest();
        CheckDeadline();
        var how = (_session != 0 ? "connect, session resumed" : "connect") + (_readOnly ? ", read-only accepted" : string.Empty);
        context.Network.Send(this, server, MessageFamily.Client, how, false, () => server.Deliver(() =>
        {
            server.Open(new LabConnection(new ConnectionId(IdOf(connection)), frames => FromServer(server, connection, frames), reason => Closed(server, connection, reason)));
            server.Take(new ConnectionId(IdOf(connection)), [request]);
        }));
    }

    private ReadOnlyMemory<byte> ConnectRequest()
    {
        var frame = new ArrayBufferWriter<byte>(64);
        new ConnectRequest(0, _lastSeen.Value, SessionTimeout, _session, _password, _readOnly).Write(new JuteWriter(frame));
        return frame.WrittenMemory;
    }

    // Connection numbers must be unique at a server, across all clients.
    private long IdOf(long connection) => ((long)StableHash(name) << 20) + connection;

    private static int StableHash(string text) => text.Aggregate(17, (hash, letter) => ((hash * 31) + letter) & 0xffffff);

    private void ToServer(string label, bool routine, ReadOnlyMemory<byte> frame)
    {
        var (server, connection) = (_server!, _connection);
        context.Network.Send(this, server, MessageFamily.Client, label, routine, () => server.Deliver(() => server.Take(new ConnectionId(IdOf(connection)), [frame])));
    }

    private void FromServer(LabServer server, long connection, ReadOnlyMemory<byte> frames)
    {
        while (frames.Length >= 4)
        {
            var length = BinaryPrimitives.ReadInt32BigEndian(frames.Span);
            var frame = frames.Slice(4, length);
            frames = frames[(4 + length)..];
            var (label, routine) = Describe(connection, frame.Span);
            context.Network.Send(server, this, MessageFamily.Client, label, routine, () => Receive(connection, frame));
        }
    }

    private (string Label, bool Routine) Describe(long connection, ReadOnlySpan<byte> frame)
    {
        var reader = new JuteReader(frame);
        if (connection == _connection && _connecting)
        {
            var response = Common.Jute.ConnectResponse.Read(ref reader);
            return (response.SessionId == 0 ? "the session has expired" : response.ReadOnly == true ? "connected, read-only" : "connected", false);
        }

        var header = ReplyHeader.Read(ref reader);
        return header.Xid == ReservedXid.Ping ? ("pong", true)
            : header.Error != ErrorCode.Ok ? ($"refused: {header.Error}", false)
            : _current?.Type == OpCode.GetData && header.Xid == _xid ? ($"{Encoding.UTF8.GetString(GetDataResponse.Read(ref reader).Data)}, as of {new Zxid(header.Zxid)}", false)
            : ($"ok, {new Zxid(header.Zxid)}", false);
    }

    private void Receive(long connection, ReadOnlyMemory<byte> frame)
    {
        if (connection != _connection)
        {
            return;
        }

        var reader = new JuteReader(frame.Span);
        if (_connecting)
        {
            Opened(Common.Jute.ConnectResponse.Read(ref reader));
            return;
        }

        var header = ReplyHeader.Read(ref reader);
        _lastSeen = header.Zxid > _lastSeen.Value ? new Zxid(header.Zxid) : _lastSeen;
        if (header.Xid != _xid || _current is null)
        {
            return;
        }

        if (header.Error == ErrorCode.Ok && _current.Type == OpCode.GetData)
        {
            LastRead = Encoding.UTF8.GetString(GetDataResponse.Read(ref reader).Data);
        }

        Error = header.Error;
        Finish(header.Error == ErrorCode.Ok ? ClientOutcome.Ok : ClientOutcome.Refused, header.Error == ErrorCode.Ok ? LabelOfSuccess() : $"{_current.Label}: {header.Error}");
    }

    private string LabelOfSuccess() => _current!.Type == OpCode.GetData ? $"{_current.Path} is {LastRead}" : _current.Label;

    private void Opened(ConnectResponse response)
    {
        _connecting = false;
        if (response.SessionId == 0)
        {
            _session = 0;
            Disconnect();
            Next();
            return;
        }

        _open = true;
        _deadline++;
        _session = response.ReadOnly == true ? 0 : response.SessionId;
        _password = response.Password.ToArray();
        context.Trace.State(name, "CONNECTED", response.ReadOnly == true ? $"to {_server!.Name}, read-only" : $"to {_server!.Name}", StateMood.Good);
        Ping(_connection);
        Next();
    }

    private void Ping(long connection) => context.Loop.After(PingInterval, () =>
    {
        if (connection == _connection && _open)
        {
            var frame = new ArrayBufferWriter<byte>(8);
            new RequestHeader(ReservedXid.Ping, OpCode.Ping).Write(new JuteWriter(frame));
            ToServer("ping", routine: true, frame.WrittenMemory);
            Ping(connection);
        }
    });

    private void CheckDeadline()
    {
        var deadline = ++_deadline;
        context.Loop.After(ReplyTimeout, () =>
        {
            if (deadline == _deadline && (_connecting || _current is not null))
            {
                Abandon("no answer within 3 s");
            }
        });
    }

    private void Closed(LabServer server, long connection, string reason)
    {
        if (server.Running)
        {
            context.Network.Send(server, this, MessageFamily.Client, $"closes: {reason}", false, () => Lost(connection, reason));
        }
        else if (context.Network.Passes(server, this))
        {
            context.Loop.After(EventLoop.Millisecond, () => Lost(connection, "the connection is lost"));
        }
    }

    private void Lost(long connection, string reason)
    {
        if (connection == _connection && (_open || _connecting))
        {
            Abandon(reason);
        }
    }

    private void Abandon(string reason)
    {
        Disconnect();
        if (_current is null && _queue.Count == 0)
        {
            context.Trace.State(name, "DISCONNECTED", reason, StateMood.Bad);
            return;
        }

        _current ??= _queue.Dequeue();
        Finish(_sent ? ClientOutcome.Unknown : ClientOutcome.Unavailable, $"{_current.Label}: {reason}");
    }

    private void Disconnect()
    {
        if ((_open || _connecting) && _server is { } server && context.Network.Passes(this, server))
        {
            var id = new ConnectionId(IdOf(_connection));
            context.Loop.After(0, () => server.Deliver(() => server.Close(id)));
        }

        (_open, _connecting) = (false, false);
        _connection = 0;
        _deadline++;
    }

    private void Finish(ClientOutcome outcome, string detail)
    {
        (_current, _sent) = (null, false);
        _deadline++;
        Outcome = outcome;
        var mood = outcome == ClientOutcome.Ok ? StateMood.Good : StateMood.Bad;
        context.Trace.State(name, outcome.ToString().ToUpperInvariant(), detail, mood);
        if (_queue.Count > 0)
        {
            Outcome = ClientOutcome.Waiting;
            context.Loop.After(0, Next);
        }
    }
}

/// <summary>The result of a client's last request. An unknown result can mean two things: the request was lost, or its reply.</summary>
internal enum ClientOutcome
{
    /// <summary>There was no request yet.</summary>
    Idle,

    /// <summary>The request is in progress.</summary>
    Waiting,

    /// <summary>The request succeeded.</summary>
    Ok,

    /// <summary>The server returned an error, and the request had no effect.</summary>
    Refused,

    /// <summary>The request was sent, but there was no reply: it may or may not have been executed.</summary>
    Unknown,

    /// <summary>The request was never sent, because no server accepted the connection.</summary>
    Unavailable,
}

/// <summary>A client's request.</summary>
/// <param name="Type">create2, setData, getData, delete or sync.</param>
/// <param name="Path">The node.</param>
/// <param name="Data">The data of create and set.</param>
internal sealed record ClientRequest(OpCode Type, string Path, string Data)
{
    internal string Label => $"{ZabMessageFormatter.Name(Type)} {Path}" + (Type is OpCode.Create2 or OpCode.SetData ? $" = {Data}" : string.Empty);

    /// <summary>Returns the request as a frame without its length.</summary>
    internal ReadOnlyMemory<byte> ToFrame(int xid)
    {
        var frame = new ArrayBufferWriter<byte>(128);
        var writer = new JuteWriter(frame);
        new RequestHeader(xid, Type).Write(writer);
        var path = Encoding.UTF8.GetBytes(Path);
        var data = Encoding.UTF8.GetBytes(Data);
        switch (Type)
        {
            case OpCode.Create2:
                new CreateRequest(path, data, dataIsNull: false, AclJuteConverter.ToVector(AclList.Open), (int)CreateMode.Persistent).Write(writer, Type);
                break;
            case OpCode.SetData:
                new SetDataRequest(path, data, dataIsNull: false, version: -1).Write(writer);
                break;
            case OpCode.Delete:
                new PathVersionRequest(path, version: -1).Write(writer);
                break;
            case OpCode.GetData:
                new PathWatchRequest(path, watch: false).Write(writer);
                break;
            case OpCode.Sync:
                new PathRecord(path).Write(writer);
                break;
            default:
                throw new InvalidOperationException($"a client of the laboratory cannot send {Type}");
        }

        return frame.WrittenMemory;
    }
}
