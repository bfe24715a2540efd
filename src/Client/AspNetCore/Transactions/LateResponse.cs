using Microsoft.AspNetCore.Http;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The response of an endpoint that has left unsaved changes. A middleware may still try to save them, and the caller
/// must not commit without them. So the vote and the body wait until the whole pipeline has returned.
/// </summary>
internal sealed class LateResponse
{
    private (string Vote, ResponseBuffer Body, IReadOnlyList<IInjectedContext> Unsaved)? _held;

    /// <summary>Takes the vote out of the response. Without it, the branch is abandoned.</summary>
    public static void Hold(HttpContext http, ResponseBuffer body, IReadOnlyList<IInjectedContext> unsaved)
    {
        http.Response.Headers.Remove(TransactionHeaders.Vote, out var vote);
        var late = http.Features.Get<LateResponse>() ?? throw new InvalidOperationException(
            "the endpoint has left unsaved changes: save them, or register the client with AddGrainKeeperClient");
        late._held = (vote.ToString(), body, unsaved);
    }

    /// <summary>Sends what is held, unless the pipeline has answered otherwise.</summary>
    public Task SendAsync(HttpResponse response)
    {
        if (_held is not var (vote, body, unsaved) || response.HasStarted || response.StatusCode is < 200 or > 299)
        {
            return Task.CompletedTask;
        }

        if (unsaved.Any(context => context.HasRefusedSave))
        {
            response.Clear();
            response.StatusCode = StatusCodes.Status500InternalServerError;
            return Task.CompletedTask;
        }

        response.Headers[TransactionHeaders.Vote] = vote;
        return body.SendAsync(response);
    }
}
