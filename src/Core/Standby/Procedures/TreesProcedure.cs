using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Standby.Procedures;

/// <summary>
/// A server's work for a pair that involves the leaders of several trees, as a sequence of steps without I/O. Its host
/// carries out each step, and passes the result to <see cref="Next"/>. The host may stop after any step.
/// </summary>
internal sealed class TreesProcedure
{
    private readonly IEnumerator<TreesStep> _steps;
    private string? _problem;

    private TreesProcedure(Func<TreesProcedure, IEnumerator<TreesStep>> run) => _steps = run(this);

    /// <summary>On the root tree's leader: makes the standby active. Writes wait until that is decided.</summary>
    /// <param name="number">The number of the switch.</param>
    /// <param name="others">The trees that run on this server, except the root tree.</param>
    public static TreesProcedure Switch(long number, IReadOnlyCollection<ListedTree> others) =>
        new(procedure => procedure.RunSwitch(number, others));

    /// <summary>On the leader of a closed tree: opens it, if its switch has failed.</summary>
    public static TreesProcedure Reopen(string tree, long number) =>
        new(procedure => procedure.RunReopen(tree, number));

    /// <summary>On the root tree's leader: finds out whether the other trees of a standby are copied.</summary>
    /// <param name="record">The pair, or null.</param>
    /// <param name="others">The trees that the root tree lists.</param>
    /// <returns>Null if the root tree does not wait for that.</returns>
    public static TreesProcedure? ReportCopies(StandbyRecord? record, IEnumerable<ListedTree> others) =>
        record is { IsActive: false } and not { IsComplete: true, AwaitsReturn: false }
            ? new(procedure => procedure.RunReportCopies(others))
            : null;

    /// <summary>In a detached standby: makes the leaders of the other trees check them.</summary>
    internal static TreesProcedure Seal(IEnumerable<ListedTree> others) => new(procedure => procedure.RunSeal(others));

    /// <summary>Returns the next step. <see cref="TreesStep.End"/> is the last one.</summary>
    /// <param name="problem">Why the previous step failed; null if it succeeded, and in the first call.</param>
    public TreesStep Next(string? problem = null)
    {
        _problem = problem;
        return _steps.MoveNext() ? _steps.Current : new TreesStep.End(null);
    }

    private static TreesStep.SendToLeaders ConfirmFailed(long number) =>
        new([SystemPaths.RootTree], new StandbyCommand.ConfirmFailed(number));

    private IEnumerator<TreesStep> RunSwitch(long number, IReadOnlyCollection<ListedTree> others)
    {
        string[] names = [.. others.Select(tree => tree.Name)];
        yield return new TreesStep.Begin(new StandbyCommand.Switch(number));
        yield return new TreesStep.SendToLeaders(names, new StandbyCommand.Close(number));
        var open = _problem;
        if (open is null)
        {
            yield return new TreesStep.Send(SystemPaths.RootTree, new StandbyCommand.SetTreesClosed(number, others));
        }

        yield return new TreesStep.AwaitDecision();
        if (_problem is not { } failure)
        {
            yield break;
        }

        // After a failure the switch may still be in the log of the next leader.
        yield return ConfirmFailed(number);
        if (_problem is null)
        {
            yield return new TreesStep.SendToLeaders(names, new StandbyCommand.Reopen(number));
        }

        yield return new TreesStep.End(open ?? failure);
    }

    private IEnumerator<TreesStep> RunSeal(IEnumerable<ListedTree> others)
    {
        yield return new TreesStep.SendToLeaders([.. others.Select(tree => tree.Name)], new StandbyCommand.Seal());
        yield return new TreesStep.End(_problem);
    }

    private IEnumerator<TreesStep> RunReopen(string tree, long number)
    {
        yield return ConfirmFailed(number);
        if (_problem is null)
        {
            yield return new TreesStep.Send(tree, new StandbyCommand.Reopen(number));
        }
    }

    private IEnumerator<TreesStep> RunReportCopies(IEnumerable<ListedTree> others)
    {
        yield return new TreesStep.CheckCopies([.. others.Select(tree => tree.Name)]);
        yield return new TreesStep.Send(SystemPaths.RootTree, new StandbyCommand.SetTreesCopied(_problem is null));
    }
}

/// <summary>What the host of a <see cref="TreesProcedure"/> does next.</summary>
internal abstract record TreesStep
{
    private TreesStep()
    {
    }

    /// <summary>Send a switch to this server's replica of the root tree, and continue without its result.</summary>
    public sealed record Begin(StandbyCommand.Switch Command) : TreesStep;

    /// <summary>Wait for the result of <see cref="Begin"/>.</summary>
    public sealed record AwaitDecision : TreesStep;

    /// <summary>Send a command to this server's replica of a tree.</summary>
    public sealed record Send(string Tree, StandbyCommand Command) : TreesStep;

    /// <summary>Send a command to the leaders of trees in parallel. It fails if any of them refuses.</summary>
    public sealed record SendToLeaders(IReadOnlyList<string> Trees, StandbyCommand Command) : TreesStep;

    /// <summary>Ask the leaders of trees for their status. It fails unless all have caught up.</summary>
    public sealed record CheckCopies(IReadOnlyList<string> Trees) : TreesStep;

    /// <summary>The procedure has ended.</summary>
    /// <param name="Failure">The reason; null after success.</param>
    public sealed record End(string? Failure) : TreesStep;
}

/// <summary>Finds the trees that a server leads, and that an interrupted switch may have left closed.</summary>
internal sealed class ClosedTreeMonitor
{
    /// <summary>Milliseconds for which a tree may be closed. The root tree decides a switch in less time.</summary>
    private const int Timeout = 7_000;

    private readonly Dictionary<string, long> _closedSince = new(StringComparer.Ordinal);

    /// <summary>Notes the state of a tree other than the root tree. Call it periodically.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="closedFor">The switch for which it is closed; null if it is open, or has another leader.</param>
    /// <param name="now">Monotonic ms.</param>
    /// <returns>The procedure to run, or null.</returns>
    public TreesProcedure? Check(string tree, long? closedFor, long now)
    {
        if (closedFor is not { } number)
        {
            _closedSince.Remove(tree);
            return null;
        }

        var isOverdue = !_closedSince.TryAdd(tree, now) && now - _closedSince[tree] > Timeout;
        return isOverdue ? TreesProcedure.Reopen(tree, number) : null;
    }
}
