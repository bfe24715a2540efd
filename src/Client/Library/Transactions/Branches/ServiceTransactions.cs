using System.Data;
using System.Data.Common;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// One transaction across services, over any transport: a request carries a token, and its response a vote. Both are
/// ASCII texts. For HTTP, use the package <c>GrainKeeper.Client.AspNetCore</c>.
/// </summary>
public static class ServiceTransactions
{
    /// <summary>
    /// Calls a service, whose changes commit together with the transaction. If this method throws, the call has no
    /// effect, and the transaction can continue. Calls may run concurrently.
    /// </summary>
    /// <param name="transaction">The transaction, or the branch of a service that calls another one.</param>
    /// <param name="call">Sends the token, and returns the result and the vote of one successful response.</param>
    /// <param name="cancellationToken">Cancels the waits for the servers.</param>
    /// <exception cref="NotSupportedException">The transaction requires a lock.</exception>
    /// <exception cref="Errors.BadArgumentsException">The vote is wrong, or 64 branches exist.</exception>
    /// <exception cref="JoinFailedException">The call has not seen an earlier one of the same service.</exception>
    public static Task<T> CallServiceAsync<T>(
        this TransactionBuilder transaction,
        Func<string, Task<(T Result, string? Vote)>> call,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        ArgumentNullException.ThrowIfNull(call);
        return transaction.RunCallAsync(SendAsync, cancellationToken);

        async Task<T> SendAsync(ServiceCall own)
        {
            // The callback passes the token itself, also if its client has the handler.
            WorkScope.Current = WorkScope.Current with { Http = (null, StayOutside: true) };
            var request = own.Calls.DescribeRequest(transaction.Session!.Program);
            var (result, vote) = await call(own.Token.ToString()).OnPool();
            own.AcceptWithoutKeys(
                string.IsNullOrEmpty(vote)
                    ? throw new InvalidOperationException("the response has no vote: return that of JoinAsync")
                    : vote,
                request);
            return result;
        }
    }

    /// <summary>
    /// Runs work on a new connection as a branch of the caller's transaction, and prepares it. The branch keeps the
    /// connection until it has followed the caller's decision. If this method throws, the work is rolled back.
    /// </summary>
    /// <param name="transactions">The transactions of a client in the caller's ensemble, tree and chroot.</param>
    /// <param name="token">The token of the request.</param>
    /// <param name="database">A data source of Npgsql or MySqlConnector.</param>
    /// <param name="work">Its token is also cancelled by the end of the transaction, and by the timeout.</param>
    /// <param name="options">The options; null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the work. It has no effect on a prepared branch.</param>
    /// <exception cref="JoinFailedException">The token is wrong, its transaction has ended, or a wait has.</exception>
    /// <exception cref="CommitAbortedException">The database could not prepare the work.</exception>
    public static Task<PreparedBranch<T>> JoinAsync<T>(
        this ITransactions transactions,
        string? token,
        DbDataSource database,
        Func<TransactionBuilder, DbConnection, CancellationToken, Task<T>> work,
        BranchOptions? options = null,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(database);
        var connections = new BranchDatabase<DbConnection>(Create);
        return transactions.JoinAsync(token, connections, work, options, cancellationToken);

        Task<(DbConnection, EnlistedRun)> Create(CancellationToken end)
        {
            var connection = database.CreateConnection();
            return Task.FromResult((connection, new EnlistedRun(connection, new())));
        }
    }

