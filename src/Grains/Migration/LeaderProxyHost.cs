using System.Collections.Concurrent;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Server;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Migration;

/// <summary>
/// Drives a <see cref="ZooKeeperLeaderProxy"/>: connects it to ZooKeeper's leader and to the root tree's replica on this server. For that replica, the host replaces leader election. Thread-safe.
/// </summary>
internal sealed class LeaderProxyHost : IAsyncDisposable
{
    /// <summary>The delay in ms after a lost connection, and the minimum time between two connection attempts.</summary>
    private const int Pause = 300;

    private readonly List<Effect> _effects = [];
    private readonly SerialExecutor _executor;
    private readonly ZooKeeperLeaderProxy _core;
    private readonly IQuorumTls? _tls;
    private readonly MigrationRecord _record;
    private readonly CopyPause _pause;
    private readonly ILogger _logger;
    private readonly int _maxFrame;
    private ZooKeeperConnector _connector;
    private SourceConnection? _connection;
    private ReplicaHost? _replica;
    private long _ticket;
    private long _lastAttempt = -Pause;
    private int _isDiscarded;
    private bool _isStopped;
    private volatile string _problem = string.Empty;
    private volatile string _leader = string.Empty;
    private volatile string[] _warnings = [];
    private volatile bool _isActive = true;
    private volatile bool _isDisposable;

    /// <param name="record">The migration.</param>
    /// <param name="context">This server and its ensemble.</param>
    /// <param name="tls">See <see cref="ZooKeeperConnector"/>.</param>
    /// <param name="pause">The pause after copies that have failed on this server.</param>
    public LeaderProxyHost(MigrationRecord record, TreeLoadContext context, IQuorumTls? tls, CopyPause pause)
    {
        _record = record;
        _tls = tls;
        _pause = pause;
        _logger = context.Loggers.CreateLogger<LeaderProxyHost>();
        _maxFrame = context.Options.Replica.MaxFrame;
        Id = Enumerable.Range(0, ServerId.Max + 1).Select(i => new ServerId(ServerId.Max - i)).First(id => id != context.Self && !context.Ensemble.Quorum.Contains(id));
        _core = new ZooKeeperLeaderProxy(new LeaderProxyOptions
        {
            Self = context.Self,
            SourceId = record.SourceIds.GetValueOrDefault(context.Self.Value),
            NewServers = record.SourceIds.Values.ToHashSet(),
            HeartbeatInterval = context.Options.Replica.Zab.HeartbeatInterval,
            MaxTxnBytes = context.Options.Replica.MaxTxnBytes,
            SourceEpoch = record.SourceEpoch,
            MaxEpoch = record.EpochOffset,
        });
        _connector = new ZooKeeperConnector(record, tls);
        _executor = new SerialExecutor(Tick, error => _logger.LogCritical(error, "The migration from ZooKeeper has stopped on this server: restart it"));
        _isDisposable = record.IsDisposable;
        if (record.State != MigrationStage.Following)
        {
            _ = ContinueAsync(record);
        }
    }

    /// <summary>Raised when ZooKeeper has committed the reconfiguration that ends its ensemble.</summary>
    public event Action<Zxid>? SwitchCommitted;

    /// <summary>Raised when the replica stops following this proxy and takes part in this ensemble's elections.</summary>
    public event Action? Ended;

    /// <summary>The replica has failed. Its data is only a copy, so the server discards it and copies the state again.</summary>
    public event Action? CopyFailed;

    /// <summary>The id under which the replica knows this leader. No server of the ensemble has it.</summary>
    public ServerId Id { get; }

    /// <summary>Whether the replica follows this leader. Otherwise the tree's election provides one.</summary>
    public bool IsActive => _isActive;

    /// <summary>The progress.</summary>
    public LeaderProxyStatus Status => _core.Status;

    /// <summary>The last problem; empty if no problem exists at present.</summary>
    public string Problem => _problem;

    /// <summary>The quorum address of ZooKeeper's leader; empty without a connection.</summary>
    public string Leader => _leader;

