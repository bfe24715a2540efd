using System.Collections.Concurrent;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Storage;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Limits;

/// <summary>
/// Computes by how much the trees' data may still grow. The leader of a tree rejects writes that exceed this capacity, so that servers
/// do not run out of memory or disk space. The capacity is the amount that a quorum of the servers can still store, but at most what
/// fits into this server's memory. So a single server with little space does not hold back the others, and may fail alone. Thread-safe.
/// </summary>
/// <param name="memory">The memory of this process.</param>
/// <param name="disk">The disk of this server.</param>
internal sealed partial class DataCapacity(MemoryCapacity memory, DiskCapacity disk)
{
    /// <summary>Milliseconds for which the report of another server is valid.</summary>
    private const int ReportLifetime = 20_000;

    /// <summary>This server reports its capacity to the other servers if less than its memory limit divided by this number is left.</summary>
    private const int ReportedPart = 4;

    private readonly ConcurrentDictionary<ServerId, PeerCapacity> _peers = new();
    private int _updates;

    /// <summary>Whether this server is a witness. A witness does not limit the data, because it has no tree and drops its log when disk space is low.</summary>
    private bool IsWitness { get; init; }

    /// <summary>Creates an instance that uses the memory of this process and the disk of a server.</summary>
    /// <param name="limits">The server's limits.</param>
    public DataCapacity(ServerLimits limits)
        : this(MemoryCapacity.OfProcess, new DiskCapacity(limits))
    {
        IsWitness = limits.IsWitness;
        Transactions = new TransactionMemory(limits.TransactionMemory, IsWitness ? null : MemoryCapacity.OfProcess)
        {
            Records = new(Disk),
        };
    }

    /// <summary>The memory of transactions. It reduces the capacity for data.</summary>
    public TransactionMemory Transactions { get; } = new(new ServerLimits().TransactionMemory, memory)
    {
        Records = new(disk),
    };

    /// <summary>Whether the disk is nearly full. Thread-safe.</summary>
    internal bool IsDiskShort => disk.IsShort;

    private DiskCapacity Disk => disk;

    private RecordLimits Records => Transactions.Records!;

    /// <summary>Measures the disk and reports to the other servers, on the calling thread.</summary>
    private Action? MeasureNow { get; set; }

    /// <summary>The number of measurements, and of other servers' reports, so far.</summary>
    private int Updates => Volatile.Read(ref _updates);

    private long SignificantChange => memory.SignificantChange;

    /// <summary>Records the number of bytes by which a tree of this server has grown or shrunk.</summary>
    public void AddTreeBytes(long bytes)
    {
        memory.AddTreeBytes(bytes);
        disk.AddTreeBytes(bytes);
    }

    /// <summary>Returns the capacity of this server if it is low enough to be reported to the other servers; otherwise null.</summary>
    /// <param name="now">Monotonic ms.</param>
    public AvailableCapacity? FindShortage(long now) =>
        !IsWitness && GetMemory(now) is var own && (own.PersistentData < memory.Limit / ReportedPart || disk.IsLow) ? AvailableCapacity.Min(own, disk.Available) : null;

    /// <summary>Returns the bytes of persistent data that still fit into this server's memory and disk.</summary>
    public long GetOwnAvailable(long now) => AvailableCapacity.Min(GetMemory(now), disk.Available).PersistentData;

    /// <summary>Records the capacity that another server has reported.</summary>
    public void SetPeerCapacity(ServerId server, AvailableCapacity capacity, long now)
    {
        var limited = AvailableCapacity.Min(capacity, AvailableCapacity.Unlimited);
        _peers[server] = new PeerCapacity(limited, memory.TreeBytes, disk.LoggedBytes, now + ReportLifetime);
        Interlocked.Increment(ref _updates);
    }

