using System.Diagnostics;
using System.Reflection;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Marks each HTTP request of a work that lacks its transaction. An endpoint that could join refuses such a request
/// before it runs, and the work fails. Other servers ignore the mark.
/// </summary>
internal sealed class WorkRequests : IObserver<DiagnosticListener>, IObserver<KeyValuePair<string, object?>>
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
    private static readonly Lazy<IDisposable> _subscription =
        new(() => DiagnosticListener.AllListeners.Subscribe(new WorkRequests()));

    /// <exception cref="NotSupportedException">The events of <see cref="HttpClient"/> have changed.</exception>
    public static void RequireSupport() => _ = _started is null || _stopped is null || _response is null
        ? throw new NotSupportedException(
            $"a transaction cannot see its requests, because .NET {Environment.Version} has changed the events of "
            + "DiagnosticsHandler: use .NET 10, or upgrade GrainKeeper")
        : 0;

    /// <inheritdoc cref="RequireSupport"/>
    public static void Listen()
    {
        RequireSupport();
        _ = _subscription.Value;
    }

    public void OnNext(DiagnosticListener value)
    {
        if (value.Name == "HttpHandlerDiagnosticListener")
        {
            value.Subscribe(this, name => name is Events or Start or Stop && AmbientWork.IsRunning);
        }
    }

    public void OnNext(KeyValuePair<string, object?> value)
    {
        // The events of other subscribers arrive here too.
        if (value.Key is not (Start or Stop) || !AmbientWork.IsRunning
            || (value.Key == Start ? _started : _stopped)!.GetValue(value.Value) is not HttpRequestMessage request)
        {
            return;
        }

        if (!request.Headers.NonValidated.TryGetValues(TransactionHeaders.Token, out var token))
        {
            _ = value.Key == Start && request.Headers.TryAddWithoutValidation(TransactionHeaders.Token, Missing);
        }
        else if (value.Key == Stop && token.ToString() == Missing && request.Headers.Remove(TransactionHeaders.Token)
            && _response!.GetValue(value.Value) is HttpResponseMessage response
            && response.Headers.NonValidated.Contains(TransactionHeaders.Failure))
        {
            response.Dispose();
            throw AmbientWork.Refuse(
                $"the request to {TransactionHeaders.NameOf(request)}",
                "send it in CallAsync, with a client that has AddGrainKeeperTransactionHandler");
        }
    }

    public void OnCompleted()
    {
    }

    public void OnError(Exception error)
    {
    }
}