    /// <summary>Warnings about data that was copied, but cannot be used in this ensemble as it is in ZooKeeper.</summary>
    public string[] Warnings => _warnings;

    /// <summary>Discards the copy after a failure.</summary>
    /// <returns>False if the copy must be kept: this server has acknowledged transactions, so others rely on its data.</returns>
    public bool TryDiscardCopy(string reason)
    {
        if (!_isActive || !_isDisposable)
        {
            return false;
        }

        if (Interlocked.Exchange(ref _isDiscarded, 1) == 0)
        {
            Report($"the copy has failed and begins again: {reason}");
            _pause.Begin();
            CopyFailed?.Invoke();
        }

        return true;
    }

    /// <summary>Connects the replica, before it starts.</summary>
    public void Attach(ReplicaHost replica) => _replica = replica;

    /// <summary>
    /// Applies a new decision about the current copy. If it is a return to <see cref="MigrationStage.Following"/>,
    /// the server acknowledges no further transaction to ZooKeeper once the task has completed.
    /// </summary>
    public Task ContinueAsync(MigrationRecord record)
    {
        // Set this first: ZooKeeper may rely on this server's disk as soon as the proxy has handled the input.
        _isDisposable = record.IsDisposable;
        return _executor.InvokeAsync(() =>
        {
            _connector = new ZooKeeperConnector(record, _tls);
            Step(record.State == MigrationStage.Completed
                ? new LeaderProxyInput.End(record.EpochOffset)
                : new LeaderProxyInput.RoleChanged(record.State == MigrationStage.Joined));
            return true;
        });
    }

    /// <summary>The replica looks for a leader.</summary>
    /// <param name="ticket">Identifies this request. It is passed back to the replica together with the elected leader.</param>
    public void FindLeader(long ticket) => _executor.Post(() =>
    {
        _ticket = ticket;
        Step(new LeaderProxyInput.ReplicaLooking());
    });

    /// <summary>The replica has lost its history, and needs this ensemble's leader. Repeat this while <see cref="IsActive"/>.</summary>
    public void ReportLostHistory() => Post(new LeaderProxyInput.ReplicaLost());

    /// <summary>The replica has sent a message to this leader.</summary>
    public void Receive(ZabEnvelope envelope) => Post(new LeaderProxyInput.ReplicaMessage(envelope));

