namespace GrainKeeper.Core.Tree;

/// <summary>
/// Loads the nodes of upcoming reads into the processor's cache. A lookup is a chain of five dependent memory reads, and in a tree of thousands of nodes most of them miss the cache. The misses of several
/// lookups overlap when each link of the chain is read for all paths in turn. Prefetching changes no state.
/// </summary>
internal sealed class NodePrefetcher
{
    /// <summary>The maximum number of paths that are loaded together.</summary>
    public const int BatchSize = 32;

    /// <summary>The minimum number of requests for which nodes are prefetched.</summary>
    public const int MinBatchSize = 4;

    private readonly uint[] _hashes = new uint[BatchSize];
    private int _count;

    /// <summary>Adds a path, which need not exist or be valid. Paths beyond <see cref="BatchSize"/> are ignored.</summary>
    public void Add(ReadOnlySpan<byte> path)
    {
        if (_count < BatchSize)
        {
            _hashes[_count++] = PathHash.Of(path);
        }
    }

    /// <summary>Loads the nodes of the paths that were added since the last call.</summary>
    public void Load(DataTree tree)
    {
        if (_count > 0)
        {
            _ = tree.Store.PrefetchNodes(_hashes.AsSpan(0, _count));
            _count = 0;
        }
    }
}
