using GrainKeeper.Client;

namespace GrainKeeper.Orleans.Nodes;

/// <summary>
/// The registration of an activation in a grain directory. The directory attaches this object to the activation's
/// <see cref="IGrainContext"/>. A write can check in the same multi that the registration still exists. The write then
/// fails if another activation has been registered, or if the entry was deleted because the silo was declared dead.
/// </summary>
/// <param name="directory">The directory's entries.</param>
/// <param name="key">The grain's key.</param>
/// <param name="entry">The entry as the activation has written it.</param>
internal sealed class GrainRegistration(NodeTable directory, EntryKey key, TableEntry entry)
{
    private readonly int _version = entry.Tag.Version;

    /// <summary>The number of deletions in the entry's bucket when the entry was last confirmed to belong to this registration.</summary>
    private int _deletions = entry.Tag.Deletions;

    /// <summary>The zxid of the registration. Later registrations of the grain have larger zxids.</summary>
    public long FencingToken { get; } = entry.Zxid;

    /// <summary>The session of the directory.</summary>
    public IGrainKeeperClient Client => directory.Client;

    /// <summary>Returns the versions that prove this registration in a table; null if they must be read.</summary>
    public (int Bucket, int Entry)? FindVersions(NodeTable table) =>
        table == directory && table.Advance(key, _deletions) is var known && known == table.DeletionsOf(key)
            ? (known, _version)
            : null;

    /// <summary>
    /// Returns the operations that fail a multi unless the registration exists: the entry must have its version, and no entry of its bucket may have been deleted since. The version alone is not sufficient, because it restarts
    /// when the entry is deleted and created again.
    /// </summary>
    /// <param name="isOutdated">
    /// Whether previously returned checks have failed. The method then reads the entry again, because the failure may
    /// only mean that another entry of the bucket was deleted.
    /// </param>
    /// <param name="cancellationToken">Cancels the read.</param>
    /// <returns>The operations; null if the registration no longer exists.</returns>
    public async ValueTask<TreeOperation[]?> ChecksAsync(bool isOutdated, CancellationToken cancellationToken)
    {
        _deletions = directory.Advance(key, _deletions);
        if (isOutdated || _deletions != directory.DeletionsOf(key))
        {
            var (deletions, current) = await directory.ReadWithBucketAsync(key, cancellationToken);
            if (current?.Zxid != FencingToken)
            {
                return null;
            }

            _deletions = deletions;
        }

        return [new TreeOperation.Check(directory.BucketOf(key), _deletions), new TreeOperation.Check(directory.PathOf(key), _version)];
    }
}
