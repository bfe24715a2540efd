using System.Globalization;
using System.Text;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Migration;

/// <summary>A transaction of the modelled ensemble.</summary>
/// <param name="Zxid">Its zxid.</param>
/// <param name="Session">The session.</param>
/// <param name="Time">The leader's time.</param>
/// <param name="Operations">Its operations; several for a multi.</param>
/// <param name="Hash">The tree's hash after it.</param>
internal sealed record ZooKeeperTxn(long Zxid, long Session, long Time, ZooKeeperOperation[] Operations, ulong Hash)
{
    private const int Multi = 14;

    public bool IsMulti => Operations.Length != 1;

    /// <summary>The transaction in ZooKeeper's format.</summary>
    /// <param name="isOld">Whether the version is 3.5: no hash, and no list of a closed session's nodes.</param>
    /// <param name="closed">The nodes of the closed session.</param>
    public byte[] Encode(bool isOld, IReadOnlyList<string> closed)
    {
        var output = new IndependentJuteWriter().Long(Session).Int(7).Long(Zxid).Long(Time).Int(IsMulti ? Multi : Operations[0].Type);
        if (IsMulti)
        {
            output.Int(Operations.Length);
            foreach (var part in Operations)
            {
                output.Int(part.Type).Bytes(Body(part, isOld, closed));
            }
        }
        else
        {
            output.Raw(Body(Operations[0], isOld, closed));
        }

        return isOld ? output.ToArray() : output.Int(2).Long((long)Hash).ToArray();
    }

    private static byte[] Body(ZooKeeperOperation operation, bool isOld, IReadOnlyList<string> closed)
    {
        var output = new IndependentJuteWriter();
        switch (operation.Type)
        {
            case 1:
                output.Text(operation.Path).Bytes(operation.Data).Int(1).Int(31).Text("world").Text("anyone").Raw([operation.IsEphemeral ? (byte)1 : (byte)0]).Int(operation.Version);
                break;
            case 2:
                output.Text(operation.Path);
                break;
            case 5 or 16:
                output.Text(operation.Path.Length == 0 ? "/" : operation.Path).Bytes(operation.Data).Int(operation.Version);
                break;
            case 13:
                output.Text(operation.Path).Int(operation.Version);
                break;
            case -11 when !isOld:
                output.Int(closed.Count);
                foreach (var path in closed)
                {
                    output.Text(path);
                }

                break;
            case -10 or -1:
                output.Int(operation.Version);
                break;
            default:
                break;
        }

        return output.ToArray();
    }
}

/// <summary>
/// Models a ZooKeeper ensemble as its learners see it: one leader at a time, whose history may end with uncommitted
/// transactions. A new leader keeps all committed transactions and some of the uncommitted ones.
/// </summary>
internal sealed class ZooKeeperEnsemble(SimRandom random, bool isOld)
{
    private const string Config = "/zookeeper/config";
    private static readonly byte[] OldServers = Encoding.UTF8.GetBytes("server.1=zk1:2888:3888:participant;2181\nversion=0");
    private readonly List<ZooKeeperLearner> _learners = [];
    private ZooKeeperTree _proposed = new();
    private ZooKeeperTree _applied = new();
    private long _time = 1_700_000_000_000;
    private int _nextSession;
    private uint _counter;

    /// <summary>Whether the version is 3.5.</summary>
    public bool IsOld => isOld;

    /// <summary>All transactions of the present leader.</summary>
    public List<(ZooKeeperTxn Txn, byte[] Bytes)> History { get; } = [];

    /// <summary>The number of committed transactions.</summary>
    public int Committed { get; private set; }

    public int Epoch { get; private set; } = 1;

    /// <summary>Whether a quorum has the leader's history. Only then does the leader send UPTODATE and accept requests.</summary>
    public bool IsEstablished { get; private set; } = true;

    /// <summary>Whether a leader exists.</summary>
    public bool IsRunning { get; private set; } = true;

    /// <summary>Whether the switch is committed. The leader accepts connections for a while, but commits nothing more.</summary>
    public bool HasEnded { get; private set; }

