using System.Runtime.CompilerServices;
using System.Threading.Channels;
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

    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);

    /// <summary>Registers an instance until cancelled. Registers it again if its session was renewed or its node deleted. For a background service.</summary>
    /// <param name="service">The service's name.</param>
    /// <param name="instance">The instance.</param>
    /// <param name="cancellationToken">Ends the registration and removes the instance.</param>
    /// <exception cref="GrainKeeperException">The session has ended permanently, or the operation is not permitted.</exception>
    public async Task RunAsync(string service, ServiceInstance instance, CancellationToken cancellationToken)
    {
        var node = $"{_path}/{service}/{instance.Id}";
        try
        {
            while (true)
            {
                try
                {
                    await CreateAsync(service, node, instance.Data, cancellationToken).ConfigureAwait(false);
                    await Contender.WaitForDeletionAsync(client, node, cancellationToken).ConfigureAwait(false);
                }
                catch (GrainKeeperException e) when ((e.IsOutcomeUnknown || e is SessionExpiredException or ThrottledException) && !client.IsSessionEnded)
                {
                    await Task.Delay(Pause, client.Time, cancellationToken).ConfigureAwait(false);
                }
            }
        }
        catch (OperationCanceledException) when (cancellationToken.IsCancellationRequested)
        {
            await RemoveAsync(node).ConfigureAwait(false);
        }
    }

    /// <summary>Returns the current instances of a service, sorted by id.</summary>
    /// <param name="service">The service's name.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public Task<IReadOnlyList<ServiceInstance>> FindAsync(string service, CancellationToken cancellationToken = default) => FindAsync(service, null, cancellationToken);

    /// <summary>Returns the instances now, and again after each change. Changes in quick succession may be reported as one.</summary>
    /// <param name="service">The service's name.</param>
    /// <param name="cancellationToken">Ends the stream.</param>
    /// <exception cref="GrainKeeperException">The session has ended permanently, or the operation is not permitted.</exception>
    public async IAsyncEnumerable<IReadOnlyList<ServiceInstance>> ObserveAsync(string service, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await Contender.EnsureAsync(client, $"{_path}/{service}", CreateMode.Persistent).ConfigureAwait(false);
        var changes = Channel.CreateBounded<bool>(new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });
        while (true)
        {
            yield return await FindAsync(service, _ => changes.Writer.TryWrite(true), cancellationToken).ConfigureAwait(false);
            await client.WaitForWatchAsync(changes.Reader.ReadAsync(cancellationToken).AsTask()).ConfigureAwait(false);
        }
    }

    private async Task<IReadOnlyList<ServiceInstance>> FindAsync(string service, Action<WatchEvent>? watch, CancellationToken cancellationToken)
    {
        IReadOnlyList<string> names;
        try
        {
            names = (await client.GetChildrenAsync($"{_path}/{service}", watch, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false)).Names;
        }
        catch (NoNodeException)
        {
            // A failed read sets no watch. If the node has been created again in the meantime, the observer reads again at once.
            if (watch is not null && await client.ExistsAsync($"{_path}/{service}", watch, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false) is not null)
            {
                return await FindAsync(service, watch, cancellationToken).ConfigureAwait(false);
            }

            return [];
        }

        var found = await Task.WhenAll(names.Order(StringComparer.Ordinal).Select(name => ReadAsync(service, name, watch, cancellationToken))).ConfigureAwait(false);
        return [.. found.OfType<ServiceInstance>()];
    }

    private async Task<ServiceInstance?> ReadAsync(string service, string name, Action<WatchEvent>? watch, CancellationToken cancellationToken)
    {
        try
        {
            return new ServiceInstance(name, (await client.GetDataAsync($"{_path}/{service}/{name}", watch, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false)).Data);
        }
        catch (NoNodeException)
        {
            return null;
        }
    }

    private async Task CreateAsync(string service, string node, ReadOnlyMemory<byte> data, CancellationToken cancellationToken)
    {
        while (true)
        {
            try
            {
                await client.CreateAsync(node, data, CreateMode.Ephemeral, cancellationToken: cancellationToken).ConfigureAwait(false);
                return;
            }
            catch (NoNodeException)
            {
                await Contender.EnsureAsync(client, $"{_path}/{service}", CreateMode.Persistent).ConfigureAwait(false);
            }
            catch (NodeExistsException)
            {
                if (await client.ExistsAsync(node, consistency: ReadConsistency.Sequential, cancellationToken: cancellationToken).ConfigureAwait(false) is { } stat && stat.EphemeralOwner == client.SessionId)
                {
                    return;
                }

                // The node belongs to an earlier session of this instance, and is deleted with that session.
                await Contender.WaitForDeletionAsync(client, node, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    private async Task RemoveAsync(string node)
    {
        try
        {
            await client.DeleteAsync(node).ConfigureAwait(false);
        }
        catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
        {
            // The node is deleted with the session.
            return;
        }
    }
}
