using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// A client that creates one node after another, and remembers which were acknowledged. Some names are unique to this client, some are also
/// used by other clients, and some are sequential. Each node contains a value that only one request has written, so the checks detect a
/// reply that belongs to another request.
/// </summary>
/// <param name="number">Its number.</param>
/// <param name="tree">The index of its tree.</param>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
internal sealed class PairClient(int number, int tree, PairSimulation world, SimRandom random) : PairSession(tree, world, random)
{
    private const int MaxNodes = 1_000_000;
    private int _node;
    private long _sentAt;
    private AcknowledgedNode? _lastOfSession;

    /// <summary>The acknowledged nodes.</summary>
    public List<AcknowledgedNode> Acknowledged { get; } = [];

    /// <inheritdoc/>
    protected override ClientRequest? Next()
    {
        if (!IsWorking)
        {
            return null;
        }

        _node++;
        _sentAt = World.Loop.Now;
        var value = ((long)number * MaxNodes) + _node;
        return Random.Below(5) switch
        {
            0 => new ClientRequest { Type = OpCode.Create, Value = value, Path = $"/shared-{World.Loop.Now / EventLoop.Second}" },
            1 => new ClientRequest { Type = OpCode.Create, Value = value, Path = "/numbered-", Flags = 2 },
            2 => new ClientRequest { Type = OpCode.SetData, Value = value, Path = PairWatcher.Path },
            _ => new ClientRequest { Type = OpCode.Create, Value = value, Path = $"/c{number}-{_node}" },
        };
    }

    /// <inheritdoc/>
    protected override void Answered(ClientRequest request, ReplyHeader header, ref JuteReader body)
    {
        if (header.Error == ErrorCode.NodeExists && request.Path.StartsWith("/c", StringComparison.Ordinal))
        {
            throw new PropertyViolatedException("a write is applied once", $"{request.Path} was sent once, and exists");
        }

        if (header.Error != ErrorCode.Ok)
        {
            return;
        }

        if (request.Type == OpCode.Create)
        {
            Acknowledged.Add(new AcknowledgedNode(body.ReadString(), request.Value, new Zxid(header.Zxid), World.Loop.Now / EventLoop.Millisecond, ConnectedTo!.Home.Name));
            _lastOfSession = Acknowledged[^1];
            if (Tree == 0)
            {
                World.Checker.CheckHold(_lastOfSession, _sentAt);
            }
        }
    }

    /// <inheritdoc/>
    protected override void Opened(bool isNew)
    {
        _lastOfSession = isNew ? null : _lastOfSession;
        if (_lastOfSession is { } node && ConnectedTo is { Status.Serving: true } server && !server.Has(node))
        {
            throw new PropertyViolatedException("a session ends when its writes are lost", $"{server.Name} continues the session that has created {node}, but lacks that node");
        }
    }
}

/// <summary>A node whose creation was acknowledged.</summary>
/// <param name="Path">The node.</param>
/// <param name="Value">Its data.</param>
/// <param name="Zxid">The transaction.</param>
/// <param name="At">The time of the reply, in ms.</param>
/// <param name="By">The ensemble.</param>
internal sealed record AcknowledgedNode(string Path, long Value, Zxid Zxid, long At, string By);

/// <summary>A client that watches a node that other clients change. Whatever fails during the run, it must have read the node's final value at the end.</summary>
/// <param name="tree">The index of its tree.</param>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
internal sealed class PairWatcher(int tree, PairSimulation world, SimRandom random) : PairSession(tree, world, random)
{
    /// <summary>The node.</summary>
    public const string Path = "/watched";

    private bool _exists;

    /// <summary>The value that it has read last; null if it must read it again.</summary>
    public long? Value { get; private set; }

    /// <inheritdoc/>
    protected override ClientRequest? Next() => !_exists ? new ClientRequest { Type = OpCode.Create, Path = Path, Value = 1 }
        : Value is null ? new ClientRequest { Type = OpCode.GetData, Path = Path, Watch = true }
        : null;

    /// <inheritdoc/>
    protected override void Answered(ClientRequest request, ReplyHeader header, ref JuteReader body)
    {
        if (request.Type == OpCode.Create)
        {
            _exists = header.Error is ErrorCode.Ok or ErrorCode.NodeExists;
        }
        else if (header.Error == ErrorCode.Ok)
        {
            Value = Frames.Value(body.ReadBuffer());
        }
        else
        {
            // A promotion has lost the node.
            _exists = false;
        }
    }

    /// <inheritdoc/>
    protected override void Opened(bool isNew)
    {
        if (isNew)
        {
            Value = null;
        }
        else if (Value is not null)
        {
            Send(Frames.SetWatches(LastSeen, [Path], [], []));
        }
    }

    /// <inheritdoc/>
    protected override void Notified() => Value = null;
}

/// <summary>Takes a lock, holds it for a while, and releases it. Two clients must never hold it at the same time.</summary>
/// <param name="number">Its number.</param>
/// <param name="tree">The index of its tree.</param>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
internal sealed class PairLocker(int number, int tree, PairSimulation world, SimRandom random) : PairSession(tree, world, random)
{
    private const string Path = "/lock";
    private readonly HashSet<long> _own = [];
    private int _attempts;
    private bool _mustRead;
    private bool _isHeld;
    private long _releaseAt;

    /// <summary>How often it has had the lock.</summary>
    public int Acquired { get; private set; }

    /// <summary>Whether the client assumes that it holds the lock. It stops assuming this after two thirds of the session timeout without a reply.</summary>
    public bool BelievesToHold => _isHeld && World.Loop.Now - LastReceivedAt < Timeout * 2 / 3 * EventLoop.Millisecond;

    /// <inheritdoc/>
    protected override ClientRequest? Next()
    {
        if (_isHeld ? World.Loop.Now < _releaseAt : !IsWorking)
        {
            return null;
        }

        if (_isHeld)
        {
            _isHeld = false;
            return new ClientRequest { Type = OpCode.Delete, Path = Path };
        }

        if (_mustRead)
        {
            return new ClientRequest { Type = OpCode.GetData, Path = Path };
        }

        var value = 900_000_000L + (number * 1_000_000L) + ++_attempts;
        _own.Add(value);
        return new ClientRequest { Type = OpCode.Create, Path = Path, Value = value, Flags = 1 };
    }

    /// <inheritdoc/>
    protected override void Answered(ClientRequest request, ReplyHeader header, ref JuteReader body)
    {
        _mustRead = request.Type == OpCode.Create && header.Error == ErrorCode.NodeExists;
        if (header.Error == ErrorCode.Ok && (request.Type == OpCode.Create || (request.Type == OpCode.GetData && _own.Contains(Frames.Value(body.ReadBuffer())))))
        {
            // An earlier request may have succeeded without an answer.
            _isHeld = true;
            _releaseAt = World.Loop.Now + Random.Between(100 * EventLoop.Millisecond, 5 * EventLoop.Second);
            Acquired++;
            World.CheckLocks(this);
        }
    }

    /// <inheritdoc/>
    protected override void Opened(bool isNew)
    {
        if (_isHeld)
        {
            World.CheckLocks(this);
        }
    }

    /// <inheritdoc/>
    protected override void Expired()
    {
        _isHeld = false;
        _own.Clear();
    }
}
