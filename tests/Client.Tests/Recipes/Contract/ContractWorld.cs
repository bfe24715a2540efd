using System.Collections.Concurrent;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Client.Tests.Recipes.Contract;

/// <summary>A replica whose clock advances while a test waits, and two programs of a team.</summary>
internal sealed class ContractWorld : TimeProvider, IAsyncDisposable
{
    private static readonly TimeSpan Step = TimeSpan.FromMilliseconds(250);
    private readonly ConcurrentStack<GrainKeeperClient> _clients = [];
    private readonly FakeLogCollector _log = new();
    private Task _gate = Task.CompletedTask;
    private GrainKeeperClient _administrator = null!;

    public LoopbackReplica Replica { get; } = new();

    /// <summary>The options of the program under test, which alone uses server 1.</summary>
    public GrainKeeperClientOptions Options { get; private set; } = null!;

    /// <summary>The client of the program under test.</summary>
    public GrainKeeperClient Client { get; private set; } = null!;

    public GrainKeeperClient Other { get; private set; } = null!;

    /// <summary>Stops the program under test.</summary>
    public CancellationTokenSource Stop { get; set; } = new();

    /// <summary>The values that the other program has written, by path.</summary>
    public Dictionary<string, string> Written { get; } = [];

    public bool HasReachedGate { get; private set; }

    public string Warnings => string.Join('\n', _log.GetSnapshot()
        .Where(line => line.Level >= LogLevel.Warning).Select(line => $"{line.Message} {line.Exception?.Message}"));

    public static async Task<ContractWorld> StartAsync(bool isProtected = false)
    {
        var world = new ContractWorld();
        var team = LoopbackReplica.Options("two:2") with
        {
            Credentials = isProtected ? [ClientCredentials.Parse("digest:team:secret")] : [],
            DefaultAcl = isProtected ? AclList.Inherited : null,
            RenewSession = true,
            TimeProvider = world.Replica.Clock,
        };
        world._administrator = await world.ConnectAsync(team);
        await world._administrator.CreateAsync("/team", acl: isProtected ? AclList.Creator : AclList.Open);
        await world._administrator.SetAclAsync("/", AclList.ReadOnly);
        world.Other = await world.ConnectAsync(team with { Servers = ConnectString.Parse("two:2/team") });
        world.Options = team with { Servers = ConnectString.Parse("one:1/team"), Logger = new FakeLogger(world._log) };
        world.Client = await world.ConnectAsync(world.Options);
        return world;
    }

    public async Task<GrainKeeperClient> ConnectAsync(GrainKeeperClientOptions options)
    {
        var client = await Replica.ConnectAsync(options);
        _clients.Push(client);
        return client;
    }

    public override DateTimeOffset GetUtcNow() => DateTimeOffset.UtcNow + Replica.Ahead;

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
        (period == Timeout.InfiniteTimeSpan ? Replica.Clock : System).CreateTimer(callback, state, dueTime, period);

    /// <summary>Advances the clock until a condition holds.</summary>
    public Task UntilAsync(Func<Task<bool>> holds, string what) => Eventually.Is(
        async () => await holds() || await PassAsync(), what, seen: () => Warnings);

    /// <summary>Advances the clock until work has ended.</summary>
    public Task UntilEndedAsync(Task work) => UntilAsync(() => Task.FromResult(work.IsCompleted), "progress");

    /// <summary>Advances the clock in steps, between which the connected clients renew their sessions.</summary>
    /// <returns>False.</returns>
    public async Task<bool> PassAsync(int steps = 1)
    {
        for (var i = 0; i < steps; i++)
        {
            Replica.Pass(Step);
            await Task.WhenAll(_clients.Where(c => c.State == ClientState.Connected).Select(c => c.SyncAsync()));
        }

        return false;
    }

    /// <summary>Waits until the leader has searched all nodes for unused ones.</summary>
    public async Task CollectAsync()
    {
        for (var round = 0; round < 2; round++)
        {
            await Other.CreateAsync("/probe", mode: CreateMode.Container);
            await Other.DeleteAsync((await Other.CreateAsync("/probe/child")).Path);
            await UntilAsync(async () => await Other.ExistsAsync("/probe") is null, "the collection");
        }
    }

    public async Task WriteAsync(string path, string text)
    {
        await Other.PutDataAsync(path, global::System.Text.Encoding.UTF8.GetBytes(text));
        Written[path] = text;
    }

