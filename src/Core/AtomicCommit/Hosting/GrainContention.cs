using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Finds the conflicts at the grains of one log. Only the host knows whether a grain's holder is decided, and a try may
/// wait for such a holder.
/// </summary>
/// <param name="host">The host.</param>
internal sealed class GrainContention(HostIncarnation host)
{
    /// <summary>The grains with an unanswered try, and the later requests, which must not overtake it.</summary>
    private readonly Dictionary<ParticipantId, List<Action>> _behindTry = [];

    /// <summary>Returns another undecided transaction that holds or requests a grain's lock, or null.</summary>
    public TransactionId? FindRival(ParticipantId participant, TransactionId self) => !participant.IsGrain
        ? null
        : host.RolesOf(participant).FirstOrDefault(r => r.Key.Id != self
            && (r.IsRestarting || r.Machine is ParticipantStateMachine { Contends: true }))?.Key.Id;

    /// <summary>Calls <see cref="IRoleEnvironment.Prepare"/> for a grain, unless a try has a conflict.</summary>
    public void Prepare(
        HostedTransactionRole role,
        TransactionEffect.Prepare prepare,
        Action<TransactionInput.ResourcePrepared, bool> done)
    {
        var (id, grain, environment) = (role.Key.Id, role.Key.Role.Participant, host.Environment);
        if (prepare.IsTry && FindRival(grain, id) is { } rival)
        {
            var vote = TransactionVote.Conflict($"{id} waits for {rival}, which has locked {grain}");
            environment.After(0, () => done(new(vote, default, default), false));
        }
        else if (_behindTry.TryGetValue(grain, out var later))
        {
            var (machine, until) = (role.Machine, environment.Time + prepare.LockWait);
            later.Add(() =>
            {
                if (!role.IsRemoved && role.Machine == machine && machine!.Decision is null)
                {
                    Prepare(role, prepare with { LockWait = (int)Math.Max(1, until - environment.Time) }, done);
                }
            });
        }
        else if (prepare.IsTry)
        {
            _behindTry[grain] = later = [];
            environment.Prepare(role, prepare, (answer, hasFailed) =>
            {
                _behindTry.Remove(grain);
                later.ForEach(static request => request());
                done(answer, hasFailed);
            });
        }
        else
        {
            environment.Prepare(role, prepare, done);
        }
    }
}
