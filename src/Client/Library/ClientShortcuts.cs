using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <summary>Common combinations of the client's operations.</summary>
public static class ClientShortcuts
{
    /// <summary>Limits the repetitions while other clients create and delete the same nodes.</summary>
    private const int MaxRaces = 100;

    /// <summary>Returns the lock at a path, without acquiring it.</summary>
    public static DistributedLock GetLock(this IGrainKeeperClient client, string path) => new(client, path);

    /// <summary>Executes all operations or none, and throws unless they were applied.</summary>
    /// <inheritdoc cref="MultiOrThrowAsync" path="/exception"/>
    public static Task MultiAsync(
        this IGrainKeeperClient client,
        IReadOnlyList<TreeOperation> operations,
        CancellationToken cancellationToken = default) => client.MultiOrThrowAsync(operations, cancellationToken);

    /// <summary>Executes all operations or none, and returns their results only if they were applied.</summary>
    /// <exception cref="GrainKeeperException">
    /// The error of the failed operation, such as <see cref="BadVersionException"/>, with its path.
    /// </exception>
    public static async Task<MultiResult> MultiOrThrowAsync(
        this IGrainKeeperClient client,
        IReadOnlyList<TreeOperation> operations,
        CancellationToken cancellationToken = default)
    {
        var result = await client.TryMultiAsync(operations, cancellationToken).OnPool();
        if (result.Succeeded)
        {
            return result;
        }

        var index = Math.Max(result.FailedAt, 0);
        var (code, failed) = (result.Results[index].Error, operations[index]);
        var reason = GrainKeeperException.Of(code, failed.GetType().Name.ToLowerInvariant(), failed.NodePath).Message;
        throw GrainKeeperException.WithMessage(
            code, $"operation {index + 1} of {operations.Count} failed, so none applied: {reason}", failed.NodePath);
    }

    /// <summary>Replaces a node's data, or creates a persistent node and its missing parents.</summary>
    /// <remarks>It may take several requests, so await it before a call that depends on it.</remarks>
    public static async Task<Stat> PutDataAsync(
        this IGrainKeeperClient client,
        string path,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default)
    {
        for (var (exists, races) = (true, 0); ; exists = !exists)
        {
            try
            {
                return exists
                    ? await client.SetDataAsync(path, data, -1, cancellationToken).OnPool()
                    : await client.CreateWithParentsAsync(path, data, cancellationToken).OnPool();
            }
            catch (GrainKeeperException e)
                when (races < MaxRaces && (exists ? e is NoNodeException : e is NodeExistsException))
            {
                races++;
            }
        }
    }

    /// <summary>Looks for missing parents from below, because the client may lack permissions further up.</summary>
    internal static async Task<Stat> CreateWithParentsAsync(
        this IGrainKeeperClient client, string path, ReadOnlyMemory<byte> data, CancellationToken token)
    {
        for (var (node, left) = (path, path.AsSpan().Count('/') + MaxRaces); ;)
        {
            try
            {
                if (node.Length == path.Length)
                {
                    return (await client.CreateAsync(path, data, token).OnPool()).Stat;
                }

                await client.CreateIfMissingAsync(node, token).OnPool();
                node = path.IndexOf('/', node.Length + 1) is >= 0 and var end ? path[..end] : path;
            }
            catch (NoNodeException) when (left > 0 && node.LastIndexOf('/') > 0)
            {
                (node, left) = (Chroot.Parent(node), left - 1);
            }
        }
    }
}
