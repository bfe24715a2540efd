using System.Diagnostics;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Console.Backups;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Console.Recovery;

/// <summary>The servers' answers for one tree, and the plan that follows from them.</summary>
internal sealed record TreeRecovery(string Tree, ServerStatus[] Servers, RecoveryPlan Plan);

/// <summary>Hosts a <see cref="RecoveryProcedure"/>: reads reports, sends orders, and asks the operator.</summary>
/// <param name="client">The ensemble.</param>
/// <param name="terminal">Shows the plans, and asks.</param>
/// <param name="timeout">Limits the wait for the servers, without the time of questions.</param>
internal sealed class RecoveryRunner(RecoveryClient client, Terminal terminal, TimeSpan timeout)
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(250);

    private readonly Stopwatch _waited = Stopwatch.StartNew();
    private IReadOnlyList<(string Tree, ServerStatus[] Servers)> _answers = [];
    private string? _awaited;

    /// <summary>Converts the servers' answers for a tree.</summary>
    internal static TreeReports ReportsOf((string Tree, ServerStatus[] Servers) answers) => new(
        answers.Tree,
        [.. answers.Servers.Select(s => s.Summary)],
        answers.Servers.Where(s => s.Role == ServerRole.Leading).Max(s => (ServerId?)new ServerId(s.Server)),
        answers.Servers.Any(s => s.AwaitsPermission));

    /// <summary>Runs <c>gk init</c>.</summary>
    internal async Task<int> FoundAsync(CancellationToken token)
    {
        var procedure = new RecoveryProcedure(new());
        var end = await RunInRootAsync(root => procedure.Found(root), token);
        if (end is RecoveryAction.Refuse(var trees, { } reason, _))
        {
            RecoveryText.ShowCopies(terminal, Describe(trees[0]));
            return await FailAsync(reason);
        }

        if (_answers[0].Servers.Any(s => s.Summary.IsRestoring))
        {
            return await FailAsync(RestoreSession.Unfinished);
        }

        terminal.Line(end is RecoveryAction.Done { HasChanged: true }
            ? "The ensemble is founded."
            : "The ensemble exists; nothing was changed.");
        return ExitCode.Ok;
    }

    /// <summary>Repeats a step for the root tree until it refuses or ends.</summary>
    internal async Task<RecoveryAction> RunInRootAsync(Func<TreeReports, RecoveryAction> step, CancellationToken token)
    {
        for (_waited.Restart(); ;)
        {
            switch (step((await ReadAsync(onlyRoot: true, mayWait: true, token))[0]))
            {
                case RecoveryAction.Wait wait:
                    await CarryOutAsync(wait, token);
                    break;
                case RecoveryAction.Unanswered(var tree):
                    await WaitAsync(Unanswered(tree, from: null), token);
                    break;
                case var end:
                    return end;
            }
        }
    }

    /// <summary>Runs <c>gk recover</c>. With <paramref name="isSure"/> it does not ask.</summary>
    internal async Task<int> RecoverAsync(RecoveryRequest request, bool isSure, CancellationToken token)
    {
        var procedure = new RecoveryProcedure(request);
        while (true)
        {
            var all = await ReadAsync(onlyRoot: false, mayWait: !request.IsDryRun, token);
            if (request.Tree is not null && !all.Exists(t => t.Tree == request.Tree))
            {
                throw new UsageException($"no server has the tree '{request.Tree}': omit --tree");
            }

            switch (procedure.Recover(all, _waited.ElapsedMilliseconds))
            {
                case RecoveryAction.Wait wait:
                    await CarryOutAsync(wait, token);
                    break;
                case RecoveryAction.Ask question:
                    Show(question.Trees, request);
                    await terminal.WarnAsync(request.Above == Zxid.Zero ? EpochCommand.CompareClocks(all[0]) : []);
                    _waited.Stop();
                    if (!await Confirmation.AskAsync(terminal, isSure, "the trees will continue as shown", token))
                    {
                        return ExitCode.Failed;
                    }

                    _waited.Start();
                    procedure.Confirm(question);
                    break;
                case RecoveryAction.Refuse(var trees, var reason, _):
                    Show(trees, request);
                    return reason is null ? ExitCode.Failed : await FailAsync(reason);
                case RecoveryAction.Done(var trees, HasChanged: true):
                    terminal.Line($"All running servers serve: {string.Join(", ", trees.Select(t => t.Tree))}");
                    await terminal.WarnAsync(all.Where(t => !t.Replicas.Any(r => r.Serves))
                        .Select(t => $"tree {t.Tree} has no leader yet: run 'gk recover' without options"));
                    return ExitCode.Ok;
                case RecoveryAction.Done(var trees, _):
                    Show(trees, request);
                    return ExitCode.Ok;
                case RecoveryAction.Unanswered(var tree):
                    throw new ConnectionLossException(Unanswered(tree, request.From));
                default:
                    throw new UnreachableException();
            }
        }
    }

    private static string Unanswered(string tree, ServerId? from) =>
        $"{(from is null ? "no server answers" : $"server {from} does not answer")} for tree {tree}: start it";

    private TreeRecovery Describe(TreePlan tree) =>
        new(tree.Tree, _answers.First(a => a.Tree == tree.Tree).Servers, tree.Plan);

    private void Show(IReadOnlyList<TreePlan> trees, RecoveryRequest request) =>
        RecoveryText.Show(terminal, [.. trees.Select(Describe)], request);

    private async Task<List<TreeReports>> ReadAsync(bool onlyRoot, bool mayWait, CancellationToken token)
    {
        while (true)
        {
            try
            {
                _answers = await client.ReadAsync(onlyRoot, token);
                return [.. _answers.Select(ReportsOf)];
            }
            catch (ConnectionLossException e) when (mayWait)
            {
                await WaitAsync(e.Message, token);
            }
        }
    }

    private async Task CarryOutAsync(RecoveryAction.Wait wait, CancellationToken token)
    {
        foreach (var order in wait.Orders)
        {
            await client.SendAsync(order.Tree, order.Replica.Server.Value, order.ToMessage(), token);
        }

        await WaitAsync(wait.Reason ?? RecoveryText.Awaited(Describe(wait.Tree)), token);
    }

    private async Task WaitAsync(string awaited, CancellationToken token)
    {
        if (_waited.Elapsed > timeout)
        {
            throw new TimeoutException(
                $"not finished within {timeout.TotalSeconds:0} s: {awaited}. Run the command again to continue");
        }

        if (_waited.Elapsed > terminal.LongWait && awaited != _awaited)
        {
            _awaited = awaited;
            await terminal.Error.WriteLineAsync($"gk: waiting: {awaited}");
        }

        await Task.Delay(_pause, token);
    }

    private async Task<int> FailAsync(string reason)
    {
        await terminal.Error.WriteLineAsync($"gk: {reason}");
        return ExitCode.Failed;
    }
}
