using System.Globalization;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Pairs;

namespace GrainKeeper.Simulation.Migration;

/// <summary>
/// Three servers follow a model of a ZooKeeper ensemble while clients write, connections break, leaders change and servers crash between any two effects. Finally
/// the servers take over from ZooKeeper and elect a leader. After each transaction, their trees must have the same hash as ZooKeeper's tree.
/// </summary>
internal sealed class MigrationSimulation
{
    /// <summary>The id under which the replicas know ZooKeeper's leader.</summary>
    internal static readonly ServerId OutsideLeader = new(ServerId.Max);

    /// <summary>The switch raises the epochs by this number.</summary>
    internal const int EpochOffset = 1_000_000;

    private const int Servers = 3;
    private readonly List<MigratingServer> _servers;
    private readonly Action<string>? _trace;
    private readonly OtherFeatures _others;
    private long _milliseconds = 1_000_000;

    private MigrationSimulation(long seed, Action<string>? trace)
    {
        Random = new SimRandom((ulong)seed);
        _trace = trace;
        ZooKeeper = new ZooKeeperEnsemble(Random.Fork(), isOld: Random.Chance(0.3));
        Configuration = new QuorumConfiguration(Zxid.Zero, Enumerable.Range(1, Servers).Select(i => new Member(new ServerId(i), MemberRole.Participant)));
        _servers = [];
        _others = new OtherFeatures(this, _servers);
        for (var i = 1; i <= Servers; i++)
        {
            _servers.Add(new MigratingServer(this, new ServerId(i)));
        }
    }

    /// <summary>The configuration of the new ensemble.</summary>
    internal QuorumConfiguration Configuration { get; }

    /// <summary>The ids of the new servers in ZooKeeper's ensemble.</summary>
    internal IReadOnlySet<int> NewServers { get; } = Enumerable.Range(101, Servers).ToHashSet();

    internal ZooKeeperEnsemble ZooKeeper { get; }

    internal SimRandom Random { get; }

    internal Now Now => new(_milliseconds, 1_700_000_000_000 + _milliseconds);

    /// <summary>Runs one seed.</summary>
    /// <param name="seed">Determines the run.</param>
    /// <param name="trace">Receives the events, or null.</param>
    /// <exception cref="PropertyViolatedException">A property does not hold.</exception>
    /// <returns>The servers' disks, ZooKeeper's persistent nodes, and the features that met the migration.</returns>
    public static (IReadOnlyList<DiskImage> Disks, IReadOnlyDictionary<string, byte[]> Nodes, Features Met) Run(
        long seed, Action<string>? trace = null)
    {
        var run = new MigrationSimulation(seed, trace);
        run.Run();
        var nodes = run.ZooKeeper.Applied.Nodes.Where(n => n.Value.Owner == 0 && n.Key.Length > 0
            && !n.Key.StartsWith("/zookeeper", StringComparison.Ordinal));
        var disks = run._servers.ConvertAll(s => s.Image);
        return (disks, nodes.ToDictionary(n => n.Key, n => n.Value.Data), run._others.Met);
    }

    internal void Deliver(ServerId from, ServerId to, ZabEnvelope envelope) => _servers.Single(s => s.Id == to).Post(new ZabInput.MessageReceived(from, envelope));

    /// <summary>Compares the tree of a server after a transaction with ZooKeeper's.</summary>
    internal void Check(MigratingServer server, Zxid zxid, ulong hash)
    {
        _trace?.Invoke($"server {server.Id} applies {zxid}");
        if (ZooKeeper.Hashes.TryGetValue(zxid.Value, out var expected) && expected != hash)
        {
            throw new PropertyViolatedException("equal tree at equal zxid", $"server {server.Id} has hash {hash:x16} after {zxid}, ZooKeeper {expected:x16}: {server.CompareWith(ZooKeeper.TreeAt(server.Status.LastApplied.Value))}");
        }
    }

