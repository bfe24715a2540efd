using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Transactions;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Finds a consistent cut of several trees while clients write. The trees' leaders pause writes for some milliseconds and report their
/// last transactions. In a consistent cut, a transaction over several trees is included either in all of these trees or in none.
/// </summary>
internal sealed class ConsistentCutFinder(TreeHosts trees, IGrainFactory grains)
{
    private const int Attempts = 4;

    /// <summary>
    /// The maximum wait in ms for the decision of an open transaction, if the decision may be known only to acceptors and be missing from every tree's log.
    /// </summary>
    private const int DecisionTimeout = 200;

    /// <summary>The maximum time for which writes are paused to complete running transactions, in ms; the pause itself ends a little later.</summary>
    private const int PauseTimeout = 600;

    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(2);

    public async Task<ConsistentCutResponse> FindAsync(string[] names, TransactionProof[] transactionProof)
    {
        var answer = None("no tree was named");
        for (var attempt = 1; attempt <= Attempts && names.Length > 0; attempt++)
        {
            answer = await TryAsync(names, transactionProof);
            if (answer.Reason.Length == 0)
            {
                break;
            }

            await Task.Delay(attempt * 100);
        }

        return answer;
    }

    private static ConsistentCutResponse None(string reason) => new([], reason);

    private async Task<ConsistentCutResponse> TryAsync(string[] names, TransactionProof[] transactionProof)
    {
        var leaders = new ITreeAdministrationGrain[names.Length];
        for (var i = 0; i < names.Length; i++)
        {
            if (trees.Find(names[i])?.Replica?.Leader is not { } leader)
            {
                return None($"tree '{names[i]}' has no leader");
            }

            leaders[i] = grains.GetGrain<ITreeAdministrationGrain>(ServerGrainKey.Format(names[i], leader));
        }

        var pause = Random.Shared.NextInt64(1, long.MaxValue);
        ConsistentCutResponse found;
        try
        {
            var drain = new WritePauseRequest(pause, false, [], transactionProof) { DrainsGrains = true };
            await Task.WhenAll(leaders.Select(l => l.PauseWrites(drain).WaitAsync(CallTimeout)));
            found = await InspectTreesAsync(leaders, pause, transactionProof);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The server is down, or has an earlier version.
            found = None(e.Message);
        }

        var held = await Task.WhenAll(leaders.Select(l => ResumeAsync(l, pause)));
        return found.Reason.Length > 0 || held.All(h => h) ? found : None("a tree has changed its leader in the meantime, or a server was too slow");
    }

    private static async Task<ConsistentCutResponse> InspectTreesAsync(ITreeAdministrationGrain[] leaders, long pause, TransactionProof[] transactionProof)
    {
        var begun = Environment.TickCount64;
        var asked = new HashSet<TransactionId>();
        List<PausedTree> before = [];
        for (var begins = true; ; begins = false)
        {
            var request = new WritePauseRequest(pause, begins, [.. asked.Select(id => id.ToString())], transactionProof);
            var answers = await Task.WhenAll(leaders.Select(l => l.PauseWrites(request).WaitAsync(CallTimeout)));
            if (Array.Find(answers, a => a.Reason.Length > 0) is { } refused)
            {
                return None(refused.Reason);
            }

            var looks = answers.Select(PausedTreeOf).ToList();
            var waited = Environment.TickCount64 - begun;
            if (ConsistentCut.IsUnchanged(before, looks)
                && ConsistentCut.IsConsistent(looks, asked, isPatient: waited < DecisionTimeout))
            {
                return new ConsistentCutResponse([.. answers.Select(a => a.LastChange)], string.Empty);
            }

            var open = looks.SelectMany(l => l.Transactions).Where(t => t.IsOpen).Select(t => t.Id).ToHashSet();
            if (waited > PauseTimeout && open.Count > 0)
            {
                return None($"{open.Count} transactions are still in progress, for example {open.Min()}: check the list of transactions");
            }

            asked.UnionWith(open);
            before = looks;
        }
    }

    private static PausedTree PausedTreeOf(WritePauseResponse answer) => new(
        new Epoch(answer.Epoch),
        new Zxid(answer.LastChange),
        IsSettled: true,
        [.. answer.Transactions.Select(t => new PausedTransaction(TransactionId.Parse(t.Transaction), t.IsOpen, t.IsCommitted, t.Protocol == 0 ? null : (CommitProtocol)t.Protocol))]);

    private static async Task<bool> ResumeAsync(ITreeAdministrationGrain leader, long pause)
    {
        try
        {
            return await leader.ResumeWrites(pause).WaitAsync(CallTimeout);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The pause expires by itself.
            return false;
        }
    }
}

/// <summary>Pauses the writes of trees that this server leads, for a consistent cut of several trees.</summary>
internal sealed class WritePauser(LocalServer local, TreeHosts trees, GrainTransactionGate grains)
{
    /// <summary>The maximum time to commit the writes from before a pause, in ms.</summary>
    private const int CommitTimeout = 500;

    /// <summary>Starts or continues a pause, and returns the tree's state once all earlier writes are committed.</summary>
    public async Task<WritePauseResponse> BeginAsync(string name, WritePauseRequest request)
    {
        if (trees.Find(name)?.Replica is not { } replica || request.PauseId == 0)
        {
            return NotPaused($"tree '{name}' does not run on server {local.Id}");
        }

        if (request.DrainsGrains)
        {
            await grains.DrainAsync(name, request.PauseId);
        }

        if (request.StartsPause)
        {
            if (await grains.FindFailingAsync(name) is { } id)
            {
                return NotPaused($"a grain cannot finish transaction {id}: 'gk tx show' states the cause");
            }

            replica.PauseWrites(request.PauseId);
        }

        var asked = request.QueriedTransactions.Select(TransactionId.Parse).ToHashSet();
        for (var until = Environment.TickCount64 + CommitTimeout; Environment.TickCount64 < until; await Task.Delay(1))
        {
            if (await replica.InspectAsync(core => core.GetPausedTree(request.PauseId, asked)) is not { } tree)
            {
                return NotPaused($"server {local.Id} does not lead tree '{name}', or its writes are paused for another request");
            }

            if (tree.IsSettled)
            {
                return new WritePauseResponse(
                    tree.Epoch.Value, tree.LastChange.Value, [.. tree.Transactions.Select(t => new PausedTreeTransaction(t.Id.ToString(), t.IsOpen, t.IsCommitted, (int)(t.Protocol ?? 0)))], string.Empty);
            }
        }

        return NotPaused($"tree '{name}' has not committed all earlier writes within {CommitTimeout} ms");
    }

    /// <summary>Ends a pause.</summary>
    /// <returns>False if another leader may have written to the tree in the meantime.</returns>
    public async Task<bool> EndAsync(string name, long pause)
    {
        grains.Open(pause);
        if (trees.Find(name)?.Replica is not { } replica || await replica.InspectAsync(core => core.GetPausedTree(pause, [])) is not { } tree)
        {
            return false;
        }

        replica.ResumeWrites(pause);

        // If a quorum still accepts a record from this leader, there was no other leader in the meantime.
        var probeRole = new TransactionRoleKey(new TransactionId(name, 1, 1), TransactionRole.Coordinator);
        return await replica.TransactionLogClient.ReadAsync(tree.Epoch.Value, probeRole) is not null;
    }

    /// <summary>Creates the answer for a tree that is not paused, with the reason.</summary>
    public static WritePauseResponse NotPaused(string reason) => new(0, 0, [], reason);
}
