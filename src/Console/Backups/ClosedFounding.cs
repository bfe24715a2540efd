using System.CommandLine;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Recovery;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Console.Backups;

/// <summary>Founds an ensemble that refuses clients until it has its data, from a backup or as a standby.</summary>
internal static class ClosedFounding
{
    /// <summary>Whether the servers are empty, and wait for the operator.</summary>
    internal static bool IsAwaited(TreeReports root) => root.Replicas.Any(r => r.FoundsExplicitly)
        && RecoveryPlan.For(root.Replicas) is { IsServed: false, IsFounding: true };

    /// <summary>Founds the ensemble. Its first epoch is chosen once, when all voters have reported.</summary>
    internal static Task RunAsync(
        CommandContext context, ParseResult parsed, string? secretFile, Func<TreeReports, Epoch> chooseEpoch,
        HistoryId replaces, CancellationToken token)
    {
        var (procedure, first) = (new RecoveryProcedure(new()), (Epoch?)null);
        return OrderAsync(context, parsed, secretFile, Step, token);

        RecoveryAction Step(TreeReports root)
        {
            if (RecoveryPlan.For(root.Replicas) is { IsFounding: true, Absent.Count: 0, NextOrders.Count: > 0 })
            {
                first ??= chooseEpoch(root);
            }

            return procedure.Found(root, first, replaces);
        }
    }

    /// <summary>Lets the ensemble serve clients.</summary>
    internal static Task AdmitAsync(
        CommandContext context, ParseResult parsed, string? secretFile, CancellationToken token) =>
        OrderAsync(context, parsed, secretFile, new RecoveryProcedure(new()).Admit, token);

    private static async Task OrderAsync(
        CommandContext context, ParseResult parsed, string? secretFile, Func<TreeReports, RecoveryAction> step,
        CancellationToken token)
    {
        await using var client = await RecoverCommands.ConnectAsync(context, parsed, secretFile, token);
        await RecoverCommands.Runner(context, parsed, client).RunInRootAsync(step, token);
    }
}
