namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// The commit of a transaction with one connection and no record. The database decides, and only it knows the outcome
/// if its answer is lost. The state is also the only effect: a request for the host, or the outcome.
/// </summary>
/// <remarks>
/// A database that has crashed, or another server, may give the id of a lost transaction to a new one. So a reported
/// status counts only in the <em>incarnation</em> of the database in which the transaction has run.
/// </remarks>
internal sealed class OnePhaseCommit
{
    private string? _incarnation;

    public OnePhaseState State { get; private set; }

    /// <summary>Handles the answer to the request that <see cref="State"/> names.</summary>
    public void Step(OnePhaseInput input)
    {
        _incarnation = input is OnePhaseInput.Checked own ? own.Incarnation : _incarnation;
        State = (State, input) switch
        {
            (OnePhaseState.Checking, OnePhaseInput.Checked) => OnePhaseState.Committing,
            (OnePhaseState.Checking, OnePhaseInput.Refused or OnePhaseInput.Failed) => OnePhaseState.Aborted,
            (OnePhaseState.Committing, OnePhaseInput.Refused) => OnePhaseState.Aborted,

            // A failover could undo a commit that the synchronous standby has not confirmed.
            (OnePhaseState.Committing, OnePhaseInput.Committed committed) =>
                committed.IsConfirmed ? OnePhaseState.Committed : OnePhaseState.InDoubt,
            (OnePhaseState.Committing, OnePhaseInput.Failed) =>
                _incarnation is null ? OnePhaseState.InDoubt : OnePhaseState.Asking,
            (OnePhaseState.Asking or OnePhaseState.Confirming, OnePhaseInput.Reported report) => Follow(report),
            (OnePhaseState.Asking or OnePhaseState.Confirming, OnePhaseInput.Failed) => State,
            (OnePhaseState.Asking or OnePhaseState.Confirming, OnePhaseInput.TimedOut) => OnePhaseState.InDoubt,
            _ => throw new ArgumentException($"a commit in one phase is {State}, and receives {input}", nameof(input)),
        };
    }

    private OnePhaseState Follow(OnePhaseInput.Reported report) => report.Status switch
    {
        _ when report.Incarnation != _incarnation => OnePhaseState.InDoubt,
        LocalStatus.Running => State,
        LocalStatus.Committed => State == OnePhaseState.Asking ? OnePhaseState.Confirming : OnePhaseState.Committed,
        LocalStatus.Aborted => OnePhaseState.Aborted,
        _ => OnePhaseState.InDoubt,
    };
}

/// <summary>The states of a <see cref="OnePhaseCommit"/>: four requests, and three outcomes.</summary>
internal enum OnePhaseState
{
    /// <summary>Is the enlisted transaction still open, and in which incarnation?</summary>
    Checking,

    /// <summary>COMMIT is sent once.</summary>
    Committing,

    /// <summary>What is the status of the transaction? Another connection asks.</summary>
    Asking,

    /// <summary>The same question, whose answer waits until the synchronous standby has all earlier commits.</summary>
    Confirming,
    Committed,
    Aborted,
    InDoubt,
}

/// <summary>What a database reports about one of its transactions.</summary>
internal enum LocalStatus
{
    /// <summary>It has forgotten the id, or has not reached it.</summary>
    Unknown,
    Running,
    Committed,
    Aborted,
}

/// <summary>The answers to the requests of a <see cref="OnePhaseCommit"/>.</summary>
internal abstract record OnePhaseInput
{
    /// <summary>The transaction can commit.</summary>
    /// <param name="Incarnation">Changes at each start and crash. Null if the database reports no status.</param>
    public sealed record Checked(string? Incarnation) : OnePhaseInput;

    /// <summary>The database has answered that it has committed.</summary>
    /// <param name="IsConfirmed">False if its wait for the synchronous standby was interrupted.</param>
    public sealed record Committed(bool IsConfirmed) : OnePhaseInput;

    /// <summary>The request has certainly committed nothing.</summary>
    public sealed record Refused : OnePhaseInput;

    /// <summary>The request has failed in any other way.</summary>
    public sealed record Failed : OnePhaseInput;

    /// <summary>One statement has read both values.</summary>
    public sealed record Reported(string? Incarnation, LocalStatus Status) : OnePhaseInput;

    /// <summary>The time for questions has passed.</summary>
    public sealed record TimedOut : OnePhaseInput;
}
