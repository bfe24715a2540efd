namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The only listener to the runtime's exceptions. It starts with its first rule, and lasts as long as the process.
/// Thread-safe.
/// </summary>
internal static class ThrownExceptions
{
    private static readonly Lock _lock = new();
    private static volatile Action<Exception>? _rules;

    /// <summary>Passes each further exception to a rule, on the throwing thread. Call it once for each rule.</summary>
    /// <param name="rule">Must not throw, which would end the process.</param>
    public static void Attach(Action<Exception> rule)
    {
        lock (_lock)
        {
            if (_rules is null)
            {
                AppDomain.CurrentDomain.FirstChanceException += (_, thrown) => _rules?.Invoke(thrown.Exception);
            }

            _rules += rule;
        }
    }
}
