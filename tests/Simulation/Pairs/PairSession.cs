using System.Buffers.Binary;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>The session of a client that knows all servers. It reconnects, and sends one request at a time.</summary>
/// <param name="tree">The index of its tree.</param>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
internal abstract class PairSession(int tree, PairSimulation world, SimRandom random)
{
    /// <summary>The session's timeout in ms.</summary>
    protected internal const int Timeout = 15_000;

    private const long RequestTimeout = 5 * EventLoop.Second;

    /// <summary>A session cannot expire within this time after its last reply, regardless of failures.</summary>
    private const long SafeTime = 7 * EventLoop.Second;

    private readonly byte[] _password = new byte[16];
    private Connection? _connection;
    private long _session;
    private int _xid;
    private ClientRequest? _pending;
    private long _triedAt;
    private int _turn;

    /// <summary>The index of its tree.</summary>
    public int Tree => tree;

    /// <summary>Whether it sends requests of its own.</summary>
    public bool IsWorking { get; set; } = true;

    /// <summary>Virtual time of the last message in an open session.</summary>
    public long LastReceivedAt { get; private set; }

    /// <summary>The simulation.</summary>
    protected PairSimulation World => world;

    /// <summary>Random numbers.</summary>
    protected SimRandom Random => random;

    /// <summary>The greatest zxid that the client has seen.</summary>
    protected Zxid LastSeen { get; private set; }

    /// <summary>The server to which it is connected.</summary>
    protected PairServer? ConnectedTo => _connection?.Server;

    /// <summary>The pause after a reply. It is longer after the faults, so that the simulation runs faster.</summary>
    protected virtual long ThinkTime => random.Between(1, world.IsFaulty ? 100 : 1_000) * EventLoop.Millisecond;

    /// <summary>Describes its state, for a failure.</summary>
    public string Describe() => $"session 0x{_session:x}, {(_connection is null ? "not connected" : $"{(_connection.IsOpen ? "connected" : "connecting")} to {_connection.Server.Name}")}, has seen {LastSeen}, awaits {(_pending is null ? "nothing" : _pending.Type)}, last reply {(world.Loop.Now - LastReceivedAt) / EventLoop.Millisecond} ms ago";

    /// <summary>Starts to connect, and continues to do so.</summary>
    public void Start()
    {
        if (_connection is null)
        {
            var server = random.Pick(random.Pick(world.KnownTrees[tree]).FullServers);
            var connection = _connection = new Connection(this, server, world.NextConnection());
            _triedAt = world.Loop.Now;
            server.Deliver(() =>
            {
                server.Open(connection);
                server.Take(connection.Id, [Frames.Connect(LastSeen, Timeout, _session, _password)]);
            });
        }
        else if (world.Loop.Now - Math.Max(_triedAt, LastReceivedAt) > RequestTimeout)
        {
            Trace("gives up");
            Disconnect();
        }

        world.Loop.After(random.Between(20, 400) * EventLoop.Millisecond, Start);
    }

    /// <summary>Checks a server's report that a session has expired.</summary>
    internal static void CheckExpiry(PairSimulation world, long session, string server, long lastReceivedAt)
    {
        world.Trace.Write("client", $"session 0x{session:x} has expired at {server}");
        var silence = world.Loop.Now - lastReceivedAt;
        if (silence < SafeTime && world.PromotedAt < lastReceivedAt && world.Loop.Now > world.SplitUntil)
        {
            throw new PropertyViolatedException(
                "sessions survive",
                $"session 0x{session:x} has expired at {server} {silence / EventLoop.Millisecond} ms "
                    + "after its client's last contact");
        }
    }

    /// <summary>Sends the next request, or returns null to send nothing now.</summary>
    protected abstract ClientRequest? Next();

    /// <summary>Handles a reply. The reader is positioned after the header.</summary>
    protected abstract void Answered(ClientRequest request, ReplyHeader header, ref JuteReader body);

    /// <summary>A session is open.</summary>
    /// <param name="isNew">Whether it is a new session, and not a resumed one.</param>
    protected virtual void Opened(bool isNew)
    {
    }

