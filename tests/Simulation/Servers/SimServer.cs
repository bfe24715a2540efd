using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Server;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Disk;
using GrainKeeper.Simulation.Transactions;

namespace GrainKeeper.Simulation.Servers;

/// <summary>
/// A server that crashes, hangs and receives messages late, with a faulty disk and faulty clocks. Its ensemble checks
/// each of its steps.
/// </summary>
internal partial class SimServer : VirtualServer, ICheckedServer
{
    private readonly SimEnsemble _world;
    private readonly SimRandom _random;
    private List<ReadOnlyMemory<byte>> _snapshot = [];
    private Zxid? _snapshotZxid;
    private ReplicaStatus? _status;
    private long _wakesAt;
    private long _joinedUntil;
    private int? _crashAfterEffects;

    /// <summary>Creates a server that is not running.</summary>
    /// <param name="id">Its id.</param>
    /// <param name="world">Its ensemble.</param>
    /// <param name="random">Random numbers.</param>
    /// <param name="clock">The clocks of its machine; null for random ones.</param>
    public SimServer(ServerId id, SimEnsemble world, SimRandom random, ServerClock? clock = null)
        : this(id, world, random, new(world.Loop, random.Fork(), world.Profile), clock ?? MakeClock(world, random))
    {
    }

    private SimServer(ServerId id, SimEnsemble world, SimRandom random, SimDisk disk, ServerClock clock)
        : base(id, world.Loop, clock, disk, random)
    {
        (_world, _random, Disk, Clock) = (world, random, disk, clock);
        if (IsWitness)
        {
            // A witness with an empty disk cannot know whether it has lost its data. So it votes only after a leader has synchronized it.
            disk.Image.Lose();
        }
    }

    /// <inheritdoc/>
    public override string Name => $"s{Id}";

    /// <summary>Its disk, which survives the process.</summary>
    public SimDisk Disk { get; }

    /// <inheritdoc/>
    public virtual DiskImage Image => Disk.Image;

    /// <inheritdoc/>
    public virtual QuorumConfiguration? ReplicaQuorum => null;

    /// <summary>Its clocks.</summary>
    public ServerClock Clock { get; }

    /// <summary>The status of its replica after the last step; null while it is down.</summary>
    public ReplicaStatus? Status => Replica is null ? null : _status ??= Replica.Status;

    /// <summary>The alarm of its replica about different states, unless a fault explains it.</summary>
    public virtual string? FalseAlarm => Status?.StateDifference ?? Status?.Rollback;

    /// <summary>The host of atomic commit on this server; null if the server has none.</summary>
    public RecordWorkload? PartyHost { get; set; }

    /// <inheritdoc/>
    public sealed override bool IsWitness => _world.Profile.IsWitness(Id);

    /// <summary>Whether the server cannot be started.</summary>
    public bool IsAway { get; set; }

    /// <summary>Whether the process is currently stalled.</summary>
    public bool Paused => PausedUntil > _world.Loop.Now;

    /// <inheritdoc/>
    protected override IEnumerable<VirtualServer> Ensemble => _world.Servers;

    /// <summary>Checks the server; null while it has the data of another ensemble.</summary>
    protected virtual InvariantCheckers? Checks => _world.Checks;

    /// <summary>The server list with which its cores start.</summary>
    protected virtual QuorumConfiguration StoredQuorum => _world.Configuration;

    /// <summary>Virtual time until which the process is stalled.</summary>
    protected long PausedUntil { get; set; }

    /// <inheritdoc/>
    protected override long AnswerDelay => _world.Profile.MaxDelay;

    /// <summary>Starts the process.</summary>
    public virtual void Start()
    {
        if (!Running && !IsAway)
        {
            Begin();
            _world.Network.Started(this);
        }
    }

    /// <summary>Ends the process as a power failure does.</summary>
    public virtual void Crash()
    {
        if (!Running)
        {
            return;
        }

        _world.Trace.Write(Name, $"crashes");
        End();
        EndChannels();
        _world.Trace.Write(Name, $"leaves on disk: log to {Disk.Image.Last}, epochs {Disk.Image.AcceptedEpoch}/{Disk.Image.CurrentEpoch}");
        _world.Network.Ended(this);
    }

