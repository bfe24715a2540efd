using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Core.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The calls of one transaction to other services, and the votes that count. A branch commits only if its vote is in
/// the caller's decision, so a call that has failed has no effect. Thread-safe.
/// </summary>
/// <param name="client">The session.</param>
internal sealed class OutgoingCalls(GrainKeeperClient client)
{
    private readonly Lock _lock = new();
    private readonly List<BranchVote> _counted = [];
    private readonly AsyncLocal<ServiceCall?> _current = new();
    private bool _isClosed;

    /// <summary>Runs a call, and counts its votes if it returns, and the calls that contain it do too.</summary>
    public async Task<T> RunAsync<T>(CallToken token, Func<ServiceCall, Task<T>> send, CancellationToken cancellation)
    {
        var outer = _current.Value is { HasEnded: false } running ? running : null;
        var call = _current.Value = new ServiceCall(this, token);
        try
        {
            var result = await send(call).OnPool();
            var votes = call.End();
            await VerifyAsync(votes, token.Record, cancellation).OnPool();
            if (outer is null)
            {
                Count(votes, token);
            }
            else
            {
                outer.Add(votes);
            }

            return result;
        }
        catch
        {
            Drop(call.End(), token.Record);
            throw;
        }
    }

    /// <summary>Returns the votes that count. Calls that return later fail.</summary>
    public IReadOnlyList<BranchVote> Close()
    {
        lock (_lock)
        {
            _isClosed = true;
            return [.. _counted];
        }
    }

    /// <summary>Frees the rows of branches whose votes do not count. They would wait for the caller's end.</summary>
    public void Drop(IEnumerable<BranchVote> votes, string caller)
    {
        string[] records;
        lock (_lock)
        {
            records = [.. votes.Select(v => v.Record).Except(_counted.Select(v => v.Record))];
        }

        Array.ForEach(records, record => _ = EndAsync(record, caller));
    }

    /// <summary>Drops all votes, because the branch that has made the calls has aborted.</summary>
    public void DropAll(string caller)
    {
        foreach (var vote in Close())
        {
            _ = EndAsync(vote.Record, caller);
        }
    }

    /// <summary>After a commit: waits until the databases of all branches show it.</summary>
    public async Task WaitUntilAppliedAsync(CancellationToken token)
    {
        foreach (var path in Close().Select(vote => EnlistedTransactionStore.PathOf(vote.Record)))
        {
            await RecipeCall.RunAsync(client, null, path, call => WaitAsync(call, path), token).OnPool();
        }

        static async Task WaitAsync(RecipeCall call, string path)
        {
            while (await call.GetAsync(path, watch: true).ConfigureAwait(true) is { } node
                && EnlistedTransactionRecord.Decode(node.Data.Span)?.Unfinished.Any() != false)
            {
                await call.ChangedAsync().ConfigureAwait(true);
            }
        }
    }

    /// <summary>Checks the stored records, because a vote must not decide or overwrite another transaction.</summary>
    private async Task VerifyAsync(IReadOnlyList<BranchVote> votes, string caller, CancellationToken token)
    {
        // A stale read is safe, because a record names its caller from its creation on.
        var (store, ids) = (client.EnlistedTransactions, votes.Select(v => v.Record).Distinct().ToList());
        var found = await store.ReadAsync(ids, ReadConsistency.Sequential, token).OnPool();
        if (found.Count < ids.Count)
        {
            found = await store.ReadAsync(ids, ReadConsistency.Linearizable, token).OnPool();
        }

        foreach (var id in ids)
        {
            var branch = found.GetValueOrDefault(id);
            if (branch?.State == EnlistedTransactionState.Unknown)
            {
                var path = EnlistedTransactionStore.PathOf(id);
                throw new NoAuthException(
                    $"the caller cannot read the record {path} of a branch: grant the identities of all services all "
                    + $"permissions on {EnlistedTransactionStore.Root} and in their DefaultAcl",
                    path);
            }

            if (branch is null ? !await store.IsOwnAsync(id, token).OnPool() : branch.Record.Caller != caller)
            {
                throw BranchVote.Foreign(id);
            }

            if (branch?.State != EnlistedTransactionState.Open)
            {
                throw new OperationTimeoutException($"branch {id}: {BranchRun.EndedEarly}", null)
                {
                    IsNotApplied = true,
                };
            }
        }
    }

    private void Count(IReadOnlyList<BranchVote> votes, CallToken token)
    {
        lock (_lock)
        {
            if (_isClosed)
            {
                throw new InvalidOperationException(
                    $"transaction {token.Transaction} has ended without this call: await all calls before the commit");
            }

            var added = votes.ExceptBy(_counted.Select(v => v.Record), v => v.Record).ToList();
            _counted.AddRange(
                _counted.Count + added.Count <= BranchVote.MaxBranches ? added : throw BranchVote.TooMany());
        }
    }

    private async Task EndAsync(string record, string caller)
    {
        try
        {
            var store = client.EnlistedTransactions;
            if (await store.ReadAsync(record, default).OnPool() is { State: EnlistedTransactionState.Open } found
                && found.Record.Caller == caller)
            {
                await store.EndAsync(record, default).OnPool();
            }
        }
        catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
        {
            // The branch ends with its caller's transaction, or after its timeout.
        }
    }
}

/// <summary>One call: the token for its requests, and the votes of their responses. Thread-safe.</summary>
internal sealed class ServiceCall(OutgoingCalls calls, CallToken token)
{
    private readonly Lock _lock = new();
    private readonly List<BranchVote> _votes = [];
    private volatile bool _hasEnded;

    public CallToken Token => token;

    public bool HasEnded => _hasEnded;

    /// <summary>Whether a request has failed temporarily, whatever exception the program has seen.</summary>
    public bool HasFailedTemporarily { get; set; }

    /// <summary>Whether a request has succeeded without a vote, so that its service may have committed alone.</summary>
    public bool HasMissedVote { get; set; }

    /// <summary>Adds the votes of a successful response, and returns them.</summary>
    public BranchVote[] Accept(string text)
    {
        var votes = BranchVote.Parse(text, token.Record);
        Add(votes);
        return votes;
    }

    /// <summary>Adds votes, or drops them and throws.</summary>
    public void Add(IReadOnlyList<BranchVote> votes)
    {
        lock (_lock)
        {
            if (!_hasEnded && _votes.Count + votes.Count <= BranchVote.MaxBranches)
            {
                _votes.AddRange(votes);
                return;
            }
        }

        calls.Drop(votes, token.Record);
        throw _hasEnded
            ? new InvalidOperationException("the response has arrived after its call: await all requests in the call")
            : BranchVote.TooMany();
    }

    /// <summary>Removes the votes of a response that has failed later, unless the call has ended.</summary>
    public void Withdraw(BranchVote[] votes)
    {
        lock (_lock)
        {
            if (_hasEnded)
            {
                return;
            }

            _votes.RemoveAll(votes.Contains);
        }

        calls.Drop(votes, token.Record);
    }

    /// <summary>Returns the votes, which no longer change.</summary>
    public IReadOnlyList<BranchVote> End()
    {
        lock (_lock)
        {
            _hasEnded = true;
            return _votes;
        }
    }
}
