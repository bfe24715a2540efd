using System.Data.Common;
using System.Threading.Channels;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Hosts an <see cref="OpenBranch"/>. It is the work of a <see cref="BranchRun"/>, which lasts until the caller
/// commits. Each request runs its call in its own flow, while it has the turn. Thread-safe.
/// </summary>
/// <remarks>
/// Up to 1,000 calls run one after the other, each with one context for each database. The first call's Timeout and
/// LockWait apply to all. The branch prepares only when the caller commits and its requests have ended, so the program
/// must not dispose of its connection. That may be a scoped service: a request that calls GetDbConnection keeps its
/// services until the branch ends. A transaction that reaches the service through several callers holds a connection
/// for each. If all connections of the pool belong to first branches, the second ones wait until a timeout. After the
/// status 421 of another instance, RunAsync repeats the transaction, because a stopped instance looks the same. The
/// console and the dashboard mark such a branch as open.
/// </remarks>
internal sealed class ContinuedBranch : IDisposable
{
    private const string Probe = "grainkeeper_probe";

    // A caller cancels a hedged request within this time after the response to its twin.
    private static readonly TimeSpan Grace = TimeSpan.FromMilliseconds(250);

    private readonly GrainKeeperClient _client;
    private readonly BranchAddress _address;
    private readonly BranchOptions _options;
    private readonly BranchConnection? _connection;
    private readonly TimeProvider _time = ProgramContext.Time;
    private readonly TaskCompletionSource _begun = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _reported = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _closing = new();
    private readonly CancellationToken _closed;
    private readonly SecondCalls _uses = new(isIndependent: false);

    // A write to it takes the turn. Its holder may use the connection and the following fields.
    private readonly Channel<bool> _turn = Channel.CreateBounded<bool>(1);
    private readonly SortedDictionary<int, IReadOnlyList<BranchVote>> _votes = [];

    // The mark of the actions at the start of each call, by its number.
    private readonly Dictionary<int, long> _marks = [];
    private TransactionBuilder _branch = null!;
    private OpenBranch _core = null!;
    private string _record = string.Empty;
    private long _lastEnded;
    private volatile object? _holder;
    private int _running;
    private bool _hasEndedEarly;

    private ContinuedBranch(
        GrainKeeperClient client, BranchAddress address, BranchOptions options, BranchConnection? connection)
    {
        (_client, _address, _connection, _closed) = (client, address, connection, _closing.Token);
        _options = options with { First = options.Request?.Call, Request = null, Unused = Task.CompletedTask };
    }

    /// <summary>Runs the work of a call, with the connection of its branch.</summary>
    public delegate Task<T> Work<T>(TransactionBuilder branch, BranchConnection? open, CancellationToken token);

    private OutgoingCalls Calls => _branch.Enlisted!.Calls!;

    private IEnumerable<SecondCalls> UsesOfCaller => _client.Branches.OpenFor(_address).Select(each => each._uses);

    /// <summary>Runs a call in the branch of its caller, which the first call opens.</summary>
    /// <param name="transactions">The session's transactions.</param>
    /// <param name="caller">The caller's transaction.</param>
    /// <param name="options">The options, with the request.</param>
    /// <param name="spare">A closed connection, of which this method disposes; null if the work needs none.</param>
    /// <param name="work">The call.</param>
    /// <param name="token">Cancels the call.</param>
    public static async Task<PreparedBranch<T>> JoinAsync<T>(
        TransactionClient transactions,
        CallToken caller,
        BranchOptions options,
        BranchConnection? spare,
        Work<T> work,
        CancellationToken token)
    {
        try
        {
            var (client, incoming) = (transactions.Session!, options.Request);
            var request = incoming?.Call ?? throw new JoinFailedException(JoinFailure.CannotContinue);
            var address = new BranchAddress(caller.Record, request.Sender, SettingsOf(spare));
            var (open, isNew) = client.Branches.Open(address, () => new(client, address, options, spare));
            if (isNew)
            {
                spare = null;
                _ = open.RunAsync(transactions, caller, incoming.Service, token);
            }

            // The first request waits in any case, because its connection may be opening.
            await (isNew ? open._begun.Task : open._begun.Task.InContext().WaitAsync(token)).OnPool();
            return await open.CallInTurnAsync(request, options, work, token).OnPool();
        }
        catch (OperationCanceledException e) when (!token.IsCancellationRequested)
        {
            throw new JoinFailedException(JoinFailure.Closed, e);
        }
        finally
        {
            await (spare?.EndAsync(hasCommitted: false) ?? Task.CompletedTask).EndedOnPool();
        }
    }

