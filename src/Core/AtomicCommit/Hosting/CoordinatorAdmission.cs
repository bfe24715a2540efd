using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Accepts transactions for the coordinators of one incarnation: allocates their ids, starts each once, and refuses a
/// repetition whose outcome can no longer be determined.
/// </summary>
/// <remarks>
/// A submission is rejected if its seal is invalid, or if an earlier leader allocated the id, it has expired, and the
/// transaction is unknown. Expiry needs no synchronized clocks. The seal also covers an original identity of the root
/// tree, until the ensemble joins a pair. An outcome is available for half of the retention, because a role that does
/// not know a transaction considers it aborted.
/// <para>A leader that steps down starts no more transactions, and waits until those that it coordinates are decided,
/// because its successor would abort them. It first accepts transactions for 100 ms after its last spare ids.</para>
/// </remarks>
/// <param name="incarnation">The incarnation.</param>
/// <param name="sequence">Generates the ids.</param>
/// <param name="clockBefore">See <see cref="TransactionLogEvent.LeadershipStarted.PreviousLeaderClock"/>.</param>
internal sealed class CoordinatorAdmission(
    HostIncarnation incarnation, TransactionIdSequence sequence, long? clockBefore)
{
    /// <summary>If more ids are allocated, the oldest are treated as if they had started.</summary>
    private const int MaxAllocated = 100_000;

    /// <summary>Callers are rejected for this many ms after a drain, in case the leadership stays here.</summary>
    private const int MaxDrainTime = 2_000;

    private readonly HashSet<long> _notStarted = [];
    private readonly long _startedAt = incarnation.Environment.Time;
    private long _drainsUntil = long.MinValue;

    private IRoleEnvironment Environment => incarnation.Environment;

    private bool IsDraining => Environment.Time < _drainsUntil;

    /// <summary>Allocates an id; null while the leadership is being transferred.</summary>
    public TransactionId? AllocateId()
    {
        if (IsDraining)
        {
            return null;
        }

        var id = sequence.Next();
        _notStarted.Add(id.Sequence);
        _notStarted.Remove(id.Sequence - MaxAllocated);
        return id;
    }

    /// <summary>Whether an id was allocated here, and its transaction has not started.</summary>
    public bool MayStart(TransactionId id) => sequence.MayBegin(id) && _notStarted.Contains(id.Sequence);

    /// <summary>Rejects new transactions for a while, because the next leader would abort undecided ones.</summary>
    /// <returns>Whether any transaction is undecided.</returns>
    public bool Drain()
    {
        _drainsUntil = Environment.Time + MaxDrainTime;
        return incarnation.Roles.Any(
            r => r.Key.Role == TransactionRole.Coordinator && r is { Finished: false, Machine.Decision: null });
    }

    /// <summary>Runs a transaction once.</summary>
    /// <param name="id">Its id.</param>
    /// <param name="request">The operations.</param>
    /// <param name="until">The deadline for submitting the id, by the wall clock of the allocating server.</param>
    /// <param name="isPaired">Whether the ensemble belongs to a pair now.</param>
    /// <param name="caller">Receives the outcome, unless the result has one or is a refusal.</param>
    public SubmissionResult Submit(
        TransactionId id, TransactionRequest request, long until, bool isPaired, ITransactionCaller caller)
    {
        if (id.Incarnation > incarnation.Number)
        {
            return new(SubmissionRefusal.NotLeader);
        }

        var key = new TransactionRoleKey(id, TransactionRole.Coordinator);
        var role = incarnation.Find(key);

        // A caller may repeat a transaction of a pair after the end of that pair.
        if (isPaired || (role is not null && incarnation.Lineage.Id != 0))
        {
            request = SubmissionRules.AdaptToPair(id, request, role?.Protocol, MayStart(id), incarnation.Pair);
        }

        if (role is null)
        {
            if (FindRefusal(id, until) is { } refusal)
            {
                return new(refusal);
            }

            if (MayStart(id) && Environment.FindAcceptorShortage(request.Descriptor.Sites) is { } full)
            {
                var kind = full.IsLasting ? SubmissionRefusal.NoAcceptors : SubmissionRefusal.Overloaded;
                return new(kind, Problem: full.Problem);
            }

            if (FindOverload(id, request) is { } problem)
            {
                return new(SubmissionRefusal.Overloaded, Problem: problem);
            }

            if (SubmissionRules.MayLackVotes(id, request, incarnation.Lineage))
            {
                return new(null, new SubmissionOutcome.InDoubt(id, TransactionReportCodec.LostDecision));
            }

            role = incarnation.Add(new HostedTransactionRole(incarnation, key, request.Descriptor.Protocol));
            if (sequence.MayBegin(id) && _notStarted.Remove(id.Sequence))
            {
                role.Start(isNew: true);
            }
            else
            {
                // An earlier incarnation may have written records: without them the coordinator would abort.
                role.Read();
            }

            role.Span = role.IsRemoved ? null : caller.StartSpan(id, request.Descriptor);
        }
        else if (role.Protocol != request.Descriptor.Protocol
            || (role.Descriptor is { } known && !IsSame(known, request.Descriptor)))
        {
            return new(SubmissionRefusal.OtherTransaction);
        }
        else if (role.Machine is null or CoordinatorStateMachine { State: CoordinatorState.WithoutRecords }
            && FindRecoveryRefusal(role.Protocol, id, until) is { } expired)
        {
            // A coordinator that is still reading may find no records, and would then run without another check.
            return new(expired);
        }

        if (role.IsRemoved)
        {
            return new(SubmissionRefusal.NotLeader);
        }

        role.AddCaller(caller);
        role.OnDecided ??= caller.OnDecided;
        role.Submit(request);
        return new(null, role.Machine is null ? null : role.Outcome);
    }

    // A coordinator that was restored from its log knows only the participants that voted Yes.
    private static bool IsSame(TransactionDescriptor known, TransactionDescriptor submitted) =>
        known.Protocol == submitted.Protocol
        && known.Acceptors == submitted.Acceptors
        && known.Sites.SequenceEqual(submitted.Sites)
        && known.Participants.All(p => submitted.IndexOf(p) >= 0);

    /// <summary>Returns why no coordinator may be created for a transaction; null if one may.</summary>
    private SubmissionRefusal? FindRefusal(TransactionId id, long until)
    {
        if (IsDraining)
        {
            return SubmissionRefusal.LeadershipEnding;
        }

        if (id.Incarnation == incarnation.Number && !MayStart(id))
        {
            return SubmissionRefusal.Unknown;
        }

        return id.Incarnation < incarnation.Number && MayHaveForgotten(id, until) ? SubmissionRefusal.TooLate : null;
    }

    /// <summary>
    /// Returns why a coordinator without records must not ask the acceptors or participants for the outcome; null if it
    /// may. If they have forgotten their votes, the coordinator would report a committed transaction as aborted.
    /// </summary>
    private SubmissionRefusal? FindRecoveryRefusal(CommitProtocol protocol, TransactionId id, long until) =>
        protocol switch
        {
            CommitProtocol.TwoPhase => null,
            CommitProtocol.ThreePhase when id.Incarnation == incarnation.Number =>
                until < Environment.Now.Wall ? SubmissionRefusal.TooLate : null,
            _ => FindRefusal(id, until),
        };

    /// <summary>
    /// Whether the outcome of a transaction of an earlier incarnation may have been forgotten. The time since this
    /// incarnation started is measured by this server's clock. The id's deadline is compared with the previous leader's
    /// clock. It is compared with this server's wall clock only if the previous leader's clock is unknown.
    /// An id has also expired if it is not newer than one that this server knows to be forgotten.
    /// </summary>
    private bool MayHaveForgotten(TransactionId id, long until)
    {
        var now = Environment.Now;
        return now.Monotonic - _startedAt >= incarnation.Options.Commit.Retention / 2
            || id <= incarnation.Remembered.LastForgotten
            || until < (clockBefore is { } before ? now.Monotonic + before : now.Wall);
    }

    /// <summary>Returns which limit prevents another transaction; null if none does.</summary>
    private string? FindOverload(TransactionId id, TransactionRequest request)
    {
        var (count, limit) = (incarnation.RoleCount, incarnation.Options.MaxRoles);
        return Environment.FindShortage(request.Descriptor.Protocol, id.Incarnation == incarnation.Number)
            ?? (count < limit
                ? null
                : $"{count} parties of transactions are on this server, the limit is {limit}: "
                    + "wait until it has forgotten older ones, or raise transactions.maxParties");
    }
}