    /// <summary>Returns the bytes by which the data may still grow; negative if the trees are already too large.</summary>
    /// <param name="self">This server.</param>
    /// <param name="quorum">The ensemble.</param>
    /// <param name="now">Monotonic ms.</param>
    public AvailableCapacity GetAvailable(ServerId self, QuorumConfiguration quorum, long now)
    {
        var own = GetMemory(now);
        var withDisk = AvailableCapacity.Min(own, disk.Available);
        foreach (var outdated in _peers.Where(p => p.Value.Until <= now))
        {
            _peers.TryRemove(outdated);
        }

        var servers = quorum.Participants.Where(p => !quorum.IsWitness(p)).Select(p => (Server: p, Capacity: p == self ? withDisk : GetPeerCapacity(p))).ToList();
        foreach (var witness in quorum.Participants.Where(quorum.IsWitness))
        {
            // A witness has no copy of the data, so it must not make up for a server that lacks capacity. It therefore
            // counts with the lowest capacity of all servers.
            servers.Add((witness, servers.Select(s => s.Capacity).Aggregate(AvailableCapacity.Min)));
        }

        return AvailableCapacity.Min(own, new AvailableCapacity(
            GetQuorumCapacity(quorum, servers, static c => c.PersistentData), GetQuorumCapacity(quorum, servers, static c => c.EphemeralData), GetQuorumCapacity(quorum, servers, static c => c.Log)));
    }

    private static long GetQuorumCapacity(QuorumConfiguration quorum, List<(ServerId Server, AvailableCapacity Capacity)> servers, Func<AvailableCapacity, long> part)
    {
        var largest = new List<ServerId>();
        foreach (var (server, capacity) in servers.OrderByDescending(s => part(s.Capacity)))
        {
            largest.Add(server);
            if (quorum.IsQuorum(largest))
            {
                return part(capacity);
            }
        }

        return long.MaxValue;
    }

    private void AddLoadedTree(long bytes)
    {
        memory.AddLoadedTree(bytes);
        disk.AddTreeBytes(bytes);
    }

    private AvailableCapacity GetMemory(long now) => memory.GetAvailable(now) is var (persistent, ephemeral) ? new AvailableCapacity(persistent, ephemeral, long.MaxValue) : default;

    /// <summary>
    /// Estimates a peer's capacity. Without a valid report, the capacity counts as unlimited. Otherwise the peer is
    /// assumed to have written as much since its report as this server has.
    /// </summary>
    private AvailableCapacity GetPeerCapacity(ServerId server) =>
        _peers.TryGetValue(server, out var reported) ? reported.Capacity.After(memory.TreeBytes - reported.TreeBytes, disk.LoggedBytes - reported.LoggedBytes) : AvailableCapacity.Unlimited;

    /// <summary>The report of another server, and how much this server had written when it arrived.</summary>
    private sealed record PeerCapacity(AvailableCapacity Capacity, long TreeBytes, long LoggedBytes, long Until);

    /// <summary>
    /// Tracks the capacity for one tree: counts the tree's size and its log, informs its replica about the capacity,
    /// and reduces its files if disk space is low. Used by the replica's event loop only.
    /// </summary>
    /// <param name="all">The capacity for all trees.</param>
    /// <param name="clients">The limiter of the clients' memory. Its limit falls when the tree grows.</param>
    /// <param name="self">This server.</param>
    /// <param name="quorum">Returns the current ensemble.</param>
    /// <param name="post">Posts an input to the replica.</param>
    public sealed class Tree(DataCapacity all, ClientMemoryLimiter clients, ServerId self, Func<QuorumConfiguration> quorum, Func<ReplicaInput, bool> post)
    {
        /// <summary>Changes of up to this many bytes are not reported to the replica.</summary>
        private const long MinReportedChange = 1 << 20;

        /// <summary>Milliseconds after which an early snapshot is repeated, even without a longer log.</summary>
        private const int SnapshotInterval = 10_000;

        private readonly TransactionMemory.Account _records = all.Transactions.OpenRecords();
        private readonly RecordLimits.Tree _recordLimits = new(all.Records);
        private long _recordSnapshotBytes;
        private long _bytes;
        private long _significantChange = long.MaxValue;
        private long _logged;
        private long _queued;
        private long _nextCheck;
        private long _nextSnapshot;
        private long _loggedAtSnapshot;
        private long _purgedSnapshots;
        private int _updates;

