using System.Text;
using System.Text.Json.Nodes;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// An operator's decision of a program's transaction, together with its branches. Its host reads the records, carries
/// out <see cref="Step"/>, and begins again until that is final. docs/inside/program-commit.md explains the rules:
/// <list type="number">
/// <item>One write decides the caller and its branches. Only the <see cref="CountingBranches"/> commit.</item>
/// <item>Workers see the decision only when the standby has a note of it. A noted decision never changes.</item>
/// </list>
/// </summary>
/// <param name="Id">The record of the outermost caller. It may have been deleted.</param>
/// <param name="Decision">The decision.</param>
internal sealed record OperatorDecision(string Id, Decision Decision)
{
    /// <summary>The branches that count, where the records cannot show that; null if the operator names none.</summary>
    public IReadOnlyList<string>? Branches { get; init; }

    /// <summary>Whether a standby may be promoted, so that the decision must wait for it.</summary>
    public bool HasStandby { get; init; }

    private bool Commits => Decision == Decision.Commit;

    /// <summary>Returns what follows from the present records.</summary>
    /// <param name="records">The record <see cref="Id"/> and those of its branches, as far as they are known.</param>
    public OperatorStep Step(IReadOnlyList<KnownRecord> records)
    {
        var own = records.FirstOrDefault(r => r.Id == Id);
        if (own?.State == EnlistedTransactionState.Open && !Commits)
        {
            return new OperatorStep.DeleteOwner();
        }

        var doubts = records.Where(r => r.IsUndecided).ToList();
        if (FindObjection(own, records, doubts) is { } objection)
        {
            return objection;
        }

        var counting = new CountingBranches(Id, records, Branches);
        if (Commits && counting.FindObjection() is { } doubt)
        {
            return doubt;
        }

        List<OperatorVerdict> verdicts = [.. doubts.Select(r => new OperatorVerdict(r, Choose(r)))];
        return !HasStandby || verdicts.TrueForAll(v => v.Found.Record.Chosen == v.Choice && v.Found.Copied == v.Choice)
            ? new OperatorStep.Decide(verdicts)
            : verdicts.TrueForAll(v => v.Found.Record.Chosen == v.Choice) ? new OperatorStep.AwaitStandby(verdicts)
            : new OperatorStep.Note(verdicts);

        string Choose(KnownRecord record) => !Commits ? EnlistedTransactionRecord.Abort
            : counting.Counts(record) == true ? EnlistedTransactionRecord.Commit
            : EnlistedTransactionRecord.Omit;
    }

    private OperatorStep.Refuse? FindObjection(
        KnownRecord? own, IReadOnlyList<KnownRecord> records, List<KnownRecord> doubts)
    {
        return Refuse(OperatorRefusal.Unreadable, r => r.State == EnlistedTransactionState.Unknown)
            ?? Refuse(OperatorRefusal.Running, r => r.State == EnlistedTransactionState.Open)
            ?? Refuse(OperatorRefusal.Branch, r => r == own && r.IsUndecided && r.Origin.Caller is not null)
            ?? (doubts is [] ? new OperatorStep.Refuse(OperatorRefusal.NoDoubt, own is null ? [] : [own]) : null)
            ?? Refuse(OperatorRefusal.Contradicted, r => Commits
                ? r == own && r.State == EnlistedTransactionState.Aborted
                : r.State == EnlistedTransactionState.Committed && r.Record.Unfinished.Any())

            // All delegated records have one outcome. No restore has undone it while one of them still waits for it.
            ?? Refuse(OperatorRefusal.Contradicted, r => r.IsDelegated && (Commits
                ? r.Record.Decision == EnlistedTransactionRecord.Abort
                : r.Record.Decision == EnlistedTransactionRecord.Commit
                    && doubts.Exists(d => d.State == EnlistedTransactionState.Deciding)))

            // Rule 2: workers may have begun to carry it out, before a promotion lost the decision itself.
            ?? Refuse(OperatorRefusal.Noted, r => r is { State: EnlistedTransactionState.InDoubt, Record.Chosen: { } }
                && (r.Record.Chosen == EnlistedTransactionRecord.Abort) == Commits);

        OperatorStep.Refuse? Refuse(OperatorRefusal reason, Func<KnownRecord, bool> objects) =>
            records.FirstOrDefault(objects) is { } record ? new(reason, [record]) : null;
    }
}

/// <summary>What is known about a record.</summary>
/// <param name="Id">Its name.</param>
/// <param name="State">Its state; null if it has been deleted.</param>
/// <param name="Record">Its last content.</param>
internal sealed record KnownRecord(string Id, EnlistedTransactionState? State, EnlistedTransactionRecord Record)
{
    /// <summary>Its content when its program created it. One that a worker has created again lacks that.</summary>
    public EnlistedTransactionRecord Origin { get; init; } = Record;

