using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Orleans.Configuration;
using Orleans.Storage;
using Orleans.TestingHost;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>A user's cluster on TestingHost, with an Orleans client, beside a GrainKeeper server.</summary>
internal sealed class PurseCluster(string servers, PurseStorage storage) : IAsyncDisposable
{
    public const string Records = "/grainkeeper/transactions";

    private InProcessTestCluster? _cluster;

    public PurseStorage Storage => storage;

    public RecordingLoggerProvider Log { get; } = new();

    public RecordingLoggerProvider ClientLog { get; } = new();

    /// <summary>The caller's session.</summary>
    public GrainKeeperClient Keeper { get; private set; } = null!;

    public IClusterClient Client => _cluster!.Client!;

    public IServiceProvider Silo => _cluster!.Silos[0].ServiceProvider;

    public GrainTransactions Grains => Client.ServiceProvider.GetRequiredService<GrainTransactions>();

    public Action<ISiloBuilder> Configure { get; init; } = silo => silo.UseGrainKeeperTransactions();

    /// <summary>Returns the connect string of a new chroot.</summary>
    public static async Task<string> CreateChrootAsync(GrainKeeperFixture fixture) =>
        $"localhost:{fixture.Server.GatewayPort}{(await fixture.Client.CreateAsync($"/{Guid.NewGuid():N}")).Path}";

    /// <summary>Runs a function outside of the caller's work, as another request or process does.</summary>
    public static Task RunElsewhere(Func<Task> function)
    {
        using (ExecutionContext.SuppressFlow())
        {
            return Task.Run(function);
        }
    }

    public async Task<PurseCluster> StartAsync(short silos = 1)
    {
        var builder = new InProcessTestClusterBuilder(silos);
        (builder.Options.ConfigureFileLogging, builder.Options.ServiceId) = (false, "bank");
        builder.ConfigureSilo((_, silo) =>
        {
            silo.Services.AddLogging(logging => logging.ClearProviders().AddProvider(Log))
                .AddGrainKeeperClient(s => (s.Servers, s.ClusterId) = (servers, TestSilo.Cluster))
                .AddKeyedSingleton(nameof(INotary), new Coins())
                .AddSingleton(p => new FailingStorage(storage.Connect(p.GetRequiredService<IGrainStorageSerializer>())))
                .AddSingleton<IGrainStorage>(p => p.GetRequiredService<FailingStorage>());

            // No test may pass because Orleans breaks a lock.
            silo.Configure<TransactionalStateOptions>(o => o.LockTimeout = o.LockAcquireTimeout = TimeSpan.FromDays(1));
            silo.Configure<TransactionalStateOptions>(o => o.ConfirmationRetryDelay = TimeSpan.FromSeconds(1));
            Configure(silo);
        });
        builder.ConfigureClient(c => c.UseGrainKeeperTransactions().Services
            .AddLogging(l => l.ClearProviders().AddProvider(ClientLog)));
        _cluster = builder.Build();
        await _cluster.DeployAsync();
        Keeper = await ConnectAsync();
        return this;
    }

    public Task<GrainKeeperClient> ConnectAsync(string? others = null, bool detectsRollbacks = true) =>
        GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(others ?? servers), ClusterId = TestSilo.Cluster, RenewSession = true,
            SessionTimeout = TimeSpan.FromSeconds(10), ConnectTimeout = TimeSpan.FromSeconds(60),
            DetectRollbacks = detectsRollbacks,
        });

    public IPurse NewPurse() => Client.GetGrain<IPurse>($"Zoë, \"a/b\" +%20 {Guid.NewGuid():N}");

    /// <summary>Returns this cluster's reference to a grain of another cluster.</summary>
    public IPurse Find(IPurse purse) => Client.GetGrain<IPurse>(purse.GetPrimaryKeyString());

    /// <summary>Begins a transaction that adds an amount to each purse.</summary>
    public async Task<TransactionBuilder> AddAsync(
        int amount, IPurse[] purses, GrainKeeperClient? caller = null, bool waits = true)
    {
        var transaction = await (caller ?? Keeper).Transactions.BeginAsync(new() { WaitForParticipants = waits });
        foreach (var purse in purses)
        {
            await transaction.EnlistAsync(Grains, () => purse.Add(amount));
        }

        return transaction;
    }

    /// <summary>Like a transaction in a silo of 0.7.0, this one does not wait for earlier writers.</summary>
    public async Task<TransactionBuilder> AddAtOnceAsync(int amount, IPurse purse)
    {
        var transaction = await Keeper.Transactions.BeginAsync();
        await transaction.EnlistAsync(Grains, () =>
        {
            RequestContext.Clear();
            return purse.Add(amount);
        });
        return transaction;
    }

    /// <summary>Like a read in a silo of 0.8.0, this one does not wait for earlier writers.</summary>
    public Task<int> ReadAtOnceAsync(TransactionBuilder transaction, IPurse purse) =>
        transaction.EnlistAsync(Grains, () =>
        {
            RequestContext.Clear();
            return purse.Read();
        });

    /// <summary>Commits 30 for two purses. The second stays prepared until its storage is repaired.</summary>
    /// <returns>The second purse.</returns>
    public async Task<IPurse> CommitHalfAsync(Func<TransactionBuilder, Task>? beforeCommit = null)
    {
        var (first, second) = (NewPurse(), NewPurse());
        storage.KeepPrepared(second);
        await using var transaction = await AddAsync(30, [first, second], waits: false);
        await (beforeCommit?.Invoke(transaction) ?? Task.CompletedTask);
        await transaction.CommitOrThrowAsync();
        Assert.Equal(((30, 0), (0, 1)), (storage.Of(first), storage.Of(second)));
        return second;
    }

    /// <summary>Starts a commit that stops before its decision, until the transaction is disposed of.</summary>
    public void BeginCommit(TransactionBuilder transaction) =>
        _ = transaction.Enlist(new SilentResource(Grains.Name)).TryCommitAsync();

    /// <summary>Calls <see cref="BeginCommit"/>, and waits for the prepared version of a purse.</summary>
    public async Task PrepareAsync(TransactionBuilder transaction, IPurse purse)
    {
        BeginCommit(transaction);
        await Eventually.Is(() => storage.Of(purse).Pending == 1, "a prepared version");
    }

    /// <summary>Waits until the storage has a balance, and nothing prepared. It does not call the grain.</summary>
    public Task SettlesAsync(IPurse purse, int balance) =>
        Eventually.Is(() => storage.Of(purse) == (balance, 0), () => $"{storage.Of(purse)}, not {balance}\n{Log}");

    public Task LogsAsync(string text) => Eventually.Is(() => Log.Contains(text), () => $"'{text}' in\n{Log}");

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _cluster, null) is { } cluster)
        {
            await Keeper.DisposeAsync();
            await cluster.DisposeAsync();
        }
    }

    private sealed class SilentResource(string name) : ITransactionResource
    {
        public string Name => name;

        public string DatabaseId => name;

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            new TaskCompletionSource<string?>().Task.WaitAsync(cancellationToken);

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}

/// <summary>Two silos that the tests of a class share.</summary>
public sealed class PurseFixture(GrainKeeperFixture keeper) : IAsyncLifetime
{
    internal PurseCluster Cluster { get; private set; } = null!;

    public async Task InitializeAsync() =>
        Cluster = await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), new()).StartAsync(silos: 2);

    public Task DisposeAsync() => Cluster.DisposeAsync().AsTask();
}
