using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Grains.Inspection;

/// <summary>Finds the transactions that programs coordinate, in this server's copies of all trees.</summary>
internal interface IProgramTransactionFinder
{
    /// <param name="caller">An admitted caller. ACLs apply as to a client.</param>
    /// <param name="id">Selects a transaction and its branches, by the id of a record or the servers' id.</param>
    /// <param name="token">Cancels the search.</param>
    Task<ProgramTransactionList> FindAsync(Credentials caller, string? id, CancellationToken token);
}

/// <summary>The result of a search.</summary>
/// <param name="Transactions">The oldest unfinished transactions first, then the newest finished ones.</param>
/// <param name="IsCut">Whether there are more.</param>
/// <param name="HasHidden">Whether ACLs hide those of some chroots.</param>
/// <param name="Unread">The trees that this server could not read in time.</param>
internal sealed record ProgramTransactionList(
    IReadOnlyList<ProgramTransaction> Transactions, bool IsCut, bool HasHidden, IReadOnlyList<string> Unread);

/// <summary>A transaction that a program coordinates, or a branch of one.</summary>
/// <param name="Tree">The tree of its record.</param>
/// <param name="Node">The node of its record, without the data.</param>
/// <param name="Record">The content; null if the caller may not read it, or it has an unknown form.</param>
internal sealed record ProgramTransaction(string Tree, StoredRecord Node, EnlistedTransactionRecord? Record)
{
    /// <summary>The state of a transaction whose record does not show its outcome.</summary>
    public const string Unknown = "unknown";

    /// <summary>One of the words of <see cref="TransactionState"/>, or <see cref="Unknown"/>.</summary>
    public string State => EnlistedTransactionRecord.StateOf(Record, Node.HasOwner, Node.MayLackDecision) switch
    {
        EnlistedTransactionState.Open => "running",
        EnlistedTransactionState.Committed => HasLocks ? "committing" : "committed",
        EnlistedTransactionState.Aborted => HasLocks ? "aborting" : "aborted",
        EnlistedTransactionState.InDoubt when Node.Removed is null => TransactionState.InDoubt,
        EnlistedTransactionState.Deciding when Node.Removed is null => TransactionState.Deciding,
        _ => Unknown,
    };

    /// <summary>Whether nothing remains to be done.</summary>
    public bool IsFinished => Node.Removed is not null || State is "committed" or "aborted";

    private bool HasLocks => Node.Removed is null && Record!.Unfinished.Any();
}

/// <summary>Runs one search at a time, because each step of a search delays the writes of a tree.</summary>
internal sealed class ProgramTransactionFinder(TreeHosts trees, GrainKeeperServerOptions options)
    : IProgramTransactionFinder, IDisposable
{
    private const int MaxRecords = 1_000;
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(4);

    private readonly SemaphoreSlim _turn = new(1);

    public async Task<ProgramTransactionList> FindAsync(Credentials caller, string? id, CancellationToken token)
    {
        var names = trees.Names;
        if (options.IsWitness || !await _turn.WaitAsync(Timeout, token))
        {
            return new([], IsCut: false, HasHidden: false, names);
        }

        try
        {
            var (all, count, hasHidden) = (new TopItems<ProgramTransaction>(MaxRecords), 0, false);
            var unread = new List<string>();
            foreach (var name in names)
            {
                token.ThrowIfCancellationRequested();

                // A scan that has timed out continues, so it gets its own result.
                var (own, found) = (new TopItems<ProgramTransaction>(MaxRecords), 0);
                var scan = await ScanAsync(name, caller, node =>
                {
                    if (Select(name, node, id) is { } transaction)
                    {
                        own.Add(transaction, RankOf(transaction));
                        found++;
                    }
                });
                if (scan is null)
                {
                    unread.Add(name);
                    continue;
                }

                own.ToList().ForEach(t => all.Add(t, RankOf(t)));
                (count, hasHidden) = (count + found, hasHidden || scan.HasHidden);
            }

            return new([.. WithoutDuplicates(all.ToList())], count > MaxRecords, hasHidden, unread);
        }
        finally
        {
            _turn.Release();
        }
    }

    public void Dispose() => _turn.Dispose();

    private static ProgramTransaction? Select(string tree, StoredRecord node, string? id)
    {
        var record = node.Data.IsEmpty ? null : EnlistedTransactionRecord.Decode(node.Data.Span);
        return record?.IsUnused != true
            && (id is null || id == node.Id || id == record?.Caller || id == record?.Transaction)
            ? new(tree, node with { Data = default }, record)
            : null;
    }

    private static long RankOf(ProgramTransaction transaction) =>
        transaction.IsFinished ? transaction.Node.Created : long.MaxValue - Math.Max(0, transaction.Node.Created);

    /// <summary>A record may be deleted during a scan. A worker may also create a deleted one again.</summary>
    private static IEnumerable<ProgramTransaction> WithoutDuplicates(List<ProgramTransaction> all) =>
        all.GroupBy(t => (t.Tree, t.Node.Chroot, t.Node.Id))
            .Select(same => same.MaxBy(t => (t.Node.Created, t.Node.Removed))!);

    private async Task<RecordScan?> ScanAsync(string tree, Credentials caller, Action<StoredRecord> found)
    {
        try
        {
            return trees.Find(tree)?.Replica is { Storage: not null } replica
                ? await ServerInspector.ScanAsync(replica, caller, t => t.ScanRecords(trees.Clock.Now, found))
                    .WaitAsync(Timeout)
                : null;
        }
        catch (TimeoutException)
        {
            return null;
        }
    }
}
