using System.Text;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Requests.Locks;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Finds the unfinished transactions in a tree's records: those that hold locks, are in doubt, or have a decision that must still be sent.
/// </summary>
internal static class UnfinishedTransactionReport
{
    /// <summary>The roles with unfinished work, by transaction and role.</summary>
    /// <param name="table">The records in the applied state.</param>
    /// <param name="logged">The transactions that are in the log and not applied.</param>
    /// <param name="self">The tree's own role.</param>
    public static IEnumerable<UnfinishedTransaction> Of(TransactionRecordTable table, IReadOnlyList<Txn> logged, TransactionRole self)
    {
        var all = With(table, logged);
        return all.Unsettled
            .Where(c => c.IsOpen || (c.Key.Role == self && !c.IsFinished && TreeResourceManager.PreparedOf(c) is not null))
            .OrderBy(c => c.Key.Id)
            .ThenBy(c => c.Key.Role.ToString(), StringComparer.Ordinal)
            .Select(c => Describe(c, all.KnownSince, self));
    }

    /// <summary>The paths that a prepared record locks, sorted.</summary>
    public static string[] PathsOf(TransactionRecord.Prepared prepared)
    {
        var needs = new List<LockRequest>();
        LockRequestCollector.Collect(TreeOperations.Decode(prepared.Redo).ToRequest(), needs);
        return [.. needs.Select(n => Encoding.UTF8.GetString(n.Path.Span)).Distinct().Order(StringComparer.Ordinal)];
    }

    private static TransactionRecordTable With(TransactionRecordTable table, IReadOnlyList<Txn> logged)
    {
        TransactionRecordTable? copy = null;
        foreach (var txn in logged)
        {
            var reader = new TxnReader(Membership.ChangeOf(txn));
            if (reader.Header.Type is OpCode.CommitRecord or OpCode.CommitForget or OpCode.CommitFinish && reader.MoveNext(out var operation))
            {
                (copy ??= table.Copy()).Apply(operation, reader.Header.Time);
            }
        }

        return copy ?? table;
    }

    private static UnfinishedTransaction Describe(TransactionRecordSet role, long knownSince, TransactionRole self)
    {
        var records = role.Records();
        var decided = records.OfType<TransactionRecord.Decided>().LastOrDefault(r => !LockOrder.IsDeferral(r));
        var terms = records.Select(r => r switch
        {
            TransactionRecord.Prepared p => p.Descriptor,
            TransactionRecord.Announced a => a.Descriptor,
            TransactionRecord.Decided d => d.Descriptor,
            _ => null,
        }).FirstOrDefault(t => t is not null);
        string[] paths = role.Key.Role == self && TreeResourceManager.PreparedOf(role) is { } prepared ? PathsOf(prepared) : [];
        return new UnfinishedTransaction(
            role.Key,
            terms,
            [.. records.Select(r => r.DescribeForOthers())],
            decided?.Decision,
            decided?.ByHand == true,
            role.Since != 0 ? role.Since : knownSince,
            IsOlder: role.Since == 0,
            paths.Length > UnfinishedTransaction.MaxPaths ? paths[..UnfinishedTransaction.MaxPaths] : paths,
            paths.Length);
    }
}

/// <summary>A transaction that a tree has prepared and not finished: its paths are locked.</summary>
/// <param name="Id">The transaction.</param>
/// <param name="Terms">The participants and the protocol.</param>
/// <param name="Decision">The decision, if the tree knows it; null while the transaction is in doubt.</param>
/// <param name="Paths">The paths of its operations, and the parents of nodes that it creates or deletes.</param>
internal sealed record InDoubtTransaction(TransactionId Id, TransactionDescriptor Terms, Decision? Decision, IReadOnlyList<string> Paths);

/// <summary>A role in an atomic commit transaction that has unfinished work, according to a tree's records.</summary>
/// <param name="Key">The role.</param>
/// <param name="Terms">The participants and the protocol; null when no record contains them.</param>
/// <param name="Records">
/// Descriptions of the role's records, which show its progress. They use the notation of transaction timelines, and omit the operations.
/// </param>
/// <param name="Decision">The decision, if the role knows it; null while the transaction is in doubt.</param>
/// <param name="IsDecidedManually">Whether an administrator has made the decision for this role.</param>
/// <param name="Since">The time at which it began, in milliseconds since the Unix epoch; 0 when unknown.</param>
/// <param name="IsOlder">Whether <paramref name="Since"/> is only an upper bound: the role began at that time or earlier.</param>
/// <param name="Paths">For a tree's own participant: the first paths that it has locked.</param>
/// <param name="PathCount">The number of all paths that it has locked.</param>
internal sealed record UnfinishedTransaction(
    TransactionRoleKey Key, TransactionDescriptor? Terms, IReadOnlyList<string> Records, Decision? Decision, bool IsDecidedManually, long Since, bool IsOlder, IReadOnlyList<string> Paths, int PathCount)
{
    /// <summary>The maximum number of paths that are listed for one role.</summary>
    public const int MaxPaths = 100;
}
