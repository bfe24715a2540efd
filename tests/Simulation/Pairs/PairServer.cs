using System.Collections.Immutable;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Disk;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>The replicas of one tree in one of the two ensembles of a pair.</summary>
internal sealed class PairEnsemble : SimEnsemble
{
    private readonly PairServer[] _servers;
    private Zxid _newestVersion;

    /// <summary>Creates an ensemble whose servers are not running.</summary>
    /// <param name="name">Its name.</param>
    /// <param name="root">The replicas of the root tree on the same servers; null for the root tree.</param>
    /// <param name="world">The simulation.</param>
    /// <param name="servers">The number of servers.</param>
    /// <param name="snapshotEvery">The number of transactions between two snapshots.</param>
    /// <param name="spares">The number of further servers, which are not in the original list.</param>
    public PairEnsemble(
        string name, PairEnsemble? root, PairSimulation world, int servers, int snapshotEvery, int spares = 0)
        : base(
            ProfileOf(servers, name == "a" && world.Has(Features.Witness), snapshotEvery),
            world.Loop,
            world.Trace,
            world.Random,
            world.Runs[root is null ? 0 : 1])
    {
        Name = name;
        var witness = Profile.HasWitness ? servers : 0;
        Machines = [.. Enumerable.Range(1, servers + spares).Select(id => new ServerEntry(
            new ServerId(id), $"{name}{id}", 1, 2, id == witness ? MemberRole.Witness : MemberRole.Participant))];
        Current = List = [.. Machines.Take(servers)];
        EverVoted = [.. Configuration.Participants];
        Options = Options with
        {
            Tree = root is null ? "root" : "t",
            SkipAcl = true,
            Reconfiguration = true,
            Membership = Encoding.UTF8.GetBytes(MembershipListFormat.Format(List)),
            MaxUntakenBytes = new ReplicaOptions().MaxUntakenBytes,
            StandbyRangeBytes = 1_500,
            MaxBytesBesideCopy = world.Random.Below(3) == 0 ? 0 : new ReplicaOptions().MaxBytesBesideCopy,
            Zab = Options.Zab with { ExplicitFounding = world.Has(Features.ExplicitFounding) },
        };
        _servers = [.. Machines.Select(m => new PairServer(m.Id, this, world, root?.Servers[m.Id.Value - 1]))];
        FullServers = [.. Servers.Where(s => !s.IsWitness)];
        base.Servers.AddRange(Servers);
        Network.HasMessageFaultsWhile = () => Loop.Now < world.MessageFaultsUntil && world.MayFail;
    }

    /// <summary>Its name.</summary>
    public string Name { get; }

    /// <summary>Its replicas.</summary>
    public new IReadOnlyList<PairServer> Servers => _servers;

    /// <summary>Its replicas, except a witness.</summary>
    public IReadOnlyList<PairServer> FullServers { get; }

    /// <summary>The server list of its configuration files.</summary>
    public IReadOnlyList<ServerEntry> List { get; }

    /// <summary>The lines of all its servers as voters, including the spare ones.</summary>
    public IReadOnlyList<ServerEntry> Machines { get; }

    /// <summary>For the root tree: the newest list that a server has known to be committed.</summary>
    public IReadOnlyList<ServerEntry> Current { get; private set; }

    /// <summary>For the root tree: the servers that have had a vote in any committed list.</summary>
    public HashSet<ServerId> EverVoted { get; }

    /// <summary>Whether the original servers vote, as far as each server knows.</summary>
    public bool HasOriginalList =>
        Servers.All(s => s.Process.Quorum.Participants.SequenceEqual(Configuration.Participants));

    /// <summary>For the root tree: the creation of the other tree, which follows the founding.</summary>
    public Zxid? OtherTreeCreated { get; set; }

    /// <summary>The other ensemble.</summary>
    public PairEnsemble Other { get; set; } = null!;

    /// <summary>What it has committed and acknowledged.</summary>
    public PairHistory History { get; } = new();

    /// <summary>The greatest difference between the wall clocks of its servers so far, in ms. It is set only for the root tree.</summary>
    public long MaxClockDifference { get; set; }

    /// <summary>The established leader with the greatest epoch; null while there is none.</summary>
    public PairServer? Leader => Servers.Where(s => s.Status is { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast }).MaxBy(s => s.Status!.CurrentEpoch);

    /// <summary>The leader that could acknowledge a write now, because a quorum follows it; null if there is none.</summary>
    public PairServer? AcknowledgingLeader => Servers.FirstOrDefault(
        static s => s.IsAwake
            && s.Status is { Role: ReplicaRole.Leading, Serving: true, Standby: null or { Mode: StandbyMode.Active } }
            && HasQuorum(s));