    public async Task<Dictionary<string, NodeDetails>> NodesAsync()
    {
        var nodes = new Dictionary<string, NodeDetails>();
        foreach (var path in (await Other.GetSubtreePageAsync("/")).Paths)
        {
            try
            {
                nodes[path] = await Other.GetNodeAsync(path);
            }
            catch (Errors.NoNodeException)
            {
                // It was deleted after the listing.
            }
        }

        return nodes;
    }

    /// <summary>Sets the team's hard quota; −1 for none.</summary>
    public async Task LimitAsync(long nodes, long bytes = -1)
    {
        var limits = $"count=-1,bytes=-1=;byteHardLimit={bytes};countHardLimit={nodes}";
        await _administrator.CreateIfMissingAsync("/zookeeper/quota/team");
        await _administrator.CreateIfMissingAsync("/zookeeper/quota/team/zookeeper_limits", limits);
        await _administrator.CreateIfMissingAsync("/zookeeper/quota/team/zookeeper_stats");
        await _administrator.SetDataAsync("/zookeeper/quota/team/zookeeper_limits", limits);
    }

    /// <summary>Leaves only the reserve. Deletions free nothing, as if a producer took their space at once.</summary>
    public void FillMemory() => Replica.LimitCapacity(new(-1 << 20, 1 << 20, 1 << 30));

    public Task FreeAsync()
    {
        Replica.LimitCapacity(AvailableCapacity.Unlimited);
        return LimitAsync(-1);
    }

    public async Task ExpireSessionAsync(Func<Task>? beforeRenewal = null)
    {
        var session = Client.SessionId;
        await Client.CreateAsync("/alive", mode: CreateMode.Ephemeral);
        Replica.SwitchOff(1);
        await Eventually.Is(() => Client.State != ClientState.Connected, "the outage");
        await PassAsync((int)(Options.SessionTimeout / Step));
        await UntilAsync(async () => await Other.ExistsAsync("/alive") is null, "the expiry");
        await (beforeRenewal?.Invoke() ?? Task.CompletedTask);
        Replica.SwitchOn(1);
        await UntilAsync(
            () => Task.FromResult(Client.State == ClientState.Connected && Client.SessionId != session), "the renewal");
    }

    /// <summary>Runs a host until it has a result, and then stops it. It must not stop by itself.</summary>
    public async Task<string> HostAsync(
        Action<IServiceCollection> add, Func<IServiceProvider, Task<string>>? result = null)
    {
        var reported = new TaskCompletionSource<string>(TaskCreationOptions.RunContinuationsAsynchronously);
        var builder = Host.CreateEmptyApplicationBuilder(new());
        builder.Logging.AddProvider(new FakeLoggerProvider(_log));
        builder.Services.AddSingleton<IGrainKeeperClient>(Client).AddSingleton<TimeProvider>(this);
        add(builder.Services.AddSingleton(reported));
        using var host = builder.Build();
        await host.StartAsync();
        var stopping = host.Services.GetRequiredService<IHostApplicationLifetime>().ApplicationStopping;
        try
        {
            return await (result?.Invoke(host.Services) ?? reported.Task).WaitAsync(stopping).WaitAsync(Stop.Token);
        }
        catch (OperationCanceledException) when (stopping.IsCancellationRequested)
        {
            return "the host has stopped: " + Warnings;
        }
        finally
        {
            await host.StopAsync();
        }
    }

    /// <summary>Keeps a service that waits for no lock from ending, and returns the action that lets it end.</summary>
    public Task<Func<Task>> CloseGate()
    {
        var gate = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        _gate = gate.Task;
        return Task.FromResult<Func<Task>>(() => Task.Run(gate.SetResult));
    }

    /// <summary>Reports that the service runs. The task ends when the service may check its result.</summary>
    public Task ReachGate()
    {
        HasReachedGate = true;
        return _gate;
    }

    /// <summary>Makes the other program hold a lock, and returns its release.</summary>
    public async Task<Func<Task>> HoldAsync(string path)
    {
        var held = await new DistributedReadWriteLock(Other, path).AcquireWriteAsync();
        return () => held.DisposeAsync().AsTask();
    }

    public async ValueTask DisposeAsync()
    {
        await Stop.CancelAsync();
        await Task.WhenAll(_clients.Select(client => client.DisposeAsync().AsTask()));
        await Replica.StopAsync();
    }
}
