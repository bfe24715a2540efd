using System.Collections.Concurrent;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Json;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Tree;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>Runs transactions through any server. Keeps a connection to one server at a time until it is disposed of. Safe for any thread.</summary>
/// <remarks>
/// <para>
/// Use it also in a grain on the ensemble's silos: if a server dies, a direct call of its transaction grain ends only
/// after Orleans' response timeout of 30 s.
/// </para>
/// <para>
/// The manual's round trips for two trees assume leaders on different servers, and a caller that is connected to the
/// leader of its session's tree. Without WaitForParticipants, trees need two round trips less between servers, and
/// grains on the servers one less. If the session's tree is one of the two, 2PC saves only one.
/// </para>
/// </remarks>
public sealed class TransactionClient : ITransactions, IAsyncDisposable
{
    private static readonly TimeSpan AskTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan MaxAskTimeout = TimeSpan.FromDays(1);
    private static readonly TimeSpan ServerTimeout = TimeSpan.FromSeconds(3);
    private readonly ConcurrentDictionary<string, int> _leaders = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, TicketSupply> _supplies = new(StringComparer.Ordinal);
    private readonly GrainKeeperClientOptions _options;
    private readonly IRpcClientPool _servers;
    private readonly Func<TransactionProof[]> _proofs;
    private readonly GrainKeeperClient? _session;

    /// <summary>Creates a client that needs no session.</summary>
    /// <param name="options">The servers, their ensemble, and the client's tree, chroot and credentials.</param>
    /// <param name="identities">
    /// The identities to authenticate: scheme and credentials, for <c>digest</c> <c>user:password</c>. Without any, the
    /// client uses <see cref="GrainKeeperClientOptions.Credentials"/>.
    /// </param>
    /// <exception cref="ArgumentException">An option or identity is out of range.</exception>
    public TransactionClient(GrainKeeperClientOptions options, params IEnumerable<(string Scheme, ReadOnlyMemory<byte> Auth)> identities)
        : this(options, new RpcClientPool(options.Servers, new TcpDialer(options)), ProofsOf(options, identities))
    {
    }

    internal TransactionClient(GrainKeeperClientOptions options, IRpcClientPool servers, Func<TransactionProof[]> proofs, GrainKeeperClient? session = null)
    {
        if (session is null)
        {
            options.Validate();
        }

        (_options, _servers, _proofs, _session) = (options, servers, proofs, session);
        Json = new(options.JsonOptions);
    }

    /// <inheritdoc/>
    public Task<TransactionBuilder> BeginAsync(
        TransactionSettings? settings = null, CancellationToken cancellationToken = default) =>
        RefuseNesting() ?? BeginInFlowAsync(new TransactionFlow().Enter(), settings, cancellationToken);

    /// <inheritdoc/>
    public TransactionBuilder Continue(TransactionTicket ticket, TransactionSettings? settings = null)
    {
        settings ??= new TransactionSettings();
        settings.Validate();
        settings = AdaptTo(ticket, settings);
        return (settings.Protocol == CommitProtocol.PaxosCommit) == (ticket.Sites.Count > 0)
            ? new TransactionBuilder(
                this,
                settings with { Home = TransactionId.Parse(ticket.Id).Home },
                ticket,
                new BuilderRole.Resumed())
            : throw new ArgumentException($"the ticket of {ticket.Id} {(ticket.Sites.Count > 0 ? "names acceptors" : "names no acceptors")}, so it was not begun with protocol {settings.Protocol}: use its original protocol");
    }

