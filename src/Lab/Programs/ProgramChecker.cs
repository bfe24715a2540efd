using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Lab.Programs;

/// <summary>Checks a <see cref="ProgramWorld"/> by what has really happened, which no process knows.</summary>
/// <remarks>
/// All databases have one outcome, which is the one that the program has learned, and a failed call has no effect. No
/// worker or grain finishes a transaction that the operator must decide. Only a promotion, a restore or a very late
/// preparation needs an operator. Every run ends without a lock, a barrier or an unfinished record. Only
/// markers from before a promotion stay.
/// </remarks>
internal sealed class ProgramChecker(ProgramWorld world)
{
    /// <summary>A documented limit: a backup from before the preparation lacks its part of a commit.</summary>
    public const string LostPart = "a restored database has its part";

    public const string Ends = "every run ends";

    private const string Named = "the record names a database first";
    private const string Voted = "a branch votes when it is prepared";
    private const string CommitFollows = "a commit follows the deciding write";
    private const string Delegated = "a local commit follows the delegation";
    private const string Settled = "a settled record has the outcome of the last database";
    private const string RollbackIsFinal = "no deciding write beside a rollback";
    private const string Ordered = "ordering participants commit last";
    private const string Kept = "record and barrier stay until all have finished";
    private const string Operator = "only the operator decides a doubt";
    private const string Reported = "the reported outcome is true";
    private const string Atomic = "atomicity";
    private const string Counted = "a branch commits exactly the calls that count";
    private const string Seen = "a call sees exactly the earlier calls that count";

    public void OnPreparing(ModelPart part, string id) => Require(
        id == part.Transaction.Id && part.Transaction.Named.Contains(part.Database.Name), Named, part, "is prepared");

    /// <summary>A call runs. It must not see a request that is known to have failed, or its own earlier run.</summary>
    public void OnCalled(ModelRow row, CallRequest request) => Require(
        !row.Seen.Any(seen => seen.Request == request.Number || request.Failed.Contains(seen.Request)),
        Seen,
        row,
        "sees one that has failed");

    public void OnVoting(ModelTransaction branch) =>
        branch.Parts.ForEach(p => Require(p.PreparedAt is not null, Voted, p, "is not prepared"));

    public void OnStored(RecordNode node)
    {
        var transaction = world[node.Id];
        transaction.Named.UnionWith(node.Record.Databases.Select(d => d.Id));
        foreach (var finished in node.Record.Databases.Where(d => d.IsFinished))
        {
            RequireCommitted(transaction, p => p.Database.Name == finished.Id, Kept, "is marked as finished");
        }
    }

    public void OnDecided(IEnumerable<string> ids)
    {
        foreach (var transaction in ids.Select(id => world[id]))
        {
            transaction.IsDecided = true;
            transaction.Parts.ForEach(p => Require(!p.IsUndone, RollbackIsFinal, p, "is rolled back already"));
            OnReported(transaction);
        }
    }

    /// <summary>A last database commits, which decides the delegated records.</summary>
    public void OnCommittingLast(ModelPart part)
    {
        Require(part.Transaction.Delegated is not [], Delegated, part, "commits");
        part.HasCommitted = true;
        OnDecided(part.Transaction.Delegated);
    }

    public void OnSettled(ModelTransaction transaction, string? decision) => Require(
        decision != (transaction.IsDecided ? EnlistedTransactionRecord.Abort : EnlistedTransactionRecord.Commit),
        Settled,
        transaction.Id,
        $"gets the decision {decision}");

    public void OnFinishing(ModelPart part, bool commits)
    {
        var transaction = part.Transaction;
        if (commits)
        {
            Require(transaction.IsDecided, CommitFollows, part, "commits");
            part.HasCommitted = true;
            return;
        }

        var isAllowed = !transaction.IsDecided || transaction.IsAbortedByOperator;
        Require(isAllowed, RollbackIsFinal, part, "rolls back");
        part.IsUndone = true;
    }

    /// <summary>A program sends a commit. If that states so, grains let their next transaction read at once.</summary>
    public void OnOrdering(ModelPart part, bool areOthersApplied)
    {
        if (part.Database is ModelGrains && areOthersApplied)
        {
            RequireCommitted(part.Transaction, p => p != part, Ordered, "is reported as applied");
        }
    }

    /// <summary>A node is deleted for which a lock's next holder or a grain's next transaction waits.</summary>
    public void OnReleased(ModelTransaction transaction, string node) =>
        RequireCommitted(transaction, _ => true, Kept, $"loses its {node}");

    /// <summary>A report ends the caller's wait at any later time, or is lost and changes nothing.</summary>
    public void OnDeleting(ModelTransaction transaction, CommitEffect.DeleteRecord deletion) =>
        RequireCommitted(transaction, _ => deletion.Reports, Kept, "is reported to the caller");

