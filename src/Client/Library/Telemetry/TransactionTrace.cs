using System.Diagnostics;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Telemetry;

/// <summary>
/// The tracing span of a transaction in a program, with a child for each phase. It contains no reasons, because they
/// may contain names and values. Thread-safe.
/// </summary>
internal sealed class TransactionTrace
{
    private readonly Lock _lock = new();
    private readonly Activity _whole;
    private Activity? _phase;

    private TransactionTrace(Activity whole) => _whole = whole;

    /// <summary>The W3C context of the span, for the servers; null unless the span is recorded.</summary>
    public string? Parent => _whole is { Recorded: true, IdFormat: ActivityIdFormat.W3C } ? _whole.Id : null;

    /// <summary>Returns the W3C id of a transaction's trace, or else of the caller's; null without one.</summary>
    public static string? IdOf(TransactionTrace? trace) =>
        (trace?._whole ?? Activity.Current) is { IdFormat: ActivityIdFormat.W3C } span
            ? span.TraceId.ToHexString()
            : null;

    /// <summary>Starts a span below the current one, which stays current. Null if no listener wants it.</summary>
    /// <param name="phase">The first phase; null if the servers report the phases.</param>
    public static TransactionTrace? Start(string? phase = null)
    {
        var current = Activity.Current;
        if (ClientTelemetry.Activities.StartActivity("Transaction", ActivityKind.Client) is not { } whole)
        {
            return null;
        }

        var trace = new TransactionTrace(whole);
        if (phase is not null)
        {
            trace.Enter(phase);
        }

        Activity.Current = current;
        return trace;
    }

    /// <summary>Makes requests of the calling async method belong to this trace, if they would have none.</summary>
    public void Adopt() => Activity.Current ??= _whole.IsStopped ? null : _whole;

    /// <summary>Begins a phase, which becomes the current span of the calling async method.</summary>
    public void Enter(string phase)
    {
        lock (_lock)
        {
            if (!_whole.IsStopped)
            {
                _phase?.Stop();
                _phase = ClientTelemetry.Activities.StartActivity(phase, ActivityKind.Internal, _whole.Context);
            }
        }
    }

    /// <summary>Ends the span. Later calls have no effect.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="participants">The number of its participants.</param>
    /// <param name="outcome">The name of a <see cref="TransactionOutcome"/>, or of an exception.</param>
    public void End(string id, int participants, string outcome)
    {
        lock (_lock)
        {
            if (_whole.IsStopped)
            {
                return;
            }

            _phase?.Stop();
            var isCommitted = outcome == nameof(TransactionOutcome.Committed);
            _whole.SetTag("grainkeeper.transaction.id", id)
                .SetTag("grainkeeper.transaction.participants", participants)
                .SetTag("grainkeeper.transaction.outcome", outcome)
                .SetStatus(isCommitted ? ActivityStatusCode.Unset : ActivityStatusCode.Error, outcome)
                .Stop();
        }
    }
}