    public void Dispose() => _closing.Dispose();

    private static string SavepointOf(int call) => FormattableString.Invariant($"grainkeeper_call_{call}");

    private static string SavepointsOf(int call) => $"SAVEPOINT {SavepointOf(call)}; SAVEPOINT {Probe}";

    private static string? SettingsOf(BranchConnection? connection) =>
        connection is null ? null : DriverEnlistment.SettingsOf(connection.Run.Connection);

    /// <summary>Runs the branch until it has voted or aborted.</summary>
    private async Task RunAsync(
        TransactionClient transactions, CallToken caller, string service, CancellationToken first)
    {
        using var end = this;
        PreparedBranch<bool>? prepared = null;
        try
        {
            // The branch outlives the work in which its first call may run.
            AmbientWork.Leave();
            var run = new BranchRun(transactions, caller, _options);
            prepared = await run.JoinAsync((branch, token) => ServeAsync(branch, service, first, token), default)
                .OnPool();
            await OwnerMessages.AnswerAsync(_client, _record, prepared.Vote).OnPool();
        }
        catch (Exception e)
        {
            _client.Branches.Close(_address, this);
            prepared?.Abandon();
            await (prepared is null ? _connection?.EndAsync(false) : null).OrCompleted().EndedOnPool();
            if (!_begun.TrySetException(e) && e is not JoinFailedException { Reason: JoinFailure.Ended })
            {
                _client.Logger?.LogWarning(
                    "An open branch of transaction {Id} has aborted: {Reason}", caller.Transaction, e.Message);
            }

            if (prepared is null && _core is { State: OpenBranchState.Closed } && IsFinal(e))
            {
                await OwnerMessages.RefuseAsync(_client, _record, e.Message).EndedOnPool();
            }
        }
        finally
        {
            _reported.SetResult();
        }

        static bool IsFinal(Exception e) => e is not OperationCanceledException && !EnlistedRun.CanPass(e);
    }

    /// <summary>Lets calls run until the caller commits, and keeps those that count.</summary>
    private async Task<bool> ServeAsync(
        TransactionBuilder branch, string service, CancellationToken first, CancellationToken end)
    {
        await BeginAsync(branch, service, first, end).OnPool();
        int[]? counted = null;
        try
        {
            using var limit = CancellationTokenSource.CreateLinkedTokenSource(end, _closed);
            counted = await OwnerMessages.WaitForRequestAsync(_client, _record, limit.Token).OnPool();
        }
        catch (OperationCanceledException) when (!end.IsCancellationRequested)
        {
            // The core has aborted, and the request that has caused it reports that.
        }
        finally
        {
            // The turn is never returned, so no call uses the connection after this.
            _client.Branches.Close(_address, this);
            await ProgramContext.CancelAsync(_closing).EndedOnPool();
            await _turn.Writer.WriteAsync(true, CancellationToken.None).OnPool();
            if (counted is null)
            {
                await StepAsync(new OpenBranchInput.Broken()).OnPool();
            }
        }

        await StepAsync(new OpenBranchInput.Prepare(counted ?? [])).OnPool();
        return _core.State == OpenBranchState.Closed
            ? true
            : throw new JoinFailedException(counted is null ? JoinFailure.Ended : JoinFailure.Closed);
    }

    private async Task BeginAsync(
        TransactionBuilder branch, string service, CancellationToken first, CancellationToken end)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(first, end);
        if (_connection is not null)
        {
            await branch.Connections.AddAsync(_connection, _options.IsolationLevel, limit.Token).OnPool();
        }

