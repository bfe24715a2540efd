using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;

namespace GrainKeeper.Core.Standby.Procedures;

/// <summary>Makes this ensemble the standby of the other one. If either refuses, both continue as before.</summary>
/// <param name="standby">This ensemble.</param>
/// <param name="active">The other ensemble.</param>
/// <param name="mayReplace">Whether this ensemble's data may be replaced, after a confirmation.</param>
/// <param name="random">Returns the given number of unpredictable bytes.</param>
internal sealed class FollowProcedure(
    StandbyEnsemble standby, StandbyEnsemble active, bool mayReplace, Func<int, byte[]> random) : PairProcedure
{
    private const int KeyLength = 32;
    private const int UndoAttempts = 30;
    private const int UndoPause = 1_000;

    private int _undone;

    private protected override IEnumerable<PairStep> Run()
    {
        // The operator may take minutes to confirm, and the pair must start above every epoch used so far. So the
        // servers are read again after a confirmation.
        for (var isConfirmed = false; ; isConfirmed = true)
        {
            yield return new PairStep.Read(PairSide.Own);
            yield return new PairStep.Read(PairSide.Other);
            if (FindObstacle() is { } obstacle)
            {
                yield return new PairStep.End(obstacle);
            }

            if (isConfirmed || !Own.Leader!.HasData)
            {
                break;
            }

            yield return new PairStep.Confirm();
        }

        var (record, before) = (CreateRecord(), Own.Leader!.Role);
        yield return ToLeader(PairSide.Own, null);

        // The active ensemble is changed first, because it serves with or without a standby.
        IsChanging = true;
        yield return Join(PairSide.Other, record);
        if (Problem is null)
        {
            yield return Join(PairSide.Own, record with { IsSecond = true, NeedsCopy = true });
        }

        if (Problem is { } problem)
        {
            var steps = Undo(PairSide.Own, record, before).Concat(Undo(PairSide.Other, record, PairRole.Alone));
            foreach (var step in steps)
            {
                yield return step;
            }

            yield return new PairStep.End(_undone == 2 ? problem
                : $"{problem}. One ensemble may now wait for the other: run 'gk standby detach --closed' in both");
        }
    }

    private PairStep.Send Join(PairSide side, StandbyRecord record) =>
        ToLeader(side, new StandbyCommand.SetRecord(record)) with { IsRequired = false };

    private StandbyRecord CreateRecord() => new()
    {
        Pair = BitConverter.ToInt64(random(sizeof(long))) | 1,
        Generation = 1,
        IsSecond = false,
        Lease = Other.Leader!.Lease,
        Base = new Epoch(Own.Servers.Concat(Other.Servers).Max(s => s.HighestEpoch)),
        First = active,
        Second = standby,
        Key = random(KeyLength),
        SessionKey = active.UsesTls && standby.UsesTls ? random(KeyLength) : default,
    };

    private string? FindObstacle()
    {
        // The leader of an ensemble that follows ZooKeeper is none of its servers.
        if (Own.Servers.Concat(Other.Servers).FirstOrDefault(s => s.Role == PairRole.Migrating) is { } migrating)
        {
            var problem = EnsembleRoles.FindProblem(migrating.Role, PairRole.Standby);
            return $"server {migrating.Id} ({migrating.Host}): {problem}";
        }

        if (Own.Leader is null || Other.Leader is null)
        {
            return $"{(Own.Leader is null ? standby : active).Name} has no leader: check 'gk status'";
        }

        if (Own.Servers.Concat(Other.Servers).Any(s => !s.HasEqualVotes))
        {
            return "an ensemble with groups, weights or a witness cannot belong to a pair";
        }

        return FindObstacle(Own, PairRole.Standby) ?? FindObstacle(Other, PairRole.Active)
            ?? (mayReplace || !Own.Leader.HasData ? null
                : "this ensemble has nodes, trees or sessions of its own: add --replace to delete them");
    }

    private static string? FindObstacle(PairView ensemble, PairRole role)
    {
        foreach (var server in ensemble.Servers.Where(s => s.Problem is null || s.IsVoter))
        {
            var name = $"server {server.Id} ({server.Host})";
            if (server.Problem is not null)
            {
                return $"{name} must run this version before the ensembles become a pair: {server.Problem}";
            }

            if (EnsembleRoles.FindProblem(server.Role, role) is { } problem)
            {
                return $"{name}: {problem}";
            }

            if (server is { Role: PairRole.Alone, Serves: false })
            {
                // A server that is not synchronized would serve its trees until it learns of the pair.
                return $"{name} does not serve yet: check 'gk status'";
            }
        }

        return null;
    }

    /// <summary>Returns an ensemble to its earlier role, if it has joined the pair.</summary>
    private IEnumerable<PairStep> Undo(PairSide side, StandbyRecord record, PairRole before)
    {
        for (var attempt = 0; attempt < UndoAttempts && ViewOf(side).IsReachable; attempt++)
        {
            yield return new PairStep.Read(side);
            if (ViewOf(side).Leader?.Pair == record.Pair)
            {
                yield return Leave(side, before) with { IsRequired = false };
            }

            if (ViewOf(side).Leader is not null && Problem is null)
            {
                _undone++;
                yield break;
            }

            yield return new PairStep.Wait(UndoPause);
        }
    }
}
