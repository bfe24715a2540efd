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
    private readonly Lock _lock = new();
    private CommitBarrier[] _barriers = [];
    private volatile bool _isFinished;
    private bool _isCounted;
    private string? _objection;
    private Task? _watching;

    /// <summary>Why the transaction must abort even if all are held; otherwise null.</summary>
    public string? Objection
    {
        get
        {
            lock (_lock)
            {
                return !_isCounted && _held.Values.FirstOrDefault(h => h.Unfinished.AnySince(_began)) is { } held
                    ? $"an earlier commit under {held.Path} was in doubt or had not reached all participants, so this "
                        + "transaction may have read old values: repeat it, and acquire the lock again if this persists"
                    : _objection;
            }
        }
    }

    /// <summary>The nodes of the holders.</summary>
    public IReadOnlyCollection<string> Paths => _held.Keys;

    /// <summary>The paths of the barriers; null without any.</summary>
    public IReadOnlyList<string>? Barriers => _barriers.Length > 0 ? [.. _barriers.Select(b => b.Path)] : null;

    /// <summary>The operations that check the holdings and create the barriers.</summary>
    public IEnumerable<TreeOperation> Operations => [.. Checks, .. _barriers.Select(b => b.Create())];

    private IEnumerable<TreeOperation> Checks => _held.Select(h => new TreeOperation.Check(
        h.Key, Objection is not null || h.Value.Lost.IsCancellationRequested ? ImpossibleVersion : -1));

    /// <summary>Returns the operations of a decision whose barriers exist already.</summary>
    /// <param name="transaction">The servers' transaction, for which the barriers must also wait, or null.</param>
    public IEnumerable<TreeOperation> Decide(string? transaction)
    {
        _barriers = [.. _barriers.Select(b => b with { Transaction = transaction })];
        return [.. Checks, .. _barriers.Select(b => b.Update())];
    }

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

        NoteFinished();
        DeleteBarriers(session);
        return true;
    }

    /// <summary>Begins to delete the barriers, because all changes are visible or rolled back.</summary>
    public void DeleteBarriers(IProgramSession session)
    {
        foreach (var barrier in _barriers)
        {
            _ = session.TransactionCleaner.RunAsync(
                barrier.Path, (store, path, limit) => store.DeleteNodeAsync(path, -1, limit));
        }
    }

    /// <summary>
    /// Makes later transactions of the same holdings abort until <see cref="NoteFinished"/>. Call it before the program
    /// stops waiting for a commit. Thread-safe.
    /// </summary>
    public void NoteWaitEnded()
    {
        lock (_lock)
        {
            if (!_isFinished && !_isCounted)
            {
                (_objection, _isCounted) = (Objection, true);
                _held.Values.ToList().ForEach(h => h.Unfinished.Add());
            }
        }
    }

    /// <summary>Notes that the changes are visible everywhere, or will never be. Thread-safe.</summary>
    public void NoteFinished()
    {
        lock (_lock)
        {
            if (!_isFinished && _isCounted)
            {
                _held.Values.ToList().ForEach(h => h.Unfinished.Remove());
            }

            _isFinished = true;
        }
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
        NoteWaitEnded();
        await _barriers[0].WaitUntilFinishedAsync(session, () => _isFinished || holdings.TrueForAll(h => h.HasEnded))
            .ConfigureAwait(false);

        // A holding may belong to another session, which has not ended.
        if (!session.IsSessionEnded)
        {
            NoteFinished();
        }
    }
}
