using System.Buffers.Binary;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Simulation.Migration;

/// <summary>The leader's side of a connection to a learner (<c>LearnerHandler</c>).</summary>
internal sealed class ZooKeeperLearner(ZooKeeperEnsemble ensemble, SimRandom random, Action<byte[]> send)
{
    private readonly List<byte> _input = [];
    private readonly List<byte[]> _queue = [];
    private bool _isFollower;
    private bool _receivesChanges;
    private bool _hasSynchronized;
    private bool _hasAcknowledged;
    private bool _isUpToDate;
    private long _from;

    /// <summary>The connection breaks.</summary>
    public event Action? Closed;

    /// <summary>The last transaction that the learner has acknowledged as a follower.</summary>
    public long Acknowledged { get; private set; }

    public void Close() => Closed?.Invoke();

    /// <summary>Receives bytes of the learner.</summary>
    public void Receive(ReadOnlySpan<byte> bytes)
    {
        _input.AddRange(bytes);
        while (_input.Count >= 16 && 20 + DataLength is var length && _input.Count >= length)
        {
            var packet = _input.GetRange(0, length).ToArray();
            _input.RemoveRange(0, length);
            Handle(BinaryPrimitives.ReadInt32BigEndian(packet), BinaryPrimitives.ReadInt64BigEndian(packet.AsSpan(4)));
        }
    }

    public void Proposed(long zxid, byte[] txn)
    {
        if (_isFollower && _receivesChanges)
        {
            Queue(2, zxid, txn);
        }
    }

    public void Committed(long zxid, byte[] txn, bool isSwitch)
    {
        if (!_receivesChanges || zxid <= _from)
        {
            return;
        }

        var next = new byte[8];
        if (_isFollower)
        {
            Queue(isSwitch ? 9 : 4, zxid, isSwitch ? next : []);
        }
        else
        {
            Queue(isSwitch ? 19 : 8, zxid, isSwitch ? [.. next, .. txn] : txn);
        }
    }

    public void Established() => TryFinish();

    public void Ping() => Queue(5, ensemble.LastCommitted, []);

    private int DataLength => BinaryPrimitives.ReadInt32BigEndian(_input.GetRange(12, 4).ToArray());

    private void Handle(int type, long zxid)
    {
        switch (type)
        {
            case 11 or 16:
                _isFollower = type == 11;
                Send(17, (long)ensemble.Epoch << 32, [0, 1, 0, 0]);
                break;
            case 18:
                Synchronize(zxid);
                break;
            case 3 when !_hasAcknowledged:
                _hasAcknowledged = true;
                TryFinish();
                break;
            case 3 when _isFollower:
                Acknowledged = Math.Max(Acknowledged, zxid);
                break;
            default:
                break;
        }
    }

    /// <summary>Sends the missing transactions, or a snapshot. Transactions that are committed during this time wait in the queue.</summary>
    private void Synchronize(long last)
    {
        // A leader that is not established sends its whole history as if it were committed.
        var known = ensemble.IsEstablished ? ensemble.Committed : ensemble.History.Count;

        // The leader reports commits before it applies them, but looks for the common transaction only among those that it has applied.
        var applied = ensemble.IsEstablished && random.Chance(0.2) ? Math.Min(known, Math.Max(1, known - random.Below(3))) : known;
        var common = last < 0 ? -1 : ensemble.History.FindLastIndex(Math.Max(applied - 1, 0), applied, t => t.Txn.Zxid <= last);
        _receivesChanges = true;
        if (last < 0 || common < 0 || random.Chance(0.1))
        {
            SendState(known);
        }
        else
        {
            var found = ensemble.History[common].Txn.Zxid;
            _from = ensemble.History[known - 1].Txn.Zxid;
            Send(found == last ? 13 : 14, found == last ? _from : found, []);
            for (var i = common + 1; i < known; i++)
            {
                Queue(2, ensemble.History[i].Txn.Zxid, ensemble.History[i].Bytes);
                Queue(4, ensemble.History[i].Txn.Zxid, []);
            }

            SendOutstanding(known);
        }

        Queue(10, (long)ensemble.Epoch << 32, ensemble.Servers);
        _hasSynchronized = true;
        Flush();
    }

    private void SendOutstanding(int known)
    {
        for (var i = known; _isFollower && i < ensemble.History.Count; i++)
        {
            Queue(2, ensemble.History[i].Txn.Zxid, ensemble.History[i].Bytes);
        }
    }

    private void SendState(int known)
    {
        _from = known == 0 ? 0 : ensemble.History[known - 1].Txn.Zxid;
        SendOutstanding(known);
        Send(15, _from, []);
        var output = new IndependentJuteWriter().Int(ensemble.Applied.Sessions.Count);
        foreach (var (id, timeout) in ensemble.Applied.Sessions)
        {
            output.Long(id).Int(timeout);
        }

        output.Int(1).Long(1).Int(1).Int(31).Text("world").Text("anyone");
        SendNode(string.Empty, output);
        send(output.Text("/").Text("BenWasHere").ToArray());
    }

    private void SendNode(string path, IndependentJuteWriter output)
    {
        // Clients continue to write while the leader reads its tree. Version 3.5 is excluded: if a session ends during
        // that time, a learner cannot determine the session's nodes or the pzxid of their parents.
        if (ensemble.IsEstablished && !ensemble.IsOld && random.Chance(0.2))
        {
            ensemble.Propose();
            ensemble.Commit(random.Below(3), int.MaxValue);
        }

        if (!ensemble.Applied.Nodes.TryGetValue(path, out var node))
        {
            return;
        }

        output.Text(path).Bytes(node.Data).Long(random.Chance(0.5) ? 1 : -1)
            .Long(node.Czxid).Long(node.Mzxid).Long(node.Ctime).Long(node.Mtime).Int(node.Version).Int(node.CVersion).Int(0).Long(node.Owner).Long(node.Pzxid);
        foreach (var child in node.Children.ToList())
        {
            SendNode(child, output);
        }
    }

    private void TryFinish()
    {
        if (_hasAcknowledged && ensemble.IsEstablished && !_isUpToDate)
        {
            _isUpToDate = true;
            Queue(12, -1, []);
        }
    }

    private void Queue(int type, long zxid, byte[] data)
    {
        _queue.Add(Packet(type, zxid, data));
        if (_hasSynchronized)
        {
            Flush();
        }
    }

    private void Flush()
    {
        foreach (var packet in _queue.ToList())
        {
            send(packet);
        }

        _queue.Clear();
    }

    private void Send(int type, long zxid, byte[] data) => send(Packet(type, zxid, data));

    private static byte[] Packet(int type, long zxid, byte[] data) => new IndependentJuteWriter().Int(type).Long(zxid).Bytes(data).Int(0).ToArray();
}
