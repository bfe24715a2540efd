namespace GrainKeeper.Client.Transactions;

/// <summary>The pause that a called service has asked for, as a part of the exception of its call.</summary>
/// <remarks>
/// Services pass it on to their callers. RunAsync waits for it before the next attempt, or throws at once if it is
/// longer than its Timeout. RunAsync repeats whatever status the service's handler of exceptions sets, and whatever
/// exception a generated client throws.
/// </remarks>
internal static class RetryAfter
{
    private const string Key = "GrainKeeper.RetryAfter";

    /// <summary>Returns zero if no service has asked for a pause.</summary>
    public static TimeSpan Of(Exception? error) =>
        error is null ? TimeSpan.Zero : error.Data[Key] as TimeSpan? ?? Of(error.InnerException);

    public static void Note(Exception error, TimeSpan pause)
    {
        if (pause > Of(error))
        {
            error.Data[Key] = pause;
        }
    }
}