    /// <summary>Whether all its servers run without interruptions and follow a leader.</summary>
    public bool IsHealthy => Servers.All(s => s.IsAwake && s.Status?.Phase == ZabPhase.Broadcast && Servers.All(p => p == s || s.CanReach(p)));

    /// <summary>Describes it for the record of the pair.</summary>
    public StandbyEnsemble Description =>
        new(Name, [.. Current.Where(s => s.Role != MemberRole.Observer).Select(s => new StandbyServer(s.Id, s.Host))]);

    /// <summary>For the root tree: notes a committed list. Returns whether no server has known it before.</summary>
    public bool NoteList(Membership list)
    {
        if (list.Quorum.Version <= _newestVersion)
        {
            return false;
        }

        _newestVersion = list.Quorum.Version;
        Current = [.. list.Quorum.Members.Select(m => Machines[m.Id.Value - 1] with { Role = m.Role })];
        EverVoted.UnionWith(list.Quorum.Participants);
        return true;
    }

    /// <summary>The list in the file of a new server: the present one, and the server itself as an observer.</summary>
    public QuorumConfiguration FileOf(ServerId server) => new MembershipList(
        Zxid.Zero,
        [.. Current.UnionBy([Machines[server.Value - 1] with { Role = MemberRole.Observer }], s => s.Id)]).ToQuorum();

    /// <summary>Makes the checks forget everything, because all servers are new.</summary>
    public void BeginHistory()
    {
        ResetChecks();
        (Checks.Broadcast.Source, Other.Checks.Broadcast.Source) = (Other.Checks.Broadcast, Checks.Broadcast);
    }

    /// <summary>Compares the state of a server with the model, and with other servers' at the same zxid.</summary>
    public void CompareState(PairServer? server)
    {
        if (server is { Status: { Phase: ZabPhase.Broadcast } status, State.Tree.IsExact: true }
            && Checks.Broadcast.IsCommitted(status.LastApplied))
        {
            Checks.States.Check(server.Id, status.LastApplied, CheckedReplica.FactsOfTree(server.State));
        }
    }

    private static SimulationProfile ProfileOf(int servers, bool hasWitness, int snapshotEvery) => new()
    {
        Participants = servers,
        HasWitness = hasWitness,
        TickTime = 1_000,
        SnapshotEvery = snapshotEvery,
        RecentTxns = 20,
        MaxBatchBytes = 32_000,
        MaxDiffBytes = (int)ShippedOptions.Zab.MaxDiffBytes,
        MinDelay = 200,
        MinFlush = 500,
        Chaos = 0.1,
        ReportsLossesLate = false,
    };

    private static bool HasQuorum(PairServer leader) => leader.Process.Quorum.IsQuorum(
        [.. leader.Home.Servers.Where(s => s == leader || Follows(s, leader.Status!)).Select(s => s.Id)]);

    private static bool Follows(PairServer server, ReplicaStatus leader) =>
        server is { IsAwake: true, Status: { Phase: ZabPhase.Broadcast } own }
        && own.Leader == leader.Self && own.CurrentEpoch == leader.CurrentEpoch;
}

/// <summary>A copy of a server's data directory.</summary>
/// <param name="Trees">The data of each tree.</param>
/// <param name="Votes">The acceptor's log.</param>
/// <param name="Horizon">The acceptor's horizon.</param>
/// <param name="Membership">The last reconfiguration that the server knows, or null.</param>
internal sealed record ServerData(
    IReadOnlyList<DiskImage> Trees,
    ImmutableList<KeyedTransactionRecord> Votes,
    AcceptorHorizon Horizon,
    Membership? Membership);

/// <summary>
/// A server's replica of one tree in a pair of ensembles. It sends requests to the other ensemble through
/// <see cref="PairLine"/>. The replicas of the same server start, stop and are suspended together.
/// </summary>
internal sealed class PairServer : SimServer
{
    private const int MaxStandstill = 8_000;

    private static readonly RootStandbyState _initial = new(null, 0, long.MaxValue);

    private readonly PairEnsemble _ensemble;
    private readonly PairSimulation _world;
    private DiskImage? _removed;
    private DiskImage? _readable;
    private SurveyHost? _survey;
    private Zxid? _keptLog;
    private RootStandbyState _rootState = _initial;
    private readonly PairServer? _root;
    private long _suspendedSince = long.MaxValue;
    private Membership? _membership;
    private TreesMonitor? _trees;
    private QuorumConfiguration _configured;
    private readonly HashSet<ListedTree> _directories = [];
    private TreeSetHost? _treeSet;
    private ReplicaEffect.TreesListed? _listed;
    private RecoveredHistory? _recovered;
    private ReplicaStart? _start;
    private bool _lacksPromise;

