using System.Text;
using GrainKeeper.Core;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Standby;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>The replicas of one tree in one of the two ensembles of a pair.</summary>
public sealed class PairEnsemble
{
    private static readonly byte[] _secret = Encoding.ASCII.GetBytes("both ensembles have this secret");

    /// <summary>Creates an ensemble whose servers are not running.</summary>
    /// <param name="name">Its name.</param>
    /// <param name="root">The replicas of the root tree on the same servers; null for the root tree.</param>
    /// <param name="world">The simulation.</param>
    /// <param name="servers">The number of servers.</param>
    /// <param name="snapshotEvery">The number of transactions between two snapshots.</param>
    public PairEnsemble(string name, PairEnsemble? root, PairSimulation world, int servers, int snapshotEvery)
    {
        Name = name;
        Configuration = new QuorumConfiguration(Zxid.Zero, Enumerable.Range(1, servers).Select(id => new Member(new ServerId(id), MemberRole.Participant)));
        Options = new ReplicaOptions
        {
            Tree = root is null ? "root" : "t",
            TickTime = 1_000,
            SkipAcl = true,
            Reconfiguration = true,
            Membership = Encoding.UTF8.GetBytes(MembershipListFormat.Format([.. Enumerable.Range(1, servers).Select(id => new ServerEntry(new ServerId(id), $"{name}{id}", 1, 2))])),
            Secret = _secret,
            SnapshotEvery = snapshotEvery,
            SnapshotSliceBytes = 1_000,
            StandbyRangeBytes = 1_500,
            Zab = new ZabOptions { RecentTxns = 20, InitTimeout = 5_000, ThriftyDelay = 0 },
        };
        Servers = [.. Enumerable.Range(1, servers).Select(id => new PairServer(new ServerId(id), this, world, root?.Servers[id - 1]))];
    }

    /// <summary>Its name.</summary>
    public string Name { get; }

    /// <summary>Its replicas.</summary>
    public IReadOnlyList<PairServer> Servers { get; }

    /// <summary>The other ensemble.</summary>
    public PairEnsemble Other { get; set; } = null!;

    /// <summary>Its quorum configuration.</summary>
    public QuorumConfiguration Configuration { get; }

    /// <summary>The options of its replicas.</summary>
    public ReplicaOptions Options { get; }

    /// <summary>What it has committed and acknowledged.</summary>
    public PairHistory History { get; } = new();

    /// <summary>The greatest difference between the wall clocks of its servers so far, in ms. It is set only for the root tree.</summary>
    public long MaxClockDifference { get; set; }

    /// <summary>The established leader with the greatest epoch; null while there is none.</summary>
    public PairServer? Leader => Servers.Where(s => s.Status is { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast }).MaxBy(s => s.Status!.CurrentEpoch);

    /// <summary>The leader that could acknowledge a write now, because a quorum follows it; null if there is none.</summary>
    public PairServer? AcknowledgingLeader => Servers.FirstOrDefault(leader => leader.IsAwake && leader.Status is { Role: ReplicaRole.Leading, Serving: true, Standby: null or { Mode: StandbyMode.Active } } status
        && Configuration.IsQuorum([.. Servers.Where(s => s == leader || (s.IsAwake && s.Status is { Phase: ZabPhase.Broadcast } other && other.Leader == leader.Id && other.CurrentEpoch == status.CurrentEpoch)).Select(s => s.Id)]));

    /// <summary>Whether all its servers run without interruptions and follow a leader.</summary>
    public bool IsHealthy => Servers.All(s => s.IsAwake && s.Status?.Phase == ZabPhase.Broadcast && Servers.All(p => p == s || s.CanReach(p)));

    /// <summary>Describes it for the record of the pair.</summary>
    public StandbyEnsemble Description => new(Name, [.. Servers.Select(s => new StandbyServer(s.Id, s.Name))]);
}

/// <summary>
/// A server's replica of one tree in a pair of ensembles. It sends requests to the other ensemble through <see cref="PairNetwork"/>. The replicas of the same
/// server start, stop and are suspended together.
/// </summary>
public sealed class PairServer : VirtualServer
{
    private const int MaxStandstill = 8_000;

    private static readonly RootStandbyState _initial = new(null, 0, long.MaxValue);

    private readonly PairEnsemble _ensemble;
    private readonly PairSimulation _world;
    private readonly VirtualDisk _disk;
    private readonly ServerClock _clock;
    private List<ReadOnlyMemory<byte>> _snapshot = [];
    private Zxid? _keptLog;
    private Zxid? _snapshotZxid;
    private RootStandbyState _rootState = _initial;
    private readonly PairServer? _root;
    private long _suspendedSince = long.MaxValue;
    private long _suspendedUntil;
    private bool _startsOther;
    private ReplicaStatus? _status;

