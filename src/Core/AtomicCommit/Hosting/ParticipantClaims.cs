using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>The leader's side of the claims of <see cref="ParticipantActivation"/>.</summary>
internal static class ParticipantClaims
{
    /// <summary>Only the barrier of this read is needed, not its result.</summary>
    private static readonly TransactionRoleKey BarrierKey = new(new("barrier", 1, 1), TransactionRole.Coordinator);

    /// <summary>Answers a claim, within the call unless it needs a barrier.</summary>
    /// <param name="host">The leader.</param>
    /// <param name="participant">The participant.</param>
    /// <param name="request">The claim.</param>
    /// <param name="limit">The maximum number of claims.</param>
    /// <param name="done">Receives the answer.</param>
    public static void Claim(
        this HostIncarnation host,
        ParticipantId participant,
        ClaimRequest request,
        long limit,
        Action<ClaimAnswer> done)
    {
        if (!request.NeedsBarrier)
        {
            done(Answer(host, participant, request, limit));
            return;
        }

        host.Environment.Read(BarrierKey, host.Options.LogTimeout, records => done(records is null || host.HasEnded
            ? new(ClaimStatus.Unavailable, "no quorum has confirmed the leader")
            : Answer(host, participant, request, limit)));
    }

    private static ClaimAnswer Answer(HostIncarnation host, ParticipantId participant, ClaimRequest request, long limit)
    {
        var isKnown = host.Claims.TryGetValue(participant, out var last);
        if (last != request.Claim && request.Kind != ClaimKind.New)
        {
            return new(ClaimStatus.Replaced, "another activation of the grain has claimed the participant");
        }

        if (host.RolesOf(participant).FirstOrDefault(r => r.IsRestarting) is { } restarting)
        {
            return new(
                ClaimStatus.Unavailable,
                $"this server is still reading its records of {restarting.Key.Id}, which may have locked "
                    + $"{participant}: try again");
        }

        if (host.Claims.Count >= limit && !isKnown && !host.RemoveIdleClaims())
        {
            return new(
                ClaimStatus.Overloaded,
                $"{limit} participants have claimed their role on this server, which is the maximum: add memory, or "
                    + "raise transactions.maxParties");
        }

        host.Claims[participant] = request.Claim;
        host.CountMemory();
        var prepared = new List<HeldVote>();
        foreach (var role in host.RolesOf(participant))
        {
            // The grain may already have received such an abort, and would then keep the lock until its next renewal.
            if (role.Machine is ParticipantStateMachine { MayHoldLocks: true } machine
                and not ({ Undo.IsEmpty: true } and ({ Decision: Decision.Abort } or { IsWithdrawing: true })))
            {
                prepared.Add(new HeldVote(role.Key.Id.ToString(), machine.Redo, machine.Undo));
            }
        }

        var finished = request.Held.Where(text => !TransactionId.TryParse(text, out var id)
            || host.Find(new(id, TransactionRole.Of(participant)))
                is null or { Finished: true } or { Machine: ParticipantStateMachine { AwaitsTurn: true } });
        return new(ClaimStatus.Granted, Epoch: host.Number) { Prepared = prepared, Finished = [.. finished] };
    }
}