    /// <summary>Creates a server that is not running.</summary>
    public PairServer(ServerId id, PairEnsemble ensemble, PairSimulation world, PairServer? root)
        : base(id, ensemble, world.Random.Fork(), root?.Clock ?? MakeClock(world))
    {
        (_ensemble, _world, _root, _configured) = (ensemble, world, root, ensemble.FileOf(id));
        (Roles, Acceptor) = (new TreeRoleHost(this, world), new AcceptorHost(this, world));
        root?.OtherTree = this;
    }

    /// <summary>The coordinators and participants of its tree.</summary>
    public TreeRoleHost Roles { get; }

    /// <summary>For the root tree: the server's acceptor.</summary>
    public AcceptorHost Acceptor { get; }

    /// <summary>Whether it waits 10 s for a silent peer, as with ZooKeeper's usual syncLimit, after a start.</summary>
    public bool HasLongSyncLimit { get; set; }

    /// <summary>The durable data of its tree. While it has a foreign disk: the data of the removed one.</summary>
    public override DiskImage Image => _removed ?? Disk.Image;

    /// <summary>For the root tree: the server's replicas of all trees.</summary>
    public IReadOnlyList<PairServer> Replicas => OtherTree is null ? [this] : [this, OtherTree];

    /// <summary>For the root tree: the newest configuration that the server knows to be committed.</summary>
    public QuorumConfiguration Quorum => _membership?.Quorum ?? _configured;

    /// <summary>The configuration that its replica uses; null while it is down.</summary>
    public override QuorumConfiguration? ReplicaQuorum => (Replica as Adapter)?.Peer.Configuration;

    /// <summary>For the root tree: the other trees that it lists.</summary>
    public IReadOnlyList<ListedTree> ListedTrees { get; private set; } = [];

    /// <summary>The server that it assumes to lead its tree, or null.</summary>
    public PairServer? KnownLeader => Status?.Leader is { } leader ? _ensemble.Servers[leader.Value - 1] : null;

    /// <summary>What the server knows about the pair and the lineage of its ensemble.</summary>
    public RootStandbyState RootState => Process is { CopyMark.IsSet: true }
        ? Process._rootState with { IsMarked = true, HasCopyMark = Process.OtherTree is not null }
        : Process._rootState;

    /// <summary>For the root tree: a copy of all the server's data. Set it only while the server is down.</summary>
    public ServerData Data
    {
        get => new([.. Replicas.Select(r => r.Image.Copy())], Acceptor.Log, Acceptor.Horizon, _membership);
        set
        {
            foreach (var (replica, image) in Replicas.Zip(value.Trees))
            {
                replica.Image.Restore(image);
                replica.Home.Checks.Broadcast.DiskReplaced(Id);
            }

            (Acceptor.Log, Acceptor.Horizon, _membership) = (value.Votes, value.Horizon, value.Membership);
        }
    }

    /// <inheritdoc/>
    public override string Name => $"{_ensemble.Name}{Id}{(_root is null ? "" : "t")}";

    /// <summary>The replica of the root tree, which starts and ends together with this one.</summary>
    public PairServer Process => _root ?? this;

    /// <summary>The mark of this process. Whether it is set survives a restart.</summary>
    internal FullCopyMark CopyMark { get; private set; } = new(wasSet: false, 0);

    /// <summary>For the root tree: the server's replica of the other tree.</summary>
    public PairServer? OtherTree { get; private set; }

    /// <summary>Whether it has taken a step since it was last suspended.</summary>
    public bool IsAwake { get; private set; }

    /// <summary>Whether its process has ended, or has been suspended for so long that it will detect the suspension when it continues.</summary>
    public bool IsStopped => !Running || _world.Loop.Now - _suspendedSince > 11 * EventLoop.Second;

    /// <summary>
    /// The loss bound in its status, in ms of virtual time: the server has every write that the active ensemble acknowledged before this
    /// time. Null if the bound is unknown.
    /// </summary>
    public long? CompleteUntil =>
        Status?.Standby?.CompleteAt is { } at ? Clock.VirtualTimeOf(at) / EventLoop.Millisecond : null;

    /// <summary>The time, in ms of virtual time, before which its trees may be inconsistent with each other.</summary>
    public long? InconsistentUntil => TimeOf(Status?.Standby?.InconsistentUntil);

    /// <summary>The switch for which the tree is closed, or null.</summary>
    public long? ClosedForSwitch => (Replica as Adapter)?.ClosedForSwitch;

    /// <summary>The unfinished roles that it lists for the operator.</summary>
    public IReadOnlyList<UnfinishedTransaction> Unfinished => (Replica as Adapter)?.Unfinished ?? [];

