using System.Collections.Concurrent;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Calls the leader of a tree, whichever server that is. It follows <see cref="TransactionStatus.NotLeader"/> redirects, skips failed servers,
/// and repeats calls that are safe to repeat, until an answer arrives or the time is up. The client is connected to one server, which forwards
/// the calls, so it does not notice when the called server fails. While a call takes long, the client therefore asks the connected server for
/// the current leader, and abandons the call if the leader has changed. Each instance serves one operation; not thread-safe.
/// </summary>
/// <param name="servers">The servers.</param>
/// <param name="leaders">The last known leader of each tree.</param>
/// <param name="tree">The tree.</param>
/// <param name="until">When to stop, as a value of <see cref="ProgramContext.Ticks"/>.</param>
internal sealed class LeaderRpcClient(IRpcClientPool servers, ConcurrentDictionary<string, int> leaders, string tree, long until) : IAsyncDisposable
{
    private static readonly TimeSpan MinConnectTimeout = TimeSpan.FromMilliseconds(750);
    private static readonly TimeSpan MaxConnectTimeout = TimeSpan.FromSeconds(3);

    /// <summary>The timeout for asking the connected server for the leader. The server answers without waiting, so one that exceeds this hangs or is disconnected.</summary>
    private static readonly TimeSpan LeaderQueryTimeout = TimeSpan.FromSeconds(2);

    /// <summary>The minimum interval, in milliseconds, at which the client asks for the current leader while a call is unanswered.</summary>
    private const int MinLeaderPollInterval = 250;

    private const int MaxLeaderPollInterval = 1_000;
    private const int MinRetryDelay = 20;
    private const int MaxRetryDelay = 1_000;

    /// <summary>How long, in milliseconds, to stay with a server that knows no leader. An election normally takes no longer, and a new connection costs more than another call.</summary>
    private const int LeaderlessTimeout = 300;

    private IRpcClientLease? _access;
    private int? _leader = leaders.TryGetValue(tree, out var last) ? last : null;
    private TimeSpan _connectTimeout = MaxConnectTimeout;
    private long? _failingSince;
    private long? _leaderlessSince;
    private bool _isSent;
    private bool _retriesImmediately;

    /// <summary>Whether a call may have reached the server although no answer arrived.</summary>
    public bool HasUnknownOutcome { get; private set; }

    /// <summary>The most recent error.</summary>
    public string LastError { get; private set; } = "no server was tried";

    /// <summary>The remaining time.</summary>
    public TimeSpan TimeRemaining => TimeSpan.FromMilliseconds(Math.Max(0, until - ProgramContext.Ticks));

    /// <summary>Repeats a call until the answer is neither <see cref="TransactionStatus.NotLeader"/> nor <see cref="TransactionStatus.Overloaded"/>.</summary>
    /// <param name="call">The call; its second argument is how long it may wait on the server.</param>
    /// <param name="wait">The maximum wait on the server.</param>
    /// <param name="cancellationToken">Cancels the call.</param>
    /// <returns>The answer; null if the time is up.</returns>
    public async Task<TransactionAnswer?> CallAsync(Func<ITransactionCoordinator, int, Task<TransactionAnswer>> call, TimeSpan wait, CancellationToken cancellationToken)
    {
        while (TimeRemaining > TimeSpan.Zero)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (await TryAsync(call, wait, cancellationToken).OnPool() is { } answer)
            {
                (_failingSince, _isSent) = (null, false);
                return answer;
            }
        }

