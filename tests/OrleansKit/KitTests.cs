using System.Collections.Concurrent;
using System.Reflection;
using GrainKeeper.Orleans;
using GrainKeeper.Testing;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Configuration;
using Orleans.Storage;
using Orleans.TestingHost;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;
using Orleans.Transactions.State;
using Orleans.Transactions.TestKit;
using Orleans.Transactions.TestKit.xUnit;

[assembly: CollectionBehavior(DisableTestParallelization = true)]

namespace GrainKeeper.OrleansKit;

/// <summary>
/// Runs Orleans' test kit for transaction storage against GrainKeeper's grain storage. The kit is not a part of this repository:
/// <code>
/// git clone https://github.com/dotnet/orleans ~/orleans
/// dotnet test tests/OrleansKit -c Release -p:OrleansSource=$HOME/orleans
/// </code>
/// </summary>
public class Cluster(short silos, params Type[] settings) : IAsyncLifetime
{
    private static readonly Lazy<Task<GrainKeeperTestServer>> Server = new(() => GrainKeeperTestServer.StartAsync());

    public TestCluster Silos { get; private set; } = null!;

    public IGrainFactory Grains => Silos.GrainFactory!;

    public async Task InitializeAsync()
    {
        await Server.Value;
        var builder = new TestClusterBuilder(silos);
        builder.AddClientBuilderConfigurator<Client>();
        foreach (var type in settings.Prepend(typeof(Storage)))
        {
            builder.Options.SiloBuilderConfiguratorTypes.Add(type.AssemblyQualifiedName!);
        }

        Silos = builder.Build();
        await Silos.DeployAsync();
    }

    public async Task DisposeAsync()
    {
        await Silos.StopAllSilosAsync();
        await Silos.DisposeAsync();
    }

    private sealed class Client : IClientBuilderConfigurator
    {
        public void Configure(IConfiguration configuration, IClientBuilder client) => client.UseTransactions().AddOutgoingGrainCallFilter(ReportTimeoutAsync);

        // With any storage, Orleans 10.4.2 reports some timeouts by an exception that the kit does not expect.
        private static async Task ReportTimeoutAsync(IOutgoingGrainCallContext call)
        {
            try
            {
                await call.Invoke();
            }
            catch (OperationCanceledException e)
            {
                throw new TimeoutException(e.Message, e);
            }
        }
    }

    private sealed class Storage : ISiloConfigurator
    {
        public void Configure(ISiloBuilder silo)
        {
            silo.AddGrainKeeperGrainDirectory((GrainKeeperGrainDirectoryOptions o) => o.Client.Servers = Server.Value.Result.ConnectString);
            silo.AddGrainKeeperGrainStorage(TransactionTestConstants.TransactionStore);
            silo.Services.AddKeyedSingleton<IRemoteCommitService, RemoteCommitService>(TransactionTestConstants.RemoteCommitService);
            silo.UseTransactions();
        }
    }
}

public class Plain() : Cluster(2);

public class Skewed() : Cluster(2, typeof(SkewedClockConfigurator));

/// <summary>A cluster whose storage fails when a test injects a fault.</summary>
public class Controlled() : Cluster(2, typeof(Controlled.Faults))
{
    private sealed class Faults : ISiloConfigurator
    {
        public void Configure(ISiloBuilder silo) => silo.Services
            .AddKeyedSingleton<ITransactionalStateStorageFactory, FailingStorageFactory>(TransactionTestConstants.TransactionStore)
            .AddScoped<ITransactionFaultInjector, SimpleAzureStorageExceptionInjector>()
            .AddScoped(p => (IControlledTransactionFaultInjector)p.GetRequiredService<ITransactionFaultInjector>())
            .AddSingleton<IAttributeToFactoryMapper<FaultInjectionTransactionalStateAttribute>, FaultInjectionTransactionalStateAttributeMapper>()
            .AddTransient<IFaultInjectionTransactionalStateFactory, FaultInjectionTransactionalStateFactory>()
            .AddTransient(typeof(IFaultInjectionTransactionalState<>), typeof(FaultInjectionTransactionalState<>));
    }
}

