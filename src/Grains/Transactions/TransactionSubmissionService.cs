using System.Diagnostics;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.TwoPhase;
using GrainKeeper.Core.Replica.Transactions;
using GrainKeeper.Grains.Limits;

namespace GrainKeeper.Grains.Transactions;

/// <summary>Accepts transactions for a host's coordinators: allocates their ids, starts each once, and returns the outcomes to the callers. Thread-safe.</summary>
internal sealed class TransactionSubmissionService(TransactionHost host)
{
    /// <summary>The maximum time in milliseconds for which callers are rejected after a drain. It matters if the leadership is not transferred after all.</summary>
    private const int MaxDrainTime = 2_000;

    private const int DrainPause = 5;
    private long _drainsUntil;

    private bool IsDraining => Environment.TickCount64 < _drainsUntil;

    private TransactionOptions Options => host.Context.Options;

    /// <summary>Allocates an id.</summary>
    public Task<TransactionAnswer> AllocateIdAsync() => host.InvokeAsync(() => host.Incarnation?.Ids is not { } ids
        ? TransactionAnswerFactory.NotLeader()
        : IsDraining
            ? TransactionAnswerFactory.LeadershipEnding()
            : TransactionAnswer.Of(TransactionStatus.Allotted, ids.Next().ToString()) with { AskWithin = Options.Commit.Retention / 2 });

    /// <summary>Runs a transaction once, and waits for its outcome.</summary>
    /// <param name="id">Its id.</param>
    /// <param name="request">The operations.</param>
    /// <param name="wait">The maximum wait, in milliseconds.</param>
    /// <param name="until">The deadline for submitting the id, by the wall clock of the server that allocated it.</param>
    /// <param name="onDecided">See <see cref="HostedTransactionRole.OnDecided"/>.</param>
    public async Task<TransactionAnswer> SubmitAsync(
        TransactionId id,
        TransactionRequest request,
        int wait,
        long until = long.MaxValue,
        Action<Decision>? onDecided = null)
    {
        var caller = new TaskCompletionSource<SubmissionOutcome?>(TaskCreationOptions.RunContinuationsAsynchronously);
        var parent = Activity.Current?.Context ?? default;
        return await host.InvokeAsync(() => Submit(id, request, until, caller, onDecided, parent))
            ?? await WaitAsync(id, caller, wait);
    }

    /// <summary>Returns the outcome of a transaction, or its progress.</summary>
    public async Task<TransactionAnswer> GetOutcomeAsync(TransactionId id, int wait)
    {
        var caller = new TaskCompletionSource<SubmissionOutcome?>(TaskCreationOptions.RunContinuationsAsynchronously);
        var answer = await host.InvokeAsync(() =>
        {
            if (host.Incarnation is not { } incarnation)
            {
                return TransactionAnswerFactory.NotLeader();
            }

            if (incarnation.Find(new TransactionRoleKey(id, TransactionRole.Coordinator)) is not { } role)
            {
                return TransactionAnswerFactory.Unknown(id);
            }

            var known = TransactionAnswerFactory.Of(role);
            if (known.Status == TransactionStatus.Running && wait > 0)
            {
                role.AddCaller(caller);
                return null;
            }

            return known;
        });
        return answer ?? await WaitAsync(id, caller, wait);
    }

    /// <summary>
    /// Waits until the transactions that this host coordinates are decided, because the next leader would have no
    /// record of an undecided transaction and would abort it. New callers are asked to try again in the meantime.
    /// </summary>
    /// <param name="timeout">The maximum wait, in milliseconds.</param>
    public async Task DrainAsync(int timeout)
    {
        var until = Environment.TickCount64 + timeout;
        while (await host.InvokeAsync(Drain) && Environment.TickCount64 < until)
        {
            await Task.Delay(DrainPause);
        }
    }

    /// <returns>Whether any transaction is undecided.</returns>
    private bool Drain()
    {
        _drainsUntil = Environment.TickCount64 + MaxDrainTime;
        return host.Incarnation?.Roles.Any(r => r.Key.Role == TransactionRole.Coordinator && r is { Finished: false, Machine.Decision: null }) == true;
    }

