using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Net;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Client.Tests;

/// <summary>
/// A real replica of an ensemble of one, without a network, to which the clients of these tests connect. Several endpoints lead to it, as if each were a server;
/// tests can disable endpoints and break connections.
/// </summary>
internal sealed class LoopbackReplica : ReplicaHarness, IServerDialer
{
    private readonly Lock _lock = new();
    private readonly ReplicaCore _core;
    private readonly ReplicaState _state = new();
    private readonly Queue<ReplicaInput> _inputs = new();
    private readonly Dictionary<ConnectionId, LoopbackConnection> _connections = [];
    private readonly Task _ticking;
    private readonly HashSet<int> _off = [];
    private readonly DiskImageWriter _disk = new();
    private long _nextConnection;
    private int _requests;
    private int _pings;
    private bool _stopped;

    internal LoopbackReplica(int recentTxns = 1_000, bool readOnlyMode = false, params string[] requiredSchemes)
    {
        var options = new ReplicaOptions
        {
            Zab = new ZabOptions { RecentTxns = recentTxns, NewHistoryId = new HistoryId(1) },
            TickTime = 200, MinSessionTimeout = 400, MaxSessionTimeout = 60_000, ContainerCheckInterval = 100, Secret = "0123456789abcdef"u8.ToArray(),
            EnforceQuota = true,
            ReadOnlyMode = readOnlyMode,
            RequiredSchemes = requiredSchemes,
            SuperDigest = "super:UMWQSZT9uE/x1uugstnHyJ4Iix4=",
        };
        var configuration = new QuorumConfiguration(Zxid.Zero, [new Member(new ServerId(1), MemberRole.Participant)]);
        _core = new ReplicaCore(
            new ServerId(1), configuration, options, new RecoveredHistory(default, default, Zxid.Zero, Zxid.Zero, []),
            _state, 1L << 20, seed: 1);
        Post(new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(1))));
        _ticking = Task.Run(TickAsync);
    }

    /// <summary>The clock of the replica and its clients.</summary>
    internal AdvanceableTimeProvider Clock { get; } = new();

    /// <summary>How far the time in the nodes' stats is ahead of the system's clock.</summary>
    internal TimeSpan Ahead { get; set; }

    /// <summary>The ports to which clients have connected, in order.</summary>
    internal ConcurrentQueue<int> Dialled { get; } = [];

    /// <summary>Called for each batch of a client. If it returns false, the batch is lost and the connection breaks.</summary>
    internal Func<byte[], bool>? OnFrames { get; set; }

    /// <summary>Called after each batch was processed. If it returns false, the connection breaks.</summary>
    internal Func<byte[], bool>? OnProcessed { get; set; }

    /// <summary>Called with a copy of each batch for a client, which it may change.</summary>
    internal Action<byte[]>? OnReplies { get; set; }

    /// <summary>The number of frames received and processed so far, including requests for a session, but not pings.</summary>
    internal int Requests => ReadCount(ref _requests);

    /// <summary>The number of pings received.</summary>
    internal int Pings => ReadCount(ref _pings);

    /// <summary>The replica's status.</summary>
    internal ReplicaStatus Status
    {
        get
        {
            lock (_lock)
            {
                return _core.Status;
            }
        }
    }

    /// <summary>The reply cache size of new sessions.</summary>
    internal int ReplyCacheSize { get; set; } = 128;

    /// <summary>Creates the exception with which connection attempts fail.</summary>
    internal Func<Exception>? DialFailure { get; set; }

    /// <summary>The zxid up to which the log has been purged.</summary>
    internal long PurgedUpTo { get; set; }

    /// <summary>Whether frames to clients are dropped.</summary>
    internal bool DropsReplies { get; set; }

    internal int CountCachedReplies(long session)
    {
        lock (_lock)
        {
            return _state.ReplyCache.CountOf(session);
        }
    }

    internal static GrainKeeperClientOptions Options(string servers = "one:1,two:2,three:3") => new()
    {
        Servers = ConnectString.Parse(servers),
        SessionTimeout = TimeSpan.FromSeconds(20),
        AttemptTimeout = TimeSpan.FromSeconds(20),
        ConnectTimeout = TimeSpan.FromSeconds(60),
    };

    internal Task<GrainKeeperClient> ConnectAsync(GrainKeeperClientOptions? options = null) =>
        GrainKeeperClient.ConnectAsync((options ?? Options()) with { TimeProvider = Clock }, this, new Random(1), CancellationToken.None);

    internal void SwitchOff(params int[] ports)
    {
        lock (_lock)
        {
            _off.UnionWith(ports);
        }

        BreakAll(port => ports.Contains(port));
    }

    internal void SwitchOn(params int[] ports)
    {
        lock (_lock)
        {
            _off.ExceptWith(ports);
        }
    }

    /// <summary>Advances both clocks in small steps. After a jump, the replica would postpone all expiry.</summary>
    internal void Pass(TimeSpan time)
    {
        for (var step = TimeSpan.FromMilliseconds(50); time > TimeSpan.Zero; time -= step)
        {
            Ahead += step;
            Clock.Advance(step);
            Post(new ReplicaInput.Tick());
        }
    }

    /// <summary>Reports how much more data the replica can store.</summary>
    internal void LimitCapacity(AvailableCapacity left) => Post(new ReplicaInput.DataCapacityChanged(left));

    /// <summary>Makes the replica lose its leadership, as if the other servers were unreachable.</summary>
    internal void LoseQuorum() => Post(new ReplicaInput.Zab(new ZabInput.StepDown("the test says so")));

    /// <summary>Makes the replica a standby with its present data, which then serves on its own.</summary>
    /// <param name="isPromoted">Whether it is promoted before the pair ends.</param>
    internal void BecomeFormerStandby(bool isPromoted)
    {
        var servers = new StandbyEnsemble("us", [new StandbyServer(new ServerId(1), "us1:2180")]);
        Command(new StandbyCommand.SetRecord(new StandbyRecord
        {
            Pair = 7, Generation = 1, IsSecond = true, IsComplete = true, Base = Status.AcceptedEpoch,
            First = servers, Second = servers, Key = new byte[32],
        }));
        if (isPromoted)
        {
            Command(new StandbyCommand.GiveTicket(9));
            Command(new StandbyCommand.Promote(9, 2, IsStated: true));
        }

        Command(new StandbyCommand.SetRecord(null));

        void Command(StandbyCommand command)
        {
            Post(new ReplicaInput.StandbyCommanded(1, command));
            for (var i = 0; i < 2 && Status.Phase == ZabPhase.Election; i++)
            {
                RegainQuorum();
            }
        }
    }

    /// <summary>Ends a session at once.</summary>
    internal void EndSession(long session) => Post(new ReplicaInput.ExpireSession(session));

    /// <summary>Makes the replica lead again.</summary>
    internal void RegainQuorum() => Post(new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(1))));

    internal void BreakAll(Func<int, bool>? which = null)
    {
        lock (_lock)
        {
            foreach (var (id, connection) in _connections.Where(c => which?.Invoke(c.Value.Server) ?? true).ToList())
            {
                connection.Close("broken by the test");
                OnDisconnected(id);
            }
        }
    }

    public Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken)
    {
        lock (_lock)
        {
            Dialled.Enqueue(endpoint.Port);
            if (DialFailure is { } failure)
            {
                throw failure();
            }

            if (_off.Contains(endpoint.Port))
            {
                throw new ServerConnectionException("switched off");
            }

            var id = new ConnectionId(++_nextConnection);
            var connection = new LoopbackConnection(this, id, endpoint.Port);
            _connections.Add(id, connection);
            Post(new ReplicaInput.ConnectionOpened(id, IPAddress.Loopback, ReplyCacheSize: ReplyCacheSize));
            return Task.FromResult<IServerConnection>(connection);
        }
    }

    public Task<IServerRpcClient> OpenRpcClientAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) => throw new NotSupportedException("this fake supports only sessions");

    internal async Task StopAsync()
    {
        lock (_lock)
        {
            _stopped = true;
        }

        await _ticking;
    }

    internal void Receive(ConnectionId id, byte[] batch)
    {
        if (OnFrames?.Invoke(batch) == false)
        {
            BreakAll();
            throw new ServerConnectionException("broken by the test");
        }

        lock (_lock)
        {
            if (!_connections.ContainsKey(id))
            {
                throw new ServerConnectionException("closed");
            }

            var frames = new List<ReadOnlyMemory<byte>>();
            ReadOnlyMemory<byte> rest = batch;
            while (FrameWriter.TryRead(ref rest, out var frame))
            {
                frames.Add(frame);
            }

            Post(new ReplicaInput.ClientFrames(id, frames));
            var pings = frames.Count(f => BinaryPrimitives.ReadInt32BigEndian(f.Span) == ReservedXid.Ping);
            _requests += frames.Count - pings;
            _pings += pings;
        }

        if (OnProcessed?.Invoke(batch) == false)
        {
            BreakAll();
            throw new ServerConnectionException("broken by the test");
        }
    }

    internal void OnDisconnected(ConnectionId id)
    {
        lock (_lock)
        {
            if (_connections.Remove(id))
            {
                Post(new ReplicaInput.ConnectionClosed(id));
            }
        }
    }

    // A reply can reach the client before its request is counted, but not before the lock is released.
    private int ReadCount(ref int count)
    {
        lock (_lock)
        {
            return count;
        }
    }

    private async Task TickAsync()
    {
        while (true)
        {
            await Task.Delay(5);
            lock (_lock)
            {
                if (_stopped)
                {
                    return;
                }

                if (_core.NextDeadline <= Clock.Milliseconds)
                {
                    Post(new ReplicaInput.Tick());
                }
            }
        }
    }

    private void Post(ReplicaInput input)
    {
        lock (_lock)
        {
            _inputs.Enqueue(input);
            if (_inputs.Count > 1)
            {
                return;
            }

            while (_inputs.TryPeek(out var next))
            {
                var effects = new List<Effect>();
                _core.Step(next, new Now(Clock.Milliseconds, (DateTimeOffset.UtcNow + Ahead).ToUnixTimeMilliseconds()), effects);
                effects.ForEach(Execute);
                _inputs.Dequeue();
            }
        }
    }

    protected override void Send(ServerId to, ZabEnvelope envelope) => throw new InvalidOperationException("the ensemble has no other server");

    protected override void Write(ZabEffect effect)
    {
        if (_disk.Write(effect) is { } token)
        {
            _inputs.Enqueue(new ReplicaInput.Zab(new ZabInput.Persisted(token)));
        }
    }

    protected override void ReadLog(ZabEffect.ReadLog read) => _inputs.Enqueue(new ReplicaInput.Zab(new ZabInput.LogRead(
        read.RequestId, read.After.Value < PurgedUpTo ? null : _disk.Image.Read(read.After, read.UpTo, read.MaxBytes))));

    protected override void Note(ReplicaEffect effect)
    {
        if (effect is ReplicaEffect.ReadHistory(var query))
        {
            var page = new HistoryPageBuilder(query, new Zxid(PurgedUpTo));
            foreach (var txn in _disk.Image.Log.Where(t => t.Zxid > page.Position).TakeWhile(_ => !page.IsFull))
            {
                page.Add(txn);
            }

            _inputs.Enqueue(new ReplicaInput.HistoryRead(page));
        }
    }

    protected override void OnRoleChanged(ZabEffect.RoleChanged changed)
    {
        // The tests control elections.
    }

    protected override void Restart(string reason) => throw new InvalidOperationException($"a single server never has to reload its data: {reason}");

    protected override void SendToClient(ConnectionId connection, ReadOnlyMemory<byte> frames)
    {
        if (OnReplies is { } change)
        {
            var copy = frames.ToArray();
            change(copy);
            frames = copy;
        }

        if (!DropsReplies)
        {
            _connections.GetValueOrDefault(connection)?.Deliver(frames);
        }
    }

    protected override void NotifyWhenDrained(ConnectionId connection) => _inputs.Enqueue(new ReplicaInput.OutputDrained(connection));

    protected override void CloseConnection(ConnectionId connection, string reason)
    {
        if (_connections.Remove(connection, out var closed))
        {
            closed.Close(reason);
        }
    }
}