    /// <summary>Creates a server that is not running.</summary>
    public PairServer(ServerId id, PairEnsemble ensemble, PairSimulation world, PairServer? root)
        : this(id, ensemble, world, new VirtualDisk(world.Loop, world.Random.Fork()), root?._clock ?? new ServerClock(world.Loop, (world.Random.Between(0L, 1_000L) * 7) + 2, world.Random.Between(-world.ClockDrift, world.ClockDrift)))
    {
        _root = root;
        if (root is not null)
        {
            root.OtherTree = this;
        }
    }

    private PairServer(ServerId id, PairEnsemble ensemble, PairSimulation world, VirtualDisk disk, ServerClock clock)
        : base(id, world.Loop, clock, disk, world.Random.Fork()) => (_ensemble, _world, _disk, _clock) = (ensemble, world, disk, clock);

    /// <inheritdoc/>
    public override string Name => $"{_ensemble.Name}{Id}{(_root is null ? "" : "t")}";

    /// <summary>The replica of the root tree, which starts and ends together with this one.</summary>
    public PairServer Process => _root ?? this;

    /// <summary>For the root tree: the server's replica of the other tree.</summary>
    public PairServer? OtherTree { get; private set; }

    /// <summary>The status of its replica after the last step; null while it is down.</summary>
    public ReplicaStatus? Status => Replica is null ? null : _status ??= Replica.Status;

    /// <summary>Whether it has taken a step since it was last suspended.</summary>
    public bool IsAwake { get; private set; }

    /// <summary>Whether its process has ended, or has been suspended for so long that it will detect the suspension when it continues.</summary>
    public bool IsStopped => !Running || _world.Loop.Now - _suspendedSince > 11 * EventLoop.Second;

    /// <summary>
    /// The loss bound in its status, in ms of virtual time: the server has every write that the active ensemble acknowledged before this
    /// time. Null if the bound is unknown.
    /// </summary>
    public long? CompleteUntil => Status?.Standby?.CompleteAt is { } at ? _clock.VirtualTimeOf(at) / EventLoop.Millisecond : null;

    /// <summary>The time, in ms of virtual time, before which its trees may be inconsistent with each other.</summary>
    public long? InconsistentUntil => TimeOf(Status?.Standby?.InconsistentUntil);

    /// <summary>The switch for which the tree is closed, or null.</summary>
    public long? ClosedForSwitch => (Replica as Adapter)?.ClosedForSwitch;

    /// <summary>Its ensemble.</summary>
    public PairEnsemble Home => _ensemble;

    /// <summary>The state of its replica; null while it is down.</summary>
    public ReplicaState? State => (Replica as ReplicaCoreAdapter)?.State;

    /// <inheritdoc/>
    protected override IEnumerable<VirtualServer> Ensemble => _ensemble.Servers;

    /// <summary>Whether messages pass between it and another server of its ensemble.</summary>
    public bool CanReach(PairServer peer) => _world.Network.CanTalk(this, peer);

    /// <summary>Whether its tree has a node with the acknowledged value.</summary>
    public bool Has(AcknowledgedNode node) => State!.Tree.TryFind(Encoding.UTF8.GetBytes(node.Path), out var found) && Frames.Value(found.Data) == node.Value;

    /// <summary>Sets the deviation of its machine's wall clock, in ms.</summary>
    public void SetClock(long skew)
    {
        _clock.WallSkew = skew;
        _ensemble.MaxClockDifference = Math.Max(_ensemble.MaxClockDifference, _ensemble.Servers.Max(s => Math.Abs(s._clock.WallSkew - skew)));
        Post(new ReplicaInput.Tick());
        OtherTree?.Post(new ReplicaInput.Tick());
    }

    /// <summary>Returns the oldest transaction to which <see cref="Restore"/> can go back, and the last one.</summary>
    public (Zxid Oldest, Zxid Last) BackupRange => (_disk.Image.Snapshots.Count > 0 ? _disk.Image.Snapshots[0].Zxid : _disk.Image.LogStart, _disk.Image.Last);

    /// <summary>Replaces the data of a stopped server by an older backup.</summary>
    /// <param name="last">The last transaction in the backup.</param>
    public void Restore(Zxid last)
    {
        _world.Trace.Write(Name, $"gets a backup that ends with {last}");
        _disk.Image.Truncate(last);
    }