        /// <summary>Whether <see cref="UpdateReplica"/> is due, because a measurement or report has arrived.</summary>
        public bool IsOutdated => _updates != all.Updates;

        /// <summary>Whether <see cref="ReduceDiskUsage"/> is due: the log has grown much, or has a snapshot.</summary>
        public bool MustCheckFiles(ReplicaStorage storage) =>
            storage.LoggedBytes >= _nextCheck || storage.SnapshotsWritten != _purgedSnapshots;

        /// <summary>Whether the tree has grown or shrunk by so much that it must be counted at once.</summary>
        /// <param name="bytes">Its size in memory.</param>
        public bool HasChangedSignificantly(long bytes) => Math.Abs(bytes - _bytes) >= _significantChange;

        /// <summary>Sets the size of the tree's transaction records.</summary>
        public void SetRecords(RecordTableSize size)
        {
            _records.Set(size.MemoryBytes);
            _recordLimits.Set(size);
            _recordSnapshotBytes = size.SnapshotBytes;
        }

        /// <summary>Sets the tree's size.</summary>
        /// <param name="bytes">Its size in memory.</param>
        public void SetBytes(long bytes)
        {
            clients.AddTreeBytes(bytes - _bytes);
            if (_bytes == 0)
            {
                all.AddLoadedTree(bytes);
            }
            else
            {
                all.AddTreeBytes(bytes - _bytes);
            }

            _bytes = bytes;
        }

        /// <summary>
        /// Informs the replica about the capacity, and about the memory for replies. The replica itself accounts for the data that
        /// it creates and deletes, so an input is posted only if the replica's value differs significantly from the current one.
        /// </summary>
        public void UpdateReplica(ReplicaCore core, long now)
        {
            // No measurement of the disk includes the transactions that are still queued.
            _updates = all.Updates;
            var available = all.GetAvailable(self, quorum(), now).After(growth: 0, _queued);
            all.Records.SetCapacity(available.PersistentData);
            var (known, current) = (core.DataCapacity, AvailableCapacity.Min(available, AvailableCapacity.Unlimited));
            if (Differs(known.PersistentData, current.PersistentData) || Differs(known.EphemeralData, current.EphemeralData) || Differs(known.Log, current.Log))
            {
                post(new ReplicaInput.DataCapacityChanged(current));
            }

            // A reply is held in memory twice until the client has read it, and other clients need memory at the same time.
            var reply = clients.Limit / ServerLimits.RepliesInMemory;
            if (Differs(core.ReplyMemory, reply))
            {
                post(new ReplicaInput.ReplyMemoryChanged(reply));
            }

            _significantChange = all.SignificantChange;
        }

        /// <summary>Records the growth of the tree's log, and reduces the tree's files if disk space is low.</summary>
        /// <param name="storage">The tree's files.</param>
        /// <param name="files">Their size.</param>
        /// <param name="committed">The last committed transaction.</param>
        /// <param name="now">Monotonic ms.</param>
        public void ReduceDiskUsage(ReplicaStorage storage, StorageMetrics files, Zxid committed, long now)
        {
            var logged = files.BytesAppended + files.QueuedBytes;
            all.Disk.AddLoggedBytes(Math.Max(0, logged - _logged), files.PreallocatedBytes, now);
            _loggedAtSnapshot = Math.Min(_loggedAtSnapshot, logged);
            (_logged, _queued, _nextCheck) = (logged, files.QueuedBytes, logged + all.Disk.CheckInterval);
            if (!all.Disk.IsShort)
            {
                _purgedSnapshots = files.SnapshotsWritten;
                return;
            }

            _purgedSnapshots = storage.PurgeSuperseded(committed, OnPurged) ? files.SnapshotsWritten : _purgedSnapshots;

            // The active segment remains after a snapshot, so at first only the log since that snapshot counts.
            var log = now >= _nextSnapshot ? files.LogBytes : logged - _loggedAtSnapshot;
            if (all.Disk.ShouldSnapshot(_bytes + _recordSnapshotBytes, log))
            {
                (_nextSnapshot, _loggedAtSnapshot) = (now + SnapshotInterval, logged);
                post(new ReplicaInput.BeginSnapshot());
            }
        }