    /// <summary>The session has expired.</summary>
    protected virtual void Expired()
    {
    }

    /// <summary>A watch has fired.</summary>
    protected virtual void Notified()
    {
    }

    /// <summary>Sends frames that need no reply.</summary>
    protected void Send(ReadOnlyMemory<byte> frame)
    {
        if (_connection is { IsOpen: true } connection)
        {
            connection.Server.Deliver(() => connection.Server.Take(connection.Id, [frame]));
        }
    }

    /// <summary>Calls <see cref="Next"/> after a while. It replaces the previous such call.</summary>
    protected void Continue(long delay)
    {
        var (connection, turn) = (_connection, ++_turn);
        world.Loop.After(delay, () => Write(turn == _turn ? connection : null));
    }

    private void Disconnect()
    {
        if (_connection is { } closing)
        {
            Lose();
            closing.Server.Deliver(() => closing.Server.Close(closing.Id));
        }
    }

    private void Lose()
    {
        _connection = null;
        _pending = null;
    }

    private void Write(Connection? connection)
    {
        if (connection is null || connection != _connection || !connection.IsOpen || _pending is not null)
        {
            return;
        }

        if (Next() is { } request)
        {
            request.Xid = ++_xid;
            _pending = request;
            Send(Frames.Request(request));
        }
        else
        {
            Send(Frames.Ping());
            Continue(500 * EventLoop.Millisecond);
        }
    }

    private void Receive(Connection connection, ReadOnlyMemory<byte> frames)
    {
        for (var rest = frames.Span; rest.Length > 0 && connection == _connection;)
        {
            var length = BinaryPrimitives.ReadInt32BigEndian(rest);
            Handle(connection, rest.Slice(4, length));
            rest = rest[(4 + length)..];
        }
    }

    private void Handle(Connection connection, ReadOnlySpan<byte> frame)
    {
        var reader = new JuteReader(frame);
        if (!connection.IsOpen)
        {
            Open(connection, ref reader);
            return;
        }

        LastReceivedAt = world.Loop.Now;
        var header = ReplyHeader.Read(ref reader);
        LastSeen = header.Zxid > LastSeen.Value ? new Zxid(header.Zxid) : LastSeen;
        if (header.Xid == Frames.NotificationXid)
        {
            Notified();
        }
        else if (_pending is { } request && header.Xid == request.Xid)
        {
            _pending = null;
            if (header.Error != ErrorCode.Ok && world.Trace.On)
            {
                Trace($"gets {header.Error} for {request.Type} {request.Path}");
            }

            Answered(request, header, ref reader);
            Continue(ThinkTime);
        }
    }

    private void Open(Connection connection, ref JuteReader reader)
    {
        reader.ReadInt();
        reader.ReadInt();
        var before = _session;
        _session = reader.ReadLong();
        reader.ReadBuffer().CopyTo(_password);
        connection.IsOpen = _session != 0;
        if (_session == 0)
        {
            CheckExpiry(world, before, connection.Server.Name, LastReceivedAt);

            // A new session starts without a last seen zxid, as in ZooKeeper's clients.
            LastSeen = Zxid.Zero;
            Expired();
            return;
        }

        LastReceivedAt = world.Loop.Now;
        _xid = 0;
        Trace("has connected");
        Opened(isNew: _session != before);
        Continue(0);
    }

    private void Trace(string what)
    {
        if (world.Trace.On)
        {
            world.Trace.Write("client", $"{GetType().Name} {what}: {Describe()}");
        }
    }

    private void Later(Action action) => world.Loop.After(500, action);

    private sealed class Connection(PairSession client, PairServer server, ConnectionId id) : IVirtualClientConnection
    {
        public ConnectionId Id => id;

        public int KeptResults => 0;

        public PairServer Server => server;

        public bool IsOpen { get; set; }

        public void SendToClient(ReadOnlyMemory<byte> frames) => client.Later(() => client.Receive(this, frames));

        public void CloseByServer(string reason) => client.Later(() =>
        {
            if (client._connection == this)
            {
                client.Trace($"is closed by {server.Name}: {reason}");
                client.Lose();
            }
        });
    }
}
