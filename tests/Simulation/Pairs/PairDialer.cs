using GrainKeeper.Client;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Simulation.Library;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Connects a program to the first ensemble, and to the second one when the pair is formed. It reads the frames, to
/// check that none of the program's sessions expires early.
/// </summary>
internal sealed class PairDialer : IServerDialer
{
    /// <summary>The checks of a restore assume that replies arrive within a millisecond.</summary>
    private const int Latency = 500;

    private readonly PairSimulation _world;
    private readonly List<PairServer> _servers;
    private readonly VirtualDialer _network;
    private readonly List<Connection> _open = [];
    private readonly Dictionary<long, long> _lastReceivedAt = [];
    private readonly ISet<(long Session, int Xid)> _closes;

    public PairDialer(int tree, PairSimulation world, SimRandom random, int keptResults)
    {
        (_world, _closes) = (world, world.Runs[tree].Closes);
        _servers = [.. world.Trees[tree].Take(world.Has(Features.Pair) ? 2 : 1).SelectMany(e => e.FullServers)];
        _network = new VirtualDialer(world.Loop, Find, world.NextConnection, random, keptResults, Latency);

        PairServer? Find(int index) => world.KnownTrees[tree].Contains(_servers[index].Home) ? _servers[index] : null;
    }

    public ConnectString Servers => ConnectString.Parse(string.Join(',', _servers.Select((_, i) => $"server:{i + 1}")));

    /// <summary>A process that was suspended reads old frames late, so their times prove no contact.</summary>
    public bool WasSuspended { get; set; }

    public async Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        var opened = await _network.DialAsync(endpoint, cancellationToken);
        _open.Add(new Connection(this, opened, _servers[endpoint.Port - 1].Name));
        return _open[^1];
    }

    public Task<IServerRpcClient> OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) =>
        _network.OpenRpcClientAsync(endpoint, cancellationToken);

    public void CloseAll() => _open.ToList().ForEach(c => _ = c.DisposeAsync().AsTask());

    private void CheckExpiry(long session, string server)
    {
        if (!WasSuspended && !_closes.Any(c => c.Session == session)
            && _lastReceivedAt.TryGetValue(session, out var last))
        {
            // The client would catch an exception that is thrown here.
            _world.Loop.After(0, () => PairSession.CheckExpiry(_world, session, server, last));
        }
    }

    private sealed class Connection(PairDialer dialer, IServerConnection inner, string server) : IServerConnection
    {
        private long _requested;
        private long _session;

        public int Server => inner.Server;

        public ValueTask SendAsync(ReadOnlyMemory<byte> frames, CancellationToken cancellationToken)
        {
            for (var rest = frames; FrameWriter.TryRead(ref rest, out var frame);)
            {
                var reader = new JuteReader(frame.Span);
                if (_session == 0)
                {
                    _requested = ConnectRequest.Read(ref reader).SessionId;
                }
                else if (RequestHeader.Read(ref reader) is { Type: OpCode.CloseSession } close)
                {
                    dialer._closes.Add((_session, close.Xid));
                }
            }

            return inner.SendAsync(frames, cancellationToken);
        }

        public async ValueTask<ReadOnlyMemory<byte>> ReceiveAsync(CancellationToken cancellationToken)
        {
            var frames = await inner.ReceiveAsync(cancellationToken);
            if (_session == 0)
            {
                var reader = new JuteReader(frames.Span[sizeof(int)..]);
                _session = ConnectResponse.Read(ref reader).SessionId;
                dialer._world.Trace.Write("client", $"a program gets session 0x{_session:x} at {server}");
            }

            if (_session == 0)
            {
                dialer.CheckExpiry(_requested, server);
            }
            else
            {
                dialer._lastReceivedAt[_session] = dialer._world.Loop.Now;
            }

            return frames;
        }

        public ValueTask DisposeAsync()
        {
            dialer._open.Remove(this);
            return inner.DisposeAsync();
        }
    }
}
