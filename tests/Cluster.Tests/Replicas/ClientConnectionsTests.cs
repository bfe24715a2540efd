using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Replica;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.Replicas;

/// <summary>Tests when the output of many clients is sent, and when a slow client is disconnected.</summary>
public sealed class ClientConnectionsTests : IDisposable
{
    private readonly AsyncSignal _signal = new();
    private readonly InputQueue<object> _queue;
    private readonly ClientConnections _clients;
    private readonly List<RecordingSink> _sinks = [];
    private readonly List<ReplicaConnection> _connections = [];

    public ClientConnectionsTests()
    {
        var options = new GrainKeeperServerOptions
        {
            Self = new ServerId(1),
            ClusterId = "clients",
            Configuration = new QuorumConfiguration(Zxid.Zero, [new Member(new ServerId(1), MemberRole.Participant)]),
            DataDirectory = "unused",
        };
        _queue = new InputQueue<object>(_signal);
        _clients = new ClientConnections(options, new ClientMemoryLimiter(new ServerLimits(), NullLogger<ClientMemoryLimiter>.Instance), _queue, NullLogger.Instance);
        for (var id = 0; id < 3; id++)
        {
            _sinks.Add(new RecordingSink());
            _connections.Add(new ReplicaConnection(null!, new ConnectionId(id), IPAddress.Loopback, null, 0, _sinks[id], new LargeRequestLimiter(), (1, 1)));
            _clients.Add(_connections[id]);
        }
    }

    public void Dispose() => _signal.Dispose();

    [Fact]
    public void Pending_output_is_flushed_to_closed_but_not_to_removed_connections()
    {
        SendToAll();
        Assert.True(_clients.Remove(_connections[0]));
        _clients.Close(new ConnectionId(1), "enough");
        _clients.Flush();
        Assert.Equal([0, 1, 1], _sinks.Select(s => s.Flushes));
        Assert.Equal([null, "enough", null], _sinks.Select(s => s.Closed));
        Assert.Empty(_queue.Drain());
    }

    [Fact]
    public void Client_that_reads_too_slowly_is_closed_and_reported_once()
    {
        _sinks[1].IsFull = true;
        SendToAll();
        SendToAll();
        _clients.Flush();
        Assert.Equal([null, "the client reads its answers too slowly", null], _sinks.Select(s => s.Closed));
        Assert.False(_clients.Has(new ConnectionId(1)));
        Assert.Equal([new ReplicaInput.ConnectionClosed(new ConnectionId(1))], _queue.TakeAll(null));
    }

    private void SendToAll() => _connections.ForEach(c => _clients.Send(new ReplicaEffect.SendToClient(c.Id, new byte[] { 1 })));

    private sealed class RecordingSink : IConnectionSink
    {
        public bool IsFull { get; set; }

        public int Flushes { get; private set; }

        public string? Closed { get; private set; }

        public bool TryWrite(ReadOnlySpan<byte> frames) => !IsFull;

        public void Flush() => Flushes++;

        public void PauseReading(bool paused) => Assert.Fail("unexpected pause");

        public void Close(string reason) => Closed = reason;
    }
}