    /// <summary>What it has of its tree.</summary>
    public ReplicaSummary Summary => Replica is not Adapter { Peer: var peer } replica
        ? new(Id, ReplicaCondition.Unknown) { Configuration = Process.Quorum, Clock = Clock.Now.Wall }
        : (_readable is null ? replica.Summary : FileFaults.Summarize(Id, _readable) with { Loss = Image.Loss }) with
        {
            Configuration = peer.Configuration,
            Clock = Clock.Now.Wall,
            Created = new Zxid(_root is null ? 0 : 1),
            Stamp = ((long)Core << 32) + peer.CurrentEpoch.Value,
        };

    /// <inheritdoc/>
    public override string? FalseAlarm => base.FalseAlarm is { } alarm
        && !((_world.Used & (Features.ForeignDisk | Features.TrialDisk | Features.RestoredDisk)) != 0
            && alarm == ((Adapter)Replica!).Peer.Survey.Conflict)
        && !(_world.Disks.HasOldMajority && Summary.Condition == ReplicaCondition.Foreign)
        ? alarm
        : null;

    /// <summary>Whether it has the disk of another ensemble, or of an abandoned history.</summary>
    public bool HasOtherDisk => _removed is not null;

    /// <summary>Its ensemble.</summary>
    public PairEnsemble Home => _ensemble;

    /// <summary>The state of its replica; null while it is down.</summary>
    public ReplicaState? State => (Replica as ReplicaCoreAdapter)?.State;

    /// <inheritdoc/>
    protected override InvariantCheckers? Checks => _removed is null ? base.Checks : null;

    /// <inheritdoc/>
    protected override QuorumConfiguration StoredQuorum => Process.Quorum;

    /// <inheritdoc/>
    protected override bool HasDamagedFiles => _readable is not null;

    /// <summary>Whether messages pass between it and another server of its ensemble.</summary>
    public bool CanReach(PairServer peer) => _ensemble.Network.CanTalk(this, peer);

    /// <summary>For the root tree: runs an action in a replica of any tree. Calls may be lost.</summary>
    public void Call(PairServer to, Action action, double loss = 0.01)
    {
        if (to.Running && _ensemble.Network.Passes(this, to.Process)
            && !(_world.IsFaulty && _world.Random.Chance(loss)))
        {
            _ensemble.Network.Call(this, to, action);
        }
    }

    /// <summary>For the root tree: interrupts the server's connections within its ensemble.</summary>
    public void Isolate(long duration)
    {
        OtherTree?.Isolate(duration);
        _ensemble.Network.Isolate(this, duration);
    }

    /// <summary>Whether its tree has a node with the acknowledged value.</summary>
    public bool Has(AcknowledgedNode node) => Frames.Value(Read(node.Path)) == node.Value;

    /// <summary>Returns the data of a node; null if it does not exist.</summary>
    public byte[]? Read(string path) =>
        State!.Tree.TryFind(Encoding.UTF8.GetBytes(path), out var found) ? found.Data.ToArray() : null;

    /// <summary>For the root tree: deletes all data of a server that is down.</summary>
    public void Empty()
    {
        _world.Trace.Write(Name, $"gets an empty disk");
        Unmount();
        foreach (var replica in Replicas)
        {
            replica.Home.Checks.Broadcast.DiskReplaced(Id);
            replica._readable = null;
            replica.Image.Replace();
            if (IsWitness)
            {
                // An empty witness counts as damaged.
                replica.Image.Lose();
            }
        }

        (Acceptor.Log, Acceptor.Horizon, _membership) = ([], AcceptorHorizon.Unknown, null);
        CopyMark = new(wasSet: false, 0);
        _directories.Clear();
        _configured = _ensemble.FileOf(Id);
    }

    /// <summary>For the root tree: gives a server that is down foreign data, until <see cref="Empty"/>.</summary>
    public void Insert(DiskImage foreign)
    {
        Empty();
        _removed = Image.Lost;
        Disk.Image.Restore(foreign);
    }

    /// <summary>For the root tree: gives a server that is down its trees from before a restore.</summary>
    public void Return(ServerData lost)
    {
        _world.Trace.Write(Name, $"returns with the abandoned history");
        foreach (var (replica, image) in Replicas.Zip(lost.Trees))
        {
            replica.Mount(image);
        }
    }

    /// <summary>Gives a replica that is down other files. The checks continue to see its own ones.</summary>
    public void Mount(DiskImage other)
    {
        _world.Trace.Write(Name, $"gets a disk up to {other.Last}, with {other.Loss}");
        _removed = Image.Copy();
        Disk.Image.Restore(other);
    }

