using GrainKeeper.Common;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Migration;

/// <summary>A server of the new ensemble: the product's replica and its proxy for ZooKeeper's leader, with a disk and connections that the simulation controls.</summary>
internal sealed class MigratingServer : ReplicaHarness
{
    private const string LostConnection = "the connection broke";
    private static readonly byte[] Secret = "0123456789abcdef0123456789abcdef"u8.ToArray();
    private readonly MigrationSimulation _world;
    private readonly Queue<ZabEffect> _toWrite = new();
    private readonly Queue<Action> _inputs = new();
    private readonly Queue<ReadOnlyMemory<byte>> _received = new();
    private DiskImageWriter _disk = new();
    private ReplicaState _state = new();
    private ReplicaCore _core;
    private ZooKeeperLeaderProxy _proxy;
    private ZooKeeperLearner? _connection;
    private bool _isConnecting;
    private bool _hasEnded;
    private int _starts;

    public MigratingServer(MigrationSimulation world, ServerId id)
    {
        _world = world;
        Id = id;
        var ids = world.NewServers.ToDictionary(source => source - 100);
        Record = new MigrationRecord { Number = 1, State = MigrationStage.Following, SourceIds = ids };
        Start(out _core, out _proxy);
    }

    public ServerId Id { get; }

    /// <summary>The server's id in ZooKeeper's ensemble.</summary>
    public int SourceId => 100 + Id.Value;

    /// <summary>The last decision about the migration that it has stored.</summary>
    public MigrationRecord Record { get; private set; }

    /// <summary>The progress that it reports to the operator.</summary>
    public MigrationStage Stage => Record.State == MigrationStage.Completed ? Record.State : Progress.Phase switch
    {
        LeaderProxyPhase.Copying => MigrationStage.Copying,
        LeaderProxyPhase.Following => MigrationStage.Following,
        LeaderProxyPhase.Joined => MigrationStage.Joined,
        _ => MigrationStage.Connecting,
    };

    /// <summary>Whether it has stopped following ZooKeeper, and its replica is ready for an election in the new ensemble.</summary>
    public bool HasEnded => _hasEnded && _core.Status.Role == ReplicaRole.Looking;

    /// <summary>The last frames that it has sent to a client.</summary>
    public ReadOnlyMemory<byte> LastReply { get; private set; }

    public DiskImage Image => _disk.Image;

    public ReplicaStatus Status => _core.Status;

    public LeaderProxyStatus Progress => _proxy.Status;

    public ulong Hash => TreeHashReader.Read(_state).Hash;

    public bool IsExact => _state.Tree.IsExact;

    public bool IsIdle => _inputs.Count == 0 && _toWrite.Count == 0 && (_received.Count == 0 || !_proxy.AcceptsInput);

    public int Sessions => _state.Sessions.Count;

    public string CompareWith(ZooKeeperTree expected) => TreeHashReader.Compare(TreeHashReader.Read(_state), expected);

    /// <summary>Handles one waiting input, or writes to the disk.</summary>
    public void RunOne(SimRandom random)
    {
        if (_inputs.Count > 0 && (_toWrite.Count == 0 || random.Chance(0.7)))
        {
            _inputs.Dequeue()();
        }
        else if (_toWrite.TryDequeue(out var effect) && _disk.Write(effect) is { } token)
        {
            _inputs.Enqueue(() => StepReplica(new ReplicaInput.Zab(new ZabInput.Persisted(token))));
        }
        else if (_proxy.AcceptsInput && _received.TryDequeue(out var bytes))
        {
            StepProxy(new LeaderProxyInput.Received(bytes));
        }
    }

    public void Tick()
    {
        if (_core.NextDeadline <= _world.Now.Monotonic)
        {
            StepReplica(new ReplicaInput.Tick());
        }

        if (!_hasEnded && _proxy.NextDeadline <= _world.Now.Monotonic)
        {
            StepProxy(new LeaderProxyInput.Tick());
        }
    }