    private TransactionAnswer? Submit(
        TransactionId id,
        TransactionRequest request,
        long until,
        TaskCompletionSource<SubmissionOutcome?> caller,
        Action<Decision>? onDecided,
        ActivityContext parent)
    {
        if (host.Incarnation is not { Ids: { } ids } incarnation || id.Incarnation > incarnation.Number)
        {
            return TransactionAnswerFactory.NotLeader();
        }

        var role = incarnation.Find(new TransactionRoleKey(id, TransactionRole.Coordinator));

        // A caller may repeat a transaction of a pair after the end of that pair.
        if (host.Context.NeedsTwoPhase?.Invoke() == true || (role is not null && incarnation.Lineage.Id != 0))
        {
            request = SubmissionRules.AdaptToPair(id, request, role?.Protocol, ids.MayStart(id), incarnation.Pair);
        }

        if (role is null)
        {
            if ((FindRefusal(id, until, incarnation, ids) ?? FindOverload(id, request, incarnation)) is { } refusal)
            {
                return refusal;
            }

            if (SubmissionRules.MayLackVotes(id, request, incarnation.Lineage))
            {
                return TransactionAnswer.Of(TransactionStatus.InDoubt, id.ToString(), TwoPhaseCoordinator.LostDecision);
            }

            role = incarnation.Add(new HostedTransactionRole(host, incarnation, new TransactionRoleKey(id, TransactionRole.Coordinator), request.Descriptor.Protocol));
            if (ids.TryStart(id))
            {
                role.Start(isNew: true);
            }
            else
            {
                // An earlier incarnation may have written records: without them the coordinator would abort.
                role.Read();
            }

            role.Span = role.IsRemoved ? null : TransactionSpan.Start(id, request.Descriptor, parent);
        }
        else if (role.Protocol != request.Descriptor.Protocol || (role.Descriptor is { } terms && !IsSame(terms, request.Descriptor)))
        {
            return TransactionAnswer.Of(TransactionStatus.Refused, id.ToString(), "another transaction was submitted under this id: allocate one for each");
        }
        else if (role.Machine is null or CoordinatorStateMachine { State: CoordinatorState.WithoutRecords } && FindRecoveryRefusal(role.Protocol, id, until, incarnation, ids) is { } expired)
        {
            // A coordinator that is still reading the log may find no records, and would then run the submission without another check.
            return expired;
        }

        if (role.IsRemoved)
        {
            return TransactionAnswerFactory.NotLeader();
        }

        role.AddCaller(caller);
        role.OnDecided ??= onDecided;
        role.Submit(request);
        var answer = role.Machine is null ? null : TransactionAnswerFactory.Of(role);
        return answer?.Status is TransactionStatus.Running or TransactionStatus.Unknown ? null : answer;
    }

    /// <summary>Returns why this host must not create a coordinator for a transaction; null if it may.</summary>
    private TransactionAnswer? FindRefusal(TransactionId id, long until, HostIncarnation incarnation, TransactionIdAllocator ids)
    {
        if (IsDraining)
        {
            return TransactionAnswerFactory.LeadershipEnding();
        }

        if (id.Incarnation == incarnation.Number && !ids.MayStart(id))
        {
            return TransactionAnswerFactory.Unknown(id);
        }

        var isTooLate = id.Incarnation < incarnation.Number
            && incarnation.MayHaveForgotten(until, host.Now, Options.Commit.Retention);
        return isTooLate ? TooLate(id) : null;
    }

    /// <summary>
    /// Returns why a coordinator without records must not ask the acceptors or participants for the outcome; null if it
    /// may. If they have already forgotten their votes, the coordinator would report a committed transaction as aborted.
    /// </summary>
    private TransactionAnswer? FindRecoveryRefusal(CommitProtocol protocol, TransactionId id, long until, HostIncarnation incarnation, TransactionIdAllocator ids) => protocol switch
    {
        CommitProtocol.TwoPhase => null,
        CommitProtocol.ThreePhase when id.Incarnation == incarnation.Number =>
            until < host.Now.Wall ? TooLate(id) : null,
        _ => FindRefusal(id, until, incarnation, ids),
    };

    private static TransactionAnswer TooLate(TransactionId id) =>
        TransactionAnswer.Of(TransactionStatus.Refused, id.ToString(), $"it is too late to submit {id}, because its outcome may have been forgotten: query its outcome, or start another transaction");

    /// <summary>Returns which limit prevents another transaction; null if none does.</summary>
    private TransactionAnswer? FindOverload(TransactionId id, TransactionRequest request, HostIncarnation incarnation)
    {
        // Acceptors that have reached their limit of roles would ignore the votes of a new transaction, and the participants would keep their locks.
        if (request.Descriptor.Protocol == CommitProtocol.PaxosCommit && id.Incarnation == incarnation.Number && host.Context.CountAcceptorRoles?.Invoke() is { } kept && kept >= Options.MaxParties)
        {
            return TransactionAnswer.Of(
                TransactionStatus.Overloaded,
                id.ToString(),
                $"this server's acceptor has {kept} parties, the limit is {Options.MaxParties}. It keeps a transaction until all its acceptors know the decision: start or repair the other servers, use 2PC, or raise transactions.maxParties");
        }

        // A transaction of an earlier incarnation may hold locks, so it gets the limit of running transactions.
        var (memory, isNew) = (host.Context.Memory, id.Incarnation == incarnation.Number);
        var problem = incarnation.RoleCount >= Options.MaxParties
            ? $"{incarnation.RoleCount} parties of transactions are on this server, the limit is {Options.MaxParties}: "
                + "wait until it has forgotten older ones, or raise transactions.maxParties"
            : memory.FindShortage(isNew ? TransactionStage.Begin : TransactionStage.Finish);
        if (problem is null && isNew && request.Descriptor.Protocol == CommitProtocol.PaxosCommit)
        {
            problem = memory.FindPaxosShortage(host.Context.HasWitness?.Invoke() == true);
        }

        return problem is null ? null : TransactionAnswer.Of(TransactionStatus.Overloaded, id.ToString(), problem);
    }

