using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// This server's permission to serve the clients of the active ensemble: requests it from the standby, keeps and renews
/// it, and decides on the other ensemble's requests for it.
/// </summary>
/// <remarks>
/// Trees other than the root tree check only that the requester lacks no transaction. Leaders pass the permission to
/// learners, and a new leader continues with it for its lifetime. After a promotion it does not expire until the other
/// ensemble has caught up. A server loses it when it restarts or is suspended: if all were stopped, the other ensemble
/// may have been promoted.
/// <para>A failed promotion leaves its ensemble in a later generation's epochs. A server permits that ensemble only
/// after accepting an epoch of that range, so a later promotion uses greater ones.</para>
/// </remarks>
internal sealed class StandbyPermission(
    PairContext pair, ZabPeer peer, TreeLineage lineage, RemoteCalls calls, Promotion promotion)
{
    /// <summary>Milliseconds for which a server may serve clients after it last received the permission.</summary>
    public const int Lifetime = 10_000;

    /// <summary>
    /// Milliseconds between messages that renew the learners' permission, and between the requests by which an active
    /// ensemble detects that the other ensemble has replaced it.
    /// </summary>
    public const int Interval = 2_000;

    /// <summary>Milliseconds between two attempts to get the permission.</summary>
    private const int AskInterval = 250;

    /// <summary>Milliseconds for which a learner waits for its leader's permission before it offers its own.</summary>
    private const int OfferInterval = 1_000;

    private readonly HashSet<int> _permittedBy = [];
    private readonly StandbyLease _lease = new(calls);
    private long? _permittedAt;
    private long _nextAsk;

    /// <summary>A generation that the other ensemble has reported, if it exceeds that of the record.</summary>
    public int HigherGeneration { get; set; }

    /// <summary>Whether this learner has not received the permission from its present leader yet.</summary>
    public bool AwaitsLeader { get; set; }

    /// <summary>Why the last request was refused; empty after a success.</summary>
    public string Problem { get; private set; } = string.Empty;

    public bool IsHeld => _permittedAt is { } at && Now - at < Lifetime;

    /// <summary>Whether the pair uses no lease, or this server has one.</summary>
    public bool HasLease => Record is { Lease: 0 } || Now < _lease.End;

    /// <summary>The monotonic ms until which this replica may serve clients; 0 if it may not.</summary>
    public long ServesUntil => !IsHeld ? 0 : Math.Min(
        _permittedAt!.Value + Lifetime,
        !pair.IsRoot ? pair.Root.ServesUntil
        : Record is { Lease: > 0, IsComplete: true, AwaitsReturn: false } ? _lease.End : long.MaxValue);

    /// <summary>Monotonic ms at which the permission ends, or a request or an offer is due.</summary>
    public long NextDeadline
    {
        get
        {
            var isServing = pair.Mode is StandbyMode.Active or StandbyMode.Closed && Now < ServesUntil;
            var isAsking = pair.IsLeader && pair.Mode == StandbyMode.Active && !IsHeld
                && (pair.IsRoot || Now < pair.Root.ServesUntil);
            return Math.Min(
                Math.Min(isServing ? ServesUntil : long.MaxValue, isAsking ? _nextAsk : long.MaxValue),
                Math.Min(NextOffer, NeedsLease ? _lease.NextRenewal : long.MaxValue));
        }
    }

    private long Now => pair.Now.Monotonic;

    private StandbyRecord? Record => pair.Record;

    /// <summary>
    /// Whether this server of a promoted ensemble has run without interruption since it had the permission. Then the
    /// ensemble was never stopped, so it cannot have been replaced, and need not ask the lost ensemble.
    /// </summary>
    private bool KeepsPermission =>
        _permittedAt is not null && Record is { AwaitsReturn: true } && pair.Mode == StandbyMode.Active;

    /// <summary>Monotonic ms at which this learner passes its permission to a leader that has none.</summary>
    private long NextOffer => AwaitsLeader && KeepsPermission ? _nextAsk + OfferInterval : long.MaxValue;

    /// <summary>A server requests a lease before the first copy is complete, so it has one when it needs it.</summary>
    private bool NeedsLease => pair.IsRoot && Record is { Lease: > 0 } && pair.Mode == StandbyMode.Active
        && peer.Phase == ZabPhase.Broadcast;

    /// <summary>Begins or renews the permission without a request.</summary>
    public void Grant() => _permittedAt = Now;

    public void Revoke() => _permittedAt = null;

    /// <summary>
    /// Handles a received permission. It invalidates the operator's earlier statement that the other ensemble is
    /// stopped, because that ensemble has responded since.
    /// </summary>
    public void OnReceived()
    {
        promotion.Cancel();
        Grant();
    }

    /// <summary>Makes the next request due at once.</summary>
    public void AskSoon() => _nextAsk = Now;

    /// <summary>Forgets the responses to the last leadership.</summary>
    public void EndLeadership() => _permittedBy.Clear();

    /// <summary>On the active leader: gets the permission if it is missing. Returns whether it is held.</summary>
    /// <param name="record">The pair.</param>
    /// <param name="isPromoted">Whether a promotion has just replaced the other ensemble's data of this tree.</param>
    public bool TryAcquire(StandbyRecord record, bool isPromoted)
    {
        if (!IsHeld && isPromoted)
        {
            Grant();
        }
        else if (!IsHeld && KeepsPermission)
        {
            OnReceived();
        }
        else if (!IsHeld && Now >= _nextAsk)
        {
            AskForPermission(record);
        }

        return IsHeld;
    }

    /// <summary>On any server: renews the lease, and offers the permission to the leader, if that is due.</summary>
    public void Continue(List<Effect> effects)
    {
        if (NeedsLease && Now >= _lease.NextRenewal)
        {
            _lease.Renew(Record!, Now, generation => Record?.Generation == generation, OnProbed);
        }

        if (Now >= NextOffer)
        {
            _nextAsk = Now;
            peer.SendApplication(peer.Leader!.Value, new[] { (byte)ForwardingMessageKind.Permitted }, effects);
        }
    }

    /// <summary>On the active leader: renews the permission, and checks that no promotion has replaced it.</summary>
    public void Renew()
    {
        Grant();
        if (pair.IsRoot && Record is { IsComplete: true, Remote.Servers.Count: > 0 and var count } record)
        {
            var question = new StandbyQuestion.Position(record.Pair, record.Generation);
            calls.Ask(calls.NextInTurn(count), question, Now, OnProbed);
        }
    }

    /// <summary>
    /// Returns why this server does not permit the other ensemble to serve clients, or null if it does. In the root
    /// tree, granting permission revokes this server's own, and cancels any promotion in progress.
    /// </summary>
    public string? FindObjection(StandbyRecord record, StandbyQuestion.Permission question, bool isServing)
    {
        if (!pair.IsRoot)
        {
            // The root tree decides which ensemble is active.
            return FindMissing(question, pair.OwnGeneration);
        }

        var known = Math.Max(pair.Generation, StandbyTranslation.LastGenerationOf(peer.GetUnappliedTransactions()));
        var problem = question.Generation < known ? $"generation {known} has begun"
            : isServing || (pair.Mode == StandbyMode.Active && IsHeld) ? "this ensemble is active"
            : record.FindServerListProblem(peer.Configuration) is { } changed ? changed
            : promotion.Obstructs(record, question.Generation) ? "this ensemble is being promoted"
            : record.IsDetached ? null
            : FindMissing(question, record.Generation) ?? ReachEpoch(record, question.Epoch);
        if (problem is null)
        {
            promotion.Cancel();
            Revoke();
            NoteGeneration(record, question.Generation);
        }
        else if (isServing && question.Generation > known)
        {
            promotion.Outbid(record, question.Generation);
        }

        return problem;
    }

    /// <summary>Describes the transactions that the other ensemble lacks, unless a promotion replaced them.</summary>
    /// <param name="question">The other ensemble's request.</param>
    /// <param name="generation">The generation of this tree's last transactions; 0 if they precede the pair.</param>
    private string? FindMissing(StandbyQuestion.Permission question, int generation) =>
        generation == 0 || question.Promotion > generation || peer.LastLogged <= question.Last ? null
        : $"tree {pair.Tree} of the other ensemble ends with {question.Last}, but had been written up to "
            + $"{peer.LastLogged}: its data is older, so stop its servers and promote this ensemble";

    /// <summary>Returns null if this server has accepted an epoch in that range. If not, it asks for one.</summary>
    private string? ReachEpoch(StandbyRecord record, Epoch epoch)
    {
        if (record.GenerationOf(epoch) <= record.GenerationOf(peer.AcceptedEpoch))
        {
            return null;
        }

        lineage.Demand(new(epoch.Next(), $"the other ensemble is in epoch {epoch}: a later epoch is needed"));
        return $"the standby must first elect a leader with an epoch above {epoch}";
    }

    private void NoteGeneration(StandbyRecord record, int generation) =>
        HigherGeneration = Math.Max(HigherGeneration, generation > record.Generation ? generation : 0);

    private void OnProbed(StandbyAnswer? answer)
    {
        if (answer is StandbyAnswer.Refused refused && refused.Generation > pair.Generation)
        {
            HigherGeneration = refused.Generation;
            Revoke();
        }
    }

    private void AskForPermission(StandbyRecord record)
    {
        _nextAsk = Now + AskInterval;
        _permittedBy.Clear();
        var ask = new StandbyQuestion.Permission(record.Pair, record.Generation, peer.LastLogged, record.LastPromotion);
        var isAhead = pair.IsRoot && record.GenerationOf(peer.CurrentEpoch) > record.Generation;
        for (var i = 0; i < record.Remote.Servers.Count; i++)
        {
            var (server, question) = (i, isAhead ? ask with { Epoch = peer.CurrentEpoch } : ask);
            calls.Ask(server, question, Now, answer => OnAnswered(answer, server, record));
        }
    }

    private void OnAnswered(StandbyAnswer? answer, int server, StandbyRecord record)
    {
        if (answer is StandbyAnswer.Refused refused)
        {
            Problem = refused.Reason;
            NoteGeneration(record, pair.IsRoot ? refused.Generation : 0);
        }

        // A tree that was just created here does not exist in the other ensemble yet. So for an empty tree, a missing
        // response counts as permission.
        var isPermitted = answer is StandbyAnswer.Permitted
            || (answer is null && !pair.IsRoot && peer.LastLogged == Zxid.Zero);

        // Late responses to earlier requests count too, because a server never withdraws a permission that it has
        // granted. A new leadership ignores responses to the requests of earlier leaderships.
        if (isPermitted && Record?.Generation == record.Generation && pair.Generation == record.Generation
            && Record.Remote.Servers.SequenceEqual(record.Remote.Servers)
            && _permittedBy.Add(server) && _permittedBy.Count > record.Remote.Servers.Count / 2 && !IsHeld)
        {
            Problem = string.Empty;
            OnReceived();
        }
    }
}