    /// <summary>Whether the tree's log has a program's deciding or delegating write that includes it.</summary>
    public bool WasCommitted { get; init; }

    /// <summary><see cref="EnlistedTransactionRecord.Chosen"/> in the standby's copy, or null.</summary>
    public string? Copied { get; init; }

    /// <summary>The version of its node.</summary>
    public int Version { get; init; }

    /// <summary>Whether an operator may decide it: it is in doubt, or waits for a last database.</summary>
    public bool IsUndecided => State is EnlistedTransactionState.InDoubt or EnlistedTransactionState.Deciding;

    /// <summary>Whether it shows that the write which delegated the decision has included it.</summary>
    public bool IsDelegated => Record.DecidedBy?.Name is not null;
}

/// <summary>The choice for one record in doubt, a value of <see cref="EnlistedTransactionRecord.Chosen"/>.</summary>
internal sealed record OperatorVerdict(KnownRecord Found, string Choice)
{
    public bool Commits => Choice == EnlistedTransactionRecord.Commit;

    /// <summary>The record with a note of the choice. It stays in doubt.</summary>
    public EnlistedTransactionRecord Noted =>
        Found.Record with { Decision = EnlistedTransactionRecord.Lost, Chosen = Choice };

    /// <summary>The record that workers carry out.</summary>
    public EnlistedTransactionRecord Decided =>
        Found.Record with { Decision = Commits ? Choice : EnlistedTransactionRecord.Abort, Chosen = null };
}

/// <summary>The effects of an <see cref="OperatorDecision"/>. A write checks versions, and is all or none.</summary>
internal abstract record OperatorStep
{
    /// <summary>Final: nothing is decided.</summary>
    public sealed record Refuse(OperatorRefusal Reason, IReadOnlyList<KnownRecord> Records) : OperatorStep;

    /// <summary>Final: delete the owner of the running caller. Its branches then end by themselves.</summary>
    public sealed record DeleteOwner : OperatorStep;

    /// <summary>Write each <see cref="OperatorVerdict.Noted"/>.</summary>
    public sealed record Note(IReadOnlyList<OperatorVerdict> Verdicts) : Plan(Verdicts);

    /// <summary>Wait until the standby has copied the notes.</summary>
    public sealed record AwaitStandby(IReadOnlyList<OperatorVerdict> Verdicts) : Plan(Verdicts);

    /// <summary>Final if it succeeds: write each <see cref="OperatorVerdict.Decided"/>.</summary>
    public sealed record Decide(IReadOnlyList<OperatorVerdict> Verdicts) : Plan(Verdicts);

    /// <summary>A step toward the verdicts.</summary>
    public abstract record Plan(IReadOnlyList<OperatorVerdict> Verdicts) : OperatorStep;
}

/// <summary>Why an operator's decision is refused, and which records the refusal names.</summary>
internal enum OperatorRefusal
{
    /// <summary>This one cannot be read.</summary>
    Unreadable,

    /// <summary>This one still has its owner.</summary>
    Running,

    /// <summary>This one is a branch, which its caller's decision decides.</summary>
    Branch,

    /// <summary>Nothing is in doubt. It names the caller, if that is known.</summary>
    NoDoubt,

    /// <summary>This one has the opposite decision.</summary>
    Contradicted,

    /// <summary>This one has a note of another decision.</summary>
    Noted,

    /// <summary>The records cannot show whether these branches count.</summary>
    Ambiguous,

    /// <summary>These two are attempts of one call.</summary>
    Repeated,

    /// <summary>The operator has named this one, which does not count.</summary>
    Failed,

    /// <summary>The operator has named this one, which is no known branch of the caller.</summary>
    Foreign,
}

/// <content>The note of an operator's decision.</content>
internal sealed partial record EnlistedTransactionRecord
{
    /// <summary>The value of <see cref="Chosen"/> in a branch that aborts although its caller commits.</summary>
    public const string Omit = "omit";

    /// <summary>
    /// In doubt: <see cref="Commit"/>, <see cref="Abort"/> or <see cref="Omit"/> if an operator's decision may have
    /// followed, and been lost. Otherwise null.
    /// </summary>
    public string? Chosen { get; init; }

    /// <summary>Returns a node's data with this decision and note. It keeps the members of later versions.</summary>
    public byte[] EncodeDecisionInto(ReadOnlySpan<byte> data)
    {
        var record = JsonNode.Parse(WithDecision(data, Decision!))!.AsObject();
        record.Remove("chosen");
        if (Chosen is not null)
        {
            record["chosen"] = Chosen;
        }

        return Encoding.UTF8.GetBytes(record.ToJsonString());
    }
}
