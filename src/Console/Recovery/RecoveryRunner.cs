using System.Diagnostics;
using GrainKeeper.Client.Administration;
using GrainKeeper.Client.Errors;
using GrainKeeper.Console.Commands;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Restore;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Console.Recovery;

/// <summary>The options of <c>gk recover</c>.</summary>
/// <param name="Tree">The only tree to recover, or null.</param>
/// <param name="From">The server whose copies continue, or null.</param>
/// <param name="IsDryRun">Whether to show the plans only.</param>
/// <param name="IsSure">Whether the command line has confirmed the plans.</param>
/// <param name="Above">The <see cref="HighestToken"/>, or zero.</param>
/// <param name="Grows">Whether the empty servers have never had data.</param>
internal sealed record RecoveryRequest(
    string? Tree, ServerId? From, bool IsDryRun, bool IsSure, Zxid Above, bool Grows);

/// <summary>The servers' answers for one tree, and the plan that follows from them.</summary>
internal sealed record TreeRecovery(string Tree, ServerStatus[] Servers, RecoveryPlan Plan);

/// <summary>Reads the servers' reports, and sends the orders of each <see cref="RecoveryPlan"/>.</summary>
/// <param name="client">The ensemble.</param>
/// <param name="terminal">Shows the plans, and asks.</param>
/// <param name="timeout">Limits the wait for the servers, without the time of questions.</param>
internal sealed class RecoveryRunner(RecoveryClient client, Terminal terminal, TimeSpan timeout)
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(250);

    private readonly Dictionary<string, RecoveryPlan> _confirmed = new(StringComparer.Ordinal);
    private readonly Dictionary<string, LostEpochTracker> _lostEpochs = new(StringComparer.Ordinal);
    private readonly Dictionary<string, (Epoch Highest, bool IsFinal)> _epochsAtStart = new(StringComparer.Ordinal);
    private readonly Stopwatch _waited = Stopwatch.StartNew();
    private string? _awaited;

    /// <summary>Founds the root tree, when all voters have reported that they are empty.</summary>
    internal async Task<int> FoundAsync(CancellationToken token)
    {
        for (var hasOrdered = false; ;)
        {
            TreeRecovery root;
            try
            {
                root = Plan((await client.ReadAsync(token))[0], from: null, grows: false);
            }
            catch (ConnectionLossException e)
            {
                await WaitAsync(e.Message, token);
                continue;
            }

            if (hasOrdered ? root.Plan.IsFinished : root.Plan.IsServed)
            {
                terminal.Line(hasOrdered ? "The ensemble is founded." : "The ensemble exists; nothing was changed.");
                return ExitCode.Ok;
            }

            if (!root.Plan.IsFounding && root.Plan.IsNeeded)
            {
                RecoveryText.ShowCopies(terminal, root);
                return await FailAsync("the ensemble is not new: start all servers, or run 'gk recover'");
            }

            if (root.Plan.Absent.Count > 0)
            {
                await WaitAsync($"server {string.Join(", ", root.Plan.Absent)} does not answer: start it", token);
                continue;
            }

            hasOrdered |= root.Plan.NextOrders.Count > 0;
            await OrderAsync(root, Epoch.None, grows: false, token);
            await WaitAsync(RecoveryText.Awaited(root), token);
        }
    }

    /// <summary>Recovers the trees. Asks again if a plan would discard more than the operator has confirmed.</summary>
    internal async Task<int> RecoverAsync(RecoveryRequest request, CancellationToken token)
    {
        while (true)
        {
            var trees = await ReadAsync(request, token);
            var open = trees.FindAll(t => t.Plan.IsNeeded || !t.Plan.IsServed);

            // The root tree lists the others, so a server starts them only when it has the root tree.
            var due = open is [{ Tree: TreeName.Root } root, ..] ? [root] : open;
            if (!request.IsDryRun && due.Find(t => t.Plan.AwaitsReports) is { } loading)
            {
                await WaitAsync(RecoveryText.Awaited(loading), token);
                continue;
            }

            if (request is { Grows: true, IsDryRun: false } && due.Find(t => t.Plan.Absent.Count > 0) is { } starting)
            {
                await WaitAsync($"server {string.Join(", ", starting.Plan.Absent)} does not answer: start it", token);
                continue;
            }

            if (open.Count == 0 && _confirmed.Count > 0)
            {
                if (trees.Find(t => !t.Plan.IsFinished) is { } copying)
                {
                    await WaitAsync(RecoveryText.Awaited(copying), token);
                    continue;
                }

                terminal.Line($"All running servers serve: {string.Join(", ", trees.Select(t => t.Tree))}");
                return await CheckTokensAsync(trees.FindAll(t => _confirmed.ContainsKey(t.Tree)), request.Above);
            }

            if (open.Count == 0 || request.IsDryRun)
            {
                RecoveryText.Show(terminal, trees, request);
                return open.Count == 0 ? await CheckTokensAsync(trees, request.Above) : ExitCode.Failed;
            }

            if (due.Exists(NeedsConfirmation))
            {
                if (!await ConfirmAsync(open.FindAll(NeedsConfirmation), request, token))
                {
                    return ExitCode.Failed;
                }

                // The servers may have changed during the question.
                continue;
            }

            foreach (var tree in due)
            {
                _lostEpochs.TryAdd(tree.Tree, new LostEpochTracker(_epochsAtStart.Values.Max(e => e.Highest)));
                Epoch[] known = [_lostEpochs[tree.Tree].Add(tree.Plan), request.Above.Epoch];
                await OrderAsync(tree, known.Max(), request.Grows, token);
            }

            await WaitAsync(RecoveryText.Awaited(due[0]), token);
        }
    }

    private static TreeRecovery Plan((string Tree, ServerStatus[] Servers) answers, ServerId? from, bool grows) => new(
        answers.Tree,
        answers.Servers,
        RecoveryPlan.For([.. answers.Servers.Select(s => s.Summary)], from, grows) ?? throw new ConnectionLossException(
            $"{(from is null ? "no server answers" : $"server {from} does not answer")} with version 0.5.0 or later "
            + $"for tree {answers.Tree}: start or upgrade it"));

    private bool NeedsConfirmation(TreeRecovery tree) =>
        tree.Plan.IsNeeded && !(_confirmed.TryGetValue(tree.Tree, out var earlier) && tree.Plan.IsCoveredBy(earlier));

    private async Task<List<TreeRecovery>> ReadAsync(RecoveryRequest request, CancellationToken token)
    {
        var all = await (request.IsDryRun ? client.ReadAsync(token) : WaitForAnswersAsync(token));

        // A server reports the epoch of a tree only after loading it. Later epochs may be those of this recovery.
        foreach (var (tree, servers) in all.Where(t => !_epochsAtStart.GetValueOrDefault(t.Tree).IsFinal))
        {
            _epochsAtStart[tree] = (
                servers.Select(s => s.Summary.CurrentEpoch).DefaultIfEmpty().Max(),
                servers.Length > 0 && Array.TrueForAll(servers, s => s.Summary.Condition != ReplicaCondition.Unknown));
        }

        var trees = all.Where(t => t.Tree == (request.Tree ?? t.Tree)).ToList();
        return trees.Count > 0
            ? trees.ConvertAll(t => Plan(t, request.From, request.Grows))
            : throw new UsageException($"no server has the tree '{request.Tree}': omit --tree");
    }

    private async Task<IReadOnlyList<(string Tree, ServerStatus[] Servers)>> WaitForAnswersAsync(
        CancellationToken token)
    {
        while (true)
        {
            try
            {
                return await client.ReadAsync(token);
            }
            catch (ConnectionLossException e)
            {
                await WaitAsync(e.Message, token);
            }
        }
    }

    private async Task<bool> ConfirmAsync(List<TreeRecovery> trees, RecoveryRequest request, CancellationToken token)
    {
        RecoveryText.Show(terminal, trees, request);

        // A server that has not loaded such a tree yet may have its data, so its plan is decided later.
        trees.RemoveAll(t => t.Plan is { AwaitsReports: true } and ({ NeedsChoice: true } or { Obstacle: not null }));
        if (trees.Find(t => t.Plan.Obstacle is not null) is { } blocked)
        {
            await FailAsync($"tree {blocked.Tree} is not recovered: {blocked.Plan.Obstacle}");
            return false;
        }

        if (request.From is null && trees.Find(t => t.Plan.NeedsChoice) is { } unclear)
        {
            var found = unclear.Plan.HasSeveralHistories ? "two histories"
                : unclear.Plan.StandbyMayHaveMore ? "a standby, which may have a better copy"
                : unclear.Plan.KeepsPartialWrites ? "an unfinished copy"
                : "no copy with data";
            await FailAsync(
                $"tree {unclear.Tree} has {found}: "
                + $"to continue as shown, add --from {unclear.Plan.Source.Server}; or name another server");
            return false;
        }

        trees.ForEach(tree => _confirmed[tree.Tree] = tree.Plan);
        _waited.Stop();
        var isSure = await Confirmation.AskAsync(terminal, request.IsSure, "the trees will continue as shown", token);
        _waited.Start();
        return isSure;
    }

    private async Task OrderAsync(TreeRecovery tree, Epoch lost, bool grows, CancellationToken token)
    {
        var (promised, leader) = (tree.Plan.Replicas.Max(r => r.AcceptedEpoch), tree.Plan.Leader);

        // The leader is first, because it must know the lost epochs before the others can elect it.
        foreach (var (replica, step) in tree.Plan.NextOrders.OrderBy(next => next.Replica.Server != leader))
        {
            var order = new RecoveryOrder(step, replica.Stamp, leader, promised)
            {
                Lost = lost,
                AreEmptyVotersNew = grows,
            };
            await client.SendAsync(tree.Tree, replica.Server.Value, order, token);
        }
    }

    /// <summary>A pair chooses its own epochs, and a tree that needed no order has not skipped the lost ones.</summary>
    private async Task<int> CheckTokensAsync(List<TreeRecovery> trees, Zxid above) =>
        above == Zxid.Zero || trees.Find(t => t.Plan.Source.CurrentEpoch <= above.Epoch) is not { } low
            ? ExitCode.Ok
            : await FailAsync(
                $"tree {low.Tree} is in epoch {low.Plan.Source.CurrentEpoch}, so its tokens may not exceed {above}: "
                + $"run 'gk raise-epoch {HighestToken.Option} {above}' before clients start");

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
