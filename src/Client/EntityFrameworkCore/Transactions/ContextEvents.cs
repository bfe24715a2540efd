using Microsoft.EntityFrameworkCore.Diagnostics;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Reports what EF Core's contexts do in a work to that work. No interceptor sees a query that fails while its rows are
/// read, or a context without <c>UseGrainKeeperTransactions</c>.
/// </summary>
internal static class ContextEvents
{
    private static readonly HashSet<string?> _names =
    [
        RelationalEventId.CommandError.Name, CoreEventId.QueryIterationFailed.Name, CoreEventId.SaveChangesFailed.Name,
        CoreEventId.SaveChangesCanceled.Name, CoreEventId.ContextInitialized.Name,
    ];

    private static readonly EventRule _rule = new(name => AmbientWork.IsRunning && _names.Contains(name), Observe);

    public static void Listen() => LibraryEvents.EntityFramework.Attach(_rule);

    private static void Observe(string name, object? data)
    {
        if (AmbientWork.Current is not { } work)
        {
            return;
        }

        // A context raises no event of its own if an interceptor replaces the exception.
        if (data is DbContextErrorEventData { Context: { } rejected } failed
            && name == CoreEventId.SaveChangesFailed.Name)
        {
            FailedSave.Note(rejected, failed.Exception);
        }

        switch (data)
        {
            case IErrorEventData error when !LockFailures.IsNoWait(error.Exception):
                work.Note(error.Exception);
                break;

            // The host cannot check a context that needs a request.
            case ContextInitializedEventData { Context: var created, ContextOptions: var options }
                when options.FindExtension<JoiningServices>() is null && NamedContext.In(created) is { } named:
                throw named.Refuse("call UseGrainKeeperTransactions() on its options");

            // EF Core returns to its savepoint with the cancelled token, and only logs that this has failed.
            case DbContextEventData { Context: { } saved } when name == CoreEventId.SaveChangesCanceled.Name
                && saved.Database.CurrentTransaction is not (null or Savepoint):
                work.Fail(new InvalidOperationException(
                    $"a cancelled save of {saved.GetType().Name} may have stored a part of its changes: let the "
                    + "cancellation leave the work"));
                break;
            default:
                break;
        }
    }
}
