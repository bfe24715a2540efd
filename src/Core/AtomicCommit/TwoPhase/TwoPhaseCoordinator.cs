using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.TwoPhase;

/// <summary>
/// A 2PC coordinator with presumed abort: it forces only the decision to commit. Without a record it answers every inquiry with Rollback, and never
/// begins a transaction that an earlier incarnation may have begun.
/// </summary>
/// <param name="id">The transaction.</param>
/// <param name="options">The time limits.</param>
/// <param name="records">Its log records of the transaction, if any.</param>
/// <param name="mayBegin">Whether the present incarnation has allocated the id and has not begun the transaction before.</param>
internal sealed class TwoPhaseCoordinator(TransactionId id, CommitOptions options, IReadOnlyList<TransactionRecord> records, bool mayBegin)
    : CoordinatorStateMachine(id, TransactionRole.Coordinator, options, mayBegin)
{
    /// <summary>Whether its records were deleted with their tree, while the other trees kept their commits.</summary>
    internal bool IsOfDeletedTree { get; set; }

    private protected override CommitProtocol Protocol => CommitProtocol.TwoPhase;

    private protected override TransactionMessage CreateVoteRequest(ReadOnlyMemory<byte> payload, LockTurn turn) =>
        new TransactionMessage.Prepare(Descriptor!, payload) { LockWait = LockWait, Turn = turn };

    private protected override void OnStart()
    {
        if (records.OfType<TransactionRecord.Decided>().LastOrDefault() is { } decided)
        {
            Invariant.That(decided.Decision == AtomicCommit.Decision.Commit, $"the coordinator's log of {Id} holds '{decided.Describe()}'");
            Resume(decided.Decision, decided.Descriptor, decided.Descriptor is null || records.Any(r => r is TransactionRecord.End));
        }

        base.OnStart();
        if (State == CoordinatorState.WithoutRecords)
        {
            ScheduleForget();
        }
    }

    private protected override void OnAllYes()
    {
        State = CoordinatorState.Deciding;
        Clear(TransactionTimer.Vote);
        Clear(TransactionTimer.Resend);

        // Read-only participants have left the transaction, and must not receive the decision after a restart either: they may have received a
        // repeated vote request since, which looks like a first one.
        var yes = VotersOf(VoteKind.Yes);
        Force(new TransactionRecord.Decided(AtomicCommit.Decision.Commit, yes.Count == 0 ? null : Descriptor! with { Participants = yes }, string.Empty));
    }

    private protected override void OnLogged(TransactionRecord record) => Finish(AtomicCommit.Decision.Commit, string.Empty);

    private protected override void OnVoteTimeout(string missing) => Finish(AtomicCommit.Decision.Abort, missing);

    private protected override void OnSubmitWithoutRecords(TransactionRequest request)
    {
        if (MayHaveLostRecords)
        {
            ReportLost();
            return;
        }

        Initialize(request.Descriptor);
        Finish(AtomicCommit.Decision.Abort, "the coordinator restarted before it had decided to commit");
    }

    private protected override void OnVoteWithoutRecords(TransactionRole from)
    {
        if (!MayHaveLostRecords)
        {
            Send(from, new TransactionMessage.Decide(AtomicCommit.Decision.Abort));
        }
    }

    private protected override void OnOther(TransactionRole from, TransactionMessage message)
    {
        if (message is not TransactionMessage.Inquiry inquiry)
        {
            Ignore(message);
        }
        else if (Decision is { } decision)
        {
            Send(from, new TransactionMessage.Decide(decision));
        }
        else if (MayHaveLostRecords && State == CoordinatorState.WithoutRecords
            && (IsOfDeletedTree || !HasOnlyTrees(inquiry.Descriptor)))
        {
            ReportLost();
            Send(from, new TransactionMessage.Undecided());
        }
        else if (State == CoordinatorState.WithoutRecords)
        {
            Send(from, new TransactionMessage.Decide(AtomicCommit.Decision.Abort));
        }
        else
        {
            Send(from, new TransactionMessage.Undecided());
        }
    }

    private protected override void OnAllAcknowledged()
    {
        if (Decision == AtomicCommit.Decision.Commit)
        {
            Append(new TransactionRecord.End());
        }

        ScheduleForget();
    }

    /// <summary>Trees lose their commits together with the decision. Databases and grains keep theirs.</summary>
    private static bool HasOnlyTrees(TransactionDescriptor descriptor) =>
        descriptor.Participants.All(p => p.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal));
}