    /// <summary>The replica has applied a transaction.</summary>
    public void Verify(Zxid zxid, ulong hash) => Post(new LeaderProxyInput.TreeHashed(zxid, hash));

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        _isActive = false;
        await _executor.StopAsync(() =>
        {
            _isStopped = true;
            Disconnect();
        });
    }

    private void Post(LeaderProxyInput input) => _executor.Post(() =>
    {
        Step(input);

        // The input may be an acknowledgement from the replica, after which the core accepts more bytes.
        if (_connection is { } connection)
        {
            Take(connection);
        }
    });

    private long? Tick()
    {
        if (_core.NextDeadline <= MonotonicClock.Milliseconds)
        {
            Step(new LeaderProxyInput.Tick());
        }

        return _core.NextDeadline;
    }

    private void Step(LeaderProxyInput input)
    {
        if (!_isActive)
        {
            return;
        }

        _core.Step(input, SerialExecutor.Now, _effects);
        for (var i = 0; i < _effects.Count; i++)
        {
            Execute(_effects[i]);
        }

        _effects.Clear();
        if (_core.Status.Phase is LeaderProxyPhase.Following or LeaderProxyPhase.Joined)
        {
            _problem = string.Empty;
        }

        _executor.WakeAt(_core.NextDeadline);
    }

    private void Execute(Effect effect)
    {
        switch (effect)
        {
            case ZabEffect.Send send:
                _replica!.DeliverFromOutside(Id, send.Envelope);
                break;
            case LeaderProxyEffect.Connect:
                _connection = new SourceConnection();
                _executor.Observe(ConnectAsync(_connection));
                break;
            case LeaderProxyEffect.Send send:
                _connection?.Send(send.Bytes);
                break;
            case LeaderProxyEffect.Disconnect disconnect:
                _logger.LogInformation("The connection to ZooKeeper's leader is closed: {Reason}", disconnect.Reason);
                Disconnect();
                break;
            case LeaderProxyEffect.Elect:
                _replica!.ReportElection(new QuorumPeerInput.Elected(Id, _ticket));
                break;
            case LeaderProxyEffect.Copied copied:
                _logger.LogInformation("Copied {Nodes} nodes and {Sessions} sessions from ZooKeeper", copied.Nodes, copied.Sessions);
                _warnings = copied.LargestBytes <= _maxFrame ? []
                    : [$"{copied.LargestPath} has {copied.LargestBytes} bytes, more than a request may have here ({_maxFrame}): raise jute.maxbuffer on all servers"];
                break;
            case LeaderProxyEffect.SwitchCommitted(var zxid):
                _logger.LogWarning("ZooKeeper's last transaction was {Zxid}; this ensemble has taken over", zxid);
                SwitchCommitted?.Invoke(zxid);
                break;
            case LeaderProxyEffect.Ended:
                _replica!.StopFollowingZooKeeper();
                _isActive = false;
                Ended?.Invoke();
                break;
            case LeaderProxyEffect.Problem problem:
                Report(problem.Text);
                if (problem.IsLasting)
                {
                    _pause.Begin();
                }

                break;
            default:
                throw new InvariantViolationException($"unknown effect {effect.GetType().Name} of a leader proxy");
        }
    }

    private void Report(string problem)
    {
        if (_problem != problem)
        {
            _problem = problem;
            _logger.LogWarning("Migration from ZooKeeper: {Problem}", problem);
        }
    }

    private void Disconnect()
    {
        _connection?.Dispose();
        (_connection, _leader) = (null, string.Empty);
    }

    private async Task ConnectAsync(SourceConnection connection)
    {
        string reason;
        try
        {
            await Task.Delay((int)Math.Max(_pause.Remaining, _lastAttempt + Pause - Environment.TickCount64), connection.Stopping);
            _lastAttempt = Environment.TickCount64;
            var (stream, address) = await _connector.ConnectAsync(connection.Stopping);
            if (_connection != connection || _isStopped)
            {
                await stream.DisposeAsync();
                return;
            }

            _leader = address;
            _logger.LogInformation("Connected to ZooKeeper's leader at {Address} as server {Id}", address, _record.SourceIds.GetValueOrDefault(_replica!.Self.Value));
            connection.Begin(stream, () => _executor.Post(() => Take(connection)));
            Step(new LeaderProxyInput.Connected());
            reason = await connection.Ended;
            if (!connection.HasReceived)
            {
                _connector.ForgetServers();
            }
        }
        catch (Exception e) when (e is not InvariantViolationException)
        {
            // Any failure only causes a new attempt. For example, the certificate may be in the middle of being replaced.
            reason = e.Message;
        }

        if (_connection == connection && !_isStopped)
        {
            Take(connection);
            Report(reason);
            await Task.Delay(Pause, connection.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
            if (_connection == connection)
            {
                Disconnect();
                Step(new LeaderProxyInput.Disconnected(reason));
            }
        }
    }

    /// <summary>Passes received bytes to the core for as long as it accepts them.</summary>
    private void Take(SourceConnection connection)
    {
        while (_connection == connection && _core.AcceptsInput && connection.TryTake(out var bytes))
        {
            Step(new LeaderProxyInput.Received(bytes));
        }
    }
}

/// <summary>Handles failures of a replica that follows ZooKeeper. If the copy can be replaced, the server continues to run.</summary>
internal sealed class CopyFailureHandler(LeaderProxyHost leader, IServerFailureHandler failures) : IServerFailureHandler
{
    /// <inheritdoc/>
    public void Fatal(string message, Exception error)
    {
        if (!leader.TryDiscardCopy(message))
        {
            failures.Fatal(message, error);
        }
    }
}