    /// <inheritdoc/>
    public async Task<TransactionOutcome?> GetAsync(string id, TimeSpan? timeout = null, CancellationToken cancellationToken = default)
    {
        var query = QueryOf(id);
        var limit = timeout == Timeout.InfiniteTimeSpan || timeout > MaxAskTimeout ? MaxAskTimeout : timeout ?? AskTimeout;
        var until = ProgramContext.Ticks + (long)limit.TotalMilliseconds;
        var calls = new LeaderRpcClient(_servers, _leaders, TransactionId.Parse(query.Transaction).Home, until);
        await using var callsEnd = calls.ConfigureAwait(false);
        TransactionAnswer? last = null;
        while (await calls.CallAsync((grain, wait) => grain.QueryTransaction(query, wait), TransactionSettings.MaxPollDuration, cancellationToken).ConfigureAwait(false) is { } answer)
        {
            last = answer;
            if (answer.Status is TransactionStatus.Running or TransactionStatus.InDoubt || IsNotApplied(answer))
            {
                await ProgramContext.DelayAsync(20, cancellationToken).ConfigureAwait(false);
                continue;
            }

            _session?.Session.FreshReads.Mark();
            return answer.Status == TransactionStatus.Unknown ? null : OutcomeOf(query.Transaction, answer) ?? throw new TransactionRefusedException(answer.Reason);
        }

        return last is null
            ? throw NotReached(TransactionId.Parse(query.Transaction).Home, limit, calls)
            : IsNotApplied(last) ? TransactionOutcome.NotApplied(query.Transaction, OwnTree)
            : new TransactionOutcome.InDoubt(query.Transaction, last.Status == TransactionStatus.Running ? "it is still running" : last.Reason);

        bool IsNotApplied(TransactionAnswer answer) =>
            _session is not null && answer.Status == TransactionStatus.Committed && answer.Unfinished.Contains(OwnTree);
    }

    /// <inheritdoc/>
    public async Task<TransactionList> ListAsync(int limit = 1_000, CancellationToken cancellationToken = default)
    {
        var transactionProof = _proofs();
        var (answers, problems) = await AskAllAsync(
            async grain =>
            {
                // One entry more than requested shows whether the list is complete.
                var hosted = grain.ListTransactions(limit + 1, transactionProof);
                var logged = LoggedAsync(grain, limit, transactionProof);
                return (Hosted: await hosted.ConfigureAwait(false), Logged: await logged.ConfigureAwait(false));
            },
            cancellationToken,
            problemOf: answer => answer.Logged.Problem).ConfigureAwait(false);
        return TransactionListMerger.Merge(answers.Select(a => (a.Hosted, a.Logged.Transactions)), limit, problems);
    }

    /// <inheritdoc/>
    public async Task<TransactionTimeline> ShowAsync(string id, CancellationToken cancellationToken = default)
    {
        var query = QueryOf(id);
        var (answers, problems) = await AskAllAsync(grain => grain.ShowTransaction(query), cancellationToken).ConfigureAwait(false);
        return new TransactionTimeline(query.Transaction, TimelineMerger.Merge(answers.SelectMany(a => a)), problems);
    }

    /// <inheritdoc/>
    public async Task<DatabaseList> ListDatabasesAsync(CancellationToken cancellationToken = default)
    {
        var (answers, problems) =
            await AskAllAsync(grain => grain.ListDatabases(_proofs()), cancellationToken).ConfigureAwait(false);
        return new DatabaseList(DatabaseInfo.Of(answers.SelectMany(a => a)), problems);
    }

    /// <inheritdoc/>
    public async Task<TransactionOutcome> ResolveAsync(TransactionSummary party, Decision decision, CancellationToken cancellationToken = default)
    {
        if (party.Host.Length == 0)
        {
            throw new TransactionRefusedException($"{party.Party} of {party.Transaction} is not a participant: only participants in doubt can be resolved manually");
        }

        var access = await ConnectAsync(cancellationToken).ConfigureAwait(false);
        await using var accessEnd = access.ConfigureAwait(false);
        var server = party.Server;
        var until = ProgramContext.Ticks + (long)AskTimeout.TotalMilliseconds;
        try
        {
            while (true)
            {
                var answer = await access.CallCoordinatorAsync(
                    server, party.Host, g => g.ResolveTransaction(party.Transaction, party.Party, decision == Decision.Commit, _proofs()), IServerRpcClient.Deadline, cancellationToken).ConfigureAwait(false);
                if (answer.Status != TransactionStatus.NotLeader || ProgramContext.Ticks >= until)
                {
                    return OutcomeOf(party.Transaction, answer) ?? throw new TransactionRefusedException(answer.Reason);
                }

                // The participant's tree has changed its leader since the list was read, so ask the new leader.
                server = answer.KnownLeader ?? server;
                await ProgramContext.DelayAsync(50, cancellationToken).ConfigureAwait(false);
            }
        }
        catch (Exception e) when (e is ServerConnectionException or TimeoutException)
        {
            throw new ConnectionLossException($"server {server} did not answer ({e.Message}): check whether it has decided for {party.Party} of {party.Transaction} in the list of transactions");
        }
    }