    /// <summary>Gives it its own files again.</summary>
    public void Unmount()
    {
        if (_removed is not null)
        {
            Disk.Image.Restore(_removed);
            _removed = null;
        }
    }

    /// <summary>Damages the files of its tree while it is down.</summary>
    public void Damage(SimRandom random)
    {
        _readable ??= Image.Lost is null && !IsWitness ? FileFaults.Damage(Image, random) : null;

        // The model does not know the states before the end of a migration.
        _readable = _root is null && _readable?.Last < _world.Runs[0].Inherited?.LastApplied ? Image.Copy() : _readable;
        _lacksPromise = random.Chance(0.5);
        _world.Trace.Write(Name, $"has damaged files, readable up to {_readable?.Last} of {Image.Last}");
        Lose();
    }

    /// <summary>Whether its replica needs a further report of a peer.</summary>
    public bool NeedsSurvey(ServerId peer) => (Replica as Adapter)?.Peer.NeedsSurvey(peer) == true;

    /// <summary>Carries out an order of <c>gk recover</c>. A change of files restarts the process.</summary>
    public void CarryOut(RecoveryStep step, ZabInput.RecoveryOrdered order)
    {
        if (step is not (RecoveryStep.SetAside or RecoveryStep.Salvage))
        {
            Post(new ReplicaInput.RecoveryOrdered(step, order));
            return;
        }

        if (step == RecoveryStep.Salvage && _readable is { } kept)
        {
            _world.Restart(Process, 0);
            var state = new ReplicaState();
            DiskImageRecovery.Load(kept, state.BeginRestore, state.Replay);
            var later = RestoreEpoch.Find(state, kept.Last.Epoch, Epoch.Max(order.Lost, kept.AcceptedEpoch).Next());
            kept.Loss = later == Epoch.None ? kept.Loss : new LossRecord(kept.HistoryId, later, LossStage.Declared);
            kept.AcceptedEpoch = Epoch.Max(kept.AcceptedEpoch, later);
            Image.Restore(kept);
        }
        else if (Summary.Condition is not (ReplicaCondition.Damaged or ReplicaCondition.HistoryLost))
        {
            _world.Restart(Process, 0);
            if (_removed is not null)
            {
                // For the checks, this server has lost what its replacement has acknowledged.
                _removed.AcceptedEpoch = Disk.Image.AcceptedEpoch;
                Unmount();
                Home.Checks.Broadcast.DiskReplaced(Id);
            }

            Lose();
            Image.Loss = default;
        }

        _readable = null;
    }

    /// <summary>Ends the process, and keeps it down until <see cref="Release"/>.</summary>
    public void Hold()
    {
        Crash();
        IsAway = true;
    }

    /// <summary>Starts a server that was kept down.</summary>
    public void Release()
    {
        IsAway = false;
        Start();
    }

    /// <summary>For the root tree: does the periodic work of the server's hosts.</summary>
    public void Poll()
    {
        if (!Running || !IsAwake)
        {
            return;
        }

        // Hello connections pass on the last reconfiguration.
        foreach (var peer in _ensemble.Servers.Where(s => s._membership is not null && s.IsAwake && CanReach(s)))
        {
            Learn(peer._membership!);
        }

        if (OtherTree is not null && _ensemble is { OtherTreeCreated: null, IsHealthy: true })
        {
            _ensemble.OtherTreeCreated = _ensemble.Servers.Max(s => s.Status!.LastLogged).Next();
            _ensemble.Servers.ToList().ForEach(s => s.ListTrees());
        }

        Deliver(ContinueStart);
        OtherTree?.Deliver(OtherTree.ContinueStart);
        _survey?.Poll();
        OtherTree?._survey?.Poll();
        Acceptor.LearnHorizon();
        (_trees ??= new TreesMonitor(_world, this)).Poll();
        UpdateCopyMark();
    }

    /// <summary>Updates the mark of this process, and returns its inconsistency, or null.</summary>
    public string? UpdateCopyMark()
    {
        var serves = Replicas.All(r => r.Status is { Serving: true });
        ChangeMark(mark => mark.Update([.. Replicas.Select(r => r.Status?.Standby)], serves, Clock.Now.Monotonic));
        return RootState.HasCopyMark ? MixedHistories.NewerTree : null;
    }

    /// <summary>Sets the deviation of its machine's wall clock, in ms.</summary>
    public void SetClock(long skew)
    {
        Clock.WallSkew = skew;
        _ensemble.MaxClockDifference =
            Math.Max(_ensemble.MaxClockDifference, _ensemble.Servers.Max(s => Math.Abs(s.Clock.WallSkew - skew)));
        Post(new ReplicaInput.Tick());
        OtherTree?.Post(new ReplicaInput.Tick());
    }

