using System.Globalization;
using System.Text;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// A semaphore with a fixed number of permits. Clients wait in a queue, and only the first of them watches the permits, so a released permit wakes one client.
/// </summary>
public sealed class DistributedSemaphore
{
    private readonly GrainKeeperClient _client;
    private readonly string _path;
    private readonly int _permits;

    /// <summary>Creates a semaphore.</summary>
    /// <param name="client">The client.</param>
    /// <param name="path">The semaphore's node, which contains the number of permits; created if it is missing.</param>
    /// <param name="permits">The number of permits, 1 to 100,000; the same for all clients.</param>
    public DistributedSemaphore(GrainKeeperClient client, string path, int permits)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(permits, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(permits, 100_000);
        _client = client;
        _path = Chroot.Node(path);
        _permits = permits;
    }

    /// <summary>Uses the session of an injected client.</summary>
    /// <inheritdoc cref="DistributedSemaphore(GrainKeeperClient, string, int)"/>
    public DistributedSemaphore(IGrainKeeperClient client, string path, int permits)
        : this(GrainKeeperClient.Of(client), path, permits)
    {
    }

    /// <summary>Waits for a permit. Clients acquire permits in the order of their requests.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="InvalidOperationException">Other clients use this semaphore with a different number of permits.</exception>
    /// <exception cref="LockLostException">The place in the queue was lost.</exception>
    public Task<Holding> AcquireAsync(CancellationToken cancellationToken = default) =>
        RecipeCall.RunAsync(_client, "Semaphore.Acquire", _path, ContendAsync, cancellationToken);

    private async Task<Holding> ContendAsync(RecipeCall call)
    {
        await AgreeAsync(call);

        // The queue only saves watches. The order of the leases alone limits the holders.
        var turn = await new Contender(call, _path + "/queue").EnterAsync();
        try
        {
            return await new Contender(call, _path + "/leases", "lease-") { Permits = _permits }.AcquireAsync();
        }
        finally
        {
            call.Abandon(turn!);
        }
    }

    private async Task AgreeAsync(RecipeCall call)
    {
        var text = _permits.ToString(CultureInfo.InvariantCulture);
        var node = await call.GetOrInitializeAsync(_path, Encoding.UTF8.GetBytes(text));
        if (node.GetText() != text)
        {
            throw new InvalidOperationException($"semaphore {_path} has {node.GetText()} permits, not {text}: "
                + "use the same number everywhere, or change the node's data while no client uses it");
        }
    }
}
