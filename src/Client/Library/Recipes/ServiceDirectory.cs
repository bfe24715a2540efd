using System.Runtime.CompilerServices;
using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>Registers and finds instances of services. An instance is an ephemeral node <c>PATH/SERVICE/ID</c>, which is deleted with its session.</summary>
/// <param name="client">The client.</param>
/// <param name="path">The directory's node; created if it is missing.</param>
public sealed class ServiceDirectory(GrainKeeperClient client, string path)
{
    private readonly string _path = Chroot.Node(path);

    /// <summary>Uses the session of an injected client.</summary>
    /// <inheritdoc cref="ServiceDirectory(GrainKeeperClient, string)"/>
    public ServiceDirectory(IGrainKeeperClient client, string path)
        : this(GrainKeeperClient.Of(client), path)
    {
    }

    /// <summary>Registers an instance until cancelled. Registers it again if its session was renewed or its node deleted. For a background service.</summary>
    /// <param name="service">The service's name.</param>
    /// <param name="instance">The instance.</param>
    /// <param name="cancellationToken">Ends the registration and removes the instance.</param>
    /// <exception cref="GrainKeeperException">The session has ended permanently, or the operation is not permitted.</exception>
    public async Task RunAsync(string service, ServiceInstance instance, CancellationToken cancellationToken)
    {
        var node = $"{PathOf(service)}/{instance.Id}";
        try
        {
            await RecipeCall
                .WriteAsync(client, null, node, c => RegisterAsync(c, node, instance.Data), cancellationToken)
                .ConfigureAwait(client.KeepsContext);
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            // This is the usual end of a registration.
        }
    }

    /// <summary>Returns the current instances of a service, sorted by id.</summary>
    /// <param name="service">The service's name.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public async Task<IReadOnlyList<ServiceInstance>> FindAsync(
        string service, CancellationToken cancellationToken = default)
    {
        var cache = new SubtreeCache(client, PathOf(service), SubtreeCacheOptions.Largest);
        await using var cacheEnd = cache.ConfigureAwait(client.KeepsContext);
        return InstancesOf(service, await cache.GetAsync(cancellationToken).ConfigureAwait(client.KeepsContext));
    }

    /// <summary>Returns the instances now, and again after each change. Changes in quick succession may be reported as one.</summary>
    /// <param name="service">The service's name.</param>
    /// <param name="cancellationToken">Ends the stream.</param>
    /// <exception cref="GrainKeeperException">The session has ended permanently, or the operation is not permitted.</exception>
    public async IAsyncEnumerable<IReadOnlyList<ServiceInstance>> ObserveAsync(string service, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        var node = PathOf(service);
        await RecipeCall.RunAsync(
            client, null, node, call => call.EnsureObservedAsync(node, CreateMode.Persistent), cancellationToken)
            .ConfigureAwait(client.KeepsContext);
        var cache = new SubtreeCache(client, node, SubtreeCacheOptions.Largest);
        await using var cacheEnd = cache.ConfigureAwait(client.KeepsContext);
        for (SubtreeSnapshot? snapshot = null; ;)
        {
            snapshot = await cache.NextAsync(snapshot, cancellationToken).ConfigureAwait(client.KeepsContext);
            yield return InstancesOf(service, snapshot);
        }
    }

    private string PathOf(string service) => Chroot.Node(Chroot.Child(_path, service));

    private List<ServiceInstance> InstancesOf(string service, SubtreeSnapshot snapshot)
    {
        var node = PathOf(service);
        return snapshot.Unreadable.FirstOrDefault(p => p == node || Chroot.Parent(p) == node) is { } unreadable
            ? throw GrainKeeperException.Of(ErrorCode.NoAuth, "getData", unreadable)
            : [.. snapshot.ChildrenOf(node).Select(child => new ServiceInstance(child.Name, child.Data))];
    }

    private async Task RegisterAsync(RecipeCall call, string node, ReadOnlyMemory<byte> data)
    {
        call.OutlastsOutages = true;
        var own = new OwnedNode(client, Chroot.Node(node), CreateMode.Ephemeral);
        try
        {
            // A node of an earlier session of this instance stays until that session ends.
            while (true)
            {
                await own.KeepAsync(call, data);
                await call.ChangedAsync();
            }
        }
        finally
        {
            call.Abandon(own);
        }
    }
}
