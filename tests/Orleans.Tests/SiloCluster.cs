using System.Globalization;
using System.Net;
using GrainKeeper.Client.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Orleans.Configuration;
using Orleans.Runtime.Hosting;
using Orleans.Storage;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Tests;

/// <summary>The silos of a cluster that stores all its data in GrainKeeper: hosts in this process, and processes that can be suspended and killed.</summary>
internal sealed class SiloCluster(GrainKeeperFixture grainKeeperFixture)
{
    /// <summary>A storage provider with the default options.</summary>
    public const string TransactionStorage = "transactions";

    /// <summary>
    /// The storage provider for wallets. In a separate process it can pause before it stores the commit of a transaction that has changed several wallets.
    /// </summary>
    public const string WalletStorage = "wallets";

    private static readonly TimeSpan _processStart = TimeSpan.FromSeconds(120);

    private readonly List<IHost> _hosts = [];
    private readonly List<ChildProcess> _processes = [];

    /// <summary>The name of cluster and service.</summary>
    public string Name { get; } = $"cluster/{Guid.NewGuid():N}";

    /// <summary>The timeout of transactions' locks. A test that shortens it must expect aborts at any time.</summary>
    public int LockSeconds { get; set; } = 60;

    /// <summary>Runs one silo until the process is killed: the program of <see cref="StartProcessAsync"/>.</summary>
    /// <param name="args">
    /// The port of the GrainKeeper server, the cluster's name, the silo's name, its port, the session timeout in
    /// seconds, whether it pauses before a commit, and <see cref="LockSeconds"/>.
    /// </param>
    public static async Task Main(string[] args)
    {
        var builder = Host.CreateApplicationBuilder();
        builder.Logging.ClearProviders();
        builder.Services.AddSingleton<IFatalErrorHandler, IgnoringErrorHandler>();
        builder.UseOrleans(silo => Configure(
            silo,
            settings =>
            {
                GrainKeeperFixture.Configure(settings, int.Parse(args[0], CultureInfo.InvariantCulture));
                settings.SessionTimeout = TimeSpan.FromSeconds(int.Parse(args[4], CultureInfo.InvariantCulture));
            },
            args[1],
            args[2],
            int.Parse(args[3], CultureInfo.InvariantCulture),
            int.Parse(args[6], CultureInfo.InvariantCulture),
            bool.Parse(args[5])));
        using var host = builder.Build();
        await host.StartAsync();
        await System.Console.Out.WriteLineAsync("started");
        await host.WaitForShutdownAsync();
    }

    /// <summary>Returns the number of active silos on which a silo can place grains. It learns their grain types later than their addresses.</summary>
    public static int ActiveSilos(IHost silo)
    {
        var manifests = silo.Services.GetRequiredService<IClusterManifestProvider>().Current.Silos;
        return silo.Services.GetRequiredService<IClusterMembershipService>().CurrentSnapshot.Members.Values.Count(m => m.Status == SiloStatus.Active && manifests.ContainsKey(m.SiloAddress));
    }

    /// <summary>Starts a silo in this process.</summary>
    public Task<IHost> StartSiloAsync(string name) =>
        StartAsync((builder, port) => builder.UseOrleans(
            silo => Configure(silo, grainKeeperFixture.Configure, Name, name, port, LockSeconds)));

    /// <summary>Starts a silo in a process of its own.</summary>
    /// <param name="name">The silo's name.</param>
    /// <param name="sessionSeconds">The timeout of its session.</param>
    /// <param name="pausesCommit">Whether it prints <c>committing</c> before it stores the commit of a transaction that has changed several wallets, waits for a line, and then prints the result.</param>
    public async Task<ChildProcess> StartProcessAsync(string name, int sessionSeconds, bool pausesCommit = false)
    {
        object[] arguments =
        [
            typeof(SiloCluster).Assembly.Location, grainKeeperFixture.Server.GatewayPort, Name, name,
            LoopbackPorts.TakeRange(2), sessionSeconds, pausesCommit, LockSeconds,
        ];
        var process = ChildProcess.Start("dotnet", arguments.Select(a => $"{a}"));
        _processes.Add(process);
        await process.WaitForLineAsync(line => line == "started", _processStart);
        return process;
    }

    /// <summary>Starts a client of the cluster.</summary>
    public Task<IHost> StartClientAsync(Action<IClientBuilder> configure) => StartAsync((builder, _) => builder.UseOrleansClient(client => configure(client
        .UseGrainKeeperClustering(grainKeeperFixture.Configure)
        .Configure<ClusterOptions>(o => (o.ClusterId, o.ServiceId) = (Name, Name)))));

