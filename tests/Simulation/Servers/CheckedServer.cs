using GrainKeeper.Core;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Disk;

namespace GrainKeeper.Simulation.Servers;

/// <summary>A replica's server with a faulty disk and faulty clocks. A listener checks each of its steps.</summary>
public abstract class CheckedServer : VirtualServer, ICheckedServer
{
    private readonly EventLoop _loop;
    private List<ReadOnlyMemory<byte>> _snapshot = [];
    private Zxid? _snapshotZxid;
    private ReplicaStatus? _status;

    /// <summary>Creates a server that is not running.</summary>
    protected CheckedServer(ServerId id, EventLoop loop, ServerClock clock, SimDisk disk, SimRandom lateness)
        : base(id, loop, clock, disk, lateness) => (_loop, Clock, Disk) = (loop, clock, disk);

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
    public virtual string? FalseAlarm => Status?.StateDifference;

    /// <summary>Checks the server; null while it has the data of another ensemble.</summary>
    protected abstract IServerListener? Listener { get; }

    /// <summary>Adds a complete snapshot to the disk.</summary>
    protected abstract void Store(SnapshotFile file);

    /// <summary>Ends the process after a failed flush, and starts it later, as a supervisor does.</summary>
    protected abstract void DiskFailed();

    /// <inheritdoc/>
    protected override void Loaded()
    {
        _status = null;
        Disk.Attach(() => Listener?.DiskChanged(this), () => Deliver(DiskFailed));
        Listener?.Started(this);
    }

    /// <inheritdoc/>
    protected override void Unloading()
    {
        _snapshotZxid = null;
        Listener?.Stopped(this);
    }

    /// <inheritdoc/>
    protected override void Stepped(IReadOnlyList<Effect> effects)
    {
        _status = null;
        Listener?.Stepped(this, effects);
    }

    /// <inheritdoc/>
    protected sealed override void WriteSnapshot(ReplicaEffect.SnapshotChunk chunk)
    {
        var core = Core;
        _snapshot = _snapshotZxid == chunk.Zxid ? _snapshot : [];
        _snapshot.Add(chunk.Data.ToArray());
        var file = chunk.Last ? new SnapshotFile(chunk.Zxid, _snapshot) : null;
        _snapshotZxid = chunk.Last ? null : chunk.Zxid;
        _loop.After(Disk.Latency(), () => Deliver(() =>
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
                Listener?.DiskChanged(this);
            }

            StepReplica(new ReplicaInput.ContinueSnapshot());
        }));
    }
}