    /// <summary>Connects to ZooKeeper's leader if the proxy asks for it.</summary>
    public void Connect()
    {
        if (!_isConnecting)
        {
            return;
        }

        _isConnecting = false;
        _connection = _world.ZooKeeper.Connect(bytes => Split(bytes));
        if (_connection is null)
        {
            StepProxy(new LeaderProxyInput.Disconnected(LostConnection));
            return;
        }

        var connection = _connection;
        connection.Closed += () => Break(connection);
        StepProxy(new LeaderProxyInput.Connected());
    }

    /// <summary>Stores a decision of this server, and applies it. Null is ignored.</summary>
    public void Decide(MigrationRecord? record) => Store(record?.AdoptAt(Record, Id, isOwn: true));

    /// <summary>Stores the record of another server if it is newer, and applies it.</summary>
    public void Adopt(MigrationRecord record) => Store(record.AdoptAt(Record, Id, isOwn: false));

    public void BreakConnection()
    {
        if (_connection is { } connection)
        {
            Break(connection);
        }
    }

    /// <summary>Simulates a killed process: only some of the pending writes reach the disk.</summary>
    public void Crash(int survivors, bool losesDisk = false)
    {
        for (; survivors > 0 && _toWrite.TryDequeue(out var effect); survivors--)
        {
            _disk.Write(effect);
        }

        _disk.Forget();
        _disk = losesDisk ? new() : _disk;
        _toWrite.Clear();
        _inputs.Clear();
        BreakConnection();
        _received.Clear();
        Start(out _core, out _proxy);
    }

    public void Elect(ServerId leader) => Post(new ZabInput.Elected(leader));

    public void Post(ZabInput input) => _inputs.Enqueue(() => StepReplica(new ReplicaInput.Zab(input)));

    /// <summary>Passes an input to the replica, and returns the effects after it has carried them out.</summary>
    public List<Effect> StepReplica(ReplicaInput input)
    {
        var effects = new List<Effect>();
        _core.Step(input, _world.Now, effects);
        effects.ForEach(Execute);
        return effects;
    }

    protected override void SendToClient(ConnectionId connection, ReadOnlyMemory<byte> frames) => LastReply = frames;

    protected override void Send(ServerId to, ZabEnvelope envelope)
    {
        if (to == MigrationSimulation.OutsideLeader)
        {
            _inputs.Enqueue(() => StepProxy(new LeaderProxyInput.ReplicaMessage(envelope)));
        }
        else
        {
            _world.Deliver(Id, to, envelope);
        }
    }

    protected override void Write(ZabEffect effect) => _toWrite.Enqueue(effect);

    protected override void ReadLog(ZabEffect.ReadLog read) =>
        _inputs.Enqueue(() => StepReplica(new ReplicaInput.Zab(new ZabInput.LogRead(read.RequestId, _disk.Image.Read(read.After, read.UpTo, read.MaxBytes)))));

    protected override void Restart(string reason)
    {
        // Everything that was queued is written first.
        while (_toWrite.TryDequeue(out var effect))
        {
            _disk.Write(effect);
        }

        _inputs.Clear();
        StartReplica(out _core);
    }

    protected override void OnRoleChanged(ZabEffect.RoleChanged changed)
    {
        if (changed.Role == ReplicaRole.Looking && !_hasEnded)
        {
            _inputs.Enqueue(() => StepProxy(new LeaderProxyInput.ReplicaLooking()));
        }
    }

    protected override void Note(ReplicaEffect effect)
    {
        if (effect is ReplicaEffect.TreeHashed(var zxid, var hash))
        {
            _inputs.Enqueue(() => StepProxy(new LeaderProxyInput.TreeHashed(zxid, hash)));
            _world.Check(this, zxid, hash);
        }
    }

    private void Store(MigrationRecord? record)
    {
        if (record is not null)
        {
            Record = record;
            Apply();
        }
    }

    private void Apply() => StepProxy(Record.State == MigrationStage.Completed
        ? new LeaderProxyInput.End(MigrationSimulation.EpochOffset)
        : new LeaderProxyInput.RoleChanged(Record.State == MigrationStage.Joined));

