using GrainKeeper.Client.Errors;
using Orleans.Runtime.Messaging;
using Orleans.Transactions;
using TransactionInfo = Orleans.Transactions.TransactionInfo;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>Classifies the exceptions of the grain calls of a transaction.</summary>
internal static class CallFailures
{
    // The exceptions keep their types, which programs for Orleans already catch.
    public static void MarkIfTransient(Exception e)
    {
        if (e is OrleansTransactionTransientFailureException or OrleansStartTransactionFailedException
            or OrleansMessageRejectionException or TimeoutException or ConnectionFailedException
            or OrleansException { IsTransient: true })
        {
            e.Data[ExceptionOutcomes.Transient] = e.Data[ExceptionOutcomes.NotApplied] = true;
        }
    }

    // Orleans wraps the exceptions of grains in exactly this type.
    public static Exception Unwrap(Exception failure) =>
        failure.GetType() == typeof(OrleansTransactionAbortedException) ? failure.InnerException ?? failure : failure;

    public static OrleansTransactionAbortedException VetoOf(TransactionInfo call) =>
        new(call.Id, "a nested RunTransaction has returned false");

    public static OrleansBrokenTransactionLockException ChangedRead(TransactionInfo reader, ParticipantId state)
    {
        var loss = new OrleansBrokenTransactionLockException(
            reader.Id,
            $"after a failed call had released its read of {state.Reference.GrainId}, which may have changed: try "
            + "again");
        MarkIfTransient(loss);
        return loss;
    }

    public static OrleansBrokenTransactionLockException LostRead(TransactionInfo reader, ParticipantId state)
    {
        var loss = new OrleansBrokenTransactionLockException(
            reader.Id,
            $"after it had released its read of {state.Reference.GrainId}, for which a call of its work may have "
            + "waited. To keep that lock, read exclusively; to take none, read in RunTransaction with Create");
        MarkIfTransient(loss);
        return loss;
    }

    /// <summary>Whether the program has thrown it. After any other failure, a nested call may still run.</summary>
    public static bool IsOfProgram(Exception? failure) => failure is null
        || (failure is not (OrleansException or TimeoutException or OperationCanceledException)
            || failure.GetType() == typeof(OrleansTransactionAbortedException)) && IsOfProgram(failure.InnerException);
}
