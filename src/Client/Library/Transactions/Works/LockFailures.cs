using System.Data.Common;
using System.Runtime.CompilerServices;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Notes the lock timeouts, deadlocks and serialization failures of a work when its driver throws them. The drivers'
/// traces lack an error that follows the first rows, and the program may catch it.
/// </summary>
internal static class LockFailures
{
    // Only the first throw is in the flow of the statement. The value is whether the statement has not waited.
    private static readonly ConditionalWeakTable<DbException, StrongBox<bool>> _thrown = [];

    /// <summary>Attaches the rule, which lasts as long as the process. Call it once.</summary>
    public static void Listen() => ThrownExceptions.Attach(Observe);

    /// <summary>Whether a statement has waited too long for a lock.</summary>
    public static bool IsTimeout(Exception failure) =>
        EnlistedRun.CauseOf(failure) is { } cause && IsLocked(cause) && !IsNoWait(cause);

    /// <summary>Whether a statement has refused to wait for a lock, as it would without a transaction.</summary>
    public static bool IsNoWait(Exception failure) =>
        EnlistedRun.CauseOf(failure) is { } cause && _thrown.TryGetValue(cause, out var isNoWait) && isNoWait.Value;

    private static bool IsLocked(DbException error) =>
        error.SqlState == "55P03" || error.Data["Server Error Code"] is 1205;

    private static void Observe(Exception thrown)
    {
        // An exception of this handler would end the process, so it calls no code of other classes of exceptions.
        if (thrown is not DbException error
            || error.GetType().Namespace is not ("Npgsql" or "MySqlConnector")
            || !(IsLocked(error) || error.IsConflict()))
        {
            return;
        }

        var statements = AmbientWork.Current?.Statements;
        var isNoWait = IsLocked(error) && HasNotWaited(error, statements);
        if (_thrown.TryAdd(error, new(isNoWait)) && !isNoWait)
        {
            var reason = IsLocked(error) ? JoinFailure.LockWait : JoinFailure.Temporary;
            statements?.Traces?.Note(new JoinFailedException(reason, error));
        }
    }

    // NOWAIT has the code of a timeout. PostgreSQL names the failed function. In MariaDB only the time differs.
    private static bool HasNotWaited(DbException error, WorkStatements? statements) => error.SqlState == "55P03"
        ? error.Data["Routine"] is not (null or "ProcessInterrupts")
        : statements?.FindAll<IConnectionResource>(each => each.MayHaveTimedOut is not null) is [_, ..] running
            && running.TrueForAll(each => each.MayHaveTimedOut == false);
}