        /// <summary>Makes freed space known at once, because writes may wait for it. On the snapshot thread.</summary>
        private void OnPurged()
        {
            all.MeasureNow?.Invoke();
            post(new ReplicaInput.Tick());
        }

        private static bool Differs(long known, long current) => Math.Abs(known - current) > Math.Max(MinReportedChange, Math.Abs(current) / 16);
    }

    /// <summary>Measures the disk regularly, and reports to the other servers when this one has little capacity left.</summary>
    public sealed partial class Reporter(
        GrainKeeperServerOptions options, DataCapacity capacity, EnsembleDirectory ensemble, IPeerLiveness liveness, IGrainFactory grains, DelegatedCredentialsSigner signer, ILogger<DataCapacity> logger)
        : ILifecycleParticipant<ISiloLifecycle>, IDisposable
    {
        private static readonly TimeSpan _interval = TimeSpan.FromSeconds(5);
        private static readonly TimeSpan _shortInterval = TimeSpan.FromSeconds(1);
        private static readonly TimeSpan _callTimeout = TimeSpan.FromSeconds(4);
        private ITimer? _timer;
        private bool _hasReported;
        private bool _isUrgent;

        /// <inheritdoc/>
        public void Participate(ISiloLifecycle observer) => observer.Subscribe(nameof(DataCapacity), ServiceLifecycleStage.Active + 2, StartAsync, StopAsync);

        /// <inheritdoc/>
        public void Dispose()
        {
            capacity.MeasureNow = null;
            _timer?.Dispose();
        }

        private Task StartAsync(CancellationToken cancellationToken)
        {
            var measurement = new SideTask("The measurement of the disk", logger);
            capacity.MeasureNow = () => measurement.Run(Measure);
            _timer = measurement.Repeat(Measure, (int)_interval.TotalMilliseconds, startsNow: true);
            return Task.CompletedTask;
        }

        private Task StopAsync(CancellationToken cancellationToken)
        {
            Dispose();
            return Task.CompletedTask;
        }

        private void Measure()
        {
            var disk = capacity.Disk;
            disk.Update(options.ReadDisk(options.DataDirectory, disk.AmpleFreeBytes));
            Interlocked.Increment(ref capacity._updates);
            var shortage = capacity.FindShortage(Environment.TickCount64);
            var isUrgent = disk.IsLow || shortage is { PersistentData: <= 0 };
            if (isUrgent != _isUrgent)
            {
                _isUrgent = isUrgent;
                var interval = isUrgent ? _shortInterval : _interval;
                _timer?.Change(interval, interval);
            }

            Report(shortage);
        }

        private void Report(AvailableCapacity? shortage)
        {
            var isOver = shortage is null && _hasReported;
            _hasReported = shortage is not null;
            if (shortage is not null || isOver)
            {
                foreach (var peer in ensemble.Quorum.Participants.Where(p => p != options.Self && liveness.IsUp(p)))
                {
                    _ = ReportAsync(peer, shortage ?? AvailableCapacity.Unlimited);
                }
            }
        }

        private async Task ReportAsync(ServerId peer, AvailableCapacity available)
        {
            try
            {
                await grains.GetGrain<IServerMonitorGrain>(ServerGrainKey.Format(TreeName.Root, peer))
                    .HearRoom(signer.Create(peer, Credentials.Server), options.Self.Value, available.PersistentData, available.EphemeralData, available.Log).WaitAsync(_callTimeout);
            }
            catch (Exception e)
            {
                // The peer is down, or runs an earlier version, which accepts data until it runs out of memory.
                LogFailure(peer, e.Message);
            }
        }

        [LoggerMessage(LogLevel.Debug, "Server {Peer} does not receive the data capacity of this server: {Reason}")]
        private partial void LogFailure(ServerId peer, string reason);
    }
}