    private void Run()
    {
        for (var steps = Random.Between(200, 1_500); steps > 0; steps--)
        {
            Happen();
        }

        Settle();
        CheckCopies("while it follows");
        new MigrationOperator(this, _servers).Switch();
        if (!ZooKeeper.HasEnded)
        {
            throw new PropertyViolatedException("a completed switch has ended ZooKeeper", $"epoch {ZooKeeper.Epoch}");
        }

        for (var steps = Random.Between(0, 300); steps > 0; steps--)
        {
            Happen();
        }

        ZooKeeper.ChangeLeader();
        TakeOver();
    }

    /// <summary>One random event.</summary>
    internal void Happen()
    {
        var server = Random.Pick(_servers);
        switch (Random.Below(1_000))
        {
            case < 5:
                Trace($"server {server.Id} crashes");
                server.Crash(Random.Below(5));
                break;
            case < 12:
                Trace($"server {server.Id} loses its connection");
                server.BreakConnection();
                break;
            case < 15:
                ZooKeeper.ChangeLeader();
                Trace($"ZooKeeper's leader changes, epoch {ZooKeeper.Epoch}, {ZooKeeper.History.Count} transactions");
                break;
            case < 40:
                ZooKeeper.Establish();
                break;
            case < 200:
                ZooKeeper.Propose();
                break;
            case < 350:
                ZooKeeper.Commit(Random.Between(1, 4), Servers);
                break;
            case < 400:
                server.Connect();
                break;
            case < 450:
                Pass(Random.Between(1, 60));
                break;
            case < 470:
                server.Adopt(Random.Pick(_servers).Record);
                break;
            case < 480:
                _others.Try(server);
                break;
            case < 481:
                _others.EmptyDisk(server);
                break;
            default:
                server.RunOne(Random);
                break;
        }
    }

    private void Pass(int milliseconds)
    {
        _milliseconds += milliseconds;
        _servers.ForEach(s => s.Tick());
    }

    /// <summary>Runs without further faults or writes until all servers have applied all transactions.</summary>
    private void Settle()
    {
        ZooKeeper.Establish();
        ZooKeeper.Commit(int.MaxValue, Servers);
        if (ZooKeeper.Committed == 0)
        {
            ZooKeeper.Propose();
            ZooKeeper.Commit(1, Servers);
        }

        RunUntil(() => _servers.TrueForAll(s => s.Status.LastApplied.Value == ZooKeeper.LastCommitted && s.Progress.Phase == Core.Migration.LeaderProxyPhase.Following), "all servers follow");
    }

    private void RunUntil(Func<bool> condition, string what)
    {
        for (var rounds = 0; !condition(); rounds++)
        {
            if (rounds > 2_000)
            {
                throw new PropertyViolatedException("recovery", $"{what}: not within {rounds} rounds; " + string.Join("; ", _servers.Select(s => $"{s.Id} {s.Progress.Phase} {s.Status.Role} {s.Status.Phase} {s.Status.LastApplied}")));
            }

            RunWithoutFaults();
        }
    }

    /// <summary>Lets all servers finish their work, and a little time pass.</summary>
    internal void RunWithoutFaults()
    {
        foreach (var server in _servers)
        {
            _servers.ForEach(other => server.Adopt(other.Record));
            server.Connect();
            for (var i = 0; i < 10_000 && !server.IsIdle; i++)
            {
                server.RunOne(Random);
            }
        }

        ZooKeeper.Commit(1, Servers);
        Pass(10);
    }