    /// <summary>The hash after each transaction that was ever committed.</summary>
    public SortedDictionary<long, ulong> Hashes { get; } = new() { [0] = new ZooKeeperTree().Hash };

    public long LastCommitted => Committed == 0 ? 0 : History[Committed - 1].Txn.Zxid;

    /// <summary>The zxid of the transaction that ends this ensemble, when it is proposed.</summary>
    public long? Switch { get; private set; }

    public byte[] Servers { get; private set; } = OldServers;

    public ZooKeeperTree Applied => _applied;

    public ZooKeeperLearner? Connect(Action<byte[]> send)
    {
        if (!IsRunning)
        {
            return null;
        }

        var learner = new ZooKeeperLearner(this, random.Fork(), send);
        _learners.Add(learner);
        return learner;
    }

    public void Disconnect(ZooKeeperLearner learner) => _learners.Remove(learner);

    /// <summary>The tree after a transaction.</summary>
    public ZooKeeperTree TreeAt(long zxid)
    {
        var tree = new ZooKeeperTree();
        foreach (var (txn, _) in History.Where(t => t.Txn.Zxid <= zxid))
        {
            Apply(tree, txn);
        }

        return tree;
    }

    /// <summary>A client's request: the leader proposes a transaction. Nothing happens while no leader is established.</summary>
    public void Propose()
    {
        if (!IsEstablished || !IsRunning || Switch is not null)
        {
            return;
        }

        var session = _proposed.Sessions.Count > 0 ? _proposed.Sessions.Keys.ElementAt(random.Below(_proposed.Sessions.Count)) : 0;
        var choice = random.Below(100);
        if (session == 0 || choice < 4)
        {
            Add(0x0100_0000_0000_0000 + ++_nextSession, new ZooKeeperOperation(-10, Version: 4_000));
        }
        else if (choice < 7)
        {
            Add(session, new ZooKeeperOperation(-11));
        }
        else if (choice < 10)
        {
            Add(session, new ZooKeeperOperation(-1, Version: -101));
        }
        else if (choice < 15)
        {
            // The second operation sees the result of the first.
            var path = NewPath(out var count);
            Add(session, new ZooKeeperOperation(1, path, [1], count), new ZooKeeperOperation(13, path, Version: 1), new ZooKeeperOperation(5, path, [2, 3], 1));
        }
        else if (choice < 18)
        {
            Add(session, new ZooKeeperOperation(-1, Version: 0), new ZooKeeperOperation(-1, Version: -101));
        }
        else
        {
            Change(session, choice);
        }
    }

    /// <summary>Commits the next transactions. The switch needs the acknowledgement of a majority of the new servers.</summary>
    public void Commit(int count, int newServers)
    {
        for (; count > 0 && IsEstablished && IsRunning && !HasEnded && Committed < History.Count; count--)
        {
            var (txn, bytes) = History[Committed];
            if (txn.Zxid == Switch && _learners.Count(l => l.Acknowledged >= txn.Zxid) <= newServers / 2)
            {
                return;
            }

            Committed++;
            var isSwitch = txn.Zxid == Switch;

            // The leader queues the packets before it applies the transaction.
            foreach (var learner in _learners.ToList())
            {
                learner.Committed(txn.Zxid, bytes, isSwitch);
            }

            Apply(_applied, txn);
            Hashes[txn.Zxid] = txn.Hash;
            HasEnded = isSwitch;
        }
    }

    /// <summary>Proposes a server list that names only the new servers.</summary>
    public void ProposeSwitch(IEnumerable<int> ids)
    {
        if (IsEstablished && IsRunning && Switch is null)
        {
            var text = string.Join('\n', ids.Select(id => string.Create(CultureInfo.InvariantCulture, $"server.{id}=new{id}:2888:3888:participant;2181")));
            Switch = ((long)Epoch << 32) + _counter + 1;
            Servers = Encoding.UTF8.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{text}\nversion={Switch:x}"));
            Add(0, new ZooKeeperOperation(16, Config, Servers, -1));
        }
    }

