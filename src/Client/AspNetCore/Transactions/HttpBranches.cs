using System.Data.Common;
using System.Text;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Transactions;

/// <summary>Lets endpoints and controllers take part in the transactions of their callers.</summary>
public static class HttpBranches
{
    /// <summary>
    /// Runs work on a new connection as a branch of the caller's transaction, prepares it, and adds its vote to the
    /// response. The work commits only if the caller receives a response with a status 2xx, and commits. The branch
    /// keeps its connection until then, also after the request.
    /// </summary>
    /// <remarks>
    /// Before it throws, it answers a missing or wrong header with status 400, a transaction that has ended with 409,
    /// and a temporary failure with 503. Other exceptions leave the response to the program.
    /// </remarks>
    /// <param name="http">The request. Its response must not have started.</param>
    /// <param name="database">A data source of Npgsql or MySqlConnector.</param>
    /// <param name="work">
    /// Returns the result, instead of writing the response. Its token is cancelled when the request is aborted, when
    /// the caller's transaction ends, and after the timeout.
    /// </param>
    /// <param name="options">The options; null for the defaults.</param>
    /// <exception cref="JoinFailedException">The header is wrong, its transaction has ended, or a wait has.</exception>
    /// <exception cref="CommitAbortedException">The database could not prepare the work.</exception>
    public static Task<T> JoinTransactionAsync<T>(
        this HttpContext http,
        DbDataSource database,
        Func<TransactionBuilder, DbConnection, CancellationToken, Task<T>> work,
        BranchOptions? options = null) =>
        JoinAsync(http, (own, token) => own.JoinAsync(token, database, work, options, http.RequestAborted));

    /// <summary>Joins the caller's transaction with work that has no result.</summary>
    public static Task JoinTransactionAsync(
        this HttpContext http,
        DbDataSource database,
        Func<TransactionBuilder, DbConnection, CancellationToken, Task> work,
        BranchOptions? options = null) =>
        http.JoinTransactionAsync(database, (branch, own, end) => WithResultAsync(work(branch, own, end)), options);

    /// <summary>Joins the caller's transaction with a new context of EF Core, and saves its changes.</summary>
    public static Task<T> JoinTransactionAsync<TContext, T>(
        this HttpContext http,
        BranchDatabase<TContext> database,
        Func<TransactionBuilder, TContext, CancellationToken, Task<T>> work,
        BranchOptions? options = null)
        where TContext : class, IAsyncDisposable =>
        JoinAsync(http, (own, token) => own.JoinAsync(token, database, work, options, http.RequestAborted));

    /// <summary>Joins the caller's transaction with a new context of EF Core, and work that has no result.</summary>
    public static Task JoinTransactionAsync<TContext>(
        this HttpContext http,
        BranchDatabase<TContext> database,
        Func<TransactionBuilder, TContext, CancellationToken, Task> work,
        BranchOptions? options = null)
        where TContext : class, IAsyncDisposable =>
        http.JoinTransactionAsync(database, (branch, own, end) => WithResultAsync(work(branch, own, end)), options);

    /// <summary>Joins the caller's transaction without a database, for a service that only calls others.</summary>
    public static Task<T> JoinTransactionAsync<T>(
        this HttpContext http,
        Func<TransactionBuilder, CancellationToken, Task<T>> work,
        BranchOptions? options = null) =>
        JoinAsync(http, (own, token) => own.JoinAsync(token, work, options, http.RequestAborted));

    /// <summary>Joins the caller's transaction without a database, with work that has no result.</summary>
    public static Task JoinTransactionAsync(
        this HttpContext http, Func<TransactionBuilder, CancellationToken, Task> work, BranchOptions? options = null) =>
        http.JoinTransactionAsync((branch, end) => WithResultAsync(work(branch, end)), options);

    private static async Task<bool> WithResultAsync(Task work)
    {
        await work.ConfigureAwait(false);
        return true;
    }

    private static async Task<T> JoinAsync<T>(
        HttpContext http, Func<ITransactions, string?, Task<PreparedBranch<T>>> join)
    {
        ArgumentNullException.ThrowIfNull(http);
        var client = http.RequestServices.GetService<IGrainKeeperClient>()
            ?? throw new InvalidOperationException("JoinTransactionAsync needs a client: call AddGrainKeeperClient");
        RequireNotStarted(http.Response);
        PreparedBranch<T> branch;
        try
        {
            var token = http.Request.Headers[TransactionHeaders.Token];
            branch = await join((client.Unwrap() ?? client).Transactions, token).ConfigureAwait(false);
        }
        catch (Exception e) when (!http.Response.HasStarted && (e is JoinFailedException || EnlistedRun.CanPass(e)))
        {
            await AnswerAsync(http, e as JoinFailedException ?? new(JoinFailure.Temporary)).ConfigureAwait(false);
            throw;
        }

        try
        {
            RequireNotStarted(http.Response);
            AddVote(http, branch.Vote, branch.Abandon);
            return branch.Result;
        }
        catch
        {
            branch.Abandon();
            throw;
        }
    }

    private static void RequireNotStarted(HttpResponse response)
    {
        if (response.HasStarted)
        {
            throw new InvalidOperationException(
                "the response has started, so it cannot carry a vote: write it after JoinTransactionAsync");
        }
    }

    /// <summary>Abandons the branch as soon as its vote cannot count, so that a retry does not wait for it.</summary>
    private static void AddVote(HttpContext http, string vote, Action abandon)
    {
        var (response, isSent) = (http.Response, false);
        response.Headers.Append(TransactionHeaders.Vote, vote);

        // After the headers, a caller may abort the request, and still count the vote.
        var aborted = http.RequestAborted.UnsafeRegister(_ => abandon(), null);
        response.OnStarting(() =>
        {
            isSent = aborted.Unregister() || !http.RequestAborted.CanBeCanceled;
            isSent &= !http.RequestAborted.IsCancellationRequested;
            return Check();
        });
        response.OnCompleted(() =>
        {
            aborted.Unregister();
            return Check();
        });

        Task Check()
        {
            if (!isSent || response.StatusCode is < 200 or > 299
                || !response.Headers[TransactionHeaders.Vote].Contains(vote))
            {
                abandon();
            }

            return Task.CompletedTask;
        }
    }

    /// <summary>Writes the response, because the server would answer any exception with a bare status 500.</summary>
    private static async Task AnswerAsync(HttpContext http, JoinFailedException failure)
    {
        var (response, body) = (http.Response, Encoding.UTF8.GetBytes(failure.Message));
        response.StatusCode = failure.Reason == JoinFailure.Ended ? StatusCodes.Status409Conflict
            : failure.IsTransient ? StatusCodes.Status503ServiceUnavailable
            : StatusCodes.Status400BadRequest;
        response.Headers[TransactionHeaders.Failure] = failure.Reason.ToString();
        (response.ContentType, response.ContentLength) = ("text/plain; charset=utf-8", body.Length);
        if (HttpProtocol.IsHttp11(http.Request.Protocol))
        {
            // The exception that follows makes the server close the connection.
            response.Headers.Connection = "close";
        }

        await response.Body.WriteAsync(body).ConfigureAwait(false);
        await response.CompleteAsync().ConfigureAwait(false);
    }
}
