using GrainKeeper.Core.AtomicCommit.Programs;

namespace GrainKeeper.Lab.Programs;

/// <summary>Follows docs/use/transactions-in-doubt.md, at a time when no process does anything.</summary>
internal static class ModelOperator
{
    /// <summary>Decides the transactions in doubt, and removes the record of a commit that was lost.</summary>
    /// <returns>What it has done.</returns>
    public static List<string> Act(ProgramWorld world)
    {
        List<string> done = [];
        foreach (var found in world.Tree.Records.Select(world.Tree.Judge))
        {
            var transaction = world[found.Id];
            if (found.State == EnlistedTransactionState.InDoubt)
            {
                // The services' logs show which calls have failed.
                var parts = world.Transactions.Where(t => t.Root == transaction.Root).SelectMany(t => t.Parts).ToList();
                var isCommitShown = transaction.Root is { IsDecided: true, IsDecisionLost: false };
                var commits = transaction.Counts && (parts.Exists(p => p.State == PartState.Committed)
                    || (isCommitShown && parts.TrueForAll(p => !p.Transaction.Counts || p.HoldsLocks)));
                var decision = commits ? EnlistedTransactionRecord.Commit : EnlistedTransactionRecord.Abort;
                transaction.IsAbortedByOperator |= !commits;
                done.Add($"gk tx resolve {found.Id} {decision}");
                world.Tree.Write(done[^1], found.Id, found.Record with { Decision = decision }, found.Node.Version)
                    .Execute();
            }
            else if (found.State != EnlistedTransactionState.Open && !found.IsFinished
                && found.Record.Unfinished.All(d => world.Worker.Contradictions.Contains((found.Id, d.Id))))
            {
                done.Add($"gk deleteall {found.Id}");
                world.Tree.Remove(found.Id).Execute();
            }
        }

        return done;
    }
}