    /// <summary>
    /// Fails the leader. The next leader keeps all committed transactions and some of the uncommitted ones. If these include a switch, the
    /// election also needs a majority of the new servers. They never vote, so the ensemble remains without a leader.
    /// </summary>
    public void ChangeLeader()
    {
        if (!IsRunning)
        {
            return;
        }

        foreach (var learner in _learners.ToList())
        {
            learner.Close();
        }

        _learners.Clear();
        var kept = random.Between(Committed, History.Count);
        History.RemoveRange(kept, History.Count - kept);
        (Epoch, _counter, IsEstablished) = (Epoch + 1, 0, false);
        IsRunning = Switch is not { } zxid || !History.Exists(t => t.Txn.Zxid == zxid);
        if (IsRunning)
        {
            (Switch, Servers) = (null, OldServers);
        }

        (_proposed, _applied) = (new ZooKeeperTree(), new ZooKeeperTree());
        foreach (var (txn, _) in History)
        {
            Apply(_proposed, txn);
            Apply(_applied, txn);
        }
    }

    /// <summary>Simulates an operator that deletes the proposed server list, because the ensemble cannot elect a leader. The reconfig transaction remains in the logs, but has no effect.</summary>
    public void ForgetSwitch()
    {
        if (!IsRunning && !HasEnded)
        {
            (Switch, Servers, IsRunning) = (null, OldServers, true);
        }
    }

    /// <summary>A quorum has the new leader's history: all of it is committed.</summary>
    public void Establish()
    {
        if (IsEstablished || !IsRunning)
        {
            return;
        }

        (Committed, IsEstablished) = (History.Count, true);
        foreach (var (txn, _) in History)
        {
            Hashes[txn.Zxid] = txn.Hash;
        }

        foreach (var learner in _learners.ToList())
        {
            learner.Established();
        }
    }

    private static void Apply(ZooKeeperTree tree, ZooKeeperTxn txn)
    {
        if (!txn.IsMulti || Array.TrueForAll(txn.Operations, o => o.Type != -1))
        {
            foreach (var operation in txn.Operations)
            {
                tree.Apply(operation, txn.Session, txn.Zxid, txn.Time);
            }
        }
    }

    private void Change(long session, int choice)
    {
        var paths = _proposed.Nodes.Keys.Where(p => p.Length > 0 && !p.StartsWith("/zookeeper", StringComparison.Ordinal)).Order(StringComparer.Ordinal).ToList();
        if (paths.Count == 0 || choice < 50)
        {
            var path = NewPath(out var count);
            Add(session, new ZooKeeperOperation(1, path, [(byte)choice], count, IsEphemeral: choice % 3 == 0));
            return;
        }

        var old = random.Pick(paths);
        Add(session, choice < 70 && _proposed.Nodes[old].Children.Count == 0
            ? new ZooKeeperOperation(2, old)
            : new ZooKeeperOperation(5, old, [.. Enumerable.Repeat((byte)choice, random.Below(40))], _proposed.Nodes[old].Version + 1));
    }

    private string NewPath(out int count)
    {
        var parents = _proposed.Nodes.Where(n => n.Value.Owner == 0 && !n.Key.StartsWith("/zookeeper", StringComparison.Ordinal) && n.Key.Length < 12).Select(n => n.Key).Order(StringComparer.Ordinal).ToList();
        var parent = random.Pick(parents);
        count = _proposed.Nodes[parent].CVersion + 1;

        // Few names, so that nodes are deleted and created again.
        for (var number = random.Below(6); ; number++)
        {
            var path = string.Create(CultureInfo.InvariantCulture, $"{parent}/n{number}");
            if (!_proposed.Nodes.ContainsKey(path))
            {
                return path;
            }
        }
    }

    private void Add(long session, params ZooKeeperOperation[] operations)
    {
        var closed = operations[0].Type == -11 ? _proposed.OwnedBy(session) : [];
        var txn = new ZooKeeperTxn(((long)Epoch << 32) + ++_counter, session, _time += random.Below(50), operations, 0);
        Apply(_proposed, txn);
        txn = txn with { Hash = _proposed.Hash };
        var bytes = txn.Encode(isOld, closed);
        History.Add((txn, bytes));
        foreach (var learner in _learners.ToList())
        {
            learner.Proposed(txn.Zxid, bytes);
        }
    }
}