        branch.BeginHeldCalls();
        (_branch, _record) = (branch, (await branch.Enlisted!.GetReferenceAsync(limit.Token).OnPool()).Id);

        branch.Enlisted.Record.Reported = _reported.Task;
        var key = OpenCall.KeyOf(service, _connection?.Resource.DatabaseId);
        branch.SecondCalls = _uses;
        if (_connection is not null && _uses.Claim(key, _connection, UsesOfCaller) is { } refusal)
        {
            throw IncomingRequest.ErrorOf(refusal);
        }

        // A connection that joins during a call must also be able to undo the earlier ones.
        branch.Connections.Savepoints = () => string.Concat(
            _votes.Keys.Select(kept => $"SAVEPOINT {SavepointOf(kept)}; ")) + SavepointsOf(_running);
        _core = new OpenBranch(_record, key) { BeginsWithoutDatabase = _connection is null };
        _begun.SetResult();
    }

    private async Task<PreparedBranch<T>> CallInTurnAsync<T>(
        CallRequest request, BranchOptions options, Work<T> work, CancellationToken token)
    {
        var incoming = options.Request!;
        if (_holder == incoming.Identity)
        {
            throw new InvalidOperationException(
                "the request has joined this database already: with Continues, do all its work in one join");
        }

        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token, _closed);
        await _turn.Writer.WriteAsync(true, limit.Token).OnPool();
        _holder = incoming.Identity;
        var keepsTurn = false;
        try
        {
            if (_core.IsRepetition(request) && Grace - _time.GetElapsedTime(_lastEnded) is { Ticks: > 0 } rest)
            {
                await Task.Delay(rest, _time, limit.Token).OnPool();
            }

            var call = await StepAsync(new OpenBranchInput.Request(request)).OnPool()
                ?? throw new JoinFailedException(JoinFailure.Closed);
            HashSet<string> keys = [call.Key];
            _branch.Connections.Isolation = options.IsolationLevel;
            incoming.Begin(_branch, (key, isCalled, connection) =>
            {
                var refusal = _uses.Continue(key, isCalled, connection, _core, UsesOfCaller);
                _ = refusal is null && keys.Add(key);
                return refusal;
            });
            var result = await new CallRunner<T>(this, call)
                .RunAsync(branch => work(branch, _connection, limit.Token), limit.Token).OnPool();
            incoming.End(_branch);
            keepsTurn = !incoming.EndsWithWork;
            var votes = keys.Select(key => new BranchVote(_record, []) { Call = call with { Key = key } });
            return new(result, string.Join(',', votes), keepsTurn ? EndTurn : null);
        }
        finally
        {
            if (!keepsTurn)
            {
                EndTurn();
            }
        }
    }

    private void EndTurn()
    {
        (_holder, _lastEnded) = (null, _time.GetTimestamp());
        _turn.Reader.TryRead(out _);
    }

    /// <exception cref="GrainKeeperException">The work has ended the transaction, and must not be repeated.</exception>
    private async Task EndCallAsync(OpenBranchInput.Ended ended)
    {
        await StepAsync(ended).OnPool();
        if (_hasEndedEarly || _branch.Enlisted!.MayHaveCommittedPart)
        {
            const string Message = "the call has ended the transaction of its connection, so its rows, and those of "
                + "earlier calls, may be committed: leave the commit and the rollback to the caller";
            throw new GrainKeeperException(ErrorCode.RuntimeInconsistency, Message, null) { IsNotApplied = false };
        }
    }

    /// <summary>Steps the core, and carries out its effects. The caller has the turn.</summary>
    /// <returns>The call that may run, or null.</returns>
    /// <exception cref="JoinFailedException">The core refuses the request.</exception>
    private async Task<OpenCall?> StepAsync(OpenBranchInput input)
    {
        List<OpenBranchEffect> effects = [];
        _core.Step(input, effects);
        try
        {
            foreach (var effect in effects)
            {
                await CarryOutAsync(effect).OnPool();
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // MySQL has no savepoints after a deadlock. PostgreSQL lacks them only after a COMMIT or ROLLBACK.
            _hasEndedEarly |= e is DbException { SqlState: "3B001" or "25P01" };
            _client.Logger?.LogInformation(
                "An open branch of transaction {Id} cannot continue: {Reason}", _branch.Id, e.Message);
            return await StepAsync(new OpenBranchInput.Broken()).OnPool();
        }

        return effects.OfType<OpenBranchEffect.Refuse>().FirstOrDefault() is { } refusal
            ? throw IncomingRequest.ErrorOf(refusal.Reason)
            : effects.OfType<OpenBranchEffect.Run>().FirstOrDefault()?.Call;
    }

    private async Task CarryOutAsync(OpenBranchEffect effect)
    {
        switch (effect)
        {
            case OpenBranchEffect.Run run:
                _marks[run.Call.Number] = CommitActions.Mark;
                await _branch.Connections.BeginCallAsync(SavepointsOf(_running = run.Call.Number)).OnPool();
                break;
            case OpenBranchEffect.Undo undo:
                DropVotes(undo.Number);
                _branch.Actions?.DropAfter(_marks[undo.Number]);
                await _branch.Connections.ExecuteAsync($"ROLLBACK TO SAVEPOINT {SavepointOf(undo.Number)}").OnPool();
                break;
            case OpenBranchEffect.Prepare:
                Calls.Count([.. _votes.Values.SelectMany(votes => votes)], _branch.Caller!);
                break;
            case OpenBranchEffect.Abort:
                DropVotes(0);
                _client.Branches.Close(_address, this);
                _ = ProgramContext.CancelAsync(_closing);
                break;
            default:
                break;
        }
    }

    private void DropVotes(int from)
    {
        var answered = _votes.Where(each => each.Key >= from).ToList();
        foreach (var (call, votes) in answered)
        {
            Calls.Drop(votes, _branch.Caller!.Record);
            _votes.Remove(call);
        }

        if (answered.Count > 0)
        {
            BranchRun.LogRollback(_client.Logger, _branch.Id, answered.Count);
        }
    }

    /// <summary>Runs one call, whose caller has the turn. Its commit keeps it until the branch prepares.</summary>
    private sealed class CallRunner<T>(ContinuedBranch open, OpenCall call) : WorkRunner<T>
    {
        private readonly int _grainUses = open._branch.GrainUses;
        private ServiceCall _held = null!;
        private CancellationToken _token;

        protected override bool EndsTransaction => false;

        protected override Task<TransactionBuilder> BeginAsync(CancellationToken token)
        {
            // The votes of its own calls count only if it does.
            (_held, _token) = (open.Calls.Hold(open._branch.Caller!), token);
            return Task.FromResult(open._branch);
        }

        protected override Task AdmitAsync(TransactionBuilder transaction, CancellationToken token)
        {
            if (open._connection is { } connection)
            {
                transaction.Connections.Use(connection, transaction.Connections.Isolation);
            }

            return Task.CompletedTask;
        }

        protected override async Task CommitAsync(TransactionBuilder transaction, T result)
        {
            // This fails if the work has ended the transaction, or in PostgreSQL if it has caught an error.
            await transaction.Connections.EndCallAsync($"RELEASE SAVEPOINT {Probe}").OnPool();
            open._votes[call.Number] = await open.Calls.EndHeldAsync(_held, _token).OnPool();
        }

        protected override Task CloseAsync(TransactionBuilder? transaction, bool hasSucceeded)
        {
            if (!hasSucceeded)
            {
                open.Calls.Fail(_held);
            }

            // A resource of the program may have changed in any call.
            var isReversible = open._branch.GrainUses == _grainUses
                && open._branch.Enlisted!.Resources.All(r => r is IOrderingResource or IConnectionResource);
            return open.EndCallAsync(new OpenBranchInput.Ended(hasSucceeded, isReversible));
        }
    }
}

/// <summary>Finds the open branch for a request.</summary>
/// <param name="Transaction">The record of the outermost caller.</param>
/// <param name="Sender">See <see cref="CallRequest.Sender"/>.</param>
/// <param name="Settings">Those of the connection with which it begins; null if it begins without one.</param>
internal readonly record struct BranchAddress(string Transaction, long Sender, string? Settings);
