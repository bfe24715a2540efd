using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Transactions;

/// <summary>The locks, permits and leaderships on which the commit of a transaction depends. Not thread-safe.</summary>
internal sealed class RequiredHoldings
{
    private const int MaxCount = 64;
    private readonly List<string> _paths = [];
    private CommitBarrier[] _barriers = [];

    /// <summary>The nodes of the holders.</summary>
    public IReadOnlyList<string> Paths => _paths;

    /// <summary>The paths of the barriers; null without any.</summary>
    public IReadOnlyList<string>? Barriers => _barriers.Length > 0 ? [.. _barriers.Select(b => b.Path)] : null;

    /// <summary>The operations that must be part of the decision.</summary>
    public IEnumerable<TreeOperation> Operations =>
        [.. _paths.Select(p => new TreeOperation.Check(p, -1)), .. _barriers.Select(b => b.Create())];

    /// <summary>Adds a holding. The name of its node is unique, so the node exists only while it is held.</summary>
    public void Add(Holding held)
    {
        if (!_paths.Contains(held.Path))
        {
            _paths.Add(_paths.Count < MaxCount
                ? held.Path
                : throw new ArgumentException($"a transaction requires at most {MaxCount} locks: split it"));
        }
    }

    /// <summary>Adds a <see cref="CommitBarrier"/> for each holding, for changes outside of their tree.</summary>
    public void UseBarriers(string? record, string? transaction) =>
        _barriers = [.. _paths.Select(p => CommitBarrier.Beside(p, record, transaction))];

    /// <summary>
    /// Waits for the servers' participants, and begins to delete the barriers. Call it when the program's own
    /// connections have committed. Contenders and workers delete the barriers that this leaves.
    /// </summary>
    /// <returns>False if the participants have not finished in time.</returns>
    public async Task<bool> ClearBarriersAsync(IProgramSession session, TimeSpan timeout, CancellationToken token)
    {
        if (_barriers is [{ Transaction: { } id }, ..] && !(session.Client.Transactions is TransactionClient servers
            && await servers.WaitUntilFinishedAsync(id, timeout, token).ConfigureAwait(false)))
        {
            return false;
        }

        foreach (var barrier in _barriers)
        {
            _ = session.TransactionCleaner.RunAsync(
                barrier.Path, (store, path, limit) => store.DeleteNodeAsync(path, -1, limit));
        }

        return true;
    }
}