/// <summary>
/// A connection to ZooKeeper's leader. It reads continuously, because the leader keeps all unsent data in memory. Bytes that the replica cannot accept yet are queued here, up to a limit.
/// </summary>
internal sealed class SourceConnection : IDisposable
{
    /// <summary>Limits the queue. After the last byte of a snapshot, ZooKeeper waits only <c>initLimit</c> ticks for the acknowledgement, and even a slow server must process the queue within that time.</summary>
    private const int MaxQueuedBytes = 16 * 1024 * 1024;
    private const int BufferBytes = 256 * 1024;
    private const int MaxWait = 30_000;
    private readonly ConcurrentQueue<ReadOnlyMemory<byte>> _received = new();
    private readonly System.Threading.Channels.Channel<ReadOnlyMemory<byte>> _toSend =
        System.Threading.Channels.Channel.CreateUnbounded<ReadOnlyMemory<byte>>(new System.Threading.Channels.UnboundedChannelOptions { SingleReader = true });

    private readonly TaskCompletionSource<string> _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _stop = new();
    private Stream? _stream;
    private long _queued;

    public SourceConnection() => Stopping = _stop.Token;

    /// <summary>Cancelled when the connection is closed on this side.</summary>
    public CancellationToken Stopping { get; }

    /// <summary>Completes with the reason when the connection has ended.</summary>
    public Task<string> Ended => _ended.Task;

    /// <summary>Whether the other side has sent anything.</summary>
    public bool HasReceived { get; private set; }

    /// <summary>Starts to read and write.</summary>
    /// <param name="stream">The connection.</param>
    /// <param name="received">Called when something has arrived.</param>
    public void Begin(Stream stream, Action received)
    {
        _stream = stream;
        _ = Task.Run(() => RunAsync(() => ReadAsync(stream, received)));
        _ = Task.Run(() => RunAsync(() => WriteAsync(stream)));
    }

    /// <summary>Sends bytes.</summary>
    public void Send(ReadOnlyMemory<byte> bytes) => _toSend.Writer.TryWrite(bytes);

    /// <summary>Takes the next received bytes.</summary>
    public bool TryTake(out ReadOnlyMemory<byte> bytes)
    {
        if (!_received.TryDequeue(out bytes))
        {
            return false;
        }

        Interlocked.Add(ref _queued, -bytes.Length);
        return true;
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _stop.Cancel();
        _stop.Dispose();
        _toSend.Writer.TryComplete();
        _stream?.Dispose();
    }

    private async Task RunAsync(Func<Task> work)
    {
        try
        {
            await work();
        }
        catch (Exception e)
        {
            _ended.TrySetResult($"the connection to ZooKeeper's leader has ended: {e.Message}");
        }
    }

    private async Task ReadAsync(Stream stream, Action received)
    {
        var buffer = new byte[BufferBytes];
        while (true)
        {
            var length = await stream.ReadAsync(buffer, Stopping);
            if (length == 0)
            {
                throw new IOException("it was closed by the other side");
            }

            HasReceived = true;
            _received.Enqueue(buffer.AsMemory(0, length).ToArray());
            if (Interlocked.Add(ref _queued, length) > MaxQueuedBytes)
            {
                await WaitForCapacityAsync(received);
            }

            received();
        }
    }

    private async Task WaitForCapacityAsync(Action received)
    {
        for (var until = Environment.TickCount64 + MaxWait; Interlocked.Read(ref _queued) > MaxQueuedBytes / 2; await Task.Delay(10, Stopping))
        {
            received();
            if (Environment.TickCount64 > until)
            {
                throw new IOException($"this server has not processed {MaxQueuedBytes} bytes within {MaxWait / 1_000} s");
            }
        }
    }

    private async Task WriteAsync(Stream stream)
    {
        await foreach (var bytes in _toSend.Reader.ReadAllAsync(Stopping))
        {
            await stream.WriteAsync(bytes, Stopping);
        }
    }
}
