using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>The locks, permits and leaderships on which the commit of a transaction depends. Not thread-safe.</summary>
internal sealed class RequiredHoldings
{
    private const int MaxCount = 64;

    // Makes a check fail. The servers must abort, because an earlier submission may have committed.
    private const int ImpossibleVersion = int.MaxValue;
    private readonly Dictionary<string, Holding> _held = new(StringComparer.Ordinal);
    private CommitBarrier[] _barriers = [];
    private volatile bool _isFinished;

    // The holdings that were lost before this transaction revoked them. Its own commit may continue after that.
    private volatile Holding[]? _lostBefore;

    /// <summary>See <see cref="NoteFinished"/>.</summary>
    public bool IsFinished => _isFinished;

    /// <summary>The holdings.</summary>
    public IReadOnlyCollection<Holding> All => _held.Values;

    /// <summary>The nodes of the holders.</summary>
    public IReadOnlyCollection<string> Paths => _held.Keys;

    /// <summary>The paths of the barriers; null without any.</summary>
    public IReadOnlyList<string>? Barriers => _barriers.Length > 0 ? [.. _barriers.Select(b => b.Path)] : null;

    /// <summary>The operations that check the holdings and create the barriers.</summary>
    public IEnumerable<TreeOperation> Operations => [.. Checks, .. _barriers.Select(b => b.Create())];

    private IEnumerable<TreeOperation> Checks => _held.Values.Select(
        h => new TreeOperation.Check(h.Path, h.HasEnded && _lostBefore?.Contains(h) != false ? ImpossibleVersion : -1));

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

    /// <summary>
    /// Prepares a connection, unless a holding lacks the claim that an earlier holder has left in its database. That
    /// holder's commit has no barrier, so it could arrive after this one's reads.
    /// </summary>
    public Task<string?> PrepareAsync(ITransactionResource resource, string branch, CancellationToken token) =>
        _held.Count > 0 && resource is IDatabaseResource claimable
            ? PrepareUnclaimedAsync(claimable, branch, token)
            : resource.PrepareAsync(branch, token);

    /// <summary>Adds a <see cref="CommitBarrier"/> for each holding, for changes outside of their tree.</summary>
    public void UseBarriers(string? record, string? transaction) =>
        _barriers = [.. Paths.Select(p => CommitBarrier.Beside(p, record, transaction))];

    /// <summary>Begins to delete the barriers, because all changes are visible or rolled back.</summary>
    public void DeleteBarriers(GrainKeeperClient session)
    {
        foreach (var barrier in _barriers)
        {
            _ = session.TransactionCleaner.RunAsync(
                barrier.Path, (store, path, limit) => store.DeleteNodeAsync(path, -1, limit));
        }
    }

    /// <summary>Returns the loss of a holding that explains an abort; null if all are still held.</summary>
    public LockLostException? FindLoss(TransactionOutcome.Aborted aborted) =>
        (All.FirstOrDefault(h => HasFailedCheck(h, aborted)) ?? All.FirstOrDefault(h => h.HasEnded)) is { } lost
            ? new LockLostException($"{NoVoteCodec.DescribeNotHeld(lost.Path)}: acquire it again")
            : null;

    /// <summary>Names a lost holding in the reason of an abort. The servers report only a failed check.</summary>
    public TransactionOutcome.Aborted Explain(TransactionOutcome.Aborted aborted) =>
        aborted.Votes is [var vote] && NoVoteCodec.IsFailedOperation(vote)
        && All.Any(h => HasFailedCheck(h, aborted))
            ? aborted with { Reason = FindLoss(aborted)!.Message }
            : aborted;

    /// <summary>Notes whether the changes are visible everywhere or will never be. Thread-safe.</summary>
    public void NoteFinished(bool isFinished = true) => _isFinished = isFinished;

    /// <summary>
    /// Revokes the holdings unless the transaction has finished, because the holder could read old values. Call it
    /// before the program stops waiting for a commit. Thread-safe.
    /// </summary>
    public void NoteWaitEnded()
    {
        if (_isFinished)
        {
            return;
        }

        _lostBefore ??= [.. All.Where(h => h.HasEnded)];
        foreach (var held in All.Where(h => !h.HasEnded))
        {
            held.Revoke();
            held.Session.Options.Logger?.LogWarning(
                "{Holding} is lost, because a commit ended before its outcome was visible at all participants: "
                    + "release it, and acquire it again",
                held.Path);
        }
    }

    // The servers may notice the loss before the holder.
    private bool HasFailedCheck(Holding held, TransactionOutcome.Aborted aborted) =>
        NoVoteCodec.HasFailedCheck(aborted, held.Path, All.TakeWhile(h => h != held).Count());

    private async Task<string?> PrepareUnclaimedAsync(
        IDatabaseResource resource, string branch, CancellationToken token)
    {
        var unknown = All
            .Where(h => h is { IsExclusive: true, Claim: null } && !h.UnclaimedDatabases.Contains(resource.DatabaseId))
            .ToList();
        foreach (var held in unknown)
        {
            var id = LockTable.IdOf(held);
            if (await resource.HasClaimAsync(id, token).OnPool())
            {
                throw new InvalidOperationException(
                    "another holder of the required lock has claimed this database, and may still commit: pass the "
                    + "connection to AcquireAsync in all programs. If none does any longer, delete the row "
                    + $"'{id}' of {LockTable.Name}");
            }
        }

        var xid = await resource.PrepareAsync(branch, token).OnPool();
        unknown.ForEach(held => held.UnclaimedDatabases = [.. held.UnclaimedDatabases, resource.DatabaseId]);
        return xid;
    }
}