    /// <summary>Closes the connection. Transactions in progress continue.</summary>
    public ValueTask DisposeAsync() => _servers.CloseAsync();

    /// <summary>The client's tree.</summary>
    internal string Tree => _options.Tree;

    /// <summary>The name of that tree as a participant.</summary>
    internal string OwnTree => field ??= "tree." + Tree;

    /// <summary>The client's session; null if it has none.</summary>
    internal GrainKeeperClient? Session => _session;

    internal ILogger? Logger => field ??= _options.Logger is { } logger ? new GuardedLogger(logger) : null;

    internal AclList? DefaultAcl => _options.DefaultAcl;

    internal JsonCodec Json { get; }

    /// <summary>Returns the coordinator for a program's own connections.</summary>
    /// <param name="id">The transaction; null for a <c>TransactionScope</c>.</param>
    /// <param name="settings">Its settings.</param>
    /// <param name="required">The holdings on which it depends; null for an empty list.</param>
    /// <exception cref="InvalidOperationException">The client has no session.</exception>
    /// <param name="role">Null for that of an outermost caller.</param>
    internal ProgramCommitHost Coordinate(
        string? id,
        TransactionSettings settings,
        RequiredHoldings? required = null,
        BuilderRole? role = null) =>
        _session is { } session
        ? new ProgramCommitHost(session, id, settings.Timeout)
        {
            Role = role ?? BuilderRole.Outermost.Instance,
            Required = required ?? new(),
            WaitsForParticipants = settings.WaitForParticipants,
            DetectsRollbacks = _options.DetectRollbacks,
        }
        : throw new InvalidOperationException("enlisting a connection requires a session, which is used to detect a crash of the program: begin the transaction with GrainKeeperClient.Transactions");

    internal Chroot ChrootOf(string tree) => new(tree == _options.Tree ? _options.Servers.Chroot : string.Empty);

