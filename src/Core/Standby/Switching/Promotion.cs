using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// This server's part in the promotion of its ensemble: the commands, the election and the record.
/// </summary>
internal sealed class Promotion(
    PairContext pair,
    ZabPeer peer,
    TreeLineage lineage,
    PendingCommands commands,
    StepDownRequest stepDown,
    CopyAges ages,
    TreeCheck check)
{
    private readonly PromotionTicket _ticket = new();
    private bool _isStated;

    /// <summary>The generation that the promotion in progress would begin; null if there is none.</summary>
    public int? Generation => _ticket.GetPromotion(Now);

    /// <summary>See <see cref="StandbyStatus.LeaseWait"/>.</summary>
    public long LeaseWait => TrustsLease ? _ticket.GetLeaseWait(pair.Record!, Now) : 0;

    private long Now => pair.Now.Monotonic;

    private bool CanPropose => !commands.HasProposals && pair.CanPropose;

    private bool TrustsLease => pair.Record is { Lease: > 0, IsActive: false, AwaitsReturn: false }
        && !pair.Record.IsEnding && ages.ContactAt is not null && !ages.IsAbandoned;

    /// <inheritdoc cref="PromotionTicket.Observe"/>
    public void Observe(StandbyRecord record) => _ticket.Observe(record, Now);

    /// <inheritdoc cref="PromotionTicket.OnElected"/>
    public void OnElected() => _ticket.OnElected(Now);

    /// <inheritdoc cref="PromotionTicket.RequireCheck"/>
    public void RequireCheck(long number) => _ticket.RequireCheck(number);

    /// <inheritdoc cref="PromotionTicket.Void"/>
    public void Cancel() => _ticket.Void();

    /// <inheritdoc cref="PromotionTicket.TryComplete"/>
    public bool TryComplete(int generation) => _ticket.TryComplete(generation);

    /// <summary>Issues a ticket.</summary>
    /// <param name="number">The number of the promotion.</param>
    /// <param name="mayServe">Whether this server serves, or has the permission.</param>
    public CommandResult GiveTicket(long number, bool mayServe)
    {
        var problem = !pair.IsRoot || pair.Record is not { IsComplete: true } record
            ? "this ensemble has no complete copy of another one"
            : mayServe ? "this ensemble is active" : record.FindServerListProblem(peer.Configuration);
        if (problem is not null)
        {
            return CommandResult.Refused(problem);
        }

        if (pair.IsLeader && peer.Application.IsStateReleased)
        {
            // The end of this leadership restarts the core, which would lose the ticket.
            stepDown.Request("a promotion ends the incomplete copy of the other ensemble's state");
            return CommandResult.Refused($"server {peer.Self} loads its data after an incomplete copy: try again");
        }

        _ticket.Give(number, Now);
        return CommandResult.Done;
    }

    /// <summary>Begins the promotion with an election.</summary>
    public CommandResult Begin(StandbyCommand.Promote command)
    {
        if (_ticket.FindProblem(command, pair.Record, pair.Generation, TrustsLease, Now) is { } problem)
        {
            return CommandResult.Refused(problem);
        }

        _ticket.Promote(command.Generation, Now);
        _isStated = command.IsStated;
        if (pair.IsLeader)
        {
            stepDown.Request("the administrator promotes this ensemble");
        }

        return CommandResult.Done;
    }

    /// <summary>Whether this server may promise an epoch. One that is reserved for promotions needs a ticket.</summary>
    public bool MayPromise(Epoch epoch) => !pair.IsRoot
        || pair.Record?.PromotedGenerationOf(epoch) is not { } generation
        || generation <= pair.Record.Generation || Generation == generation;

    /// <summary>
    /// On the leader of the root tree: returns the record that completes the promotion for which it was elected, when
    /// that can be proposed. Steps down if the promotion has ended without it.
    /// </summary>
    public StandbyRecord? Continue(StandbyRecord record, bool isChanging)
    {
        if (!pair.IsRoot || record.PromotedGenerationOf(peer.CurrentEpoch) is not { } elected
            || elected <= record.Generation)
        {
            return null;
        }

        if (record.IsEnding && !_isStated)
        {
            // This server had not applied that record when it accepted the command.
            Cancel();
        }

        if (_ticket.ChecksTrees && CanPropose && check.FindMixture() is not null)
        {
            Cancel();
        }

        if (Generation == elected && CanPropose)
        {
            return record.Promote(elected, peer.LastProposed) with { ChecksTrees = _ticket.ChecksTrees };
        }

        if (pair.CanPropose && !isChanging)
        {
            // The servers refuse the other ensemble until they follow a leader with an ordinary epoch.
            stepDown.Request("the promotion for which this leader was elected has ended");
        }

        return null;
    }

    /// <summary>
    /// Whether a promotion forbids a permission for a generation. One that has used later epochs can succeed until a
    /// quorum follows a leader whose epoch is not reserved for a promotion.
    /// </summary>
    public bool Obstructs(StandbyRecord record, int generation) => _ticket.HasPriority(generation, Now)
        || (record.GenerationOf(peer.AcceptedEpoch) > generation
            && !(peer.Phase == ZabPhase.Broadcast && record.PromotedGenerationOf(peer.CurrentEpoch) is null));

    /// <summary>Both ensembles were promoted while they had no contact. This one serves, so it stays active.</summary>
    public void Outbid(StandbyRecord record, int generation)
    {
        if (pair.IsLeader && CanPropose)
        {
            var next = record.NextOwnGeneration(generation);
            commands.ProposeRecord(record.Promote(next, peer.LastProposed), 0);
            lineage.Demand(new(peer.CurrentEpoch.Next(), "a new generation begins, which needs a later epoch"));
        }
    }
}
