using System.Reflection;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Marks each HTTP request of a work that lacks its transaction. An endpoint that could join refuses such a request
/// before it runs, and the work fails. Other servers ignore the mark.
/// </summary>
internal static class WorkRequests
{
    /// <summary>The mark, in the place of a <see cref="CallToken"/>.</summary>
    public const string Missing = "missing";

    private const string Events = "System.Net.Http.HttpRequestOut";
    private const string Start = Events + ".Start";
    private const string Stop = Events + ".Stop";

    // A trimmed program keeps only the properties of types that it names.
    private const string StartData = "System.Net.Http.DiagnosticsHandler+ActivityStartData, System.Net.Http";
    private const string StopData = "System.Net.Http.DiagnosticsHandler+ActivityStopData, System.Net.Http";
    private static readonly PropertyInfo? _started = Type.GetType(StartData)?.GetProperty("Request");
    private static readonly PropertyInfo? _stopped = Type.GetType(StopData)?.GetProperty("Request");
    private static readonly PropertyInfo? _response = Type.GetType(StopData)?.GetProperty("Response");
    private static readonly EventRule _rule =
        new(name => name is Events or Start or Stop && AmbientWork.IsRunning, Observe);

    private static readonly Lock _lock = new();
    private static int _works;

    /// <exception cref="NotSupportedException">The events of <see cref="HttpClient"/> have changed.</exception>
    public static void RequireSupport() => _ = _started is null || _stopped is null || _response is null
        ? throw new NotSupportedException(
            $"a transaction cannot see its requests, because .NET {Environment.Version} has changed the events of "
            + "DiagnosticsHandler: use .NET 10, or upgrade GrainKeeper")
        : 0;

    /// <summary>Notes that a work begins. Any listener slows all requests, so it runs only during works.</summary>
    /// <inheritdoc cref="RequireSupport"/>
    public static void Listen()
    {
        RequireSupport();
        lock (_lock)
        {
            LibraryEvents.HttpClient.Attach(_rule);
            _works++;
        }
    }

    /// <summary>Notes that a work has ended, after its <see cref="Listen"/>.</summary>
    public static void StopListening()
    {
        lock (_lock)
        {
            if (--_works == 0)
            {
                LibraryEvents.HttpClient.Detach(_rule);
            }
        }
    }

    private static void Observe(string name, object? data)
    {
        if (name is not (Start or Stop)
            || (name == Start ? _started : _stopped)!.GetValue(data) is not HttpRequestMessage request)
        {
            return;
        }

        if (!request.Headers.NonValidated.TryGetValues(TransactionHeaders.Token, out var token))
        {
            _ = name == Start && request.Headers.TryAddWithoutValidation(TransactionHeaders.Token, Missing);
        }
        else if (name == Stop && token.ToString() == Missing && request.Headers.Remove(TransactionHeaders.Token)
            && _response!.GetValue(data) is HttpResponseMessage response
            && response.Headers.NonValidated.Contains(TransactionHeaders.Failure))
        {
            response.Dispose();
            throw AmbientWork.Refuse(
                $"the request to {TransactionHeaders.NameOf(request)}",
                "send it with a client that has AddGrainKeeperTransactionHandler, and await it in its work or call");
        }
    }
}