/// <summary>A cluster in which one write in twenty fails: before or after it was carried out, or with a conflict.</summary>
public class Unreliable() : Cluster(2, typeof(Unreliable.Faults))
{
    private sealed class Faults : ISiloConfigurator
    {
        public void Configure(ISiloBuilder silo)
        {
            silo.Services
                .AddKeyedSingleton<ITransactionalStateStorageFactory, FailingStorageFactory>(TransactionTestConstants.TransactionStore)
                .AddSingleton<ITransactionFaultInjector>(new RandomErrorInjector(0.05));

            // With the usual limits, grains stay locked or unavailable for up to a minute after many of the faults.
            silo.Configure<GrainCollectionOptions>(o => o.DeactivationTimeout = TimeSpan.FromSeconds(2));
            silo.Configure<TransactionalStateOptions>(o => (o.PrepareTimeout, o.RemoteTransactionPingFrequency, o.ConfirmationRetryDelay) = (TimeSpan.FromSeconds(2), TimeSpan.FromSeconds(2), TimeSpan.FromSeconds(1)));
        }
    }
}

public class FailingStorageFactory : ITransactionalStateStorageFactory
{
    public ITransactionalStateStorage<T> Create<T>(string stateName, IGrainContext context)
        where T : class, new()
    {
        var storage = context.ActivationServices.GetRequiredKeyedService<IGrainStorage>(TransactionTestConstants.TransactionStore);
        return new FailingStorage<T>(new TransactionalStateStorageProviderWrapper<T>(storage, stateName, context), context.ActivationServices.GetRequiredService<ITransactionFaultInjector>());
    }

    private sealed class FailingStorage<T>(ITransactionalStateStorage<T> storage, ITransactionFaultInjector faults) : ITransactionalStateStorage<T>
        where T : class, new()
    {
        public Task<TransactionalStorageLoadResponse<T>> Load() => storage.Load();

        public async Task<string> Store(string? tag, TransactionalStateMetaData metadata, List<PendingTransactionState<T>>? prepared, long? committed, long? aborted)
        {
            var transactions = ControlledTransactionFaultInjectorExtensions.GetTransactionIds(metadata, prepared);
            faults.BeforeStore(transactions);
            tag = await storage.Store(tag, metadata, prepared, committed, aborted);
            faults.AfterStore(transactions);
            return tag;
        }
    }
}

/// <summary>Provides a method that the kit calls, but that is private in Orleans 10.4.2.</summary>
internal static class TransactionalStateExtensions
{
    public static Task OnSetupState<T>(this TransactionalState<T> state, Action<IGrainContext, string, TransactionQueue<T>> setup, CancellationToken token)
        where T : class, new() => (Task)typeof(TransactionalState<T>).GetMethod("OnSetupState", BindingFlags.Instance | BindingFlags.NonPublic)!.Invoke(state, [setup, token])!;
}

[GenerateSerializer]
public record Number
{
    [Id(0)]
    public int Value { get; set; }
}

public interface IStorageGrain : IGrainWithGuidKey
{
    Task CallAsync(Guid call);
}

/// <summary>Runs a test's storage calls in the context of a grain activation. The test can pass delegates, because it shares a process with the silos.</summary>
public class StorageGrain(INamedTransactionalStateStorageFactory factory) : Grain, IStorageGrain
{
    private static readonly ConcurrentDictionary<Guid, Func<ITransactionalStateStorage<Number>, Task>> Calls = new();
    private ITransactionalStateStorage<Number>? _storage;

    public Task CallAsync(Guid call) => Calls[call](_storage ??= factory.Create<Number>(TransactionTestConstants.TransactionStore, "number"));

    public sealed class Storage(IStorageGrain grain) : ITransactionalStateStorage<Number>
    {
        public Task<TransactionalStorageLoadResponse<Number>> Load() => CallAsync(s => s.Load());

        public Task<string> Store(string? tag, TransactionalStateMetaData metadata, List<PendingTransactionState<Number>>? prepared, long? committed, long? aborted) =>
            CallAsync(s => s.Store(tag, metadata, prepared, committed, aborted));

        private async Task<T> CallAsync<T>(Func<ITransactionalStateStorage<Number>, Task<T>> call)
        {
            var (id, result) = (Guid.NewGuid(), default(T)!);
            Calls[id] = async s => result = await call(s);
            await grain.CallAsync(id);
            return result;
        }
    }
}

