using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>
/// An ensemble in memory. It consists of servers, links that preserve the order of messages, and a clock that the test advances. The test also elects the leader.
/// </summary>
internal sealed class TestEnsemble
{
    private readonly Dictionary<(ServerId From, ServerId To), Queue<ZabEnvelope>> _links = [];
    private readonly HashSet<(ServerId, ServerId)> _cut = [];
    private readonly HashSet<(ServerId, ServerId)> _held = [];
    private long _connections;

    public TestEnsemble(int servers, ReplicaOptions? options = null, bool elect = true)
    {
        options = TestOptions.Complete(options ?? new ReplicaOptions());
        Options = options with { Secret = "0123456789abcdef0123456789abcdef"u8.ToArray() };
        Configuration = new QuorumConfiguration(
            Zxid.Zero, Enumerable.Range(1, servers).Select(i => new Member(new ServerId(i), MemberRole.Participant)));
        Servers = [.. Configuration.Members.Select(m => new TestServer(this, m.Id))];
        if (elect)
        {
            Elect(servers);
        }
    }

    public ReplicaOptions Options { get; }

    public QuorumConfiguration Configuration { get; }

    public List<TestServer> Servers { get; }

    public Now Now { get; private set; } = new(1_000_000, 1_700_000_000_000);

    public TestServer Leader => Servers.Single(s => !s.IsDown && s.Core.Status is { Role: ReplicaRole.Leading, Serving: true });

    public TestServer Follower => Servers.First(s => !s.IsDown && s.Core.Status.Role == ReplicaRole.Following);

    public TestServer this[int id] => Servers[id - 1];

    public long NextConnection() => ++_connections;

    /// <summary>Starts a server that is not in the configuration, and lets it follow the leader.</summary>
    public TestServer AddUnconfiguredServer()
    {
        var server = new TestServer(this, new ServerId(Servers.Count + 1));
        Servers.Add(server);
        server.Step(new ReplicaInput.Zab(new ZabInput.Elected(Leader.Id)));
        Run();
        return server;
    }

