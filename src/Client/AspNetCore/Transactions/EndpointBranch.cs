using System.Data.Common;
using System.Runtime.ExceptionServices;
using GrainKeeper.Client.Errors;
using Microsoft.AspNetCore.Diagnostics;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Net.Http.Headers;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Runs a whole endpoint, from its binding to the serialization of its result, as a branch. It holds the response back
/// until the branch is prepared. It is a feature of the request while it runs.
/// </summary>
internal sealed class EndpointBranch
{
    private readonly HttpContext _http;
    private readonly Type _type;
    private readonly IInjectedContext _context;

    // The branch of another context, within which this one runs.
    private readonly EndpointBranch? _outer;

    // The contexts with unsaved changes, of all branches of the request.
    private readonly List<IInjectedContext> _unsaved;
    private ServiceCall? _call;
    private Exception? _handled;

    private EndpointBranch(HttpContext http, Type type)
    {
        (_http, _type, _outer) = (http, type, http.Features.Get<EndpointBranch>());
        _unsaved = _outer?._unsaved ?? [];
        _context = InjectedContexts.Resolve(http.RequestServices, type);
    }

    // The endpoint or its filters may have caught the cause. A request without a vote may have committed alone.
    private bool IsRepeatable => _call?.HasMissedVote != true
        && ((_handled is not null && EnlistedRun.CanPass(_handled)) || _context.TemporaryFailure is not null
            || _call?.HasFailedTemporarily == true);

    /// <summary>Whether the request has a transaction, which this context has not joined yet.</summary>
    /// <remarks>The vote of an endpoint for errors would hide the failure that it handles.</remarks>
    public static bool IsNeeded(HttpContext http, IJoinMetadata join) =>
        http.Request.Headers.ContainsKey(TransactionHeaders.Token)
        && http.Features.Get<IExceptionHandlerFeature>() is null
        && http.Features.Get<IStatusCodeReExecuteFeature>() is null
        && http.Features.Get<EndpointBranch>()?.Covers(join.ContextType) != true;

    public static async Task RunAsync(HttpContext http, IJoinMetadata join, RequestDelegate endpoint)
    {
        var routed = http.GetEndpoint();
        http.Response.OnStarting(() => RefuseRedirect(http, routed));

        // The metadata are ordered from the group to the action, except for conventions of all controllers.
        var nearest = routed?.Metadata.GetOrderedMetadata<IJoinMetadata>()
            .Where(other => other.ContextType == join.ContextType).OrderBy(other => other is Attribute).LastOrDefault();
        var branch = new EndpointBranch(http, join.ContextType);
        var buffer = new ResponseBuffer();
        await using var end = buffer.ConfigureAwait(false);
        var options = (nearest ?? join).Options;
        branch._context.HasChosenIsolation = options.ChosenIsolation is not null;
        await branch.JoinAsync(endpoint, buffer, options).ConfigureAwait(false);
        branch._unsaved.AddRange(branch._context.HasUnsavedChanges ? [branch._context] : []);
        if (branch is { _outer: null, _unsaved: [_, ..] } && http.Response.Headers.ContainsKey(TransactionHeaders.Vote))
        {
            LateResponse.Hold(http, branch._unsaved);
        }

        await buffer.SendAsync(http.Response).ConfigureAwait(false);
    }

    /// <summary>Notes an exception of the endpoint, which fails its branch even if a filter handles it.</summary>
    public void Note(Exception? error)
    {
        _handled ??= error;
        _outer?.Note(error);
    }

    private bool Covers(Type type) => _type == type || _outer?.Covers(type) == true;

    private async Task JoinAsync(RequestDelegate endpoint, ResponseBuffer buffer, BranchOptions options)
    {
        // The context returns the connection before the branch prepares, but another service may have taken it.
        options = options with { Unused = _http.RequestServices.GetService<RequestEnd>()?.Task ?? Task.CompletedTask };
        if (options.Continues)
        {
            options = options with { Request = HttpBranches.RequestOf(_http) with { EndsWithWork = true } };
        }

        var hasJoined = false;
        try
        {
            await _http.JoinTransactionAsync(LendingRun.DatabaseOf(_context), WorkAsync, options).ConfigureAwait(false);
            hasJoined = true;
        }
        catch (FailedStatusException)
        {
            if (IsRepeatable)
            {
                BranchRefusals.MarkAsTemporary(_http.Response);
                _http.RequestServices.GetService<ILogger<EndpointBranch>>()?.LogWarning(
                    _handled ?? _context.TemporaryFailure,
                    "{Endpoint} has answered {Status} after a temporary failure of a statement or a request, so its "
                        + "caller repeats the transaction",
                    _http.GetEndpoint(),
                    _http.Response.StatusCode);
            }
        }
        catch (Exception e) when (IsRepeatable && !_http.Response.HasStarted && !BranchRefusals.IsRefusal(e)
            && e is not GrainKeeperException { Code: Core.Jute.ErrorCode.RuntimeInconsistency })
        {
            throw BranchRefusals.Temporary(_http.Response, e);
        }
        finally
        {
            // The other branches of the endpoint must not commit either, if a handler answers with a status 2xx.
            _ = hasJoined || _http.Response.HasStarted || _http.Response.Headers.Remove(TransactionHeaders.Vote);
        }

        async Task WorkAsync(TransactionBuilder branch, DbConnection connection, CancellationToken token)
        {
            // The endpoint is one call, so that its requests join too.
            await branch.CallAsync(() => RunBufferedAsync(endpoint, buffer, token), token).ConfigureAwait(false);
            if (_http.Response.StatusCode is < 200 or > 299 || _handled is not null)
            {
                throw new FailedStatusException();
            }

            // Alone, the statement would have waited longer, or been repeated. So the endpoint has misread its failure.
            if (_context.TemporaryFailure is { } caught)
            {
                ExceptionDispatchInfo.Throw(caught);
            }
        }
    }

    // A client follows it unseen, and would commit with the vote of its target, but without this endpoint's changes.
    private static Task RefuseRedirect(HttpContext http, Endpoint? endpoint)
    {
        if (http.Response.StatusCode is >= 300 and <= 399 && http.Response.Headers.Remove(HeaderNames.Location))
        {
            http.Response.StatusCode = StatusCodes.Status500InternalServerError;
            http.RequestServices.GetService<ILogger<EndpointBranch>>()?.LogError(
                "{Endpoint} or a middleware has answered with a redirect, which cannot carry a vote, so the call "
                    + "fails: in a transaction, answer with a status 2xx",
                endpoint);
        }

        return Task.CompletedTask;
    }

    private async Task RunBufferedAsync(RequestDelegate endpoint, ResponseBuffer buffer, CancellationToken token)
    {
        var (body, aborted) = (_http.Features.GetRequiredFeature<IHttpResponseBodyFeature>(), _http.RequestAborted);
        var buffering = new StreamResponseBodyFeature(buffer);
        _call = TransactionHandler.Current.Value;
        _http.Features.Set<IHttpResponseBodyFeature>(buffering);
        _http.Features.Set(this);
        _http.RequestAborted = token;
        try
        {
            await endpoint(_http).ConfigureAwait(false);
            await buffering.CompleteAsync().ConfigureAwait(false);
            buffer.RequireComplete();
        }
        finally
        {
            _http.RequestAborted = aborted;
            _http.Features.Set(_outer);
            _http.Features.Set(body);
        }
    }

    private sealed class FailedStatusException() : Exception("the endpoint has answered with a failure");
}