    /// <summary>Describes its state, for the trace of a failure.</summary>
    public string Describe() => Replica is { } replica ? $"{replica.Status.Role} {replica.Status.Phase}, due in {replica.NextDeadline - _clock.Now.Monotonic} ms, {replica.Status.Standby}" : "down";

    /// <summary>Starts the process.</summary>
    public void Start()
    {
        if (!Running)
        {
            Begin();
            _world.Network.Started(this);
            _startsOther = true;
        }
    }

    /// <summary>Suspends the process.</summary>
    public void Suspend(long duration)
    {
        _suspendedSince = _world.Loop.Now;
        _suspendedUntil = _world.Loop.Now + duration;
        IsAwake = false;
        OtherTree?.Suspend(duration);
        _world.Loop.After(duration, () =>
        {
            if (!IsPaused())
            {
                _suspendedSince = long.MaxValue;
                Work();
            }
        });
    }

    /// <summary>Ends the process.</summary>
    public void Crash()
    {
        if (Running)
        {
            _world.Trace.Write(Name, $"crashes");
            End();
            _world.Network.Ended(this);
            (_suspendedSince, _suspendedUntil, _rootState) = (long.MaxValue, 0, _initial);
            OtherTree?.Crash();
        }
    }

    /// <summary>Sends a command to the replica.</summary>
    /// <param name="command">The command.</param>
    /// <param name="completed">Receives the problem, or null.</param>
    public void Command(StandbyCommand command, Action<string?> completed) => Post(new ReplicaInput.StandbyCommanded(_world.Expect(completed), command));

    /// <inheritdoc/>
    protected override IElection MakeElection() => ElectionFactory.Create(
        3, Id, _ensemble.Configuration, new ElectionOptions { Secret = _ensemble.Options.Secret, ResendMax = 2_000 }, (Incarnation * 1_000) + Id.Value);

    /// <inheritdoc/>
    protected override IReplica MakeReplica()
    {
        (_snapshotZxid, _keptLog, _status) = (null, null, null);
        var history = DiskImageRecovery.Begin(_disk.Image, recent: 10);
        var state = new ReplicaState();
        DiskImageRecovery.Load(_disk.Image, state.BeginRestore, state.Replay);
        return new Adapter(new ReplicaCore(Id, _ensemble.Configuration, _ensemble.Options, history, state, (long)Core << 20, Core), state);
    }

    /// <inheritdoc/>
    protected override void Loaded()
    {
        if (_root is not null && (_root._rootState.Record is not null || _root._rootState.Lineage != default))
        {
            Post(new ReplicaInput.RootStandbyChanged(_root._rootState));
        }
    }

    /// <inheritdoc/>
    protected override bool IsPaused() => _world.Loop.Now < _suspendedUntil;

    /// <inheritdoc/>
    protected override void Send(ServerId to, PeerMessage message) => _world.Network.Send(this, _ensemble.Servers[to.Value - 1], message);

    /// <inheritdoc/>
    protected override void Stepped(IReadOnlyList<Effect> effects)
    {
        (IsAwake, _status) = (true, null);
        if (_startsOther)
        {
            // The root tree contains the list of the other trees, so they start only after its first step.
            var incarnation = Incarnation;
            _startsOther = false;
            _world.Loop.After(_world.Random.Between(EventLoop.Millisecond, 20 * EventLoop.Millisecond), () =>
            {
                if (Running && incarnation == Incarnation)
                {
                    OtherTree?.Start();
                }
            });
        }

        _world.Checker.Stepped(this);
    }

    /// <inheritdoc/>
    protected override void Before(Effect effect)
    {
        if (effect is ReplicaEffect.SaveAlone or ZabEffect.CommitSnapshotInstall || (effect is ReplicaEffect.StandbyChanged { State.Generation: var generation } && generation != _rootState.Generation))
        {
            _world.AtStep(this);
        }

        if (_world.Trace.On && effect is ZabEffect.RoleChanged or ReplicaEffect.AskRemote or ReplicaEffect.StandbyChanged or ReplicaEffect.StandbyCommandCompleted)
        {
            _world.Trace.Write(Name, $"{(effect is ReplicaEffect.AskRemote ask ? $"asks {ask.Server + 1}: {StandbyQuestion.Decode(ask.Question.Span)}" : effect.ToString())}");
        }
    }

