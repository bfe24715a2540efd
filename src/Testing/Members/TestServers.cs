using System.Text;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Testing.Network;

namespace GrainKeeper.Testing.Members;

/// <summary>The servers of a test during its whole run: which of them are running, their data, and the network between them.</summary>
internal sealed class TestServers : IAsyncDisposable
{
    public const int MostServers = 9;

    /// <summary>Long enough that a leader does not lose its leadership when the process stalls for seconds, as test processes do. Killed servers are detected immediately by their broken connections.</summary>
    public const int SyncTimeout = 5_000;

    /// <summary>The digest of the password in <see cref="GrainKeeperTestHost.Administrator"/>.</summary>
    public const string SuperDigest = "super:DyNYQEQvajljsxlhf5uS4PJ9R28=";

    private static readonly byte[] _secret = Encoding.ASCII.GetBytes("the secret of a test");
    private readonly GrainKeeperTestOptions _options;
    private readonly TestFolder _data = new();
    private readonly ReservedPorts _ports;
    private readonly Lock _lock = new();
    private readonly SortedDictionary<int, TestServerInstance> _running = [];
    private long _ahead;
    private int _disposed;

    public TestServers(int count, GrainKeeperTestOptions options)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(count, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(count, MostServers);
        options.Validate();
        _options = options;
        _ports = new ReservedPorts(2 * count);
        Entries = [.. Enumerable.Range(1, count).Select(i => new ServerEntry(new ServerId(i), "127.0.0.1", _ports.Ports[(2 * i) - 2], _ports.Ports[(2 * i) - 1]))];
        Network = new TestNetwork(Entries);
    }

    public IReadOnlyList<ServerEntry> Entries { get; }

    public TestNetwork Network { get; }

    /// <summary>The running servers, by id.</summary>
    public IReadOnlyList<TestServerInstance> Running
    {
        get
        {
            lock (_lock)
            {
                return [.. _running.Values];
            }
        }
    }

    /// <summary>Returns a server, running or not.</summary>
    /// <exception cref="ArgumentOutOfRangeException">No server has this id.</exception>
    public ServerEntry Find(int id) =>
        Entries.FirstOrDefault(s => s.Id.Value == id) ?? throw new ArgumentOutOfRangeException(nameof(id), id, $"the server does not exist: ids are 1 to {Entries.Count}");