    /// <summary>Returns the oldest transaction to which <see cref="Restore"/> can go back, and the last one.</summary>
    public (Zxid Oldest, Zxid Last) BackupRange =>
        (Disk.Image.Snapshots.Count > 0 ? Disk.Image.Snapshots[0].Zxid : Disk.Image.LogStart, Disk.Image.Last);

    /// <summary>Replaces the data of a stopped server by an older backup.</summary>
    /// <param name="last">The last transaction in the backup.</param>
    public void Restore(Zxid last)
    {
        _world.Trace.Write(Name, $"gets a backup that ends with {last}");
        Disk.Image.Truncate(last);
    }

    /// <summary>Describes its state, for the trace of a failure.</summary>
    public string Describe() => Replica is { } replica
        ? $"{Status!.Role} {Status.Phase}, due in {replica.NextDeadline - Clock.Now.Monotonic} ms, {Status.Standby}"
        : "down";

    /// <summary>Starts the process.</summary>
    public override void Start()
    {
        if (!Running && !IsAway)
        {
            base.Start();
            if (_root is null)
            {
                Deliver(Acceptor.Start);
            }
        }
    }

    /// <summary>Suspends the process.</summary>
    public void Suspend(long duration)
    {
        _suspendedSince = _world.Loop.Now;
        PausedUntil = _world.Loop.Now + duration;
        IsAwake = false;
        OtherTree?.Suspend(duration);
        _world.Loop.After(duration, () =>
        {
            if (!Paused)
            {
                _suspendedSince = long.MaxValue;
                Work();
            }
        });
    }

    /// <summary>Ends the process.</summary>
    public override void Crash()
    {
        if (Running)
        {
            base.Crash();
            Acceptor.Resign();
            _trees = null;
            (_suspendedSince, PausedUntil, _rootState) = (long.MaxValue, 0, _initial);
            OtherTree?.Crash();
        }
    }

    /// <summary>Sends a command to the replica.</summary>
    /// <param name="command">The command.</param>
    /// <param name="completed">Receives the problem, or null.</param>
    public void Command(StandbyCommand command, Action<string?> completed) => Post(new ReplicaInput.StandbyCommanded(_world.Expect(completed), command));

    /// <summary>Requires the check of the trees, and checks them, as a real server does.</summary>
    public void CheckTrees(StandbyCommand command, Action<string?> completed) => Command(command, problem =>
    {
        problem ??= MixedHistories.Find(Replicas.Select(r => r.Status?.Standby)) ?? UpdateCopyMark();
        if (problem is not null || RootState.Record is not { IsDetached: true })
        {
            completed(problem);
            return;
        }

        var procedure = TreesProcedure.Seal(TreesProcedureHost.OtherTrees(this));
        new TreesProcedureHost(_world, this, procedure) { Ended = completed }.Start();
    });

    /// <summary>Keeps the clock and a suspension, because they belong to all replicas of the server.</summary>
    protected override void Starting()
    {
        _world.Trace.Write(Name, $"starts, log to {Disk.Image.Last}");
        CopyMark = new(CopyMark.IsSet, Clock.Now.Monotonic);
        _treeSet = _root is null ? new TreeSetHost(this, _world, _directories) : null;
    }

    /// <inheritdoc/>
    protected override IReplica MakeReplica()
    {
        _keptLog = null;
        var history = _recovered = DiskImageRecovery.Begin(Disk.Image, recent: 10);
        var state = LoadState();
        var zab = _ensemble.Options.Zab with { IsWitness = IsWitness };
        zab = HasLongSyncLimit ? zab with { SyncTimeout = 10_000, LearnsSilence = false } : zab;
        var options = _ensemble.Options with { Zab = zab };
        options = options.WithNewHistoryId((_ensemble.Name[0] << 8) + (_root is null ? 0 : 16) + Id.Value, Core);

        // Session ids follow from this number. Real servers of two ensembles differ by the time of their starts.
        var firstChannel = ((2L * Core) + _world.IndexOf(Process.Home)) << 20;
        return new Adapter(new ReplicaCore(Id, Process.Quorum, options, history, state, firstChannel, Core), state);
    }

    /// <inheritdoc/>
    protected override void Unloading()
    {
        (_survey, _start) = (null, null);
        Roles.Resign();
        base.Unloading();
    }

    /// <inheritdoc/>
    protected override void Loaded()
    {
        base.Loaded();
        _survey = new SurveyHost(this, _world);
        if (RootState is var state && state.IsNeededAfterLoad(isRoot: _root is null))
        {
            Post(new ReplicaInput.RootStandbyChanged(state));
        }

        _survey.Poll();
    }

