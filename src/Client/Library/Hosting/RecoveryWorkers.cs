using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// The recovery workers of a host, which prepares transactions only in their databases. <c>AddGrainKeeperClient</c> and
/// <c>AddGrainKeeperTransactions</c> register it as a service. A keyed client has its own, with the same key.
/// Thread-safe.
/// </summary>
public sealed class RecoveryWorkers : IAsyncDisposable, IDisposable
{
    // A driver may ignore the cancellation while it connects.
    private static readonly TimeSpan DisposalWait = TimeSpan.FromSeconds(5);

    private readonly Lock _lock = new();
    private readonly CancellationTokenSource _stopping = new();
    private readonly HashSet<object> _started = [];
    private readonly List<Task> _loops = [];
    private readonly IServiceProvider _services;
    private readonly string? _clientKey;
    private readonly GrainKeeperClient? _session;
    private readonly RecoveryRegistration[] _registered;
    private readonly bool _areEnabled;
    private RecoveryWorker? _recovery;
    private bool _isStopped;

    private RecoveryWorkers(IServiceProvider services, string? clientKey)
    {
        (_services, _clientKey) = (services, clientKey);
        _registered = [.. services.GetServices<RecoveryRegistration>().Where(each => each.ClientKey == clientKey)];

        // A program's wrapper of the host's client need not reveal it.
        _session = Find<IGrainKeeperClient>()?.Unwrap() ?? Find<GrainKeeperClient>();
        _session?.Workers.StartWorkers = StartRegistered;
        _areEnabled = TransactionSwitch.IsOn(services);
        _session?.Workers.DisabledBy = _areEnabled ? null : TransactionSwitch.Key;
    }

    /// <summary>
    /// Starts workers for further databases, such as that of a new tenant. They run until the host stops. The next
    /// commit may use these databases, also if this is called in its work. After a restart, add them again at once,
    /// because they may have unfinished transactions.
    /// </summary>
    /// <example>
    /// <code>
    /// workers.Add(tenant.Id, o => o.Recover(tenant.DataSource));
    /// </code>
    /// </example>
    /// <param name="key">Identifies the databases. Further calls with the same key do nothing.</param>
    /// <param name="configure">Names the databases. If it throws, the key stays unused.</param>
    /// <remarks>
    /// It does nothing after the workers have stopped, or if <c>GrainKeeper:JoinTransactions</c> is false.
    /// </remarks>
    public void Add(string key, Action<TransactionRecoveryOptions> configure)
    {
        ArgumentException.ThrowIfNullOrEmpty(key);
        ArgumentNullException.ThrowIfNull(configure);
        Start(key, configure);
    }

    void IDisposable.Dispose() => _ = EndLoops();

    async ValueTask IAsyncDisposable.DisposeAsync() =>
        await EndLoops().WaitAsync(DisposalWait).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    internal static void Register(IServiceCollection services, string? clientKey)
    {
        TransactionSwitch.Register(services);
        services.TryAdd(clientKey is null
            ? ServiceDescriptor.Singleton(provider => new RecoveryWorkers(provider, null))
            : ServiceDescriptor.KeyedSingleton(clientKey, (provider, _) => new RecoveryWorkers(provider, clientKey)));
    }

    internal static RecoveryWorkers Of(IServiceProvider services, string? clientKey) => clientKey is null
        ? services.GetRequiredService<RecoveryWorkers>()
        : services.GetRequiredKeyedService<RecoveryWorkers>(clientKey);

    internal void StartRegistered() => Array.ForEach(_registered, Start);

    internal void Start(RecoveryRegistration registration) =>
        Start(registration, options => registration.Configure(_services, options));

    internal async Task StopAsync(CancellationToken token)
    {
        // The program may have registered a client of its own, which no other service waits for.
        await (_session?.Branches.DrainAsync(token) ?? Task.CompletedTask).ConfigureAwait(false);
        await EndLoops().WaitAsync(token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private void Start(object key, Action<TransactionRecoveryOptions> configure)
    {
        lock (_lock)
        {
            if (!_areEnabled || _isStopped || _started.Contains(key))
            {
                return;
            }

            var (options, token) = (new TransactionRecoveryOptions(), _stopping.Token);
            configure(options);
            var recovery = _recovery ??= CreateRecovery();
            _started.Add(key);

            // The caller may be a transaction's work, of which the statements of a worker are no part.
            using var flow = ExecutionContext.SuppressFlow();
            foreach (var database in options.Databases)
            {
                recovery.Coverage.AddWorker(database);
                _loops.Add(Task.Run(
                    () => UntracedFlow.RunAsync(() => recovery.RunAsync(database, token)), CancellationToken.None));
            }
        }
    }

    private RecoveryWorker CreateRecovery()
    {
        var client = Find<IGrainKeeperClient>() ?? throw new InvalidOperationException(
            "AddGrainKeeperTransactions needs a client: call "
            + (_clientKey is null ? "AddGrainKeeperClient" : $"AddKeyedGrainKeeperClient(\"{_clientKey}\", …)")
            + " too");
        var logger = _services.GetService<ILogger<TransactionRecoveryService>>() ?? (ILogger)NullLogger.Instance;
        return new(client, TimeProvider.System, logger) { Coverage = _session?.Workers ?? new() };
    }

    private T? Find<T>() => _clientKey is null ? _services.GetService<T>() : _services.GetKeyedService<T>(_clientKey);

    private Task EndLoops()
    {
        lock (_lock)
        {
            _isStopped = true;

            // The callbacks do not run on this thread, because a driver's cancellation may block.
            return Task.WhenAll([_stopping.CancelAsync(), .. _loops]);
        }
    }
}
