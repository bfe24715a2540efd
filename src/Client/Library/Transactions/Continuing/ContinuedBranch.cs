using System.Data.Common;
using System.Diagnostics;
using System.Threading.Channels;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Core.AtomicCommit.Programs;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions.Continuing;

/// <summary>
/// Hosts an <see cref="OpenBranch"/>. It is the work of a <see cref="BranchRun"/>, which lasts until the caller
/// commits. Each request runs its call in its own flow, while it has the turn. Thread-safe.
/// </summary>
internal sealed class ContinuedBranch : IDisposable
{
    private const string Probe = "grainkeeper_probe";

    // A caller cancels a hedged request within this time after the response to its twin.
    private static readonly TimeSpan Grace = TimeSpan.FromMilliseconds(250);

    private readonly GrainKeeperClient _client;
    private readonly BranchAddress _address;
    private readonly BranchOptions _options;
    private readonly BranchConnection? _connection;
    private readonly TaskCompletionSource _begun = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _reported = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _closing = new();
    private readonly CancellationToken _closed;

    // A write to it takes the turn. Its holder may use the connection and the following fields.
    private readonly Channel<bool> _turn = Channel.CreateBounded<bool>(1);
    private readonly SortedDictionary<int, IReadOnlyList<BranchVote>> _votes = [];
    private TransactionBuilder _branch = null!;
    private OpenBranch _core = null!;
    private string _record = string.Empty;
    private long _lastEnded;
    private volatile object? _holder;
    private volatile string? _key;
    private bool _hasEndedEarly;

    private ContinuedBranch(
        GrainKeeperClient client, BranchAddress address, BranchOptions options, BranchConnection? connection) =>
        (_client, _address, _options, _connection, _closed) =
            (client, address, options with { Request = null }, connection, _closing.Token);

    /// <summary>Runs the work of a call, with the connection of its branch.</summary>
    public delegate Task<T> Work<T>(TransactionBuilder branch, BranchConnection? open, CancellationToken token);

    private OutgoingCalls Calls => _branch.Enlisted!.Calls!;

    /// <summary>Runs a call in the branch of its caller, which the first call opens.</summary>
    /// <param name="transactions">The session's transactions.</param>
    /// <param name="caller">The caller's transaction.</param>
    /// <param name="options">The options, with the request.</param>
    /// <param name="spare">A closed connection, of which this method disposes; null without a database.</param>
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
            var request = CallHeader.TryParse(incoming?.Header)
                ?? throw new JoinFailedException(JoinFailure.CannotContinue);
            var address = new BranchAddress(caller.Record, request.Sender, spare?.Source);
            var (open, isNew) = client.Branches.Open(address, () => new(client, address, options, spare));
            if (isNew)
            {
                spare = null;
                _ = open.RunAsync(transactions, caller, incoming!.Service, token);
            }

            // The first request waits in any case, because its context may be opening the connection.
            await open._begun.Task.WaitAsync(isNew ? default : token).OnPool();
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

    /// <summary>Runs the branch until it has voted or aborted.</summary>
    private async Task RunAsync(
        TransactionClient transactions, CallToken caller, string service, CancellationToken first)
    {
        using var end = this;
        PreparedBranch<bool>? prepared = null;
        try
        {
            var run = new BranchRun(transactions, caller, _options.ToSettings())
            {
                Continues = true,
                CleanUp = _connection is null ? null : _connection.EndAsync,
                ReturnConnection = _connection is null ? null : _connection.ReturnAsync,
            };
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
        await (_connection?.EnlistAsync(branch, _options.IsolationLevel, limit.Token)).OrCompleted().OnPool();
        branch.BeginHeldCalls();
        (_branch, _record) = (branch, (await branch.Enlisted!.GetReferenceAsync(limit.Token).OnPool()).Id);

        branch.Enlisted.Record.Reported = _reported.Task;
        if (_connection?.Source != _address.Source)
        {
            throw new InvalidOperationException(
                "the connection's settings have changed while it opened, so a later call could need another database: "
                + "with Continues, choose the connection string in the context's options");
        }

        _key = IncomingRequest.KeyOf(service, branch);
        if (_client.Branches.OpenFor(_address).Any(other => other != this && other._key == _key))
        {
            throw new InvalidOperationException(
                "an earlier call has joined the same database in another way, so this one cannot continue its branch: "
                + "with Continues, use one connection string, and only the attribute or only one kind of "
                + "JoinTransactionAsync");
        }

        _core = new OpenBranch(_record, _key);
        _begun.SetResult();
    }

    private async Task<PreparedBranch<T>> CallInTurnAsync<T>(
        CallRequest request, BranchOptions options, Work<T> work, CancellationToken token)
    {
        var incoming = options.Request!;
        RequireContinuable(options, incoming);
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token, _closed);
        await _turn.Writer.WriteAsync(true, limit.Token).OnPool();
        _holder = incoming.Identity;
        var keepsTurn = false;
        try
        {
            if (_core.IsRepetition(request) && Grace - Stopwatch.GetElapsedTime(_lastEnded) is { Ticks: > 0 } rest)
            {
                await Task.Delay(rest, limit.Token).OnPool();
            }

            var call = await StepAsync(new OpenBranchInput.Request(request)).OnPool()
                ?? throw new JoinFailedException(JoinFailure.Closed);
            var result = await CallAsync(call, work, limit.Token).OnPool();
            keepsTurn = !incoming.EndsWithWork;
            return new(result, new BranchVote(_record, []) { Call = call }.ToString(), keepsTurn ? EndTurn : null);
        }
        finally
        {
            if (!keepsTurn)
            {
                EndTurn();
            }
        }
    }

