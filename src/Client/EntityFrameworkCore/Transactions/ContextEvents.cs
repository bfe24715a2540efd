using System.Diagnostics;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Reports what EF Core's contexts do in a work to that work. No interceptor sees a query that fails while its rows are
/// read, or a context without <c>UseGrainKeeperTransactions</c>.
/// </summary>
internal sealed class ContextEvents : IObserver<DiagnosticListener>, IObserver<KeyValuePair<string, object?>>
{
    private static readonly Lazy<IDisposable> _subscription =
        new(() => DiagnosticListener.AllListeners.Subscribe(new ContextEvents()));

    private static readonly HashSet<string?> _names =
    [
        RelationalEventId.CommandError.Name, CoreEventId.QueryIterationFailed.Name, CoreEventId.SaveChangesFailed.Name,
        CoreEventId.SaveChangesCanceled.Name, CoreEventId.ContextInitialized.Name,
    ];

    public static void Listen() => _ = _subscription.Value;

    public void OnNext(DiagnosticListener value)
    {
        if (value.Name == DbLoggerCategory.Name)
        {
            value.Subscribe(this, name => AmbientWork.IsRunning && _names.Contains(name));
        }
    }

    public void OnNext(KeyValuePair<string, object?> value)
    {
        // The events of other subscribers arrive here too.
        if (AmbientWork.Current is not { } work || !_names.Contains(value.Key))
        {
            return;
        }

        switch (value.Value)
        {
            case IErrorEventData error when !LockFailures.IsNoWait(error.Exception):
                work.Note(error.Exception);
                break;

            // The host cannot check a context that needs a request.
            case ContextInitializedEventData { Context: var created, ContextOptions: var options }
                when options.FindExtension<JoiningServices>() is null && NamedContext.In(created) is { } named:
                throw named.Refuse("call UseGrainKeeperTransactions() on its options");

            // EF Core returns to its savepoint with the cancelled token, and only logs that this has failed.
            case DbContextEventData { Context: { } saved } when value.Key == CoreEventId.SaveChangesCanceled.Name
                && saved.Database.CurrentTransaction is not (null or Savepoint):
                work.Fail(new InvalidOperationException(
                    $"a cancelled save of {saved.GetType().Name} may have stored a part of its changes: let the "
                    + "cancellation leave the work"));
                break;
            default:
                break;
        }
    }

    public void OnCompleted()
    {
    }

    public void OnError(Exception error)
    {
    }
}