    /// <summary>Announces a leader to all servers, and runs until they serve.</summary>
    public void Elect(int leader)
    {
        foreach (var server in Servers.Where(s => !s.IsDown))
        {
            server.Step(new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(leader))));
        }

        Run();
        Assert.All(Servers.Where(s => !s.IsDown), s => Assert.True(s.Core.Status.Serving, $"{s} does not serve"));
    }

    /// <summary>Runs until no work remains at the present time.</summary>
    public void Run()
    {
        for (var steps = 0; ; steps++)
        {
            Assert.True(steps < 1_000_000, "the ensemble never becomes idle");
            var busy = false;
            foreach (var server in Servers)
            {
                busy |= server.RunOne();
            }

            foreach (var (link, queue) in _links)
            {
                if (!_held.Contains(link) && queue.TryDequeue(out var envelope) && !this[link.To.Value].IsDown)
                {
                    this[link.To.Value].Step(new ReplicaInput.Zab(new ZabInput.MessageReceived(link.From, envelope)));
                    busy = true;
                    break;
                }
            }

            if (!busy && !Servers.Exists(s => s.SendDeferred()))
            {
                return;
            }
        }
    }

    /// <summary>Advances the clock, and ticks each server when it is due.</summary>
    public void Advance(long milliseconds, Action? each = null)
    {
        var end = Now.Monotonic + milliseconds;
        while (Now.Monotonic < end)
        {
            var next = end;
            foreach (var server in Servers.Where(s => !s.IsDown))
            {
                next = Math.Min(next, server.Core.NextDeadline ?? end);
            }

            var delta = Math.Max(1, next - Now.Monotonic);
            Now = new Now(Now.Monotonic + delta, Now.Wall + delta);
            each?.Invoke();
            foreach (var server in Servers.Where(s => !s.IsDown && s.Core.NextDeadline <= Now.Monotonic))
            {
                server.Step(new ReplicaInput.Tick());
            }

            Run();
        }
    }

    /// <summary>Advances the clock while no server runs.</summary>
    public void Jump(long milliseconds) => Now = new Now(Now.Monotonic + milliseconds, Now.Wall + milliseconds);

    /// <summary>Replaces the next message between two replicas that does not belong to ZAB itself. The property is then reset to null.</summary>
    public ReadOnlyMemory<byte>? NextApplicationMessage { get; set; }

    /// <summary>Called for each message that is sent, with its receiver.</summary>
    public Action<ServerId, ZabEnvelope>? Sent { get; set; }

    public void Send(ServerId from, ServerId to, ZabEnvelope envelope)
    {
        Sent?.Invoke(to, envelope);
        if (NextApplicationMessage is { } other && envelope.Message is ZabMessage.Application)
        {
            envelope = envelope with { Message = new ZabMessage.Application(other) };
            NextApplicationMessage = null;
        }

        if (_cut.Contains((from, to)))
        {
            return;
        }

        if (!_links.TryGetValue((from, to), out var queue))
        {
            _links.Add((from, to), queue = new Queue<ZabEnvelope>());
        }

        queue.Enqueue(envelope);
    }

    /// <summary>Holds back the messages from one server to another, until <see cref="Release"/>.</summary>
    public void Hold(TestServer from, TestServer to) => _held.Add((from.Id, to.Id));

    public void Release(TestServer from, TestServer to)
    {
        _held.Remove((from.Id, to.Id));
        Run();
    }

    /// <summary>Delivers the next message that was held back.</summary>
    /// <returns>False if no message was held back.</returns>
    public bool DeliverOne(TestServer from, TestServer to)
    {
        if (!_links.TryGetValue((from.Id, to.Id), out var queue) || !queue.TryDequeue(out var envelope))
        {
            return false;
        }

        to.Step(new ReplicaInput.Zab(new ZabInput.MessageReceived(from.Id, envelope)));
        Run();
        return true;
    }

    /// <summary>Makes a server send these bytes to another one in place of its replica's next message on their channel.</summary>
    public void Forge(TestServer from, TestServer to, byte[] payload)
    {
        var effects = new List<Effect>();
        from.Peer.SendApplication(to.Id, payload, effects);
        foreach (var effect in effects)
        {
            Send(from.Id, to.Id, ((ZabEffect.Send)effect).Envelope);
        }

        Run();
    }

    /// <summary>Breaks the link between two servers. Messages in transit are lost.</summary>
    public void Cut(TestServer a, TestServer b)
    {
        foreach (var (from, to) in new[] { (a, b), (b, a) })
        {
            _cut.Add((from.Id, to.Id));
            _held.Remove((from.Id, to.Id));
            _links.Remove((from.Id, to.Id));
        }

        a.Step(new ReplicaInput.Zab(new ZabInput.PeerLost(b.Id)));
        b.Step(new ReplicaInput.Zab(new ZabInput.PeerLost(a.Id)));
        Run();
    }

    public void Heal(TestServer a, TestServer b)
    {
        _cut.Remove((a.Id, b.Id));
        _cut.Remove((b.Id, a.Id));
    }

    /// <summary>Stops a server without a shutdown.</summary>
    /// <summary>Advances the clock until a held connection is closed, but at most 10 s.</summary>
    /// <returns>The reason; null if it is still open.</returns>
    public string? AwaitClose(TestClient client)
    {
        for (var waited = 0; waited < 10_000 && client.CloseReason is null; waited += 50)
        {
            Advance(50);
        }

        return client.CloseReason;
    }

    public void Kill(TestServer server)
    {
        server.IsDown = true;
        foreach (var link in _links.Keys.Where(l => l.From == server.Id || l.To == server.Id).ToList())
        {
            _links.Remove(link);
            _held.Remove(link);
        }

        foreach (var other in Servers.Where(s => !s.IsDown))
        {
            other.Step(new ReplicaInput.Zab(new ZabInput.PeerLost(server.Id)));
        }

        Run();
    }
}