    private void RequireContinuable(BranchOptions options, IncomingRequest incoming)
    {
        if (_holder == incoming.Identity)
        {
            throw new InvalidOperationException(
                "the request has joined this database already: with Continues, do all its work in one join");
        }

        if (options.IsolationLevel != _options.IsolationLevel)
        {
            throw new InvalidOperationException(
                $"a call with the isolation level {options.IsolationLevel} cannot continue a branch with "
                + $"{_options.IsolationLevel}: set the same IsolationLevel in all endpoints with Continues");
        }
    }

    private void EndTurn()
    {
        (_holder, _lastEnded) = (null, Stopwatch.GetTimestamp());
        _turn.Reader.TryRead(out _);
    }

    private async Task<T> CallAsync<T>(OpenCall call, Work<T> work, CancellationToken token)
    {
        var (grainUses, hasSucceeded) = (_branch.GrainUses, false);
        try
        {
            // The votes of its own calls count only if it does.
            var (result, votes) = await Calls.HoldAsync(_branch.Caller!, WorkAsync, token).OnPool();
            (_votes[call.Number], hasSucceeded) = (votes, true);
            return result;
        }
        catch (Exception e) when (BranchRun.Explain(_branch, e) is var explained && explained != e)
        {
            throw explained;
        }
        finally
        {
            // A resource of the program may have changed in any call.
            var isReversible = _branch.GrainUses == grainUses
                && _branch.Enlisted!.Resources.Skip(_connection is null ? 0 : 1).All(r => r is IOrderingResource);
            await EndCallAsync(new OpenBranchInput.Ended(hasSucceeded, isReversible)).OnPool();
        }

        async Task<T> WorkAsync(ServiceCall own)
        {
            _branch.Flow.Enter();
            using var ambient = AmbientWork.Enter(_branch);
            var result = await work(_branch, _connection, token).OnPool();

            // This fails if the work has ended the transaction, or in PostgreSQL if it has caught an error.
            await (_connection?.ExecuteAsync($"RELEASE SAVEPOINT {Probe}")).OrCompleted().OnPool();
            return result;
        }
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

        return effects.OfType<OpenBranchEffect.Refuse>().FirstOrDefault()?.Reason switch
        {
            null => effects.OfType<OpenBranchEffect.Run>().FirstOrDefault()?.Call,
            CallRefusal.Misdirected => throw new JoinFailedException(JoinFailure.Misdirected),
            CallRefusal.Separate => throw new JoinFailedException(JoinFailure.Separate),
            CallRefusal.TooMany => throw new JoinFailedException(JoinFailure.TooManyCalls),
            _ => throw new JoinFailedException(JoinFailure.Closed),
        };
    }

    private async Task CarryOutAsync(OpenBranchEffect effect)
    {
        switch (effect)
        {
            case OpenBranchEffect.Run run:
                var savepoints = $"SAVEPOINT {SavepointOf(run.Call.Number)}; SAVEPOINT {Probe}";
                await (_connection?.ExecuteAsync(savepoints)).OrCompleted().OnPool();
                break;
            case OpenBranchEffect.Undo undo:
                DropVotes(undo.Number);
                await (_connection?.ExecuteAsync($"ROLLBACK TO SAVEPOINT {SavepointOf(undo.Number)}")).OrCompleted()
                    .OnPool();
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
        foreach (var (call, votes) in _votes.Where(each => each.Key >= from).ToList())
        {
            Calls.Drop(votes, _branch.Caller!.Record);
            _votes.Remove(call);
        }
    }
}

/// <summary>Finds the open branch for a request.</summary>
/// <param name="Transaction">The record of the outermost caller.</param>
/// <param name="Sender">See <see cref="CallRequest.Sender"/>.</param>
/// <param name="Source">See <see cref="BranchConnection.Source"/>; null without a database.</param>
internal readonly record struct BranchAddress(string Transaction, long Sender, (Type, string)? Source);