public class StorageTests(Plain c, ITestOutputHelper o) : TransactionalStateStorageTestRunnerxUnit<Number>(
    () => Task.FromResult<ITransactionalStateStorage<Number>>(new StorageGrain.Storage(c.Grains.GetGrain<IStorageGrain>(Guid.NewGuid()))), i => new Number { Value = i }, c.Grains, o), IClassFixture<Plain>;

public class ExclusiveLockTests(Plain c, ITestOutputHelper o) : ExclusiveLockTransactionTestRunnerxUnit(c.Grains, o), IClassFixture<Plain>;

public class GoldenPathTests(Plain c, ITestOutputHelper o) : GoldenPathTransactionTestRunnerxUnit(c.Grains, o), IClassFixture<Plain>;

public class GoldenPathWithSkewedClocksTests(Skewed c, ITestOutputHelper o) : GoldenPathTransactionTestRunnerxUnit(c.Grains, o), IClassFixture<Skewed>;

public class GrainFaultTests(Plain c, ITestOutputHelper o) : GrainFaultTransactionTestRunnerxUnit(c.Grains, o), IClassFixture<Plain>;

public class CommitterFaultTests(Plain c, ITestOutputHelper o) : TocFaultTransactionTestRunnerxUnit(c.Grains, o), IClassFixture<Plain>;

public class CommitterTests(Plain c, ITestOutputHelper o) : TocGoldenPathTestRunnerxUnit(c.Grains, o), IClassFixture<Plain>;

public class ConcurrencyTests(Plain c, ITestOutputHelper o) : TransactionConcurrencyTestRunnerxUnit(c.Grains, o), IClassFixture<Plain>;

public class ScopeTests(Plain c, ITestOutputHelper o) : ScopedTransactionsTestRunnerxUnit(c.Grains, c.Silos.ServiceProvider.GetRequiredService<ITransactionClient>(), o), IClassFixture<Plain>;

public class StorageFaultTests(Controlled c, ITestOutputHelper o) : ControlledFaultInjectionTransactionTestRunnerxUnit(c.Grains, o), IClassFixture<Controlled>;

public class ConsistencyTests(Plain c, ITestOutputHelper o) : ConsistencyTransactionTestRunnerxUnit(c.Grains, o), IClassFixture<Plain>
{
    protected override bool StorageErrorInjectionActive => false;

    protected override bool StorageAdaptorHasLimitedCommitSpace => false;
}

public class ConsistencyWithSkewedClocksTests(Skewed c, ITestOutputHelper o) : ConsistencyTransactionTestRunnerxUnit(c.Grains, o), IClassFixture<Skewed>
{
    protected override bool StorageErrorInjectionActive => false;

    protected override bool StorageAdaptorHasLimitedCommitSpace => false;
}

public class ConsistencyWithStorageFaultsTests(Unreliable c, ITestOutputHelper o) : ConsistencyTransactionTestRunnerxUnit(c.Grains, o), IClassFixture<Unreliable>
{
    protected override bool StorageErrorInjectionActive => true;

    protected override bool StorageAdaptorHasLimitedCommitSpace => false;
}

/// <summary>Each test has a cluster of its own, because it stops a silo.</summary>
public sealed class RecoveryTests : TransactionRecoveryTestsRunnerxUnit, IAsyncLifetime
{
    private readonly Cluster _cluster;

    public RecoveryTests(ITestOutputHelper o)
        : this(Start(), o)
    {
    }

    private RecoveryTests(Cluster cluster, ITestOutputHelper o)
        : base(cluster.Silos, o) => _cluster = cluster;

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _cluster.DisposeAsync();

    [Fact]
    public Task Manager_waits() => TransactionWillRecoverAfterManagerWait(TransactionTestConstants.SingleStateTransactionalGrain);

    [Fact]
    public Task Participant_has_prepared() => TransactionWillRecoverAfterRemotePreparePersisted(TransactionTestConstants.SingleStateTransactionalGrain);

    [Fact]
    public Task Manager_has_committed() => TransactionWillRecoverAfterLocalCommitStored(TransactionTestConstants.SingleStateTransactionalGrain);

    private static Cluster Start()
    {
        var cluster = new Cluster(4);
        Task.Run(cluster.InitializeAsync).GetAwaiter().GetResult();
        return cluster;
    }
}