    /// <inheritdoc/>
    protected override void Stepped(IReadOnlyList<Effect> effects)
    {
        IsAwake = true;
        base.Stepped(effects);
        var listed = _root is null ? effects.OfType<ReplicaEffect.TreesListed>().LastOrDefault() : null;
        if (listed is not null || (_root is null && effects.Any(static e => e is ZabEffect.RoleChanged change
            && (change.Phase == ZabPhase.Broadcast || change.IsExcluded))))
        {
            _listed = listed ?? _listed;
            ListTrees();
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

        if (effect is ZabEffect.BeginSnapshotInstall)
        {
            Process.ChangeMark(mark => mark.OnStateReceived(Status!.Tree, Status.Standby, Clock.Now.Monotonic));
        }

        if (effect is ZabEffect.RoleChanged changed)
        {
            Disk.Image.Rivals = changed.Rivals;
        }

        if (effect is ZabEffect.RoleChanged { Phase: ZabPhase.Broadcast })
        {
            Disk.Image.Site = LossSite.Of(Disk.Image.Loss, Id, Home.Machines);
            Process.Deliver(Process.Acceptor.OnLeaderAvailable);
            foreach (var replica in Process.Replicas)
            {
                replica.Deliver(replica.Roles.OnLeaderAvailable);
            }
        }

        base.Before(effect);
    }

    /// <inheritdoc/>
    protected override void Note(ReplicaEffect effect)
    {
        switch (effect)
        {
            case ReplicaEffect.AskRemote ask:
                if (RootState.Record is { } record && ask.FindReceiver(record) is { } receiver)
                {
                    _world.Line.Ask(this, _ensemble.Other.Servers[receiver.Id.Value - 1], ask);
                }

                break;
            case ReplicaEffect.TreesListed listed:
                ListedTrees = [.. listed.Trees.Where(t => t.Name == "t")];
                break;
            case ReplicaEffect.DescribeLedTrees(var asker, var number):
                LedTree[] led = [.. ListedTrees.Select(t => (OtherTree?.Replica as Adapter)?.Led(t)).OfType<LedTree>()];
                var described = new ReplicaInput.LedTreesDescribed(asker, number, led);
                _world.Loop.After(_world.Random.Between(0, 20 * EventLoop.Millisecond), () => Post(described));
                break;
            case ReplicaEffect.ReconfigurationRefused refused:
                _world.Trace.Write(Name, $"keeps the server list: {refused.Reason}");
                break;
            case ReplicaEffect.CopyJudged(var mayBeNewer):
                Process.ChangeMark(mark => mark.OnJudged(Status!.Tree, mayBeNewer, Clock.Now.Monotonic));
                break;
            case ReplicaEffect.TreeOvertook overtook:
                Process.ChangeMark(mark => mark.OnOvertaken(overtook.At));
                break;
            case ReplicaEffect.AnswerRemote answer:
                _world.Line.Answer(this, answer);
                break;
            case ReplicaEffect.StandbyCommandCompleted completed:
                _world.Completed(completed);
                break;
            case ReplicaEffect.StandbyChanged changed:
                _rootState = changed.State;
                _world.Loop.After(
                    _world.Random.Between(0, 5 * EventLoop.Millisecond),
                    () => OtherTree?.Post(new ReplicaInput.RootStandbyChanged(RootState)));
                break;
            case ReplicaEffect.SaveAlone save:
                _world.Trace.Write(Name, $"saves what it has alone after {save.After}");
                Disk.WhenIdle(() => Save(save));
                break;
            case ReplicaEffect.Reconfigured reconfigured:
                Learn(reconfigured.Membership);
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
    protected override void HandleTransactionLogEvent(TransactionLogEvent transactionLogEvent) =>
        Roles.OnLogEvent(transactionLogEvent);

    /// <inheritdoc/>
    protected override void Store(SnapshotFile file) =>
        Disk.Image.AddSnapshot(file, _keptLog < file.Zxid ? int.MaxValue : 2);

    /// <inheritdoc/>
    protected override void DiskFailed()
    {
        Disk.Fails = false;
        _world.Restart(Process, _world.Random.Between(50 * EventLoop.Millisecond, EventLoop.Second));
    }

    private static ServerClock MakeClock(PairSimulation world) => new(
        world.Loop,
        (world.Random.Between(0L, 1_000L) * 7) + 2,
        world.Random.Between(-world.ClockDrift, world.ClockDrift));

    private void ChangeMark(Action<FullCopyMark> change)
    {
        var before = RootState.IsMarked;
        change(CopyMark);
        foreach (var replica in before == RootState.IsMarked ? [] : Replicas)
        {
            _world.Loop.After(0, () => replica.Post(new ReplicaInput.RootStandbyChanged(RootState)));
        }
    }

    private void ListTrees() =>
        _treeSet!.OnListed(((Adapter)Replica!).Describe(_listed!, _recovered!), isOwnDisk: _removed is null);

    /// <summary>The core runs without a vote while the files are damaged. Afterwards it is loaded again.</summary>
    private void ContinueStart()
    {
        if (!HasDamagedFiles || Replica is null)
        {
            return;
        }

        var peers = _ensemble.Servers.Where(s => s != this && s.Process.IsAwake).ToList();
        var answers = peers.Where(s => s.Process.Running && Process.CanReach(s.Process)).Select(s =>
            new PeerReport(s.Summary, s.Status is { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast }));
        var (known, now) = (Image.AcceptedEpoch, Clock.Now.Monotonic);
        var files = new DamagedFiles(_lacksPromise ? null : known, IsChanged: false);
        _start ??= new ReplicaStart(_ensemble.Options.Zab, now);
        if (_start.Step(files, new PeerReports(Id, Process.Quorum, [.. answers]), now) is StartStep.SetAside(var bound))
        {
            if (peers.Find(s => s.Status is { Role: ReplicaRole.Leading, AcceptedEpoch: var epoch }
                && bound < epoch && epoch <= known) is { } leader)
            {
                throw new PropertyViolatedException(
                    "a forgotten promise still binds", $"{Name} keeps {bound} of {known} while {leader.Name} leads");
            }

            _world.Trace.Write(Name, $"sets its files aside, and keeps the promise {bound} for {known}");
            (_readable, Image.AcceptedEpoch) = (null, bound);
            _ensemble.Checks.Broadcast.DiskReplaced(Id);
            Restart("its files are set aside");
        }
    }

    private void Lose()
    {
        Image.Lose();
        Checks?.DiskChanged(this);
    }

    private void Learn(Membership membership)
    {
        if (membership.Quorum.Version > Quorum.Version)
        {
            _world.Trace.Write(Name, $"learns that {string.Join(", ", membership.Quorum.Participants)} vote");
            _membership = membership;
            if (_ensemble.NoteList(membership))
            {
                ServerListChecker.Check(_world, _ensemble, membership.Quorum);
            }

            Reconfigure(membership.Quorum);
            var delay = _world.IsFaulty && _world.Random.Chance(0.1) ? EventLoop.Second : 5 * EventLoop.Millisecond;
            _world.Loop.After(_world.Random.Between(0, delay), () => OtherTree?.Adopt(_membership));
        }
    }

    private void Adopt(Membership? stored)
    {
        if (stored is not null)
        {
            Reconfigure(stored.Quorum, new ReplicaInput.ServerListChanged(stored));
        }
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

        var start = save.After < Disk.Image.LogStart ? Disk.Image.LogStart : save.After;
        foreach (var operation in AloneOperation.Of(state.Tree, save.After, start)
            .Concat(Disk.Image.Read(start, save.UpTo, int.MaxValue)!.SelectMany(AloneOperation.Of)))
        {
            if (operation.Operation is "create" or "state")
            {
                _world.Saved(operation.Path, Frames.Value(operation.Data));
            }
        }

        Post(new ReplicaInput.AloneSaved(save.Ticket));
    }

    private long? TimeOf(long? wall) =>
        wall is > 0 ? (_world.Loop.Now / EventLoop.Millisecond) - (Clock.Now.Wall - wall) : null;

    /// <summary>Notifies the replica when the server's other tree has the transaction records that the replica waits for, as a real server does.</summary>
    private void Await(ReplicaEffect.AwaitTransactions awaited, DependencyWait[] waits, int core)
    {
        if (core != Core)
        {
            return;
        }

        var other = _root ?? OtherTree;
        var areConsistent = DependencyWait.AreConsistent([Status?.Standby, other?.Status?.Standby]);
        if (other?.Replica is Adapter tree && awaited.Dependencies.Select((d, i) => waits[i].IsOver(
            tree.Has(d), areConsistent, tree.Status.Standby, tree.Status.LastApplied, Clock.Now.Monotonic)).All(o => o))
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

        public IReadOnlyList<UnfinishedTransaction> Unfinished =>
            Core.Report(ReplicaReportParts.UnfinishedTransactions, int.MaxValue).UnfinishedTransactions;

        public ZabPeer Peer => Core.Peer;

        public TreeListing Describe(ReplicaEffect.TreesListed listed, RecoveredHistory recovered) =>
            TreeListing.Of(listed, Core, recovered);

        public ReplicaSummary Summary => Core.Summary;

        public bool Has(TransactionDependency dependency) => Core.Has(dependency);

        public LedTree? Led(ListedTree tree) => Core.DescribeLeadership(tree.Created);
    }
}
