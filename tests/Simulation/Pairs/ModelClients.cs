using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// The clients of the plain simulation, in one tree of a combined run. Each reply and event is compared with the model
/// of the history that the client's server had when it accepted the connection.
/// </summary>
internal sealed class ModelClients(int tree, PairSimulation world, SimRandom random) : IClientWorld, IClientListener
{
    private readonly List<SimClient> _clients = [];
    private readonly Dictionary<SimClient, ClientChecker> _checkers = [];
    private long _values = 2_000_000_000;

    /// <inheritdoc/>
    public SimulationProfile Profile { get; } = new()
    {
        Participants = 3,
        Clients = 2,
        NumberingClients = 1,
        LinearizableReads = true,
        ClientPause = 500 * EventLoop.Millisecond,
        TickTime = 2_000,
    };

    /// <inheritdoc/>
    public EventLoop Loop => world.Loop;

    /// <inheritdoc/>
    public Trace Trace => world.Trace;

    /// <inheritdoc/>
    public IReadOnlyList<VirtualServer> Servers => [.. world.KnownTrees[tree].SelectMany(e => e.Servers)];

    /// <summary>The number of checked replies to requests.</summary>
    public int Replies { get; private set; }

    /// <inheritdoc/>
    public ConnectionId NextConnection() => world.NextConnection();

    /// <inheritdoc/>
    public long NextValue() => ++_values;

    /// <summary>Starts the clients.</summary>
    public void Start()
    {
        for (var i = 0; i < Profile.Clients; i++)
        {
            _clients.Add(new SimClient(i, this, random.Fork(), this));
            _clients[i].Start();
        }
    }

    /// <summary>Breaks the connection of a client.</summary>
    public void Disturb() => random.Pick(_clients).BreakConnection(silently: random.Chance(0.2));

    /// <summary>Makes each client read all nodes, and send nothing else.</summary>
    public void Finish() => _clients.ForEach(c => c.Finish(
        [.. Workload.AllPaths(Profile).Select(path => new ClientRequest { Type = OpCode.GetData, Path = path })]));

    /// <summary>Waits for the last replies, and abandons the sessions.</summary>
    public void Leave()
    {
        world.Await("all requests are answered after healing", () => _clients.TrueForAll(c => c.Finished));
        _clients.ForEach(c => c.GoAway(long.MaxValue / 2));
    }

    /// <summary>Whether a session of these clients has not expired yet.</summary>
    public bool HasSession() => world.KnownTrees[tree].Any(e =>
        e.Checks.Model.Sessions.Any(s => s.Value.Closed is null && e.Checks.Requests.Knows(s.Key)));

    /// <inheritdoc/>
    public void Attached(SimClient client, long session, bool isNew, int timeout)
    {
        if (!isNew && HasSeenLostHistory(client))
        {
            throw new PropertyViolatedException(
                "a session ends when its writes are lost",
                $"{client.Process!.Name} continues session {session:x}, which has seen {client.LastSeen}");
        }

        (_checkers[client] = ChecksOf(client).Clients).Attached(client, session, isNew, timeout);
    }

    /// <inheritdoc/>
    public void Expired(SimClient client)
    {
        if (!HasSeenLostHistory(client))
        {
            ChecksOf(client).Clients.Expired(client);
        }
    }

    /// <inheritdoc/>
    public void Invoked(SimClient client, ClientRequest request) => _checkers[client].Invoked(client, request);

    /// <inheritdoc/>
    public void Replied(SimClient client, Zxid zxid, ErrorCode error, ClientRequest? request)
    {
        Replies += request is null ? 0 : 1;
        _checkers[client].Replied(client, zxid, error, request);
    }

    /// <inheritdoc/>
    public void WatchesSet(SimClient client, Zxid zxid) => _checkers[client].WatchesSet(client, zxid);

    /// <inheritdoc/>
    public void Notified(SimClient client, WatchEventType type, string path) =>
        _checkers[client].Notified(client, type, path);

    private static InvariantCheckers ChecksOf(SimClient client) => ((PairServer)client.Process!).Home.Checks;

    private static bool HasSeenLostHistory(SimClient client) => !ChecksOf(client).Broadcast.IsCommitted(client.LastSeen)
        || !ChecksOf(client).Model.Sessions.ContainsKey(client.Session);
}