    /// <summary>Crashes the process after it has executed a number of further effects.</summary>
    public void CrashAfterEffects(int? effects) => _crashAfterEffects = Running ? effects : null;

    /// <summary>Stalls the process for a while.</summary>
    public void Pause(long time)
    {
        if (Running)
        {
            PausedUntil = Math.Max(PausedUntil, _world.Loop.Now + time);
        }
    }

    /// <summary>Requests a snapshot, as a timer or an administrator would.</summary>
    public void TakeSnapshot() => Post(new ReplicaInput.BeginSnapshot());

    /// <summary>Requests a graceful shutdown.</summary>
    public void ShutDown() => Post(new ReplicaInput.ShutDown());

    /// <inheritdoc/>
    protected override void Starting()
    {
        Clock.Restart();
        PausedUntil = 0;
        _joinedUntil = 0;
        _crashAfterEffects = null;
        _world.Trace.Write(Name, $"starts, incarnation {Incarnation}, log to {Disk.Image.Last} from {Disk.Image.LogStart}, epochs {Disk.Image.AcceptedEpoch}/{Disk.Image.CurrentEpoch}");
        Channels = _world.Channels?.Open(this);
    }

    /// <inheritdoc/>
    protected override IElection MakeElection() => ElectionFactory.Create(
        _world.Profile.ElectionAlgorithm,
        Id,
        StoredQuorum,
        new ElectionOptions { Secret = _world.Options.Secret, ResendMax = 2_000 },
        (Incarnation * 1_000) + Id.Value);

    /// <inheritdoc/>
    protected override IReplica MakeReplica()
    {
        var profile = _world.Profile;
        var history = DiskImageRecovery.Begin(Image, recent: _random.Between(0, profile.RecentTxns));
        var (firstChannel, seed) = ((long)Core << 20, _random.Below(int.MaxValue));
        var zab = _world.Options.Zab;
        zab = IsWitness ? zab with { IsWitness = true, RecentBytes = profile.MaxDiffBytes / 4 } : zab;
        var options = (_world.Options with { Zab = zab }).WithNewHistoryId(Id.Value, Core);
        if (profile.Bare)
        {
            var bare = new BareState();
            DiskImageRecovery.Load(Image, bare.BeginRestore, bare.Apply);
            return new BareReplica(
                Id, StoredQuorum, options, history, bare, firstChannel, seed, () => _world.BareWorkload);
        }

        var state = LoadState();
        var core = new ReplicaCore(Id, StoredQuorum, options, history, state, firstChannel, seed);
        return new CheckedReplica(core, state);
    }

    /// <summary>Loads the tree from the disk.</summary>
    protected ReplicaState LoadState()
    {
        var state = new ReplicaState { IsWitness = IsWitness };
        DiskImageRecovery.Load(Disk.Image, state.BeginRestore, state.Replay);

        // By default only subtrees of at least 1,000 nodes are removed at once, and no simulated request removes so
        // many. With a threshold of 1, a multi that deletes a single node runs the code for large subtrees.
        state.Tree.SmallestSubtree = 1;
        return state;
    }

    /// <inheritdoc/>
    protected override void Loaded()
    {
        _status = null;
        Disk.Attach(() => Checks?.DiskChanged(this), () => Deliver(DiskFailed));
        Checks?.Started(this);
        OpenStreams();
    }

    /// <inheritdoc/>
    protected override void Unloading()
    {
        CloseStreams();
        PartyHost?.Stop();
        _snapshotZxid = null;
        Checks?.Stopped(this);
    }

    /// <inheritdoc/>
    protected override void Stepped(IReadOnlyList<Effect> effects)
    {
        _status = null;
        Checks?.Stepped(this, effects);
    }