    /// <inheritdoc/>
    protected override void Note(ReplicaEffect effect)
    {
        switch (effect)
        {
            case ReplicaEffect.AskRemote ask:
                _world.Network.Ask(this, _ensemble.Other.Servers[ask.Server], ask);
                break;
            case ReplicaEffect.AnswerRemote answer:
                _world.Network.Answer(this, answer);
                break;
            case ReplicaEffect.StandbyCommandCompleted completed:
                _world.Completed(completed);
                break;
            case ReplicaEffect.StandbyChanged changed:
                _rootState = changed.State;
                _world.Loop.After(_world.Random.Between(0, 5 * EventLoop.Millisecond), () => OtherTree?.Post(new ReplicaInput.RootStandbyChanged(_rootState)));
                break;
            case ReplicaEffect.SaveAlone save:
                _world.Trace.Write(Name, $"saves what it has alone after {save.After}");
                _disk.WhenIdle(() => Save(save));
                break;
            case ReplicaEffect.KeepLog keep:
                _keptLog = keep.After;
                break;
            case ReplicaEffect.AwaitTransactions awaited:
                _world.Trace.Write(Name, $"waits for {string.Join(", ", awaited.Dependencies)}");
                Await(awaited, [.. awaited.Dependencies.Select(_ => new DependencyWait(MaxStandstill, awaited.ReceivedAt))], Core);
                break;
            default:
                break;
        }
    }

    /// <inheritdoc/>
    protected override void HandleTransactionLogEvent(TransactionLogEvent transactionLogEvent) => _world.Transfers.OnLogEvent(this, transactionLogEvent);

    /// <inheritdoc/>
    protected override void WriteSnapshot(ReplicaEffect.SnapshotChunk chunk)
    {
        var core = Core;
        if (_snapshotZxid != chunk.Zxid)
        {
            _snapshot = [];
            _snapshotZxid = chunk.Zxid;
        }

        _snapshot.Add(chunk.Data.ToArray());
        var file = chunk.Last ? new SnapshotFile(chunk.Zxid, _snapshot.ToArray()) : null;
        _snapshotZxid = chunk.Last ? null : chunk.Zxid;
        _world.Loop.After(_disk.Latency(), () => Deliver(() =>
        {
            if (core == Core)
            {
                if (file is not null)
                {
                    _disk.Image.AddSnapshot(file, _keptLog < file.Zxid ? int.MaxValue : 2);
                }

                StepReplica(new ReplicaInput.ContinueSnapshot());
            }
        }));
    }

    private void Save(ReplicaEffect.SaveAlone save)
    {
        if (State is not { } state)
        {
            return;
        }

        if (save.After == Zxid.Zero && !_world.IsReplacing)
        {
            throw new PropertyViolatedException("histories differ only after promotions", $"{Name} has transactions up to {save.UpTo} that the other ensemble never had");
        }

        var start = save.After < _disk.Image.LogStart ? _disk.Image.LogStart : save.After;
        foreach (var operation in AloneOperation.Of(state.Tree, save.After, start).Concat(_disk.Image.Read(start, save.UpTo, int.MaxValue)!.SelectMany(AloneOperation.Of)))
        {
            if (operation.Operation is "create" or "state")
            {
                _world.Saved(operation.Path, Frames.Value(operation.Data));
            }
        }

        Post(new ReplicaInput.AloneSaved(save.Ticket));
    }

    private long? TimeOf(long? wall) => wall is > 0 ? (_world.Loop.Now / EventLoop.Millisecond) - (_clock.Now.Wall - wall) : null;

    /// <summary>Notifies the replica when the server's other tree has the transaction records that the replica waits for, as a real server does.</summary>
    private void Await(ReplicaEffect.AwaitTransactions awaited, DependencyWait[] waits, int core)
    {
        if (core != Core)
        {
            return;
        }

        var other = _root ?? OtherTree;
        var areConsistent = DependencyWait.AreConsistent([Status?.Standby, other?.Status?.Standby]);
        if (other?.Replica is Adapter tree && awaited.Dependencies.Select((d, i) => waits[i].IsOver(tree.Has(d), areConsistent, tree.Status.Standby, tree.Status.LastApplied, _clock.Now.Monotonic)).All(o => o))
        {
            Post(new ReplicaInput.TransactionsReached(awaited.Ticket, waits.Max(w => w.Result)));
        }
        else
        {
            _world.Loop.After(5 * EventLoop.Millisecond, () => Await(awaited, waits, core));
        }
    }

    private sealed class Adapter(ReplicaCore core, ReplicaState state) : ReplicaCoreAdapter(core, state)
    {
        public long? ClosedForSwitch => Core.ClosedForSwitch;

        public bool Has(TransactionDependency dependency) => Core.Has(dependency);
    }
}