    /// <summary>Submits a transaction until its outcome is known, or its timeout has elapsed.</summary>
    /// <param name="ticket">The transaction.</param>
    /// <param name="settings">Its settings.</param>
    /// <param name="participants">The operations of each participant.</param>
    /// <param name="awaited">The participants that should apply a commit before this returns.</param>
    /// <param name="mayRun">Whether an earlier submission may have started the transaction. A rejection then proves nothing, and the outcome is in doubt.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    internal async Task<CommitResult> CommitAsync(
        TransactionTicket ticket,
        TransactionSettings settings,
        SortedDictionary<string, byte[]> participants,
        string[] awaited,
        bool mayRun,
        CancellationToken cancellationToken)
    {
        var trace = TransactionTrace.Start();
        int[] sites = settings.Protocol == CommitProtocol.PaxosCommit ? [.. ticket.Sites] : [];
        var submission = new TransactionSubmission(
            ticket.Id, (int)settings.Protocol, [.. participants.Keys], [.. participants.Values], sites)
        {
            Proofs = _proofs(),
            Until = ticket.Until.ToUnixTimeMilliseconds(),
            Seal = ticket.Seal,
            LockWait = TransactionSettings.Milliseconds(settings.LockWait),
            VoteTimeout = TransactionSettings.Milliseconds(settings.VoteTimeout),
            TraceParent = trace?.Parent,
            Awaited = awaited,
        };
        try
        {
            var result = await SubmitAsync(ticket, settings, submission, mayRun, cancellationToken).OnPool();
            trace?.End(ticket.Id, participants.Count, result.Outcome.GetType().Name);
            if (result.Outcome is TransactionOutcome.Committed && awaited.Length > 0)
            {
                var reads = _session?.Session.FreshReads ?? new FreshReads(_options);
                reads.Mark();
                if (settings.WaitForParticipants)
                {
                    reads.MarkAll();
                }
            }

            return result;
        }
        catch (Exception e) when (trace is not null)
        {
            trace.End(ticket.Id, participants.Count, e.GetType().Name);
            throw;
        }
    }

    /// <summary>Waits until all participants have applied a transaction that 2PC has committed.</summary>
    /// <returns>False after the timeout, a cancellation or an error.</returns>
    internal async Task<bool> WaitUntilFinishedAsync(string id, TimeSpan timeout, CancellationToken token)
    {
        var (query, until) = (QueryOf(id), ProgramContext.Ticks + (long)timeout.TotalMilliseconds);
        try
        {
            for (var pause = 1; ProgramContext.Ticks < until; pause = Math.Min(2 * pause, 250))
            {
                var limit = ProgramContext.Ticks + (long)ServerTimeout.TotalMilliseconds;
                var calls = new LeaderRpcClient(_servers, _leaders, TransactionId.Parse(id).Home, limit);
                await using var callsEnd = calls.OnPool();
                var answer = await calls.CallAsync((grain, _) => grain.QueryTransaction(query, 0), TimeSpan.Zero, token)
                    .OnPool();

                // A coordinator forgets only finished commits.
                if (answer is { IsFinished: true } or { Status: TransactionStatus.Unknown, IsFinishing: false })
                {
                    return true;
                }

                await ProgramContext.DelayAsync(pause, token).OnPool();
            }

            return false;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return false;
        }
    }

    /// <summary>Returns the transactions of a session, which alone can begin the work of a service.</summary>
    internal static TransactionClient Of(ITransactions transactions) =>
        transactions is TransactionClient { Session: not null } client
            ? client
            : throw new InvalidOperationException(
                "a branch needs a session, and so does Begins: join with GrainKeeperClient.Transactions. A wrapper of "
                + "the client must return that from Unwrap");

    /// <inheritdoc cref="TicketSupply.NoteCommit"/>
    internal void NoteCommit(string home, bool needsCoordinator) =>
        _supplies.GetValueOrDefault(home)?.NoteCommit(needsCoordinator);

    /// <summary>Begins the transaction of a work without a request, and marks the caller's flow.</summary>
    internal Task<TransactionBuilder> BeginWorkAsync(
        BuilderRole role, TransactionSettings? settings, CancellationToken cancellationToken)
    {
        if (RefuseNesting() is { } refused)
        {
            return refused;
        }

        (settings ??= new TransactionSettings()).Validate();
        cancellationToken.ThrowIfCancellationRequested();

        // Grains ask the servers whether the id in a record has finished. These deny that for a later incarnation than
        // their own, so the id has the first one, and a number that no coordinator reaches.
        var id = new TransactionId(Tree, 1, ProgramContext.Random.NextInt64(1L << 62, long.MaxValue));
        var flow = new TransactionFlow().Enter();
        return Task.FromResult(new TransactionBuilder(this, settings, role, id.ToString()) { Flow = flow });
    }

    /// <summary>Allocates a ticket. Returns it with the settings that fit it.</summary>
    internal async Task<(TransactionTicket Ticket, TransactionSettings Settings)> AllocateTicketAsync(
        TransactionSettings settings, CancellationToken cancellationToken)
    {
        var answer = await AllocateAsync(settings, cancellationToken).OnPool();
        if (answer is not { Status: TransactionStatus.Allotted, Transaction: { } id })
        {
            throw new TransactionRefusedException(
                $"no transaction can start in tree '{settings.Home}': {answer.Reason}");
        }

        var sites = SitesOf(settings, answer.Sites, answer.DefaultAcceptors);
        var ticket = new TransactionTicket(id, sites, answer.Until, answer.Seal);
        return (ticket, AdaptTo(ticket, settings));
    }

    private static Task<TransactionBuilder>? RefuseNesting()
    {
        const string Step = "this RunAsync or BeginAsync";
        var refusal = AmbientWork.IsRunning
            ? AmbientWork.Refuse(Step, "run its work directly, with the transaction of the outer work")
            : TransactionWork.RefuseInMethod?.Invoke(
                Step, "run its SQL in the caller's work, or in a grain's method without [Transaction]");
        return refusal is null ? null : Task.FromException<TransactionBuilder>(refusal);
    }

    private async Task<TransactionBuilder> BeginInFlowAsync(
        TransactionFlow flow, TransactionSettings? settings, CancellationToken cancellationToken)
    {
        settings ??= new TransactionSettings();
        settings.Validate();
        var (ticket, adapted) = await AllocateTicketAsync(settings, cancellationToken).OnPool();
        return new TransactionBuilder(this, adapted, ticket) { Flow = flow };
    }

    private async Task<CommitResult> SubmitAsync(
        TransactionTicket ticket,
        TransactionSettings settings,
        TransactionSubmission submission,
        bool mayRun,
        CancellationToken cancellationToken)
    {
        var (reason, committed) = ("", default(CommitResult?));
        var until = ProgramContext.Ticks + (long)settings.Timeout.TotalMilliseconds;
        var calls = new LeaderRpcClient(_servers, _leaders, settings.Home, until);
        await using var callsEnd = calls.OnPool();
        while (await NextAsync().OnPool() is { } answer)
        {
            if (OutcomeOf(ticket.Id, answer) is { } outcome and not TransactionOutcome.InDoubt)
            {
                if (outcome is TransactionOutcome.Aborted || submission.Awaited is [])
                {
                    return committed ?? new(outcome);
                }

                committed = new(outcome, answer.Unfinished);
                if (!answer.Unfinished.Intersect(submission.Awaited).Any())
                {
                    break;
                }
            }

            reason = answer.Reason;
            if (answer.Status is TransactionStatus.Refused)
            {
                // An earlier call may have started the transaction at a server that had newer information.
                return mayRun || calls.HasUnknownOutcome
                    ? committed ?? new(new TransactionOutcome.InDoubt(ticket.Id, reason))
                    : throw new TransactionRefusedException($"transaction {ticket.Id} was rejected: {reason}");
            }

            mayRun = true;
            if (answer.Status != TransactionStatus.Running)
            {
                await ProgramContext.DelayAsync(50, cancellationToken).EndedOnPool();
            }
        }

        return committed ?? new(new TransactionOutcome.InDoubt(ticket.Id, reason.Length > 0 ? reason
            : $"no outcome within {settings.Timeout.TotalSeconds:0.###} s ({calls.LastError})"
                + $"{TransactionOutcome.InDoubt.CommitAgain} with the same ticket, or query it by its id"));

        async ValueTask<TransactionAnswer?> NextAsync()
        {
            try
            {
                return await calls.CallAsync(Call, TransactionSettings.MaxPollDuration, cancellationToken).OnPool();
            }
            catch (OperationCanceledException) when (committed is not null)
            {
                return null;
            }
        }

        Task<TransactionAnswer> Call(ITransactionCoordinator grain, int wait) =>
            grain.SubmitTransaction(submission, wait);
    }

    private async Task<TransactionAnswer> AllocateAsync(TransactionSettings settings, CancellationToken token)
    {
        token.ThrowIfCancellationRequested();
        var supply = _supplies.GetOrAdd(settings.Home, static _ => new TicketSupply(ProgramContext.Time));
        if (supply.Take(out var spare) is { } known)
        {
            return known;
        }

        var until = ProgramContext.Ticks + (long)settings.BeginTimeout.TotalMilliseconds;
        var calls = new LeaderRpcClient(_servers, _leaders, settings.Home, until);
        await using var callsEnd = calls.OnPool();
        var (askedAt, answer) = (ProgramContext.Time.GetTimestamp(), default(TransactionAnswer));
        try
        {
            answer = await calls.CallAsync((grain, _) => grain.AllocateTransactionIds(spare), TimeSpan.Zero, token)
                .OnPool();
            return answer ?? throw NotReached(settings.Home, settings.BeginTimeout, calls);
        }
        finally
        {
            supply.EndCall(answer, askedAt, spare);
        }
    }

    private static TransactionOutcome? OutcomeOf(string id, TransactionAnswer answer) => answer.Status switch
    {
        TransactionStatus.Committed => new TransactionOutcome.Committed(id),
        TransactionStatus.Aborted =>
            new TransactionOutcome.Aborted(id, answer.Votes, GrainKeeperException.WithAclRemedy(answer.Reason)),
        TransactionStatus.InDoubt => new TransactionOutcome.InDoubt(id, answer.Reason),
        _ => null,
    };

    /// <summary>A Paxos Commit that has received no default acceptors runs by 2PC.</summary>
    private static TransactionSettings AdaptTo(TransactionTicket ticket, TransactionSettings settings) =>
        settings is { Protocol: CommitProtocol.PaxosCommit, Acceptors: 0 } && ticket.Sites.Count == 0
            ? settings with { Protocol = CommitProtocol.TwoPhase }
            : settings;

    private static int[] SitesOf(TransactionSettings settings, int[] offered, int byDefault)
    {
        if (settings.Protocol != CommitProtocol.PaxosCommit
            || (settings.Acceptors == 0 && byDefault == TransactionAnswer.NoAcceptors))
        {
            return [];
        }

        var wanted = settings.Acceptors > 0 ? settings.Acceptors
            : byDefault > 0 && byDefault <= offered.Length ? byDefault
            : offered.Length >= 3 ? 3 : 1;
        return wanted <= offered.Length
            ? offered[..wanted]
            : throw new TransactionRefusedException($"{wanted} acceptors were requested, but only {offered.Length} servers can be acceptors: reduce Acceptors");
    }

    /// <summary>Queries the unfinished transactions in a server's logs.</summary>
    /// <returns>The transactions, or the reason why the query failed.</returns>
    private static async Task<(LoggedTransactions? Transactions, string? Problem)> LoggedAsync(ITransactionMonitor grain, int limit, TransactionProof[] transactionProof)
    {
        try
        {
            return (await grain.ListLogged(limit, transactionProof).ConfigureAwait(false), null);
        }
        catch (Exception e) when (e is not (OperationCanceledException or OutOfMemoryException))
        {
            return (null, $"the transactions in its logs could not be listed: {e.Message}");
        }
    }

    /// <summary>Uses the credentials of the options if no identities are given.</summary>
    internal static Func<TransactionProof[]> ProofsOf(
        GrainKeeperClientOptions options, IEnumerable<(string Scheme, ReadOnlyMemory<byte> Auth)> identities) =>
        ProofsOf(identities.ToList() is [_, ..] given ? given : options.Credentials.Select(c => (c.Scheme, c.Auth)));

    internal static Func<TransactionProof[]> ProofsOf(IEnumerable<(string Scheme, ReadOnlyMemory<byte> Auth)> identities)
    {
        var transactionProof = identities.Select(i => new TransactionProof(i.Scheme, i.Auth.ToArray())).ToArray();
        return transactionProof.Length <= TransactionProof.MaxCount && Array.TrueForAll(transactionProof, p => p.Proof.Length <= TransactionProof.MaxLength)
            ? () => transactionProof
            : throw new ArgumentException($"at most {TransactionProof.MaxCount} identities of at most {TransactionProof.MaxLength} bytes can be authenticated", nameof(identities));
    }

    private TransactionQuery QueryOf(string idOrTicket)
    {
        if (TransactionTicket.TryParse(idOrTicket, out var ticket))
        {
            return new TransactionQuery(ticket.Id, ticket.Until.ToUnixTimeMilliseconds(), ticket.Seal, _proofs());
        }

        return TransactionQuery.Of(TransactionId.Parse(idOrTicket).ToString()) with { Proofs = _proofs() };
    }

    private static ConnectionLossException NotReached(string tree, TimeSpan timeout, LeaderRpcClient calls) => new(
        $"the leader of tree '{tree}' could not be reached within {timeout.TotalSeconds:0.###} s ({calls.LastError}): "
        + "check with 'gk status' that it has one, and that the ports are gateway or client ports")
    {
        IsNotApplied = true,
    };

    private Task<IRpcClientLease> ConnectAsync(CancellationToken cancellationToken) => ServerSearch.FindAsync(_servers, _options.ConnectTimeout, cancellationToken);

    private async Task<(IReadOnlyList<T> Answers, IReadOnlyDictionary<int, string> Problems)> AskAllAsync<T>(
        Func<ITransactionMonitor, Task<T>> call, CancellationToken cancellationToken, Func<T, string?>? problemOf = null)
    {
        var access = await ConnectAsync(cancellationToken).ConfigureAwait(false);
        await using var accessEnd = access.ConfigureAwait(false);
        var answers = new List<T>();
        var problems = new SortedDictionary<int, string>();
        string? refusal = null;
        foreach (var (server, asked) in access.Info.Servers.Select(s => s.Id).Order().Select(s => (s, access.CallMonitorAsync(s, call, ServerTimeout, cancellationToken))).ToList())
        {
            try
            {
                answers.Add(await asked.ConfigureAwait(false));
                if (access.IsLost)
                {
                    // A call may consist of several queries. LoggedAsync treats a failed grain call as one that an earlier
                    // server version does not support, so a lost connection would otherwise go unnoticed.
                    problems[server] = "the connection was lost, so the answer may be incomplete";
                }
                else if (problemOf?.Invoke(answers[^1]) is { } problem)
                {
                    problems[server] = problem;
                }
            }
            catch (TimeoutException)
            {
                problems[server] = $"no answer within {ServerTimeout.TotalSeconds:0} s";
            }
            catch (ServerConnectionException e)
            {
                problems[server] = e.Message;
            }
            catch (UnauthorizedAccessException e)
            {
                problems[server] = refusal = e.Message;
            }
        }

        return answers.Count > 0 || refusal is null
            ? (answers, problems)
            : throw new TransactionRefusedException(refusal);
    }
}

