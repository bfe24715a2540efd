using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.ThreePhase;
using GrainKeeper.Core.Replica.Transactions.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Lets the resources of a host's participants claim and query their transactions, and lets the administrator decide for participants in doubt. Thread-safe.
/// </summary>
internal sealed class TransactionParticipantService(TransactionHost host)
{
    private const int ResolvePause = 20;

    /// <summary>Claims a participant for a grain's activation, and returns the transactions for which it must hold locks.</summary>
    /// <param name="participant">The participant.</param>
    /// <param name="activation">The claiming activation.</param>
    /// <param name="fresh">Whether this is its first claim. It replaces the claim of any other activation.</param>
    /// <param name="held">The transactions that the activation has prepared.</param>
    public Task<ParticipantClaimResult> ClaimAsync(ParticipantId participant, Guid activation, bool fresh, IReadOnlyList<TransactionId> held) => host.InvokeAsync(() =>
    {
        if (host.Incarnation is not { } incarnation)
        {
            return ParticipantClaimResult.Of(TransactionStatus.NotLeader, "this server does not lead the tree that keeps the participant's records");
        }

        var isKnown = incarnation.Claims.TryGetValue(participant, out var claimed);
        if (!fresh && isKnown && claimed != activation)
        {
            return ParticipantClaimResult.Of(TransactionStatus.Refused, "another activation of the grain has claimed the participant in the meantime");
        }

        if (incarnation.RolesOf(participant).FirstOrDefault(r => r.IsRestarting) is { } restarting)
        {
            return ParticipantClaimResult.Of(TransactionStatus.NotLeader, $"this server is still reading its records of {restarting.Key.Id}, which may have locked {participant}: try again");
        }

        var limit = Math.Min(
            host.Context.Options.MaxParties, host.Context.Memory.Limit / 16 / HostIncarnation.ClaimBytes);
        if (incarnation.Claims.Count >= limit && !isKnown && !incarnation.RemoveIdleClaims())
        {
            return ParticipantClaimResult.Of(
                TransactionStatus.Overloaded,
                $"{limit} participants have claimed their role on this server, which is the maximum: add memory, or "
                    + "raise transactions.maxParties");
        }

        incarnation.Claims[participant] = activation;
        incarnation.CountMemory();
        var mine = TransactionRole.Of(participant);
        var prepared = new List<PreparedTransaction>();
        foreach (var role in incarnation.RolesOf(participant))
        {
            if (role.Machine is ParticipantStateMachine { MayHoldLocks: true } machine)
            {
                prepared.Add(new PreparedTransaction(role.Key.Id.ToString(), machine.Redo.ToArray(), machine.Undo.ToArray()));
            }
            else if (isKnown && claimed != activation && role.Machine is ParticipantStateMachine { State: ParticipantState.Preparing })
            {
                role.IsClaimSuperseded = true;
            }
        }

        var over = held.Where(id => incarnation.Find(new TransactionRoleKey(id, mine)) is null or { Finished: true }).Select(id => id.ToString());
        return new ParticipantClaimResult(TransactionStatus.Done, string.Empty, [.. over], [.. prepared]) { LeaderEpoch = incarnation.Number };
    });

    /// <summary>Returns the activation of a participant's grain that claimed its role last; empty when none has.</summary>
    public Task<Guid> ClaimOfAsync(ParticipantId participant) => host.InvokeAsync(() => host.Incarnation?.Claims.GetValueOrDefault(participant) ?? Guid.Empty);

    /// <summary>Returns the state of transactions at a participant.</summary>
    /// <returns>The state of each transaction, or null if the participant has no role in it; null as a whole if the incarnation has ended.</returns>
    public Task<ParticipantTransactionState?[]?> GetStatesAsync(ParticipantId participant, long number, IReadOnlyList<TransactionId> ids) => host.InvokeAsync(() => host.Incarnation is { } incarnation && incarnation.Number == number
        ? ids.Select(id => incarnation.Find(new TransactionRoleKey(id, TransactionRole.Of(participant))) is { } role
            ? new ParticipantTransactionState(role.Finished, role.Machine?.Decision, (role.Machine as ParticipantStateMachine)?.Redo ?? default, (role.Machine as ParticipantStateMachine)?.Undo ?? default, TransactionRoleInfo.StateOf(role.Machine))
            : null).ToArray()
        : null);

    /// <summary>Decides for a participant in doubt, on behalf of an administrator.</summary>
    public async Task<TransactionAnswer> ResolveAsync(TransactionId id, ParticipantId participant, Decision decision)
    {
        var refused = await host.InvokeAsync(() => Resolve(id, participant, decision));
        for (var until = Environment.TickCount64 + host.Context.Options.CallTimeout; refused is null; await Task.Delay(ResolvePause))
        {
            var decided = await host.InvokeAsync(() => Find(id, participant)?.Machine?.Decision);
            if (decided is not null || Environment.TickCount64 >= until)
            {
                var status = decided switch { Decision.Commit => TransactionStatus.Committed, Decision.Abort => TransactionStatus.Aborted, _ => TransactionStatus.InDoubt };
                return TransactionAnswer.Of(status, id.ToString(), decided is null ? "the decision is being written: look at the list of transactions" : string.Empty);
            }
        }

        return refused;
    }

    private HostedTransactionRole? Find(TransactionId id, ParticipantId participant) => host.Incarnation?.Find(new TransactionRoleKey(id, TransactionRole.Of(participant)));

    private TransactionAnswer? Resolve(TransactionId id, ParticipantId participant, Decision decision)
    {
        if (host.Incarnation is null)
        {
            return TransactionAnswerFactory.NotLeader();
        }

        // In 3PC a participant passes a manual decision on to the others, which may be faster than the administrator.
        if (Find(id, participant)?.Machine is ThreePhaseParticipant { Decision: { } known } && known == decision)
        {
            return null;
        }

        if (Find(id, participant) is not { Machine: null or ParticipantStateMachine { IsInDoubt: true } } role)
        {
            return TransactionAnswer.Of(TransactionStatus.Refused, id.ToString(), $"{participant} is not in doubt about {id} on this server: look at the list of transactions");
        }

        if (role.Machine is null)
        {
            return TransactionAnswer.Of(TransactionStatus.NotLeader, id.ToString(), $"this server is still reading its records of {id}: ask again");
        }

        host.Context.Logger.LogWarning("Transaction {Id}: the administrator decides {Decision} for {Participant}. If the protocol decides otherwise, the participants become permanently inconsistent", id, decision, participant);
        role.Step(new TransactionInput.Resolve(decision));
        return null;
    }
}

/// <summary>The state of a participant's role in a transaction.</summary>
/// <param name="Finished">Whether the role has no pending work.</param>
/// <param name="Decision">The decision, or null.</param>
/// <param name="Redo">The data to commit it; empty before the vote.</param>
/// <param name="Undo">The data to abort it; empty if the role has not asked the resource to prepare.</param>
/// <param name="State">The state, for people.</param>
internal sealed record ParticipantTransactionState(bool Finished, Decision? Decision, ReadOnlyMemory<byte> Redo, ReadOnlyMemory<byte> Undo, string State);