    // A coordinator that was restored from its log knows only the participants that voted Yes.
    private static bool IsSame(TransactionDescriptor known, TransactionDescriptor submitted) =>
        known.Protocol == submitted.Protocol && known.Acceptors == submitted.Acceptors && known.Sites.SequenceEqual(submitted.Sites) && known.Participants.All(p => submitted.IndexOf(p) >= 0);

    private async Task<TransactionAnswer> WaitAsync(TransactionId id, TaskCompletionSource<SubmissionOutcome?> caller, int wait)
    {
        var limit = TimeSpan.FromMilliseconds(Math.Clamp(wait, 0, TransactionSubmission.MaxWait));
        await ((Task)caller.Task).WaitAsync(limit, host.Stopping)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!caller.Task.IsCompleted)
        {
            return await host.InvokeAsync(() =>
            {
                if (host.Incarnation?.Find(new TransactionRoleKey(id, TransactionRole.Coordinator)) is { } role)
                {
                    role.RemoveCaller(caller);
                    return TransactionAnswerFactory.Of(role);
                }

                return host.Incarnation is null ? TransactionAnswerFactory.NotLeader() : TransactionAnswerFactory.Unknown(id);
            });
        }

        return caller.Task.Result is { } outcome
            ? TransactionAnswerFactory.Of(id, outcome)
            : TransactionAnswer.Of(TransactionStatus.NotLeader, id.ToString(), "the server no longer leads the coordinator tree: send the request to its new leader");
    }
}

/// <summary>Creates the answers to a host's callers.</summary>
internal static class TransactionAnswerFactory
{
    /// <summary>Returns the outcome of a transaction, or the state of its coordinator.</summary>
    public static TransactionAnswer Of(HostedTransactionRole role) => (role.Machine?.Decision, role.Outcome) switch
    {
        (null, SubmissionOutcome.InDoubt doubt) => Of(role.Key.Id, doubt),
        (null, _) => TransactionAnswer.Of(
            role.Machine is CoordinatorStateMachine { State: CoordinatorState.WithoutRecords } ? TransactionStatus.Unknown : TransactionStatus.Running, role.Key.Id.ToString()),
        (_, SubmissionOutcome.Aborted or SubmissionOutcome.Committed) => Of(role.Key.Id, role.Outcome),
        (Decision.Commit, _) => Of(role.Key.Id, new SubmissionOutcome.Committed()),
        _ => Of(role.Key.Id, new SubmissionOutcome.Aborted([], "decided before the coordinator restarted")),
    };

    /// <summary>Returns an outcome.</summary>
    public static TransactionAnswer Of(TransactionId id, SubmissionOutcome outcome) => outcome switch
    {
        SubmissionOutcome.Committed => TransactionAnswer.Of(TransactionStatus.Committed, id.ToString()),
        SubmissionOutcome.Aborted a => new TransactionAnswer(TransactionStatus.Aborted, id.ToString(), a.Reason, [.. a.Votes.Select(v => new TransactionNo(v.Participant.Name, v.Reason))], 0),
        SubmissionOutcome.InDoubt d => TransactionAnswer.Of(TransactionStatus.InDoubt, id.ToString(), d.Reason),
        _ => throw new InvariantViolationException($"unknown outcome {outcome.GetType().Name}"),
    };

    /// <summary>The log does not belong to this server.</summary>
    public static TransactionAnswer NotLeader() =>
        TransactionAnswer.Of(TransactionStatus.NotLeader, reason: "this server does not lead the coordinator tree of the transaction: send the request to its leader");

    /// <summary>The log will soon belong to another server.</summary>
    public static TransactionAnswer LeadershipEnding() =>
        TransactionAnswer.Of(TransactionStatus.Overloaded, reason: "the leadership of the coordinator tree is being transferred: try again");

    /// <summary>The host has no such coordinator.</summary>
    public static TransactionAnswer Unknown(TransactionId id) =>
        TransactionAnswer.Of(TransactionStatus.Unknown, id.ToString(), "the server does not know it: it never started, has finished and was forgotten, or its coordinator has restarted and only a repeated submission returns the outcome");
}