/// <summary>The result of a submission.</summary>
/// <param name="Outcome">The outcome.</param>
/// <param name="Unfinished">
/// After a commit with awaited participants: all that may not have applied it. Null if they are unknown.
/// </param>
internal readonly record struct CommitResult(TransactionOutcome Outcome, string[]? Unfinished = null);

/// <summary>A server's operations for transactions that a given tree coordinates: the client's view of <c>ITransactionGrain</c>, over any transport.</summary>
internal interface ITransactionCoordinator
{
    /// <summary>Allocates an id.</summary>
    Task<TransactionAnswer> AllocateTransactionId();

    /// <summary>Allocates an id, and up to a number of spare ones.</summary>
    Task<TransactionAnswer> AllocateTransactionIds(int spare) => AllocateTransactionId();

    /// <summary>Runs a transaction and waits for its outcome.</summary>
    Task<TransactionAnswer> SubmitTransaction(TransactionSubmission submission, int waitMilliseconds);

    /// <summary>Returns the outcome of a transaction, as far as the server knows it.</summary>
    Task<TransactionAnswer> QueryTransaction(TransactionQuery query, int waitMilliseconds);

    /// <summary>Decides manually for a participant in doubt.</summary>
    Task<TransactionAnswer> ResolveTransaction(string transaction, string participant, bool commit, TransactionProof[] transactionProof);
}

