using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Core.Jute;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Net.Http.Headers;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The transaction that an endpoint with <see cref="BranchOptions.Begins"/> begins. Its caller knows no transactions,
/// so the status and the text of the response report the outcome. It makes one attempt.
/// </summary>
/// <remarks>
/// The status 500 also replaces a status 2xx with which a filter has answered the endpoint's exception. The status 503
/// follows a deadlock, a busy service, the endpoint's timeout, or missing servers. It has the Retry-After of a called
/// service, and also replaces the endpoint's own failure status after a temporary failure that it has caught. The text
/// of a 504 has the transaction's id. Before a 504, the commit waits for the client's QueueTimeout and then for the
/// Timeout, which is over a minute by default.
/// </remarks>
/// <param name="http">The request, before its endpoint.</param>
internal sealed class EndpointTransaction(HttpContext http)
{
    private readonly ResponseReset _reset = new(http.Response);

    private ILogger? Logger => http.RequestServices.GetService<ILogger<EndpointTransaction>>();

    /// <summary>Begins a transaction, runs the endpoint as its work, and commits unless that throws.</summary>
    /// <exception cref="CommitInDoubtException">The transaction may have committed.</exception>
    public async Task RunAsync(Func<TransactionBuilder, CancellationToken, Task> work, BranchOptions options)
    {
        if (http.Request.ContentType?.StartsWith(TransactionHandler.Grpc, StringComparison.OrdinalIgnoreCase) == true)
        {
            throw new NotSupportedException(
                "failed calls of gRPC have the status 200 too, so they would commit: remove Begins, and call RunAsync");
        }

        var client = http.RequestServices.GetRequiredService<IGrainKeeperClient>();
        var transactions = TransactionClient.Of((client.Unwrap() ?? client).Transactions);
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(http.RequestAborted);
        ProgramContext.CancelAfter(limit, options.Timeout);
        var request = HttpBranches.RequestOf(http, isCalled: false);
        AmbientRequest.Current?.HasUncommittedWork = true;
        try
        {
            await new Runner(transactions, options, request).RunAsync(WorkAsync, limit.Token).OnPool();
        }
        catch (OperationCanceledException e)
            when (limit.IsCancellationRequested && !http.RequestAborted.IsCancellationRequested)
        {
            var message = $"the endpoint has not ended within its BranchOptions.Timeout of {options.Timeout}: try "
                + "again, or raise that limit";
            throw new GrainKeeperException(ErrorCode.OperationTimeout, message, null, e) { IsNotApplied = true };
        }

        AmbientRequest.Current?.HasUncommittedWork = false;

        async Task<bool> WorkAsync(TransactionBuilder transaction)
        {
            await work(transaction, limit.Token).OnPool();
            return true;
        }
    }

    /// <summary>Answers after a rollback that another attempt may avoid.</summary>
    public Task AnswerTemporaryAsync(Exception? cause, TimeSpan pause)
    {
        Logger?.LogWarning(
            cause, "{Endpoint} answers 503, because its transaction has failed temporarily", http.GetEndpoint());
        const string Text = "the request has failed temporarily, and its transaction has changed nothing: try again";
        return AnswerAsync(StatusCodes.Status503ServiceUnavailable, Text, pause);
    }

    /// <summary>Answers after a commit whose outcome is unknown.</summary>
    public Task AnswerInDoubtAsync(CommitInDoubtException doubt)
    {
        Logger?.LogError(doubt, "{Endpoint} answers 504, because its outcome is unknown", http.GetEndpoint());
        var text = $"the outcome of transaction {doubt.Outcome.Id} is unknown, so the request may take effect: check "
            + "that before you repeat it";
        return AnswerAsync(StatusCodes.Status504GatewayTimeout, text);
    }

    /// <summary>Replaces a redirect, after which a browser would show success although nothing has changed.</summary>
    /// <returns>False if the response is no redirect.</returns>
    public async Task<bool> TryRefuseRedirectAsync()
    {
        if (http.Response.StatusCode is < 300 or > 399 || !http.Response.Headers.ContainsKey(HeaderNames.Location))
        {
            return false;
        }

        const string Text = "the endpoint has answered with a redirect, so its transaction is rolled back: with "
            + "Begins, answer with a status 2xx, 302 or 303, and not after an exception or Challenge. Those redirects "
            + "also need an IAuthenticationService without further interfaces. With a Startup class, register "
            + "MVC and authentication before the client";
        Logger?.LogError("{Endpoint} answers 500: {Reason}", http.GetEndpoint(), Text);
        await AnswerAsync(StatusCodes.Status500InternalServerError, Text).OnPool();
        return true;
    }

    /// <inheritdoc cref="ResponseReset"/>
    public void ResetResponse() => _reset.Run();

    private async Task AnswerAsync(int status, string text, TimeSpan pause = default)
    {
        var (response, body) = (http.Response, Encoding.UTF8.GetBytes(text));
        ResetResponse();
        (response.StatusCode, response.ContentType) = (status, "text/plain; charset=utf-8");
        response.ContentLength = body.Length;
        BranchRefusals.AskForPause(response, pause);
        await response.Body.WriteAsync(body).OnPool();
    }

    private sealed class Runner(TransactionClient transactions, BranchOptions options, IncomingRequest request)
        : WorkRunner<bool>
    {
        protected override Task<TransactionBuilder> BeginAsync(CancellationToken token) =>
            transactions.BeginWorkAsync(new BuilderRole.Endpoint(options.IsIndependent), options.ToSettings(), token);

        protected override Task AdmitAsync(TransactionBuilder transaction, CancellationToken token)
        {
            transaction.Connections.Isolation = options.IsolationLevel;
            request.BeginSeparate(transaction);
            return Task.CompletedTask;
        }
    }
}
