using GrainKeeper.Client.Errors;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client;

/// <summary>
/// Lists, creates and deletes the named trees of an ensemble, which are nodes of the root tree. Each has its own leader, log and sessions.
/// Every client may list them; creating and deleting them requires <c>digest</c> credentials that the servers accept as those of the superuser.
/// </summary>
public sealed class TreeDirectory
{
    private readonly GrainKeeperClient _root;

    /// <summary>Creates a directory.</summary>
    /// <param name="root">A client of the root tree without a chroot.</param>
    public TreeDirectory(GrainKeeperClient root) => _root = root;

    /// <summary>Returns the names of all trees, sorted, the root tree first.</summary>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public async Task<IReadOnlyList<string>> ListAsync(CancellationToken cancellationToken = default)
    {
        await _root.SyncAsync(TreeName.ListPath, cancellationToken).ConfigureAwait(false);
        var children = await _root.GetChildrenAsync(TreeName.ListPath, cancellationToken: cancellationToken).ConfigureAwait(false);
        return [TreeName.Root, .. children.Names.Order(StringComparer.Ordinal)];
    }

    /// <summary>Creates a tree. The servers start to serve it a moment later.</summary>
    /// <param name="name">Its name, see <see cref="TreeName"/>.</param>
    /// <param name="cancellationToken">Cancels the wait; the tree may still be created.</param>
    /// <exception cref="NodeExistsException">The tree exists already.</exception>
    /// <exception cref="NoAuthException">The client is not authenticated as the administrator.</exception>
    /// <exception cref="QuotaExceededException">The leading server has no capacity for another tree.</exception>
    public async Task CreateAsync(string name, CancellationToken cancellationToken = default)
    {
        var path = PathOf(name);
        try
        {
            await _root.CreateAsync(path, acl: AclList.ReadOnly, cancellationToken: cancellationToken).ConfigureAwait(false);
        }
        catch (QuotaExceededException)
        {
            throw new QuotaExceededException($"tree '{name}' was not created: the leader has no capacity for another one. Raise its limit of open files (ulimit -n, LimitNOFILE) or of trees (maxTrees), or delete trees", path);
        }
    }

    /// <summary>Deletes a tree with all its nodes, on all servers.</summary>
    /// <param name="name">Its name.</param>
    /// <param name="force">
    /// Whether to delete the tree even if it has unfinished transactions (see docs/use/transactions-in-doubt.md). This loses the changes that they have prepared in the tree, and the records of participants in the tree.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait; the tree may still be deleted.</param>
    /// <exception cref="NoNodeException">The tree does not exist.</exception>
    /// <exception cref="NotEmptyException">The tree has unfinished transactions: a participant is in doubt, or a decision has not reached all participants. Or the tree's node has children.</exception>
    /// <exception cref="NoAuthException">The client is not authenticated as the administrator.</exception>
    public async Task DeleteAsync(string name, bool force = false, CancellationToken cancellationToken = default)
    {
        var path = PathOf(name);
        try
        {
            if (force)
            {
                // The servers delete a tree unconditionally if its node has data.
                var done = await _root.TryMultiAsync(
                    [new TreeOperation.SetData(path, "forced"u8.ToArray()), new TreeOperation.Delete(path)],
                    cancellationToken).ConfigureAwait(false);
                if (!done.Succeeded)
                {
                    throw GrainKeeperException.Of(done.Results[done.FailedAt].Error, "delete", path);
                }
            }
            else
            {
                await _root.DeleteAsync(path, cancellationToken: cancellationToken).ConfigureAwait(false);
            }
        }
        catch (NotEmptyException)
        {
            throw new NotEmptyException(
                $"tree '{name}' was not deleted: it has unfinished transactions (check the list of transactions; wait for them, or resolve those in doubt), or its node {path} has children", path);
        }
    }

    private static string PathOf(string name) => TreeName.Require(name) == TreeName.Root
        ? throw new ArgumentException("the root tree always exists: choose another name", nameof(name))
        : $"{TreeName.ListPath}/{name}";
}