    /// <summary>Starts all servers, and waits until they serve.</summary>
    public async Task StartAsync(CancellationToken cancellationToken)
    {
        try
        {
            await Task.WhenAll(Entries.Select(e => Task.Run(() => StartAsync(e.Id), cancellationToken))).ConfigureAwait(false);
            await WithTimeoutAsync("start", WaitForLeaderAsync, cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            await DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Ends a server without a shutdown, if it runs.</summary>
    public async Task KillAsync(int id)
    {
        if (Take(id) is { } member)
        {
            Network.Kill(id);
            await member.DisposeAsync().ConfigureAwait(false);
            Network.Revive(id);
        }
    }

    /// <summary>Stops a server as an operator does, if it runs.</summary>
    public Task StopAsync(int id) => Take(id)?.StopAsync() ?? Task.CompletedTask;

    /// <summary>Starts a server with its data and ports, after killing it if it runs. Waits until it serves, unless it cannot reach a quorum.</summary>
    public async Task RestartAsync(int id, CancellationToken cancellationToken)
    {
        await KillAsync(id).ConfigureAwait(false);

        // A pause affects only the previous process.
        Network.Resume(id);
        await StartAsync(new ServerId(id)).ConfigureAwait(false);
        if (2 * Running.Count(m => Network.AreConnected(id, m.Id)) > Entries.Count)
        {
            await WithTimeoutAsync($"wait until server {id} serves", token => ServeAsync(id, token), cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Waits until a server knows no leader, or does not run.</summary>
    public async Task WaitUntilLeaderlessAsync(int id, CancellationToken cancellationToken)
    {
        Find(id);
        while (Running.Any(m => m.Id == id && m.Leader is not null))
        {
            await Task.Delay(TestServerInstance.Pause, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <inheritdoc cref="WithTimeoutAsync{T}"/>
    public Task WithTimeoutAsync(string what, Func<CancellationToken, Task> act, CancellationToken cancellationToken) => WithTimeoutAsync(
        what,
        async token =>
        {
            await act(token).ConfigureAwait(false);
            return true;
        },
        cancellationToken);

    /// <summary>Runs an operation with the timeout of the options.</summary>
    /// <exception cref="TimeoutException">The operation took longer; the message describes the state of each server.</exception>
    public async Task<T> WithTimeoutAsync<T>(string what, Func<CancellationToken, Task<T>> act, CancellationToken cancellationToken)
    {
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        timeout.CancelAfter(_options.Patience);
        try
        {
            return await act(timeout.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException e) when (!cancellationToken.IsCancellationRequested)
        {
            var servers = string.Join(Environment.NewLine, Entries.Select(s => Running.FirstOrDefault(m => m.Id == s.Id.Value)?.ToString() ?? $"server {s.Id}: does not run"));
            throw new TimeoutException($"{_options.Patience.TotalSeconds:0.#} s were not enough to {what}.{Environment.NewLine}{servers}", e);
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _disposed, 1) != 0)
        {
            return;
        }

        Network.ResumeAll();
        await Task.WhenAll(Running.Select(m => KillAsync(m.Id))).ConfigureAwait(false);
        _ports.Dispose();
        _data.Dispose();
    }

    /// <summary>Advances the clocks of all servers, including those that start later.</summary>
    public void AdvanceClocks(long milliseconds)
    {
        lock (_lock)
        {
            _ahead += milliseconds;
            foreach (var member in _running.Values)
            {
                member.AdvanceClock(milliseconds);
            }
        }
    }

    /// <summary>Waits until a server leads, and all servers that are connected to it serve.</summary>
    /// <returns>The leader's id.</returns>
    public async Task<int> WaitForLeaderAsync(CancellationToken cancellationToken)
    {
        while (true)
        {
            using var enough = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
            var serving = Running.Where(m => Network.AreConnected(m.Id, m.Id)).ToDictionary(m => m.Id, m => ServeAsync(m.Id, enough.Token));
            if (serving.Count == 0)
            {
                throw new InvalidOperationException("no running server can lead: start one, or resume a paused one");
            }

            try
            {
                // Servers in a minority partition never serve.
                var leader = await (await Task.WhenAny(serving.Values).ConfigureAwait(false)).ConfigureAwait(false);
                var leaders = await Task.WhenAll(serving.Where(s => Network.AreConnected(leader, s.Key)).Select(s => s.Value)).ConfigureAwait(false);
                if (serving.ContainsKey(leader) && leaders.All(l => l == leader))
                {
                    return leader;
                }
            }
            catch (Exception) when (!cancellationToken.IsCancellationRequested && serving.Keys.Except(Running.Select(m => m.Id)).Any())
            {
                // One of the servers was stopped in the meantime, so query the others again.
            }
            finally
            {
                await enough.CancelAsync().ConfigureAwait(false);
            }
        }
    }

    /// <summary>Waits until a server serves.</summary>
    /// <returns>The id of its leader.</returns>
    private async Task<int> ServeAsync(int id, CancellationToken cancellationToken)
    {
        while (true)
        {
            var member = Running.FirstOrDefault(m => m.Id == id) ?? throw new InvalidOperationException($"server {id} does not run: start it again with RestartAsync");
            await using (await member.BeginSessionAsync(TreeName.Root, cancellationToken).ConfigureAwait(false))
            {
                if (member.Leader is { } leader)
                {
                    return leader;
                }
            }
        }
    }

    private async Task StartAsync(ServerId id)
    {
        var member = await TestServerInstance.StartAsync(ConfigurationOf(id), Network, _options, Volatile.Read(ref _ahead)).ConfigureAwait(false);
        lock (_lock)
        {
            _running.Add(id.Value, member);
        }
    }

    private TestServerInstance? Take(int id)
    {
        Find(id);
        lock (_lock)
        {
            return _running.Remove(id, out var member) ? member : null;
        }
    }

    private ServerConfiguration ConfigurationOf(ServerId id)
    {
        var directory = Path.Combine(_data.Path, id.ToString());
        var configuration = new ServerConfiguration
        {
            Self = id,
            Servers = Entries,
            ClusterId = GrainKeeperTestHost.ClusterId,
            DataDirectory = directory,
            LogDirectory = directory,
            Secret = _secret,
            Replica = new ReplicaOptions
            {
                Secret = _secret,
                SuperDigest = SuperDigest,

                // Tests need short sessions.
                TickTime = 500,
                MaxSessionTimeout = 40_000,
                Zab = new ZabOptions { SyncTimeout = SyncTimeout },
            },

            // All servers start at about the same time.
            Election = new ElectionOptions { Secret = _secret, FinalizeWait = 10 },
            SegmentBytes = 1024 * 1024,

            // Tests control which server leads.
            BalanceLeaders = false,
            Clients = new ClientSettings { AdminPort = null },
        };
        return _options.Configure?.Invoke(configuration) ?? configuration;
    }
}
