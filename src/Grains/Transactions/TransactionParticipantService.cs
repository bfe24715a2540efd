using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.AtomicCommit.ThreePhase;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// Lets the resources of a host's participants claim and query their transactions, and lets the administrator decide for participants in doubt. Thread-safe.
/// </summary>
internal sealed class TransactionParticipantService(TransactionHost host)
{
    private const int ResolvePause = 20;

    /// <summary>Claims a participant for a grain's activation, and returns the transactions for which it must hold locks.</summary>
    public Task<ClaimAnswer> ClaimAsync(ParticipantId participant, ClaimRequest request) => host.InvokeAsync(() =>
    {
        if (host.Incarnation is not { } incarnation)
        {
            return Task.FromResult(new ClaimAnswer(
                ClaimStatus.Unavailable, "this server does not lead the tree that keeps the participant's records"));
        }

        var limit = Math.Min(
            host.Context.Options.MaxParties, host.Context.Memory.Limit / 16 / HostIncarnation.ClaimBytes);
        var answer = new TaskCompletionSource<ClaimAnswer>(TaskCreationOptions.RunContinuationsAsynchronously);
        incarnation.Claim(participant, request, limit, answer.SetResult);
        return answer.Task;
    }).Unwrap();

    /// <summary>For tests: returns a participant's last claim; empty if there is none.</summary>
    public Task<Guid> ClaimOfAsync(ParticipantId participant) =>
        host.InvokeAsync(() => host.Incarnation?.Claims.GetValueOrDefault(participant) ?? Guid.Empty);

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
