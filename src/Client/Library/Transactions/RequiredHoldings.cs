using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Transactions;

/// <summary>The locks, permits and leaderships on which the commit of a transaction depends. Not thread-safe.</summary>
internal sealed class RequiredHoldings
{
    private const int MaxCount = 64;

    // Makes a check fail. The servers must abort, because an earlier submission may have committed.
    private const int ImpossibleVersion = int.MaxValue;
    private readonly Dictionary<string, Holding> _held = new(StringComparer.Ordinal);
    private readonly long _began = UnfinishedCommits.Now;
    private CommitBarrier[] _barriers = [];
    private volatile bool _isFinished;
    private Task? _watching;

    /// <summary>Why the transaction must abort even if all are held; otherwise null.</summary>
    public string? Objection =>
        _watching is null && _held.Values.FirstOrDefault(h => h.Unfinished.AnySince(_began)) is { } held
            ? $"an earlier commit under {held.Path} had not reached all participants, so this transaction may have "
                + "read old values: repeat it, and see 'gk tx list' if this persists"
            : null;

    /// <summary>The nodes of the holders.</summary>
    public IReadOnlyCollection<string> Paths => _held.Keys;

    /// <summary>The paths of the barriers; null without any.</summary>
    public IReadOnlyList<string>? Barriers => _barriers.Length > 0 ? [.. _barriers.Select(b => b.Path)] : null;

    /// <summary>The operations that must be part of the decision.</summary>
    public IEnumerable<TreeOperation> Operations =>
    [
        .. _held.Select(h => new TreeOperation.Check(
            h.Key, Objection is not null || h.Value.Lost.IsCancellationRequested ? ImpossibleVersion : -1)),
        .. _barriers.Select(b => b.Create()),
    ];

    /// <summary>Adds a holding. The name of its node is unique, so the node exists only while it is held.</summary>
    public void Add(Holding held) => _held[held.Path] = _held.Count < MaxCount || _held.ContainsKey(held.Path)
        ? held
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

        _isFinished = true;
        foreach (var barrier in _barriers)
        {
            _ = session.TransactionCleaner.RunAsync(
                barrier.Path, (store, path, limit) => store.DeleteNodeAsync(path, -1, limit));
        }

        return true;
    }

    /// <summary>
    /// Makes later transactions of the same holdings abort until this one has finished. Call it before the program
    /// learns of the commit.
    /// </summary>
    public void NoteIfUnfinished(IProgramSession session)
    {
        if (!_isFinished && _barriers.Length > 0)
        {
            _watching ??= WatchAsync(session, [.. _held.Values]);
        }
    }

    private async Task WatchAsync(IProgramSession session, List<Holding> holdings)
    {
        holdings.ForEach(h => h.Unfinished.Add());
        await _barriers[0].WaitUntilFinishedAsync(session, () => _isFinished || holdings.TrueForAll(h => h.HasEnded))
            .ConfigureAwait(false);

        // A holding may belong to another session, which has not ended.
        if (!session.IsSessionEnded)
        {
            holdings.ForEach(h => h.Unfinished.Remove());
        }
    }
}
