using GrainKeeper.Core.AtomicCommit.Grains;

namespace GrainKeeper.Core.AtomicCommit.Programs;

/// <summary>A program's transaction that a recovery worker has found prepared in a database.</summary>
/// <param name="Recorded">What its record states; null without a record.</param>
/// <param name="WasCarriedOut">Whether the record has a decision, and states that this database has finished.</param>
internal readonly record struct PreparedFinding(RecordedOutcome? Recorded, bool WasCarriedOut)
{
    /// <summary>
    /// Whether the tree expects nothing of it in this database. Either a program has prepared it after its abort, or
    /// the tree or the database has gone back in time.
    /// </summary>
    public bool IsUnexpected => Recorded is null || WasCarriedOut;

    /// <summary>Returns how the worker finishes it. Only an operator may finish a transaction in doubt.</summary>
    /// <param name="mayHaveLostRecord">Whether the tree may have lost its record.</param>
    /// <param name="mayHaveReappeared">
    /// Whether the database may have returned to a moment before it finished the transaction. At that moment its other
    /// databases may have committed already, or not have prepared yet. So even a known decision may split it.
    /// </param>
    public RecordedOutcome Decide(bool mayHaveLostRecord, bool mayHaveReappeared) =>
        IsUnexpected && mayHaveReappeared
            ? RecordedOutcome.InDoubt
            : Recorded ?? (mayHaveLostRecord ? RecordedOutcome.InDoubt : RecordedOutcome.Abort);
}