    /// <summary>Completes the migration: all servers stop following ZooKeeper, and a quorum elects the server with the most recent history.</summary>
    private void TakeOver()
    {
        var last = ZooKeeper.LastCommitted;
        foreach (var server in _servers.Where(_ => Random.Chance(0.3)).ToList())
        {
            server.Crash(Random.Below(4));
        }

        RunUntil(() => _servers.TrueForAll(s => s.HasEnded), "the servers stop following");
        var quorum = Random.Permutation(Servers).Take(2).Select(i => _servers[i]).ToList();
        var leader = quorum.MaxBy(s => (s.Status.CurrentEpoch, s.Status.LastLogged, s.Id))!;
        Trace($"servers {string.Join(" and ", quorum.Select(s => s.Id))} elect {leader.Id}");
        if (leader.Status.LastLogged.Value < last)
        {
            throw new PropertyViolatedException("no acknowledged write is lost", $"the best history of a quorum ends with {leader.Status.LastLogged}, but 0x{last:x} was committed");
        }

        RunUntil(() => Serve(quorum, leader), "the new ensemble serves");
        RunUntil(() => Serve(_servers, leader) && _servers.TrueForAll(s => s.Status.LastApplied == leader.Status.LastApplied), "all servers serve");
        if (leader.Status.CurrentEpoch.Value <= EpochOffset)
        {
            throw new PropertyViolatedException("a much higher epoch", $"the new leader's epoch is {leader.Status.CurrentEpoch}");
        }

        CheckCopies("after the switch");
    }

    /// <summary>Elects the leader on servers without one, and elects it again after a server had to reload its state.</summary>
    private static bool Serve(List<MigratingServer> servers, MigratingServer leader)
    {
        foreach (var server in servers.Where(s => s.Status.Role == ReplicaRole.Looking))
        {
            server.Elect(leader.Id);
        }

        return servers.TrueForAll(s => s.Status.Serving);
    }

    private void CheckCopies(string when)
    {
        var expected = ZooKeeper.Applied.Hash;
        foreach (var server in _servers)
        {
            if (!server.IsExact || server.Hash != expected || server.Sessions != ZooKeeper.Applied.Sessions.Count || server.Progress.Differences > 0)
            {
                throw new PropertyViolatedException(
                    "equal trees",
                    $"{when} server {server.Id} has hash {server.Hash:x16} and {server.Sessions} sessions at {server.Status.LastApplied} (exact: {server.IsExact}, differences: {server.Progress.Differences}), ZooKeeper {expected:x16} and {ZooKeeper.Applied.Sessions.Count}");
            }
        }
    }

    internal void Trace(string text) => _trace?.Invoke(string.Create(CultureInfo.InvariantCulture, $"{_milliseconds} {text}"));
}

/// <summary>Computes ZooKeeper's hash of a replica's tree without the product's code for it.</summary>
internal static class TreeHashReader
{
    public static ZooKeeperTree Read(ReplicaState state)
    {
        var copy = new ZooKeeperTree();
        copy.Nodes.Clear();
        Add(state.Tree.Root, copy);
        return copy;
    }

    /// <summary>Describes the first nodes that differ.</summary>
    public static string Compare(ZooKeeperTree ours, ZooKeeperTree theirs) => string.Join("; ", ours.Nodes.Keys.Union(theirs.Nodes.Keys).Order(StringComparer.Ordinal)
        .Where(path => !path.StartsWith("/zookeeper/", StringComparison.Ordinal) && Text(ours, path) != Text(theirs, path))
        .Take(4).Select(path => $"'{path}' is {Text(ours, path)}, expected {Text(theirs, path)}"));

    private static string Text(ZooKeeperTree tree, string path) => tree.Nodes.TryGetValue(path, out var node)
        ? $"{Convert.ToHexString(node.Data)} {node.Czxid:x} {node.Mzxid:x} {node.Pzxid:x} {node.Ctime} {node.Mtime} {node.Version} {node.CVersion} {node.Owner:x}"
        : "missing";

    private static void Add(NodeRef node, ZooKeeperTree copy)
    {
        var stat = node.Stat;
        copy.Nodes.Add(node.IsRoot ? string.Empty : Encoding.UTF8.GetString(node.Path), new ZooKeeperNode
        {
            Data = node.Data.ToArray(),
            Czxid = stat.Czxid,
            Mzxid = stat.Mzxid,
            Pzxid = stat.Pzxid,
            Ctime = stat.Ctime,
            Mtime = stat.Mtime,
            Version = stat.Version,
            CVersion = node.InternalCVersion,
            Owner = node.EphemeralOwner,
        });
        foreach (var child in node.Children)
        {
            Add(child, copy);
        }
    }
}
