using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Transactions;

/// <summary>The locks, permits and leaderships on which the commit of a transaction depends. Not thread-safe.</summary>
internal sealed class RequiredHoldings
{
    private const int MaxCount = 64;

    // Makes a check fail. The servers must abort, because an earlier submission may have committed.
    private const int ImpossibleVersion = int.MaxValue;
    private readonly Dictionary<string, CancellationToken> _lost = new(StringComparer.Ordinal);
    private CommitBarrier[] _barriers = [];

    /// <summary>The nodes of the holders.</summary>
    public IReadOnlyCollection<string> Paths => _lost.Keys;

    /// <summary>The paths of the barriers; null without any.</summary>
    public IReadOnlyList<string>? Barriers => _barriers.Length > 0 ? [.. _barriers.Select(b => b.Path)] : null;

    /// <summary>The operations that must be part of the decision.</summary>
    public IEnumerable<TreeOperation> Operations =>
    [
        .. _lost.Select(h => new TreeOperation.Check(h.Key, h.Value.IsCancellationRequested ? ImpossibleVersion : -1)),
        .. _barriers.Select(b => b.Create()),
    ];

    /// <summary>Adds a holding. The name of its node is unique, so the node exists only while it is held.</summary>
    public void Add(Holding held) => _lost[held.Path] = _lost.Count < MaxCount || _lost.ContainsKey(held.Path)
        ? held.Lost
        : throw new ArgumentException($"a transaction requires at most {MaxCount} locks: split it");

    /// <summary>Adds a <see cref="CommitBarrier"/> for each holding, for changes outside of their tree.</summary>
    public void UseBarriers(string? record, string? transaction) =>
        _barriers = [.. Paths.Select(p => CommitBarrier.Beside(p, record, transaction))];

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