/// <summary>A server's information about transactions: the client's view of <c>ITransactionMonitorGrain</c>, over any transport.</summary>
internal interface ITransactionMonitor
{
    /// <summary>Lists the transaction roles that the server hosts.</summary>
    Task<TransactionSummary[]> ListTransactions(int limit, TransactionProof[] transactionProof);

    /// <summary>Lists the transaction roles that have unfinished work according to the server's copies of the logs.</summary>
    Task<LoggedTransactions> ListLogged(int limit, TransactionProof[] transactionProof);

    /// <summary>Returns the events that the roles on the server have recorded for a transaction.</summary>
    Task<TransactionLine[]> ShowTransaction(TransactionQuery query);

    /// <summary>Lists the databases in the server's configuration.</summary>
    Task<DatabaseSummary[]> ListDatabases(TransactionProof[] transactionProof);
}

/// <summary>Merges the servers' lists of transaction roles into a list of transactions.</summary>
internal static class TransactionListMerger
{
    internal static TransactionList Merge(IEnumerable<(TransactionSummary[] Hosted, LoggedTransactions? Logged)> answers, int limit, IReadOnlyDictionary<int, string> problems)
    {
        var merged = MergedTransactionSummaries.Of(answers, limit);
        return new TransactionList(TransactionInfo.Of(merged.Parties), problems)
        {
            Leaderless = merged.Leaderless,
            IsCut = merged.IsCut,
            HasAllUnfinished = merged.HasAllUnfinished,
            IsStandby = merged.IsStandby,
        };
    }
}