    /// <inheritdoc/>
    protected sealed override void WriteSnapshot(ReplicaEffect.SnapshotChunk chunk)
    {
        var core = Core;
        _snapshot = _snapshotZxid == chunk.Zxid ? _snapshot : [];
        _snapshot.Add(chunk.Data.ToArray());
        var file = chunk.Last ? new SnapshotFile(chunk.Zxid, _snapshot) : null;
        _snapshotZxid = chunk.Last ? null : chunk.Zxid;
        _world.Loop.After(Disk.Latency(), () => Deliver(() =>
        {
            if (core != Core)
            {
                return;
            }

            if (Disk.Fails)
            {
                DiskFailed();
                return;
            }

            if (file is not null)
            {
                Store(file);
                Checks?.DiskChanged(this);
            }

            StepReplica(new ReplicaInput.ContinueSnapshot());
        }));
    }

    /// <inheritdoc/>
    protected override bool IsPaused()
    {
        if (Paused && _wakesAt < PausedUntil)
        {
            _wakesAt = PausedUntil;
            _world.Loop.At(_wakesAt, Work);
        }

        return Paused;
    }

    /// <inheritdoc/>
    protected override void StepReplica(ReplicaInput input)
    {
        if (_world.Trace.On && Replica is not null && input is not ReplicaInput.Tick)
        {
            _world.Trace.Write(Name, $"{EffectFormatter.Of(input)}");
        }

        base.StepReplica(input);
        Channels?.Flush();
    }

    /// <inheritdoc/>
    protected override void Before(Effect effect)
    {
        if (effect is ElectionEffect)
        {
            return;
        }

        if (_crashAfterEffects is { } left && (_crashAfterEffects = left - 1) < 0)
        {
            _world.Trace.Write(Name, $"dies before {EffectFormatter.Of(effect)}");
            Crash();
        }
        else if (_world.Trace.On)
        {
            _world.Trace.Write(Name, $"  → {EffectFormatter.Of(effect)}");
        }
    }

    /// <inheritdoc/>
    protected override ServerId LeaderForReplica(ElectionEffect.Elected elected)
    {
        _world.Trace.Write(Name, $"elects {elected.Leader} in round {elected.Round}");
        if (_world.FalseElections == 0 || !_random.Chance(_world.FalseElections))
        {
            return elected.Leader;
        }

        var other = _world.Profile.IdOf(_random.Between(1, _world.Profile.Participants));
        _world.Trace.Write(Name, $"learns that {other} was elected");
        return other;
    }

    /// <inheritdoc/>
    protected override void Join(QuorumPeerInput quorumPeerInput, Action action)
    {
        if (_world.Profile.JoinDelay == 0)
        {
            action();
            return;
        }

        _joinedUntil = Math.Max(_joinedUntil, _world.Loop.Now + _random.Between(0, _world.Profile.JoinDelay));
        _world.Loop.At(_joinedUntil, action);
    }

    /// <inheritdoc/>
    protected override void HandleTransactionLogEvent(TransactionLogEvent transactionLogEvent) =>
        PartyHost?.Receive(transactionLogEvent);

    /// <summary>Adds a complete snapshot to the disk.</summary>
    protected virtual void Store(SnapshotFile file)
    {
        var result = Image.AddSnapshot(file, _world.Profile.SnapshotsKept) ? "durable" : "of no use";
        _world.Trace.Write(Name, $"snapshot at {file.Zxid} is {result}, log starts after {Image.LogStart}");
    }

    private static ServerClock MakeClock(SimEnsemble world, SimRandom random)
    {
        var drift = random.Between(-world.Profile.MaxDrift, world.Profile.MaxDrift);
        return new ServerClock(world.Loop, random.Between(0, 1_000_000), drift);
    }

    /// <summary>Ends the process after a failed flush, and starts it later.</summary>
    protected virtual void DiskFailed()
    {
        // The server is restarted after each failed flush, as a supervisor would do. A paused server handles the failure only when it continues, which may be
        // long after the disk works again.
        _world.Trace.Write(Name, $"ends: a flush failed");
        Crash();
        _world.Loop.After(_random.Between(50 * EventLoop.Millisecond, EventLoop.Second), Start);
    }
}
