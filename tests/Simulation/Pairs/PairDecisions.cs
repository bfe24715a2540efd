using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Runs <see cref="OperatorDecisions"/> as <c>gk tx resolve</c> does, but without the tree's log.</summary>
/// <param name="world">The simulation.</param>
/// <param name="tree">The tree with the records.</param>
/// <param name="console">The operator's process.</param>
internal sealed class PairDecisions(PairSimulation world, int tree, ProgramProcess console)
{
    private static readonly TimeSpan StandbyWait = TimeSpan.FromSeconds(2);

    private PairServer? Standby => world.KnownTrees[tree]
        .Select(e => e.Leader).FirstOrDefault(s => s is { State: not null, Home.AcknowledgingLeader: null });

    /// <summary>Decides a caller and its branches. Without the standby's copy, it adds the option for that.</summary>
    /// <param name="decision">The decision.</param>
    /// <param name="counts">Whether the data show that a branch counts, for a command that lists the choices.</param>
    public async Task DecideAsync(OperatorDecision decision, Func<string, bool> counts)
    {
        if (await RunAsync(decision) is OperatorStep.Refuse { Reason: OperatorRefusal.Ambiguous } choices)
        {
            await RunAsync(decision with { Branches = [.. choices.Records.Select(r => r.Id).Where(counts)] });
        }
    }

    private static string Describe(OperatorStep step) => step switch
    {
        OperatorStep.Plan plan => string.Join(", ", plan.Verdicts.Select(v => $"{v.Choice} {v.Found.Id}")),
        OperatorStep.Refuse refusal => $"{refusal.Reason} {string.Join(", ", refusal.Records.Select(r => r.Id))}",
        _ => "its owner is deleted",
    };

    private async Task<OperatorStep> RunAsync(OperatorDecision decision)
    {
        var step = await TryAsync(decision with { HasStandby = Standby is not null }) ?? await TryAsync(decision)
            ?? throw new IOException("the servers do not answer the operator");
        world.Trace.Write("operator", $"{decision.Decision} for {decision.Id}: {Describe(step)}");
        return step;
    }

    private async Task<OperatorStep?> TryAsync(OperatorDecision decision)
    {
        var copies = new Dictionary<string, byte[]?>(StringComparer.Ordinal);
        var host = new OperatorDecisions(console.Client, decision)
        {
            ReadCopyAsync = (path, _) => Task.FromResult<ReadOnlyMemory<byte>>(copies[path] = Standby?.Read(path)),
        };
        using var limit = new CancellationTokenSource();
        ProgramContext.CancelAfter(limit, StandbyWait);
        try
        {
            var step = await host.RunAsync(limit.Token);
            return decision.HasStandby && step is OperatorStep.Decide last && !last.Verdicts.All(IsCopied)
                ? throw new PropertyViolatedException("the standby has the note before the decision", decision.Id)
                : step;
        }
        catch (OperationCanceledException) when (limit.IsCancellationRequested)
        {
            return null;
        }

        bool IsCopied(OperatorVerdict verdict) => verdict.Choice == EnlistedTransactionRecord
            .Decode(copies.GetValueOrDefault(RecordStore.PathOf(verdict.Found.Id)))?.Chosen;
    }
}
