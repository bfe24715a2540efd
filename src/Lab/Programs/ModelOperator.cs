using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Lab.Programs;

/// <summary>
/// Follows docs/use/transactions-in-doubt.md, at a time when no process does anything. It hosts
/// <see cref="OperatorDecision"/>, in an ensemble with a standby.
/// </summary>
internal static class ModelOperator
{
    /// <summary>Decides the transactions in doubt, and removes the record of a commit that was lost.</summary>
    /// <returns>What it has done.</returns>
    public static List<string> Act(ProgramWorld world)
    {
        List<string> done = [];
        foreach (var id in world.Tree.Records.Where(r => !r.Record.IsUnused).Select(r => r.Id))
        {
            var found = world.Tree.Judge(world.Tree.Find(id)!);
            if (found.State is EnlistedTransactionState.InDoubt or EnlistedTransactionState.Deciding)
            {
                done.AddRange(Resolve(world, world.Tree.Describe(id)!.Origin.Caller ?? id));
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

    private static List<string> Resolve(ProgramWorld world, string id)
    {
        if (world.LastDatabases is [var database, ..] && !database.TryProbe(world[id].Root.Id))
        {
            return [];
        }

        // It commits only if it must. A branch whose record was lost has its own ID, and gets the same decision as
        // its caller. The services' logs show whether its call counts.
        var transaction = world[id];
        var commits = transaction.Counts && world.Transactions.Exists(t => t.Root == transaction.Root
            && (t.Parts.Exists(p => p.State == PartState.Committed) || t.IsCommittedByOperator));
        var decision = new OperatorDecision(id, commits ? Decision.Commit : Decision.Abort) { HasStandby = true };
        var last = Run(world, decision);
        if (last is OperatorStep.Refuse { Reason: OperatorRefusal.Ambiguous, Records: var choices })
        {
            // It first tries to commit a call together with its retry.
            string[] ids = [.. choices.Select(c => c.Id)];
            last = ids.Length > 1 ? Run(world, decision with { Branches = ids }) : last;
            last = last is OperatorStep.Refuse
                ? Run(world, decision with { Branches = [.. ids.Where(each => world[each].Counts)] })
                : last;
        }

        return last is OperatorStep.Decide decided
            ? [$"gk tx resolve {string.Join(", ", decided.Verdicts.Select(v => $"{v.Found.Id} {v.Choice}"))}"]
            : [];
    }

    private static OperatorStep Run(ProgramWorld world, OperatorDecision decision)
    {
        while (true)
        {
            var known = world.Transactions.Select(t => world.Tree.Describe(t.Id)).OfType<KnownRecord>();
            switch (decision.Step([.. known.Where(r => r.Id == decision.Id || r.Origin.Caller == decision.Id)]))
            {
                case OperatorStep.Note note:
                    world.Tree.WriteAll(note.Verdicts.Select(v => (v.Found.Id, v.Noted)));
                    break;
                case OperatorStep.AwaitStandby:
                    world.Tree.Copy();
                    break;
                case OperatorStep.Decide last:
                    foreach (var verdict in last.Verdicts)
                    {
                        world[verdict.Found.Id].IsAbortedByOperator |= !verdict.Commits;
                        world[verdict.Found.Id].IsCommittedByOperator |= verdict.Commits;
                    }

                    world.Tree.WriteAll(last.Verdicts.Select(v => (v.Found.Id, v.Decided)));
                    return last;
                case var refusal:
                    return refusal;
            }
        }
    }
}