    /// <summary>Stops a host as if its process were killed: it notifies no other silo, and its connections are closed.</summary>
    public async Task EndAsync(IHost host)
    {
        _hosts.Remove(host);
        await host.StopAsync(new CancellationToken(canceled: true));
        await ((IAsyncDisposable)host).DisposeAsync();
    }

    public async Task StopAsync()
    {
        _processes.ForEach(p => p.Dispose());
        foreach (var host in Enumerable.Reverse(_hosts).ToList())
        {
            await EndAsync(host);
        }
    }

    private static void Configure(
        ISiloBuilder silo, Action<GrainKeeperClientSettings> connect, string cluster, string name, int port,
        int lockSeconds, bool pausesCommit = false) => silo
        .UseGrainKeeperClustering((GrainKeeperClusteringOptions o) => connect(o.Client))
        .AddGrainKeeperGrainDirectory()
        .AddGrainKeeperGrainStorageAsDefault((GrainKeeperGrainStorageOptions o) => o.EnforceSingleActivation = true)
        .AddGrainKeeperGrainStorage(TransactionStorage)
        .ConfigureServices(services => services
            .AddSingleton(p => new FailingStorage(p.GetRequiredKeyedService<IGrainStorage>(TransactionStorage)))
            .AddGrainStorage(
                WalletStorage, (p, _) => new PausingStorage(p.GetRequiredService<FailingStorage>(), pausesCommit)))
        .UseGrainKeeperReminders()
        .UseTransactions()
        .ConfigureEndpoints(IPAddress.Loopback, port, port + 1)
        .Configure<ClusterOptions>(o => (o.ClusterId, o.ServiceId) = (cluster, cluster))
        .Configure<ReminderOptions>(o => o.MinimumReminderPeriod = TimeSpan.FromSeconds(1))
        .Configure<SiloOptions>(o => o.SiloName = name)

        // A stall costs only the probe that is in flight. Orleans ends the process of a silo that was declared dead.
        .Configure<ClusterMembershipOptions>(o =>
            (o.ProbeTimeout, o.NumMissedProbesLimit, o.NumVotesForDeathDeclaration) = (TimeSpan.FromSeconds(1), 10, 1))
        .Configure<TransactionalStateOptions>(o =>
        {
            o.RemoteTransactionPingFrequency = o.ConfirmationRetryDelay = TimeSpan.FromSeconds(1);
            o.LockTimeout = TimeSpan.FromSeconds(lockSeconds);
            o.LockAcquireTimeout = o.PrepareTimeout = 2 * o.LockTimeout;
        });

    private async Task<IHost> StartAsync(Action<HostApplicationBuilder, int> configure)
    {
        var builder = Host.CreateApplicationBuilder();
        builder.Logging.ClearProviders();
        configure(builder, LoopbackPorts.TakeRange(2));
        _hosts.Add(builder.Build());
        await _hosts[^1].StartAsync();
        return _hosts[^1];
    }

    /// <summary>Leaves the process running when the silo learns that it was declared dead. Orleans' own handler waits 2 s before it ends the process, and on a busy machine everything can happen in that time.</summary>
    private sealed class IgnoringErrorHandler : IFatalErrorHandler
    {
        public bool IsUnexpected(Exception exception) => true;

        public void OnFatalException(object? sender, string? context, Exception? exception) => System.Console.WriteLine($"fatal: {context} {exception?.Message}");
    }

    /// <summary>See <see cref="StartProcessAsync"/>.</summary>
    private sealed class PausingStorage(IGrainStorage storage, bool pausesCommit) : IGrainStorage
    {
        public Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState) => storage.ReadStateAsync(stateName, grainId, grainState);

        public Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState) => storage.ClearStateAsync(stateName, grainId, grainState);

        public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
        {
            // A commit that other grains must be informed of has a commit record. Only such writes pause.
            if (!pausesCommit || grainState.State is not TransactionalStateRecord<Account> { Metadata.CommitRecords.Count: > 0 })
            {
                await storage.WriteStateAsync(stateName, grainId, grainState);
                return;
            }

            await System.Console.Out.WriteLineAsync("committing");
            await System.Console.In.ReadLineAsync();
            try
            {
                await storage.WriteStateAsync(stateName, grainId, grainState);
                await System.Console.Out.WriteLineAsync("committed");
            }
            catch (InconsistentStateException e)
            {
                await System.Console.Out.WriteLineAsync($"refused: {e.Message}");
                throw;
            }
        }
    }
}
