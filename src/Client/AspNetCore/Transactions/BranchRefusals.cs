using System.Text;
using GrainKeeper.Client.Scheduling;
using Microsoft.AspNetCore.Http;
using Microsoft.Net.Http.Headers;

namespace GrainKeeper.Client.Transactions;

/// <summary>Reports to a caller why a service has not joined, whatever the service's handlers do.</summary>
internal static class BranchRefusals
{
    private const string Mark = "GrainKeeper.IsRefusal";

    /// <summary>Whether an exception was returned by this class.</summary>
    public static bool IsRefusal(Exception error) => error.Data.Contains(Mark);

    /// <summary>Writes the response, and returns the exception that ends the endpoint.</summary>
    public static async Task<Exception> RefuseAsync(HttpContext http, JoinFailedException failure, Exception cause)
    {
        await AnswerAsync(http, failure).OnPool();
        return Create(cause, http.Response.StatusCode);
    }

    /// <summary>Returns the exception for a temporary failure. The program may catch it, and join again.</summary>
    public static Exception Temporary(HttpResponse response, Exception cause)
    {
        MarkAsTemporary(response, RetryAfter.Of(cause));
        return Create(cause, StatusCodes.Status503ServiceUnavailable);
    }

    /// <summary>Makes the caller repeat unless the response has a vote. Handlers clear the headers before.</summary>
    public static void MarkAsTemporary(HttpResponse response, TimeSpan pause) => response.OnStarting(() =>
    {
        if (response.StatusCode is < 200 or > 299 || !response.Headers.ContainsKey(TransactionHeaders.Vote))
        {
            response.Headers.TryAdd(TransactionHeaders.Failure, nameof(JoinFailure.Temporary));
            AskForPause(response, pause);
        }

        return Task.CompletedTask;
    });

    /// <summary>Passes on the <c>Retry-After</c> of a service that the endpoint has called.</summary>
    public static void AskForPause(HttpResponse response, TimeSpan pause)
    {
        if (pause > TimeSpan.Zero)
        {
            var seconds = (long)Math.Ceiling(pause.TotalSeconds);
            response.Headers.TryAdd(HeaderNames.RetryAfter, HeaderUtilities.FormatNonNegativeInt64(seconds));
        }
    }

    /// <summary>Writes the response, because that of an exception would not contain the reason.</summary>
    public static async Task AnswerAsync(HttpContext http, JoinFailedException failure)
    {
        var (response, body) = (http.Response, Encoding.UTF8.GetBytes(failure.Message));

        // Resilience handlers do not repeat a conflict. Only a new transaction is sure to free a lost attempt's rows.
        response.StatusCode = failure.Reason is JoinFailure.Ended or JoinFailure.LockWait or JoinFailure.Closed
            ? StatusCodes.Status409Conflict
            : failure.Reason is JoinFailure.Misdirected ? StatusCodes.Status421MisdirectedRequest
            : failure.IsTransient ? StatusCodes.Status503ServiceUnavailable
            : StatusCodes.Status400BadRequest;
        response.Headers[TransactionHeaders.Failure] = failure.Reason.ToString();
        (response.ContentType, response.ContentLength) = ("text/plain; charset=utf-8", body.Length);
        if (HttpProtocol.IsHttp11(http.Request.Protocol))
        {
            // If the exception that follows reaches the server, that closes the connection.
            response.Headers.Connection = "close";
        }

        await response.Body.WriteAsync(body).OnPool();
        await response.CompleteAsync().OnPool();
    }

    private static BadHttpRequestException Create(Exception cause, int status) =>
        new(cause.Message, status, cause) { Data = { [Mark] = true } };
}
