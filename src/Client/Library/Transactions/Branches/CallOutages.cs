using System.Net;
using GrainKeeper.Client.Errors;

namespace GrainKeeper.Client.Transactions;

/// <summary>Recognizes the failures of HTTP requests that another attempt of their transaction may avoid.</summary>
internal static class CallOutages
{
    // The base class for the timeouts, open circuits and rate limits of .NET's resilience handlers, on which this
    // package does not depend.
    private const string Rejection = "Polly.ExecutionRejectedException";

    // The status 500 is missing, because it also stands for the exceptions by which a service refuses.
    public static bool IsOutage(HttpStatusCode status) => status
        is HttpStatusCode.RequestTimeout or HttpStatusCode.TooManyRequests or HttpStatusCode.BadGateway
        or HttpStatusCode.ServiceUnavailable or HttpStatusCode.GatewayTimeout;

    public static bool IsOutage(Exception error) => error switch
    {
        TaskCanceledException { InnerException: TimeoutException } or HttpRequestException
        {
            HttpRequestError: HttpRequestError.ConnectionError or HttpRequestError.ResponseEnded,
        } => true,
        HttpRequestException { InnerException: IOException } => true,
        HttpRequestException { StatusCode: { } status } => IsOutage(status),
        _ => IsRejection(error.GetType()),
    };

    /// <summary>Marks the exception with which a call has ended as transient, if it follows an outage.</summary>
    /// <param name="call">The call; null if it has sent no request through the handler.</param>
    /// <param name="error">The exception.</param>
    public static void Mark(ServiceCall? call, Exception error)
    {
        if (call?.HasMissedVote != true && IsTemporary(call, error))
        {
            error.Data[ExceptionOutcomes.Transient] = true;
            RetryAfter.Note(error, call?.RetryAfter ?? TimeSpan.Zero);
        }
    }

    private static bool IsRejection(Type? type) =>
        type is not null && (type.FullName == Rejection || IsRejection(type.BaseType));

    // The handler sees the timeout of its client as a cancellation, so a wrapper of it is recognized only here.
    private static bool IsTemporary(ServiceCall? call, Exception error) => IsOutage(error)
        || (error is not (OperationCanceledException or GrainKeeperException or RefusingResultException)
            && (call?.HasFailedTemporarily == true || (error.InnerException is { } inner && IsTemporary(call, inner))));
}

/// <summary>Ends a work whose result reports a failure. That result is still sent.</summary>
/// <param name="message">The message.</param>
internal abstract class RefusingResultException(string message) : Exception(message);