    public void OnReported(ModelTransaction transaction) => Require(
        transaction.Reported != (transaction.IsDecided ? "aborted" : "committed"),
        Reported,
        transaction.Id,
        $"is reported as {transaction.Reported}");

    /// <summary>
    /// Notes that a worker or a grain begins to read. It may still carry out what it has read before a doubt arose.
    /// </summary>
    /// <returns>The check for each part that it then finishes.</returns>
    public Action<ModelPart> BeginInquiry()
    {
        var inDoubt = world.Databases.SelectMany(d => d.Parts).Where(NeedsOperator).ToList();
        var epoch = world.Tree.Epoch;

        // A loss may bring back a record with a decision, and so end a doubt for a while.
        return part => Require(
            !inDoubt.Contains(part) || !NeedsOperator(part) || world.Tree.Epoch != epoch,
            Operator,
            part,
            "is finished");
    }

    /// <summary>Checks a world in which nothing happens any longer. The documented limits come last.</summary>
    public void OnEnded()
    {
        var parts = world.Transactions.SelectMany(t => t.Parts).ToList();
        parts.ForEach(p => Require(!p.HoldsLocks, Ends, p, "holds locks"));
        foreach (var node in world.Tree.Records.Where(r => !IsUnusedAfterLoss(r)))
        {
            // Such a record stays for 30 days, and so does an unused one that a snapshot may have brought back.
            Require(node.Record.HasUnlistedDatabases && !node.Record.Unfinished.Any(), Ends, node.Id, "keeps a record");
        }

        Require(world.Tree.Barriers.Count == 0, Ends, "a barrier", "stays");
        foreach (var marker in world.LastDatabases.SelectMany(d => d.Markers))
        {
            Require(world.Tree.MayHaveLost(marker.Epoch), Ends, marker.Key, "keeps its marker");
        }

        foreach (var part in parts.OrderBy(p => p.LostBy is not null))
        {
            var all = world.Transactions.FindAll(t => t.Root == part.Transaction.Root && t.Counts);
            var hasCommitted = all.Exists(t => t.Parts.Exists(p => p.State == PartState.Committed));
            var isDecided = part.Transaction.Root.IsDecided && !all.Exists(t => t.IsAbortedByOperator);
            var commits = part.Transaction.Counts && (hasCommitted || (isDecided && part.LostBy is null));
            var property = commits ? part.LostBy ?? Atomic : Atomic;
            Require(part.State == PartState.Committed == commits, property, part, $"ends as {part.State}");
        }

        var rows = parts.Where(p => p.State == PartState.Committed).SelectMany(p => p.Rows).ToList();
        foreach (var caller in world.Transactions.Where(t => t is { Caller: null, IsDecided: true }))
        {
            rows.ForEach(row => Require(caller.CountedRows.Contains(row), Counted, row, "is kept"));

            // Atomicity has already checked that an operator's abort is whole.
            caller.CountedRows.ForEach(
                row => Require(rows.Contains(row) || row.Branch.IsAbortedByOperator, Counted, row, "is dropped"));
            Require(!caller.HasMissedRow && rows.DistinctBy(r => r.Branch).Count() <= 1, Seen, caller.Id, "misses one");
        }
    }

    private static bool IsUnusedAfterLoss(RecordNode node) =>
        node is { Record.IsUnused: true, EndedIn: { } ended } && ended != node.Created.Epoch;

    private bool NeedsOperator(ModelPart part)
    {
        if (part.State != PartState.Prepared)
        {
            return false;
        }

        var record = world.Tree.Find(part.Transaction.Id)?.Record;
        var isUnexpected = record is null || (record.Decision is not null
            && record.Databases.Any(d => d.Id == part.Database.Name && d.IsFinished));
        return record?.Decision == EnlistedTransactionRecord.Lost
            || (record?.Decision is null && part.Transaction.IsDecisionLost)
            || (isUnexpected && part is { IsRestored: true, Database: not ModelGrains });
    }

    // After the loss of its decision, a record names only the databases that workers have found.
    private void RequireCommitted(
        ModelTransaction transaction, Predicate<ModelPart> which, string property, string what)
    {
        if (transaction is { IsDecided: true, IsDecisionLost: false, IsAbortedByOperator: false })
        {
            transaction.Parts.FindAll(which)
                .ForEach(p => Require(p.HasCommitted || p.LostBy is not null, property, p, $"{what} too early"));
        }
    }

    private void Require(bool holds, string property, object subject, string what)
    {
        if (!holds)
        {
            world.Environment.Violate(property, $"{subject} {what}");
        }
    }
}