    /// <summary>Joins a transaction with a new context of EF Core, and saves its changes after the work.</summary>
    public static Task<PreparedBranch<T>> JoinAsync<TContext, T>(
        this ITransactions transactions,
        string? token,
        BranchDatabase<TContext> database,
        Func<TransactionBuilder, TContext, CancellationToken, Task<T>> work,
        BranchOptions? options = null,
        CancellationToken cancellationToken = default)
        where TContext : class, IAsyncDisposable
    {
        ArgumentNullException.ThrowIfNull(database);
        ArgumentNullException.ThrowIfNull(work);
        options ??= new();
        return JoinAsync(transactions, token, options, (client, caller) => options.Continues
            ? ContinueAsync(client, caller)
            : new BranchRun(client, caller, options).JoinAsync(WorkAsync, cancellationToken));

        async Task<T> WorkAsync(TransactionBuilder branch, CancellationToken end)
        {
            var (context, run) = await database.Create(end).OnPool();
            var own = new BranchConnection(context, run);
            await branch.Connections.AddAsync(own, options.IsolationLevel, end).OnPool();
            branch.Connections.Use(own, options.IsolationLevel);
            Task<T> result = null!;
            await run.WorkAsync(() => result = work(branch, context, end), end).OnPool();
            return await result.OnPool();
        }

        async Task<PreparedBranch<T>> ContinueAsync(TransactionClient client, CallToken caller)
        {
            // Calls would share the first one's context, with its tenant, its settings and its scoped services.
            var (context, run) = typeof(TContext) == typeof(DbConnection)
                ? await database.Create(cancellationToken).OnPool()
                : throw new NotSupportedException(
                    $"a factory of contexts cannot continue a branch: use JoinTransaction<{typeof(TContext).Name}>");
            return await ContinuedBranch
                .JoinAsync(client, caller, options, new(context, run), CallAsync, cancellationToken).OnPool();

            Task<T> CallAsync(TransactionBuilder branch, BranchConnection? open, CancellationToken end) =>
                work(branch, (TContext)open!.Context, end);
        }
    }

    /// <summary>
    /// Joins a transaction without a database, for a service that only calls others. The work may also enlist your own
    /// <see cref="ITransactionResource"/>, which must stay usable until it is committed or rolled back.
    /// </summary>
    public static Task<PreparedBranch<T>> JoinAsync<T>(
        this ITransactions transactions,
        string? token,
        Func<TransactionBuilder, CancellationToken, Task<T>> work,
        BranchOptions? options = null,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(work);
        options ??= new();
        return JoinAsync(transactions, token, options, (client, caller) => options.Continues
            ? ContinuedBranch.JoinAsync(
                client, caller, options, null, (branch, _, end) => work(branch, end), cancellationToken)
            : new BranchRun(client, caller, options).JoinAsync(work, cancellationToken));
    }

    private static Task<PreparedBranch<T>> JoinAsync<T>(
        ITransactions transactions,
        string? token,
        BranchOptions options,
        Func<TransactionClient, CallToken, Task<PreparedBranch<T>>> join)
    {
        ArgumentNullException.ThrowIfNull(transactions);
        options.ToSettings();
        if (options.Begins)
        {
            throw new ArgumentException(
                "a callback cannot begin a transaction: set Begins in JoinTransaction<T>, or call RunAsync",
                nameof(options));
        }

        var client = TransactionClient.Of(transactions);
        return CallToken.TryParse(token) is { } caller
            ? join(client, caller)
            : Task.FromException<PreparedBranch<T>>(new JoinFailedException(
                token is null or "" or WorkRequests.Missing ? JoinFailure.Missing : JoinFailure.Malformed));
    }
}

/// <summary>The prepared part of a called service. It commits only if the caller receives its vote.</summary>
/// <typeparam name="T">The result of the work.</typeparam>
public sealed class PreparedBranch<T>
{
    private readonly BranchRun? _run;

    internal PreparedBranch(BranchRun run, T result, string vote) => (_run, Result, Vote) = (run, result, vote);

    /// <summary>Describes a call of an open branch, which stays open whatever happens to the response.</summary>
    internal PreparedBranch(T result, string vote, Action? endTurn) =>
        (Result, Vote, EndTurn) = (result, vote, endTurn);

    /// <summary>The result of the work.</summary>
    public T Result { get; }

    /// <summary>The text for the response. It includes the votes of the branch's own calls.</summary>
    public string Vote { get; }

