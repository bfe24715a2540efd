using GrainKeeper.Core;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Core.Server;
using GrainKeeper.Simulation.Disk;
using GrainKeeper.Simulation.Transactions;

namespace GrainKeeper.Simulation.Servers;

/// <summary>A server that crashes, hangs and receives messages late, with a faulty disk and faulty clocks. A listener checks each of its steps.</summary>
public sealed partial class SimServer : CheckedServer
{
    private readonly World _world;
    private readonly ServerSetup _setup;
    private readonly SimRandom _random;
    private long _pausedUntil;
    private long _wakesAt;
    private long _joinedUntil;
    private int? _crashAfterEffects;

    /// <summary>Creates a server that is not running.</summary>
    public SimServer(ServerId id, World world, ServerSetup setup, SimRandom random, IServerListener listener)
        : this(id, world, setup, random, listener, new SimDisk(world.Loop, random.Fork(), world.Profile), MakeClock(world, random))
    {
    }

    private SimServer(ServerId id, World world, ServerSetup setup, SimRandom random, IServerListener listener, SimDisk disk, ServerClock clock)
        : base(id, world.Loop, clock, disk, random)
    {
        (_world, _setup, _random, Listener) = (world, setup, random, listener);
        if (IsWitness)
        {
            // A witness with an empty disk cannot know whether it has lost its data. So it votes only after a leader has synchronized it.
            disk.Image.Lose();
        }
    }

    /// <inheritdoc/>
    public override string Name => $"s{Id}";

    /// <summary>The host of atomic commit on this server; null if the server has none.</summary>
    public RecordWorkload? PartyHost { get; set; }

    /// <inheritdoc/>
    public override bool IsWitness => _world.Profile.IsWitness(Id);

    /// <summary>Whether the server cannot be started.</summary>
    public bool IsAway { get; set; }

    /// <summary>Whether the process is currently stalled.</summary>
    public bool Paused => _pausedUntil > _world.Loop.Now;

    /// <inheritdoc/>
    protected override IEnumerable<VirtualServer> Ensemble => _world.Servers;

    /// <inheritdoc/>
    protected override IServerListener Listener { get; }

    /// <inheritdoc/>
    protected override long AnswerDelay => _world.Profile.MaxDelay;

    /// <summary>Starts the process.</summary>
    public void Start()
    {
        if (!Running && !IsAway)
        {
            Begin();
            _world.Network.Started(this);
        }
    }

    /// <summary>Ends the process as a power failure does.</summary>
    public void Crash()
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
            _pausedUntil = Math.Max(_pausedUntil, _world.Loop.Now + time);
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
        _pausedUntil = 0;
        _joinedUntil = 0;
        _crashAfterEffects = null;
        _world.Trace.Write(Name, $"starts, incarnation {Incarnation}, log to {Disk.Image.Last} from {Disk.Image.LogStart}, epochs {Disk.Image.AcceptedEpoch}/{Disk.Image.CurrentEpoch}");
        Channels = _world.Channels?.Open(this);
    }

    /// <inheritdoc/>
    protected override IElection MakeElection() => _setup.MakeElection(Id, Incarnation);

    /// <inheritdoc/>
    protected override IReplica MakeReplica() =>
        _setup.MakeReplica(Id, Disk.Image, _random.Between(0, _world.Profile.RecentTxns), Core, _random.Below(int.MaxValue), () => _world.BareWorkload);

    /// <inheritdoc/>
    protected override void Loaded()
    {
        base.Loaded();
        OpenStreams();
    }

    /// <inheritdoc/>
    protected override void Unloading()
    {
        CloseStreams();
        PartyHost?.Stop();
        base.Unloading();
    }

    /// <inheritdoc/>
    protected override bool IsPaused()
    {
        if (Paused && _wakesAt < _pausedUntil)
        {
            _wakesAt = _pausedUntil;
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

    /// <inheritdoc/>
    protected override void Store(SnapshotFile file)
    {
        var result = Image.AddSnapshot(file, _world.Profile.SnapshotsKept) ? "durable" : "of no use";
        _world.Trace.Write(Name, $"snapshot at {file.Zxid} is {result}, log starts after {Image.LogStart}");
    }

    private static ServerClock MakeClock(World world, SimRandom random)
    {
        var drift = random.Between(-world.Profile.MaxDrift, world.Profile.MaxDrift);
        return new ServerClock(world.Loop, random.Between(0, 1_000_000), drift);
    }

    /// <inheritdoc/>
    protected override void DiskFailed()
    {
        // The server is restarted after each failed flush, as a supervisor would do. A paused server handles the failure only when it continues, which may be
        // long after the disk works again.
        _world.Trace.Write(Name, $"ends: a flush failed");
        Crash();
        _world.Loop.After(_random.Between(50 * EventLoop.Millisecond, EventLoop.Second), Start);
    }
}
