using GrainKeeper.Common.Standby;

namespace GrainKeeper.Core.Standby.Procedures;

/// <summary>
/// Ends a pair in both ensembles. The standby is detached first: it can then no longer be promoted, but still permits
/// the active ensemble to serve. Only then does the active ensemble leave the pair, and stop obeying the lease. Last,
/// the former standby begins to serve, if the command runs there and does not keep it closed.
/// </summary>
/// <param name="staysClosed">Whether an ensemble that serves no clients now must continue to refuse them.</param>
internal sealed class DetachProcedure(bool staysClosed) : PairProcedure
{
    /// <summary>
    /// At <see cref="PairStep.Confirm"/>: whether the operator must state that the standby is stopped. One that is only
    /// cut off would still trust the lease, and could be promoted without a statement.
    /// </summary>
    public bool NeedsStatement { get; private set; }

    /// <summary>From <see cref="PairStep.Confirm"/> on: the result of the command, for the operator.</summary>
    public string Consequence { get; private set; } = string.Empty;

    /// <summary>At <see cref="PairStep.Confirm"/>: what the operator also confirms; empty for nothing.</summary>
    public string Assumption { get; private set; } = string.Empty;

    /// <summary>The leader of the other ensemble, if that answers and belongs to this pair.</summary>
    private PairServerView? Partner => Other.Leader?.Pair == Own.Leader!.Pair ? Other.Leader : null;

    private protected override IEnumerable<PairStep> Run()
    {
        yield return new PairStep.Read(PairSide.Own);
        if (FindMissingPair() is { } problem)
        {
            yield return new PairStep.End(problem);
        }

        yield return ToLeader(PairSide.Own, null);
        yield return new PairStep.Read(PairSide.Other);

        // An ensemble that was replaced while it was stopped may still consider itself active.
        var own = Own.Leader!;
        var isReplaced = !own.Serves && (staysClosed ? Other.Leader : Partner) is { Serves: true };
        var isActive = own.Role == PairRole.Active && !isReplaced;
        if (staysClosed && (isActive ? own : Partner) is { Serves: false } waiting)
        {
            yield return new PairStep.End(
                $"{waiting.Name} does not serve, and may lack writes: check 'gk standby status'. Nothing has changed");
        }

        foreach (var step in isActive ? RunInActive(own) : RunInStandby(own))
        {
            yield return step;
        }
    }

    private IEnumerable<PairStep> RunInActive(PairServerView own)
    {
        if (FindMixedHistories() is { } mixed)
        {
            yield return new PairStep.End(mixed);
        }

        var detachesOther = Partner is { Serves: false };
        if (detachesOther)
        {
            // The active ensemble's administrator may end the pair without credentials for the standby.
            yield return ToLeader(PairSide.Other, null) with { IsRequired = false };
            detachesOther = Problem is null;
        }

        Assumption = Partner is not null ? string.Empty
            : $". If {own.RemoteName} was promoted more than {UnknownPromotions} times since their last contact, "
                + "state the number with --promotions, so that fencing tokens increase";
        NeedsStatement = own.Lease > 0 && Other.Leader is null;
        Consequence = $"{own.Name} continues without a standby" + (
            detachesOther ? $". {DescribeClosed(own.RemoteName)}"
            : Other.Leader is not null && Partner is null ? string.Empty
            : $". {own.RemoteName} cannot be changed from here: run 'gk standby detach --closed' there. "
                + $"Do not promote it{(own.Lease > 0 ? $", because {own.Name} no longer obeys the lease" : "")}");
        yield return new PairStep.Confirm();
        IsChanging = true;
        if (detachesOther)
        {
            yield return Leave(PairSide.Other, PairRole.Detached);
        }

        // If the standby is still in the pair, the servers inform it themselves.
        var isStated = detachesOther || Partner is null or { Role: PairRole.Detached };
        yield return Leave(PairSide.Own, PairRole.Alone, isStated: isStated);
    }

    private IEnumerable<PairStep> RunInStandby(PairServerView own)
    {
        if (!staysClosed && FindMixedHistories() is { } mixed)
        {
            yield return new PairStep.End(mixed);
        }

        if (Partner is not null)
        {
            yield return ToLeader(PairSide.Other, null);
        }

        Consequence = staysClosed ? DescribeClosed(own.Name)
            : $"{own.Name} serves clients on its own from now on, even if {own.RemoteName} does too. Each client must "
                + "first name only one of them: otherwise a lock can have two holders. --closed avoids that";
        Consequence += staysClosed || own.Inconsistency.Length == 0 ? string.Empty : $". Warning: {own.Inconsistency}";
        if (Other.Leader is null)
        {
            Consequence += $". Run this command in {own.RemoteName}, too: otherwise it waits for {own.Name} after a "
                + $"restart{(own.Lease > 0 ? ", and when its lease ends" : "")}";
        }

        yield return new PairStep.Confirm();
        foreach (var step in staysClosed || AcceptsMixedHistories ? [] : CheckTreesAgain(own))
        {
            yield return step;
        }

        IsChanging = true;
        yield return Leave(PairSide.Own, PairRole.Detached);
        if (Partner is { } partner)
        {
            var to = partner.Role == PairRole.Active ? PairRole.Alone : PairRole.Detached;
            yield return Leave(PairSide.Other, to, isStated: true);
        }

        if (!staysClosed)
        {
            foreach (var step in CheckTrees(Own.Servers, 0, DescribeClosed(own.Name)))
            {
                yield return step;
            }

            yield return Leave(PairSide.Own, PairRole.Alone, from: PairRole.Detached);
        }
    }

    /// <summary>The standby has continued to copy while the operator decided.</summary>
    private IEnumerable<PairStep> CheckTreesAgain(PairServerView confirmed)
    {
        yield return new PairStep.Read(PairSide.Own);
        var change = (Own.Leader?.Pair, Own.Leader?.Role) == (confirmed.Pair, confirmed.Role) ? null
            : "the role of this ensemble has changed: check 'gk standby status', and repeat the command";
        if ((FindMissingPair() ?? change ?? FindMixedHistories()) is { } problem)
        {
            yield return new PairStep.End(problem);
        }
    }

    private static string DescribeClosed(string name) =>
        $"{name} stops copying, and refuses clients until 'gk standby follow --replace' or 'gk standby detach' there";
}
