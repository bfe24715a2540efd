using System.Diagnostics;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Grains.Transactions;

/// <summary>
/// The tracing span of a transaction at its coordinator, with a child for each phase. It ends when all participants
/// have acknowledged the decision, or when the coordinator stops. Used only in the host's executor.
/// </summary>
internal sealed class TransactionSpan : ICoordinatorSpan
{
    private static readonly ActivitySource Source = new(GrainKeeperMetrics.MeterName);
    private readonly Activity _whole;
    private Activity? _phase;
    private string? _phaseName;

    private TransactionSpan(Activity whole) => _whole = whole;

    /// <summary>Starts a span; null if no listener wants it.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="descriptor">Its protocol and participants.</param>
    /// <param name="parent">The caller's span, if any.</param>
    public static TransactionSpan? Start(TransactionId id, TransactionDescriptor descriptor, ActivityContext parent) =>
        Start("Transaction", parent) is { } whole
            ? new TransactionSpan(whole
                .SetTag("grainkeeper.transaction.id", id.ToString())
                .SetTag("grainkeeper.transaction.protocol", descriptor.Protocol.ToString())
                .SetTag("grainkeeper.transaction.participants", descriptor.Participants.Count))
            : null;

    /// <inheritdoc/>
    public bool Update(CoordinatorStateMachine coordinator)
    {
        if (coordinator.IsEnded)
        {
            Close(coordinator.Decision);
            return false;
        }

        var name = coordinator.State switch
        {
            CoordinatorState.Preparing => "Prepare",
            CoordinatorState.PreCommitting => "PreCommit",
            CoordinatorState.Deciding => "Decide",
            CoordinatorState.Committed => "Commit",
            CoordinatorState.Aborted => "Rollback",
            _ => "Recover",
        };
        if (name != _phaseName)
        {
            _phase?.Stop();
            (_phase, _phaseName) = (Start(name, _whole.Context), name);
        }

        return true;
    }

    /// <summary>Ends the span. It contains no reason, because reasons may contain names of nodes, and values.</summary>
    public void Close(Decision? decision)
    {
        var outcome = decision switch { Decision.Commit => "Committed", Decision.Abort => "Aborted", _ => "InDoubt" };
        _phase?.Stop();
        _whole.SetTag("grainkeeper.transaction.outcome", outcome)
            .SetStatus(decision == Decision.Commit ? ActivityStatusCode.Unset : ActivityStatusCode.Error, outcome)
            .Stop();
    }

    private static Activity? Start(string name, ActivityContext parent)
    {
        var activity = Source.StartActivity(name, ActivityKind.Internal, parent);
        if (activity is not null)
        {
            // The executor continues with other transactions, which must not become children of this one.
            Activity.Current = null;
        }

        return activity;
    }
}
