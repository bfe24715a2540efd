using GrainKeeper.Common.Standby;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// The requests that answer <see cref="CommitEffect.Resolve"/>, by rules 3 and 4 of <see cref="ProgramCommit"/>. Its
/// state is also its only effect. After a failed request, the host begins again with a new instance.
/// </summary>
/// <param name="wasAhead">Whether the record is one of the <see cref="RecordsAhead"/>.</param>
internal sealed class OutcomeReads(bool wasAhead = false)
{
    private CommitInput.Resolved _found = new(null, default, IsRolledBack: false);

    public OutcomeRead State { get; private set; }

    /// <summary>The input for the commit; null while a request remains.</summary>
    public CommitInput.Resolved? Result => State == OutcomeRead.Done ? _found : null;

    /// <summary>Handles the answer to the request that <see cref="State"/> names.</summary>
    public void Step(OutcomeAnswer answer) => (_found, State) = (State, answer) switch
    {
        (OutcomeRead.DeletingOwner, OutcomeAnswer.OwnerDeleted { HasExisted: true }) when !wasAhead =>
            (_found with { State = EnlistedTransactionState.Aborted }, OutcomeRead.ReadingLineage),
        (OutcomeRead.DeletingOwner, OutcomeAnswer.OwnerDeleted) => (_found, OutcomeRead.ReadingRecord),

        // Only an abort is concluded from something that is missing, so only that needs the lineage, and after it.
        (OutcomeRead.ReadingRecord, OutcomeAnswer.RecordRead read) => (
            _found with { State = read.State, IsAbortedByOperator = read.Decision == EnlistedTransactionRecord.Abort },
            read.State is null or EnlistedTransactionState.Aborted ? OutcomeRead.ReadingLineage : OutcomeRead.Done),
        (OutcomeRead.ReadingLineage, OutcomeAnswer.LineageRead read) => (
            _found with { Lineage = read.Lineage },
            _found.State is null ? OutcomeRead.AskingHistory : OutcomeRead.Done),
        (OutcomeRead.AskingHistory, OutcomeAnswer.HistoryAnswered history) =>
            (_found with { IsRolledBack = history.IsRolledBack }, OutcomeRead.Done),
        _ => throw new ArgumentException($"the reads of an outcome are {State}, and receive {answer}", nameof(answer)),
    };
}

/// <summary>The states of <see cref="OutcomeReads"/>.</summary>
internal enum OutcomeRead
{
    /// <summary>After this request, no deciding write can be applied.</summary>
    DeletingOwner,

    /// <summary>Has the deciding write come first? This read is linearizable.</summary>
    ReadingRecord,

    /// <summary>May a promotion or restore have lost that write?</summary>
    ReadingLineage,

    /// <summary>Does the tree's history lack the creation of the missing record?</summary>
    AskingHistory,
    Done,
}

/// <summary>The answers to the requests of <see cref="OutcomeReads"/>.</summary>
internal abstract record OutcomeAnswer
{
    public sealed record OwnerDeleted(bool HasExisted) : OutcomeAnswer;

    /// <summary>Both values are null without a record.</summary>
    public sealed record RecordRead(EnlistedTransactionState? State, string? Decision) : OutcomeAnswer;

    public sealed record LineageRead(Lineage Lineage) : OutcomeAnswer;

    public sealed record HistoryAnswered(bool IsRolledBack) : OutcomeAnswer;
}
