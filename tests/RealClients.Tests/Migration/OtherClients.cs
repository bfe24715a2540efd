namespace GrainKeeper.RealClients.Tests.Migration;

/// <summary>Clients of Curator and Patroni that hold locks while their ensemble is replaced, and a client that writes at a given rate.</summary>
internal sealed class OtherClients : IDisposable
{
    private static readonly TimeSpan StepTimeout = TimeSpan.FromSeconds(120);
    private readonly CuratorPrograms _programs = new();
    private ChildProcess? _curator;
    private ChildProcess? _load;
    private PatroniCluster? _patroni;
    private (string? Primary, int Timeline, int Running) _before;

    /// <summary>Starts the clients, and waits until they have their locks.</summary>
    /// <param name="hosts">The connect string.</param>
    /// <param name="nodes">The number of nodes to change all the time.</param>
    /// <param name="writes">The number of changes per second.</param>
    /// <param name="sessionTimeout">The session timeout of Curator in seconds.</param>
    /// <param name="retryTimeout">See <see cref="PatroniCluster.StartAsync"/>.</param>
    public static async Task<OtherClients> StartAsync(
        string hosts, int nodes, int writes, int sessionTimeout, int retryTimeout)
    {
        var clients = new OtherClients();
        try
        {
            await clients._programs.InitializeAsync();
            clients._curator = clients._programs.Start("Moving", hosts, $"{sessionTimeout}");
            await clients._curator.WaitForLineAsync(l => l == "ready", StepTimeout);
            clients._patroni = await PatroniCluster.StartAsync(hosts, retryTimeout);
            clients._load = nodes > 0 ? clients._programs.Start("Load", hosts, $"{nodes}", $"{writes}") : null;
            clients._before = await clients._patroni.ReadAsync();
            return clients;
        }
        catch
        {
            clients.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Checks that Curator has never lost its lock, and that Patroni has the same primary without a failover. Then
    /// stops the clients.
    /// </summary>
    public async Task CheckAsync()
    {
        await _curator!.WriteLineAsync("stop");
        Assert.True(await _curator.WaitForExitAsync(StepTimeout) == 0, _curator.Output);
        var after = default((string? Primary, int, int));
        await Eventually.Is(async () => (after = await _patroni!.ReadAsync()).Primary is not null, "Patroni to answer");
        Assert.Equal(_before, after);
        _load?.Dispose();
        _patroni!.Dispose();
        (_load, _patroni) = (null, null);
    }

    public void Dispose()
    {
        _load?.Dispose();
        _patroni?.Dispose();
        _curator?.Dispose();
        _programs.Dispose();
    }
}