/// <summary>The immediate result of a submission. Without a refusal and an outcome, the caller waits.</summary>
/// <param name="Refusal">Why the submission had no effect, or null.</param>
/// <param name="Outcome">The outcome, if it is already known.</param>
/// <param name="Problem">If a limit is reached: the limit and the remedy.</param>
internal readonly record struct SubmissionResult(
    SubmissionRefusal? Refusal, SubmissionOutcome? Outcome = null, string Problem = "");

/// <summary>Why no majority of a transaction's acceptors has capacity for it.</summary>
/// <param name="Problem">The limit and the remedy.</param>
/// <param name="IsLasting">Whether one of them is down. The others forget nothing until it returns.</param>
internal sealed record AcceptorShortage(string Problem, bool IsLasting);

/// <summary>Why a submission had no effect.</summary>
internal enum SubmissionRefusal
{
    /// <summary>The log belongs to another server.</summary>
    NotLeader,

    /// <summary>The log will soon belong to another server.</summary>
    LeadershipEnding,

    /// <summary>The id was never allocated, or its transaction was forgotten.</summary>
    Unknown,

    /// <summary>The outcome may have been forgotten.</summary>
    TooLate,

    /// <summary>Another transaction has this id.</summary>
    OtherTransaction,

    /// <summary>A limit is reached.</summary>
    Overloaded,

    /// <summary>A limit of the acceptors is reached until a server returns.</summary>
    NoAcceptors,
}

/// <summary>Waits for the outcome of a transaction.</summary>
internal interface ITransactionCaller
{
    /// <summary>See <see cref="HostedTransactionRole.OnDecided"/>.</summary>
    Action<Decision>? OnDecided { get; }

    /// <summary>Receives the next outcome, or null if the role ends here without one. Called within a step.</summary>
    void Complete(SubmissionOutcome? outcome);

    /// <summary>Starts the tracing span of a new coordinator; null if none is wanted.</summary>
    ICoordinatorSpan? StartSpan(TransactionId id, TransactionDescriptor descriptor);
}

/// <summary>The tracing span of a coordinator.</summary>
internal interface ICoordinatorSpan
{
    /// <summary>Follows the coordinator after a step.</summary>
    /// <returns>False if the span has ended.</returns>
    bool Update(CoordinatorStateMachine coordinator);

    /// <summary>Ends the span, because the coordinator stops.</summary>
    void Close(Decision? decision);
}
