using System.Data.Common;
using GrainKeeper.Client;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Simulation.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Counts the round trips for which a call of the real client waits: it makes one kind of link slow, and divides the
/// virtual time. Servers 1, 2 and 3 lead the trees root, orders and stock, and are idle.
/// </summary>
internal sealed class RoundTripSimulation
{
    /// <summary>Far above all other delays, and too short for a message to be repeated.</summary>
    private const long OneWay = 80 * EventLoop.Millisecond;

    private static readonly string[] _trees = ["root", "orders", "stock"];

    private readonly EventLoop _loop = new();
    private readonly SimRandom _random = new(1);
    private readonly List<Acceptor> _acceptors = [];
    private readonly TransactionCluster _cluster;
    private readonly long _toClient;
    private readonly long _toServer;

    private RoundTripSimulation(long toClient, long toServer)
    {
        (_toClient, _toServer) = (toClient, toServer);
        _cluster = new TransactionCluster(_loop, _random.Fork()) { Router = Route };
    }

    /// <summary>Returns the round trips of a call's second execution, in steps of a half.</summary>
    /// <param name="call">The call. The node /n exists in root, and grains have the kind "account".</param>
    /// <param name="server">The server of the client's session.</param>
    public static (double ToServer, double BetweenServers) Count(Func<GrainKeeperClient, Task> call, int server = 1) =>
        Count((client, _) => call(client), server);

    /// <summary>The same for a call with a connection to a nearby <see cref="GuardedDatabase"/>.</summary>
    public static (double ToServer, double BetweenServers) Count(
        Func<GrainKeeperClient, DbConnection, Task> call, int server = 1, bool detectsRollbacks = false)
    {
        return (Measure(new(OneWay, 0)), Measure(new(0, OneWay)));

        double Measure(RoundTripSimulation simulation)
        {
            var time = 0.0;
            VirtualThread.RunIn(null, () => time = simulation.Run(call, server, detectsRollbacks));
            return Math.Round(time / OneWay) / 2;
        }
    }

    private long Run(Func<GrainKeeperClient, DbConnection, Task> call, int server, bool detectsRollbacks)
    {
        var (checker, programs) = (new LibraryChecker(_loop), new List<LibraryProgram>());
        var runner = new ProgramRunner(_loop, _random, checker, programs);
        var root = StartServers(runner);
        var program = new LibraryProgram("p", root, _random.Fork(), checker, expectsFailures: false);
        programs.Add(program);
        var options = program.Client.Session.Options with
        {
            Servers = ConnectString.Parse($"server:{server}"),
            SessionTimeout = TimeSpan.FromSeconds(10),
            MaxWritesInFlight = 128,
            DetectRollbacks = detectsRollbacks,
        };
        var dialer = new VirtualDialer(_loop, i => root.Servers[i], root.NextConnection, _random.Fork(), 128, 0)
        {
            Distance = _toClient,
        };
        var (client, time) = (program.Connect(options, dialer, seed: 1), 0L);
        program.Start("call", CallKind.Finite, MeasureAsync, mayCancel: false);
        runner.Await("the call returns", () => program.Pending(CallKind.Finite));
        return time;

        async Task MeasureAsync(CancellationToken token)
        {
            await using var database = new GuardedDatabase(_loop, new SimRandom(1), _cluster).Connect(program);
            await client.CreateAsync("/n", cancellationToken: token);
            await call(client, database);
            await program.SleepAsync(EventLoop.Second, token);
            var start = _loop.Now;
            await call(client, database);
            time = _loop.Now - start;
        }
    }

    private TransactionTree StartServers(ProgramRunner runner)
    {
        var profile = new SimulationProfile
        {
            Participants = 3,
            Clients = 0,
            MinDelay = _toServer + 100,
            MaxDelay = _toServer + 100,
            MaxFlush = 100,
            MaxBatchBytes = 100_000,
        };
        foreach (var (index, name) in _trees.Index())
        {
            var tree = new TransactionTree(name, _cluster, profile, _loop, new Trace(_loop, null), _random.Fork());
            var leader = new ServerId(index + 1);
            tree.Servers.ForEach(s => s.Start());
            runner.Await("the servers start", () => tree.Servers.Where(s => !s.Status!.Serving).Select(s => s.Name));
            tree.Servers.FindAll(s => s.Id != leader).ForEach(s => s.TransferLeadership(leader));
            runner.Await("the leader moves", () =>
                tree.Servers.Where(s => !s.Status!.Serving || s.Status.Leader != leader).Select(s => s.Name));
            _acceptors.Add(new Acceptor(this, leader.Value));
        }

        return _cluster.Trees["root"];
    }

    private void Route(int from, TransactionDelivery delivery, TransactionDescriptor? descriptor)
    {
        if (delivery.FindSite(descriptor) is { } site)
        {
            _loop.After(site == from ? 0 : _toServer, () => _acceptors[site - 1].Roles.Receive(delivery));
            return;
        }

        var to = _cluster.TreeOf(delivery).Hosts.Single(s => s.Roles is not null);
        _loop.After(to.Id.Value == from ? 0 : _toServer, () => to.Deliver(() => to.Roles!.Receive(delivery)));
    }

    /// <summary>The product's acceptors of one server. They never restart, so their log keeps nothing.</summary>
    private sealed class Acceptor : VirtualRoleEnvironment
    {
        private readonly RoundTripSimulation _world;
        private readonly int _server;

        public Acceptor(RoundTripSimulation world, int server)
            : base(world._loop, static action => action(), new VirtualClock(world._loop))
        {
            (_world, _server) = (world, server);
            var options = new HostOptions(new CommitOptions(), int.MaxValue, LogTimeout: 10_000);
            Start(new TransactionRecordTable(), settled => new(this, options, 1, settled));
        }

        public override void Send(TransactionDelivery delivery, TransactionDescriptor? descriptor) =>
            _world.Route(_server, delivery, descriptor);

        protected override void Write(KeyedTransactionRecord entry, Action<bool> done) => Later(0, () => done(true));

        protected override void Read(TransactionRoleKey key, Action<IReadOnlyList<TransactionRecord>?> done) =>
            Later(0, () => done([]));

        protected override void Forget(TransactionRoleKey key, Action<bool> done) => Later(0, () => done(true));
    }
}
