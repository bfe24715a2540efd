using System.Threading.Channels;
using GrainKeeper.Client;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Simulation.Library;

/// <summary>The network of one program. Each direction can stall on its own, and connections can break.</summary>
/// <param name="loop">Virtual time.</param>
/// <param name="findServer">Returns the server with an index in the connect string; null if it is unreachable.</param>
/// <param name="nextConnection">Returns a new connection number.</param>
/// <param name="random">Random numbers.</param>
/// <param name="keptResults">The number of replies to writes that the servers keep for a session.</param>
/// <param name="latency">The longest delay of a message.</param>
internal sealed class VirtualDialer(
    EventLoop loop,
    Func<int, VirtualServer?> findServer,
    Func<ConnectionId> nextConnection,
    SimRandom random,
    int keptResults,
    int latency) : IServerDialer
{
    private Action<string>? _break;

    public VirtualDialer(SimEnsemble world, SimRandom random, int keptResults)
        : this(
            world.Loop,
            index => world.Servers[index],
            world.NextConnection,
            random,
            keptResults,
            random.Pick([200, 2_000, 20_000]))
    {
    }

    /// <summary>Carries data to the servers.</summary>
    public VirtualThread Up { get; } = new(loop, random, maxDelay: 0);

    /// <summary>Carries data to the program.</summary>
    public VirtualThread Down { get; } = new(loop, random, maxDelay: 0);

    /// <summary>A further delay of every message.</summary>
    public long Distance { get; init; }

    public long RefusesUntil { get; set; }

    /// <summary>When the program last received an answer.</summary>
    public long LastAnswer { get; private set; }

    /// <summary>When the program sent the newest request that has reached a server.</summary>
    public long LastDelivered { get; private set; }

    private long Now => loop.Now;

    public Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        if (findServer(endpoint.Port - 1) is not { Running: true } server || loop.Now < RefusesUntil)
        {
            throw new ServerConnectionException("refused");
        }

        var connection = new Connection(this, server, nextConnection(), keptResults);
        _break = connection.Break;
        connection.ToServer(() => server.Open(connection));
        return Task.FromResult<IServerConnection>(connection);
    }

    public Task<IServerRpcClient> OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) =>
        findServer(endpoint.Port - 1) is TransactionServer { Running: true } server && Now >= RefusesUntil
            ? Task.FromResult<IServerRpcClient>(new VirtualRpcClient(this, server, loop))
            : throw new ServerConnectionException("refused");

    /// <summary>Carries a message that other messages may overtake.</summary>
    public void Carry(VirtualThread direction, Action arrive)
    {
        var last = 0L;
        Carry(direction, ref last, arrive);
    }

    /// <summary>Breaks the connection. Answers in transit are lost, and requests may still arrive.</summary>
    public void Reset() => _break?.Invoke("reset");

    /// <summary>Splits frames at a random boundary, because the events of one transaction can arrive apart.</summary>
    private int FindSplit(ReadOnlyMemory<byte> frames)
    {
        var rest = frames;
        while (FrameWriter.TryRead(ref rest, out _) && random.Chance(0.8))
        {
            // The first part has at least one frame.
        }

        return frames.Length - rest.Length;
    }

    private void Carry(VirtualThread direction, ref long last, Action arrive)
    {
        last = Math.Max(last, loop.Now + Distance + random.Between(latency / 2, latency));
        loop.At(last, () => direction.Post(arrive));
    }

    private void Arrived(ReadOnlyMemory<byte> frames)
    {
        while (FrameWriter.TryRead(ref frames, out var frame))
        {
            LastAnswer = frame.Span is [0xff, 0xff, 0xff, 0xff, ..] ? LastAnswer : loop.Now;
        }
    }

    private sealed class Connection(VirtualDialer network, VirtualServer server, ConnectionId id, int keptResults)
        : IServerConnection, IVirtualClientConnection
    {
        private readonly Channel<ReadOnlyMemory<byte>> _received = Channel.CreateUnbounded<ReadOnlyMemory<byte>>();
        private long _lastUp;
        private long _lastDown;
        private string? _broken;

        public int Server => server.Id.Value;

        public ConnectionId Id => id;

        public int KeptResults => keptResults;

        public void ToServer(Action arrive) => network.Carry(network.Up, ref _lastUp, () => server.Deliver(arrive));

        public ValueTask SendAsync(ReadOnlyMemory<byte> frames, CancellationToken cancellationToken)
        {
            var all = _broken is null ? new List<ReadOnlyMemory<byte>>() : throw new ServerConnectionException(_broken);
            while (FrameWriter.TryRead(ref frames, out var frame))
            {
                all.Add(frame.ToArray());
            }

            var sent = network.Now;
            ToServer(() =>
            {
                network.LastDelivered = Math.Max(network.LastDelivered, sent);
                server.Take(id, all);
            });
            return ValueTask.CompletedTask;
        }

        public async ValueTask<ReadOnlyMemory<byte>> ReceiveAsync(CancellationToken cancellationToken) =>
            await _received.Reader.WaitToReadAsync(cancellationToken) && _received.Reader.TryRead(out var frames)
                ? frames
                : throw new ServerConnectionException(_broken!);

        public void SendToClient(ReadOnlyMemory<byte> frames)
        {
            while (!frames.IsEmpty)
            {
                var part = frames[..network.FindSplit(frames)];
                frames = frames[part.Length..];
                network.Carry(network.Down, ref _lastDown, () => Receive(part));
            }
        }

        public void CloseByServer(string reason) => network.Carry(network.Down, ref _lastDown, () => Break(reason));

        public void Break(string reason)
        {
            _broken ??= reason;
            _received.Writer.TryComplete();
        }

        public ValueTask DisposeAsync()
        {
            Break("closed");
            ToServer(() => server.Close(id));
            return ValueTask.CompletedTask;
        }

        private void Receive(ReadOnlyMemory<byte> frames)
        {
            if (_received.Writer.TryWrite(frames))
            {
                network.Arrived(frames);
            }
        }
    }
}