        return null;
    }

    public ValueTask DisposeAsync() => _access?.DisposeAsync() ?? ValueTask.CompletedTask;

    private async Task<TransactionAnswer?> TryAsync(Func<ITransactionCoordinator, int, Task<TransactionAnswer>> call, TimeSpan wait, CancellationToken cancellationToken)
    {
        try
        {
            _access ??= await servers.ConnectAsync(Min(_connectTimeout, TimeRemaining), cancellationToken).OnPool();
        }
        catch (Exception e) when (e is ServerConnectionException or TimeoutException)
        {
            // The next attempt gives a slow server more time.
            _connectTimeout = Min(_connectTimeout * 2, MaxConnectTimeout);
            LastError = e.Message;
            await PauseAsync(cancellationToken).OnPool();
            return null;
        }

        var server = _leader ?? _access.Info.Server;
        var waits = (int)Min(wait, TimeRemaining).TotalMilliseconds;
        try
        {
            var called = _access.CallCoordinatorAsync(server, tree, g => call(g, waits), Min(TimeSpan.FromMilliseconds(waits) + IServerRpcClient.Deadline, TimeRemaining + TimeSpan.FromMilliseconds(200)), cancellationToken);
            if (await HasLeaderChangedAsync(_access, called, server, cancellationToken).OnPool())
            {
                // The result no longer matters, even if the call fails.
                _ = called.ContinueWith(static t => t.Exception, CancellationToken.None, TaskContinuationOptions.OnlyOnFaulted | TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);
                HasUnknownOutcome = true;
            }
            else if (await AcceptAnswerAsync(await called.OnPool(), server).OnPool())
            {
                return called.Result;
            }
        }
        catch (Exception e) when (e is ServerConnectionException or TimeoutException)
        {
            HasUnknownOutcome = true;
            LastError = $"server {server}: {e.Message}";
            if (server == _access.Info.Server)
            {
                await DisconnectAsync().OnPool();
            }
            else
            {
                // Keep the connection: the connected server may be healthy and know the current leader. If it has failed too, the next call detects this.
                ForgetLeader();
            }
        }

        await PauseAsync(cancellationToken).OnPool();
        return null;
    }

    /// <returns>True if the answer is to be returned to the caller; false if the call must be repeated.</returns>
    private async ValueTask<bool> AcceptAnswerAsync(TransactionAnswer answer, int server)
    {
        if (answer.Status is not (TransactionStatus.NotLeader or TransactionStatus.Overloaded))
        {
            _leader = leaders[tree] = server;
            _leaderlessSince = null;
            return true;
        }

        LastError = $"server {server}: {answer.Reason}";
        if (answer is { Status: TransactionStatus.NotLeader, KnownLeader: { } leader } && leader != server)
        {
            // During a change of leaders two servers may name each other. The client follows only the first hint at once.
            // A hint does not end the leaderless time, because a standby names a leader that accepts nothing.
            _leader = leader;
            (_retriesImmediately, _isSent) = (!_isSent, true);
        }
        else if (answer.Status == TransactionStatus.NotLeader)
        {
            ForgetLeader();
            _leaderlessSince ??= ProgramContext.Ticks;
            if (ProgramContext.Ticks - _leaderlessSince >= LeaderlessTimeout)
            {
                await DisconnectAsync().OnPool();
            }
        }

        return false;
    }

    /// <summary>Waits for the end of a call, or until the connected server follows another leader than the called server, or no longer answers.</summary>
    private async Task<bool> HasLeaderChangedAsync(IRpcClientLease access, Task called, int server, CancellationToken cancellationToken)
    {
        var begun = ProgramContext.Ticks;
        while (true)
        {
            // Many calls may wait for a long time, for example for locks, so the interval grows.
            var pause = Math.Clamp((ProgramContext.Ticks - begun) / 4, MinLeaderPollInterval, MaxLeaderPollInterval);
            await called.WaitAsync(TimeSpan.FromMilliseconds(pause), ProgramContext.Time, cancellationToken)
                .EndedOnPool();
            if (called.IsCompleted)
            {
                return false;
            }

            cancellationToken.ThrowIfCancellationRequested();
            TransactionAnswer seen;
            try
            {
                // A server that does not lead the tree names the leader, whichever transaction the query is for.
                seen = await access.CallCoordinatorAsync(
                    access.Info.Server, tree, g => g.QueryTransaction(TransactionQuery.Of($"{tree}:1:1"), 0),
                    LeaderQueryTimeout, cancellationToken).OnPool();
            }
            catch (Exception e) when (e is ServerConnectionException or TimeoutException)
            {
                LastError = $"server {access.Info.Server}: {e.Message}";
                await DisconnectAsync().OnPool();
                return true;
            }

            var leader = seen.Status == TransactionStatus.NotLeader ? seen.KnownLeader : access.Info.Server;
            if (leader != server && !called.IsCompleted)
            {
                LastError = $"server {server} no longer leads tree '{tree}'";
                ForgetLeader();
                _leader = leader;
                return true;
            }
        }
    }

    private void ForgetLeader()
    {
        _leader = null;
        leaders.TryRemove(tree, out _);
    }

    private async ValueTask DisconnectAsync()
    {
        ForgetLeader();
        _leaderlessSince = null;

        // Use a short timeout for the next connection, because it may go to a server that has just failed.
        _connectTimeout = MinConnectTimeout;
        if (_access is { } access)
        {
            _access = null;
            access.Discard();
            await access.DisposeAsync().OnPool();
        }
    }

    // Each pause is a tenth of the time since the first failure, within limits. A caller thus notices the end of an
    // outage at most 10% late, and many waiting clients do not overload servers that are recovering.
    private async Task PauseAsync(CancellationToken cancellationToken)
    {
        if (_retriesImmediately)
        {
            _retriesImmediately = false;
            return;
        }

        _failingSince ??= ProgramContext.Ticks;
        var pause = Math.Clamp((ProgramContext.Ticks - _failingSince.Value) / 10, MinRetryDelay, MaxRetryDelay);
        var time = Min(TimeSpan.FromMilliseconds(pause), TimeRemaining);
        await Task.Delay(time, ProgramContext.Time, cancellationToken).OnPool();
    }

    private static TimeSpan Min(TimeSpan a, TimeSpan b) => a < b ? a : b;
}
