using GrainKeeper.Common.Standby;

namespace GrainKeeper.Core.Standby.Procedures;

/// <summary>Makes this ensemble active after the loss of the other one.</summary>
/// <param name="number">The number of the promotion; not 0.</param>
/// <param name="isStated">Whether the operator will state that the other ensemble is stopped, despite a lease.</param>
internal sealed class PromoteProcedure(long number, bool isStated) : PairProcedure
{
    /// <summary>
    /// Milliseconds to wait for a leader. If the other ensemble fails during a full copy, the leader loads its data
    /// again, and this ensemble elects one.
    /// </summary>
    public const int LeaderTimeout = 30_000;

    private const int Pause = 500;

    /// <summary>Milliseconds added to the wait. Safety does not depend on it: the servers check the lease.</summary>
    private const int LeaseMargin = 500;

    /// <summary>
    /// At <see cref="PairStep.Confirm"/>: the time in ms until all leases have ended. Null if the operator must state
    /// that the other ensemble is stopped.
    /// </summary>
    public long? LeaseWait { get; private set; }

    private protected override IEnumerable<PairStep> Run()
    {
        yield return new PairStep.Read(PairSide.Own);
        if (Own.Leader is { Serves: true, HasMixedHistories: true, Inconsistency: var waiting })
        {
            // An earlier command has promoted the root tree, and the leader of another tree has refused.
            yield return AcceptsMixedHistories
                ? ToLeader(PairSide.Own, new StandbyCommand.AcceptTrees())
                : new PairStep.End($"{waiting}. {MixedHistories.Remedy}");
            yield break;
        }

        foreach (var step in ReadWithLeader([]))
        {
            yield return step;
        }

        var leader = Own.Leader!;
        yield return new PairStep.Read(PairSide.Other);
        if (Other.IsReachable)
        {
            yield return new PairStep.End(Problem
                ?? $"a server of {leader.RemoteName} answers: use 'gk standby switch', or stop its servers first");
        }

        if (FindMixedHistories() is { } mixed)
        {
            yield return new PairStep.End(mixed);
        }

        // The tickets precede the statement, so that a start of the other ensemble after it invalidates them.
        var (ready, refusal) = (new List<PairServerView>(), string.Empty);
        var running = Own.Servers.Where(s => s.Problem is null).Select(s => s.Id).ToList();
        for (var attempt = 0; attempt < 2 && !ready.Exists(s => s.Id == leader.Id); attempt++)
        {
            foreach (var step in ReadWithLeader(running))
            {
                yield return step;
            }

            ready.Clear();
            leader = Own.Leader!;
            foreach (var server in Own.Servers.Where(s => s.Problem is null))
            {
                yield return new PairStep.Send(PairSide.Own, server.Id, new StandbyCommand.GiveTicket(number), false);
                ready.AddRange(Problem is null ? [server] : []);
                refusal = Problem ?? refusal;
            }
        }

        if (ready.Count(s => s.IsVoter) <= Own.Servers.Count(s => s.IsVoter) / 2)
        {
            yield return new PairStep.End($"a majority of the servers must be ready: {refusal}");
        }

        var usesLease = !isStated && leader is { LeaseWait: > 0, IsLossKnown: true, Inconsistency: "" };
        LeaseWait = usesLease ? ready.Max(s => s.LeaseWait) : null;
        yield return new PairStep.Confirm();
        if (LeaseWait is { } wait)
        {
            yield return new PairStep.Wait(wait + LeaseMargin);
        }

        foreach (var step in ReadWithLeader([]))
        {
            yield return step;
        }

        if ((FindMixedHistories() ?? FindNewInconsistency(leader)) is { } change)
        {
            yield return new PairStep.End(change);
        }

        // The leader is last, because it then steps down, and the next leader needs the votes of the other servers.
        ready = [.. ready.OrderBy(s => s.Id == Own.Leader!.Id)];
        foreach (var step in CheckTrees(ready, number))
        {
            yield return step;
        }

        IsChanging = true;
        var command = new StandbyCommand.Promote(number, Own.Servers.Max(s => s.NextGeneration), !usesLease);
        foreach (var server in ready)
        {
            yield return new PairStep.Send(PairSide.Own, server.Id, command);
        }
    }

    private static string? FindObstacle(PairServerView leader) => leader switch
    {
        { Serves: true } => $"{leader.Name} is active already",
        { Role: PairRole.Detached } =>
            $"{leader.Name} belongs to no pair, and its data may be old: 'gk standby detach' lets it serve on its own",
        _ => null,
    };

    /// <summary>Reads this ensemble until it has a leader, and ends the procedure if it cannot be promoted.</summary>
    /// <param name="awaited">Servers that should be loaded too, because they could be elected without a ticket.</param>
    private IEnumerable<PairStep> ReadWithLeader(List<int> awaited)
    {
        yield return new PairStep.Read(PairSide.Own);
        for (var left = LeaderTimeout; left > 0 && MustWait(); left -= Pause)
        {
            yield return new PairStep.Wait(Pause);
            yield return new PairStep.Read(PairSide.Own);
        }

        if ((FindMissingPair() ?? FindObstacle(Own.Leader!)) is { } obstacle)
        {
            yield return new PairStep.End(obstacle);
        }

        // A server that loads its data reports no pair.
        bool MustWait() => Own.Servers.All(s => s.Role != PairRole.Migrating) && Own.Servers.Any(s =>
            (awaited.Contains(s.Id) && s.Pair == 0) || (Own.Leader is null && s.Problem is null));
    }

    /// <summary>The last part of a copy may have arrived after the operator has seen the consequences.</summary>
    private string? FindNewInconsistency(PairServerView before) =>
        before.Inconsistency.Length == 0 && Own.Leader!.Inconsistency is { Length: > 0 } arisen
            ? $"{arisen}. Nothing has changed: repeat the command to promote {before.Name} nevertheless"
            : null;
}
