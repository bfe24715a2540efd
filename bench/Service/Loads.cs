using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Npgsql;

namespace GrainKeeper.Benchmarks.Service;

/// <summary>The operations of a service. All callers share one client, except the contenders for one lock.</summary>
internal sealed class Loads(Func<int, Task<IStore>> connect, int siloPort, string postgres)
{
    private const int MaxCallers = 512;

    private static readonly string Root = $"/s{Environment.ProcessId}";
    private static readonly string[] Keys = [.. Enumerable.Range(0, MaxCallers).Select(i => $"{Root}/key-{i}")];
    private static readonly byte[] Value = new byte[128];
    private readonly List<IStore> _clients = [];
    private IHost? _silo;
    private NpgsqlDataSource[]? _databases;
    private int _lastName = MaxCallers;
    private int _holders;

    public async Task<Func<int, Task>> PrepareAsync(Measurement measurement)
    {
        while (_clients.Count < (measurement.Load == "handover" ? measurement.Callers : 1))
        {
            _clients.Add(await connect(_clients.Count));
            await Task.WhenAll(Keys.Prepend(Root).Select(key => _clients[^1].CreateAsync(key, Value)));
        }

        var shared = _clients[0];
        _databases ??= [.. "ab".Select(name => NpgsqlDataSource.Create($"{postgres};Database={name}"))];
        var commits = new LockedCommits($"{postgres};Port={measurement.SqlPort}");
        return measurement.Load switch
        {
            "get" => caller => shared.GetAsync(Keys[caller]),
            "set" => caller => shared.SetAsync(Keys[caller], Value),
            "new-lock" => _ => shared.LockAsync($"{Root}/lock-{Interlocked.Increment(ref _lastName)}", NoWork),
            "used-lock" => caller => shared.LockAsync($"{Root}/lock-{caller}", NoWork),
            "handover" => caller => _clients[caller].LockAsync($"{Root}/lock", WorkAloneAsync),
            "grain" => await PrepareGrainsAsync(shared),
            "linearizable" => caller => ((GrainKeeperStore)shared).GetLatestAsync(Keys[caller]),
            "commit" => caller => ((GrainKeeperStore)shared).CommitAsync(_databases, caller),
            "advisory" => commits.WithAdvisoryLockAsync,
            "run-1" or "run-2" or "run-8" =>
                await commits.PrepareAsync(((GrainKeeperStore)shared).Client, measurement.Load[^1] - '0'),
            _ => throw new ArgumentException($"the load {measurement.Load} is unknown"),
        };
    }

    private static Task NoWork() => Task.CompletedTask;

    private async Task WorkAloneAsync()
    {
        var holders = Interlocked.Increment(ref _holders);
        await Task.Yield();
        if (holders > 1 || Interlocked.Decrement(ref _holders) > 0)
        {
            throw new InvalidOperationException("the lock has several holders");
        }
    }

    private async Task<Func<int, Task>> PrepareGrainsAsync(IStore store)
    {
        _silo ??= await new HostBuilder()
            .UseOrleans(silo => store.AddGrainStorage(silo.UseLocalhostClustering(siloPort, gatewayPort: 0)))
            .StartAsync();
        var factory = _silo.Services.GetRequiredService<IGrainFactory>();
        var grains = Array.ConvertAll(Keys, key => factory.GetGrain<IValueGrain>(key));
        return caller => grains[caller].Store(Value.Length);
    }
}

internal interface IValueGrain : IGrainWithStringKey
{
    Task Store(int length);
}

internal sealed class ValueGrain : Grain<ValueState>, IValueGrain
{
    public Task Store(int length)
    {
        State = new() { Changes = State.Changes + 1, Text = State.Text ?? new string('v', length) };
        return WriteStateAsync();
    }
}

[GenerateSerializer]
internal sealed class ValueState
{
    [Id(0)]
    public long Changes { get; set; }

    [Id(1)]
    public string? Text { get; set; }
}