    private void Start(out ReplicaCore core, out ZooKeeperLeaderProxy proxy)
    {
        _isConnecting = false;
        _hasEnded = false;
        proxy = _proxy = new ZooKeeperLeaderProxy(new LeaderProxyOptions
        {
            Self = Id,
            SourceId = SourceId,
            NewServers = _world.NewServers,
            MaxEpoch = MigrationSimulation.EpochOffset,
        });
        Apply();
        StartReplica(out core);
    }

    private void StartReplica(out ReplicaCore core)
    {
        _state = new ReplicaState();
        DiskImageRecovery.Load(_disk.Image, _state.BeginRestore, _state.Replay);
        core = _core = new ReplicaCore(
            Id,
            _world.Configuration,
            new ReplicaOptions { Secret = Secret, FollowsZooKeeper = !_hasEnded, Zab = ShippedOptions.Zab }
                .WithNewHistoryId(SourceId, _starts),
            DiskImageRecovery.Begin(_disk.Image, 1_000),
            _state,
            (long)++_starts << 20,
            seed: Id.Value);
        if (!_hasEnded)
        {
            _inputs.Enqueue(() => StepProxy(new LeaderProxyInput.ReplicaLooking()));
        }
    }

    private void StepProxy(LeaderProxyInput input)
    {
        if (_hasEnded)
        {
            return;
        }

        var effects = new List<Effect>();
        _proxy.Step(input, _world.Now, effects);
        foreach (var effect in effects)
        {
            Carry(effect);
        }
    }

    private void Carry(Effect effect)
    {
        switch (effect)
        {
            case ZabEffect.Send send:
                Post(new ZabInput.MessageReceived(MigrationSimulation.OutsideLeader, send.Envelope));
                break;
            case LeaderProxyEffect.Connect:
                _isConnecting = true;
                break;
            case LeaderProxyEffect.Send send:
                _connection?.Receive(send.Bytes.Span);
                break;
            case LeaderProxyEffect.Disconnect:
                (_isConnecting, var connection) = (false, _connection);
                Leave(connection);
                break;
            case LeaderProxyEffect.Elect:
                Elect(MigrationSimulation.OutsideLeader);
                break;
            case LeaderProxyEffect.Copied:
                _world.Trace($"server {Id} has a copy");
                break;
            case LeaderProxyEffect.SwitchCommitted when !_world.ZooKeeper.HasEnded:
                throw new PropertyViolatedException("only a committed switch ends ZooKeeper's ensemble", $"server {Id} at {Status.LastLogged}");
            case LeaderProxyEffect.SwitchCommitted:
                _inputs.Enqueue(() => Decide(Record.Complete()));
                break;
            case LeaderProxyEffect.Ended:
                _hasEnded = true;
                _inputs.Enqueue(() => StepReplica(new ReplicaInput.StandbyEnded()));
                break;
            case LeaderProxyEffect.Problem { IsLasting: true } problem when !problem.Text.EndsWith(LostConnection, StringComparison.Ordinal):
                throw new PropertyViolatedException("everything can be copied", problem.Text);
            default:
                break;
        }
    }

    private void Break(ZooKeeperLearner connection)
    {
        if (_connection == connection)
        {
            Leave(connection);
            _inputs.Enqueue(() => StepProxy(new LeaderProxyInput.Disconnected(LostConnection)));
        }
    }

    private void Leave(ZooKeeperLearner? connection)
    {
        if (connection is not null)
        {
            _world.ZooKeeper.Disconnect(connection);
        }

        _connection = null;
        _received.Clear();
    }

    /// <summary>Splits the leader's bytes into parts of random length, as a network does.</summary>
    private void Split(byte[] bytes)
    {
        for (var start = 0; start < bytes.Length;)
        {
            var length = Math.Min(bytes.Length - start, _world.Random.Chance(0.5) ? bytes.Length : _world.Random.Between(1, 50));
            _received.Enqueue(bytes.AsMemory(start, length));
            start += length;
        }
    }
}