    /// <inheritdoc cref="BranchRun.Finishing"/>
    internal Task Finishing => _run!.Finishing;

    /// <summary>Lets an open branch run its next call; null if it may already. Call it once.</summary>
    internal Action? EndTurn { get; }

    /// <summary>
    /// Begins to roll back, unless the caller has committed. Call it if the vote will not reach the caller: otherwise
    /// the rows stay locked until the caller's transaction ends. Thread-safe.
    /// </summary>
    public void Abandon() => _run?.Release();
}

/// <summary>The options of a called service's part in a transaction.</summary>
public sealed record BranchOptions
{
    /// <summary>By default that of the session in PostgreSQL, and SERIALIZABLE in MySQL and MariaDB.</summary>
    public IsolationLevel IsolationLevel { get; init; } = IsolationLevel.Unspecified;

    /// <summary>How long a statement waits for a lock. 1 ms to 1 h; default 5 s.</summary>
    public TimeSpan LockWait { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>The time from the request until the caller's commit, after which the branch aborts.</summary>
    /// <remarks>100 ms to 1 h; default 30 s.</remarks>
    public TimeSpan Timeout { get; init; } = TimeSpan.FromSeconds(30);

    /// <summary>
    /// Whether all calls of one caller share one database transaction, so that each sees the earlier ones. They must
    /// arrive over HTTP, and at one instance. The first call sets the limits. An explicit false declares that a call
    /// need not see the earlier ones. Without either, a second call that uses the same database is refused.
    /// </summary>
    public bool Continues
    {
        get => ChosenContinues == true;
        init => ChosenContinues = value;
    }

    /// <summary>
    /// Whether an endpoint with <c>JoinTransaction</c> begins a transaction if its request has none. That commits if
    /// the endpoint answers with a status 2xx, 302 or 303, before the response leaves, but not after <c>Forbid</c> or
    /// <c>Challenge</c>. The status 503 reports a temporary failure, and 504 an unknown outcome. The endpoint never
    /// runs again by itself.
    /// </summary>
    /// <remarks>Unless an endpoint sets it, it has the value of its controller or group.</remarks>
    public bool Begins
    {
        get => ChosenBegins == true;
        init => ChosenBegins = value;
    }

    /// <summary>The value that the program has set, if any.</summary>
    internal bool? ChosenBegins { get; private init; }

    /// <summary>Whether the program has declared that a call need not see the earlier ones.</summary>
    internal bool IsIndependent => ChosenContinues == false;

    /// <summary>The request that joins; null unless its transport can continue a branch.</summary>
    internal IncomingRequest? Request { get; init; }

    /// <summary>In an open branch, which outlives its requests: the description of the first one.</summary>
    internal CallRequest? First { get; init; }

    /// <summary>
    /// Completes when the request can no longer read on the connection, as for a lazy result. A prepared branch then
    /// returns the connection to its pool. Null if the transport does not tell, so that the branch keeps it.
    /// </summary>
    internal Task? Unused { get; init; }

    private bool? ChosenContinues { get; init; }

    /// <exception cref="ArgumentException">A limit is out of range.</exception>
    internal TransactionSettings ToSettings()
    {
        var settings = new TransactionSettings { LockWait = LockWait, Timeout = Timeout };
        settings.Validate();
        return settings;
    }
}

/// <summary>
/// Creates a context for each branch. <c>AsBranchDatabase</c> of the package
/// <c>GrainKeeper.Client.EntityFrameworkCore</c> returns one for a factory of contexts.
/// </summary>
/// <typeparam name="TContext">The context.</typeparam>
public sealed class BranchDatabase<TContext>
    where TContext : class, IAsyncDisposable
{
    internal BranchDatabase(Func<CancellationToken, Task<(TContext, EnlistedRun)>> create) => Create = create;

    internal Func<CancellationToken, Task<(TContext, EnlistedRun)>> Create { get; }
}
