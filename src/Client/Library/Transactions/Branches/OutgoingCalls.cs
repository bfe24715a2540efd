using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The calls of one transaction to other services. It hosts their <see cref="VoteLedger"/>. A branch commits only if
/// its vote is in the caller's decision. Thread-safe.
/// </summary>
/// <param name="client">The session.</param>
/// <param name="getRecord">Waits for the creation of the caller's own record.</param>
internal sealed class OutgoingCalls(GrainKeeperClient client, Func<CancellationToken, Task<RecordReference>> getRecord)
{
    private readonly Lock _lock = new();
    private readonly VoteLedger _ledger = new();

    /// <summary>Whether it belongs to an open branch, whose calls all run within <see cref="Hold"/>.</summary>
    public bool HoldsAll { get => _ledger.HoldsAll; set => _ledger.HoldsAll = value; }

    /// <summary>The ids of an outermost caller's databases, whose rows its own endpoints would miss.</summary>
    public IEnumerable<string> OwnDatabases { get; set; } = [];

    /// <summary>Runs a call, and counts its votes if it returns, and the calls that contain it do too.</summary>
    public async Task<T> RunAsync<T>(CallToken token, Func<ServiceCall, Task<T>> send, CancellationToken cancellation)
    {
        var call = Enter(Begin(token));
        try
        {
            var result = await send(call).OnPool();
            await ReturnAsync(call, cancellation).OnPool();
            return result;
        }
        catch
        {
            Fail(call);
            throw;
        }
    }

    /// <summary>Begins a call within the last one of the caller's flow.</summary>
    public ServiceCall Begin(CallToken token)
    {
        client.BranchReports.Subscribe();
        var around = Array.Find(WorkScope.Current.Calls, call => call.Calls == this)?.Votes;
        return new(this, WithLedger(own => own.Begin(around)) ?? throw EndedWithoutCall(token), token);
    }

    /// <summary>Ends a call that has returned. Its votes go to the call around it, or count.</summary>
    public async Task ReturnAsync(ServiceCall call, CancellationToken token)
    {
        await EndHeldAsync(call, token).OnPool();
        Require(call.Token, own => own.Return(call.Votes));
    }

    /// <summary>Begins a call whose votes do not count by themselves, until the nearest async method returns.</summary>
    public ServiceCall Hold(CallToken token) => Enter(new(this, new CallVotes(null), token));

    /// <summary>Ends a call, and returns its verified votes, which the caller must count or drop.</summary>
    public async Task<IReadOnlyList<BranchVote>> EndHeldAsync(ServiceCall call, CancellationToken token)
    {
        var votes = WithLedger(_ => call.Votes.End());
        await VerifyAsync(votes, call.Token.Record, token).OnPool();
        return votes;
    }

    /// <inheritdoc cref="VoteLedger.Fail"/>
    public void Fail(ServiceCall call) => Change(call.Token.Record, own => own.Fail(call.Votes));

    /// <summary>Numbers a request, and describes it. A branch may first have to wait for its own record.</summary>
    public async Task<(int Number, string Header)> BeginRequestAsync(string service, CancellationToken token)
    {
        var own = await getRecord(token).OnPool();
        var request = DescribeRequest(service, EnlistedTransactionRecord.SenderOf(own.Id));
        return (request.Number, CallHeader.Format(request));
    }

    /// <inheritdoc cref="CallLedger.Begin"/>
    /// <param name="service">The <see cref="IncomingRequest.Service"/> of this program.</param>
    /// <param name="sender">See <see cref="CallRequest.Sender"/>. It is 0 if the description is not sent.</param>
    /// <exception cref="BadArgumentsException">The transaction has called too many services.</exception>
    public CallRequest DescribeRequest(string service, long sender = 0)
    {
        string[] keys = [.. OwnDatabases.Select(id => OpenCall.KeyOf(service, id))];
        var request = WithLedger(own => own.Calls.Begin(sender, keys));
        return request.Separate.Count <= BranchVote.MaxBranches ? request : throw BranchVote.TooMany();
    }

    /// <inheritdoc cref="CallLedger.Requests"/>
    public int Requests => WithLedger(own => own.Calls.Requests);

    /// <inheritdoc cref="CallLedger.KeysAfter"/>
    public IReadOnlyList<string> KeysAfter(int request) => WithLedger(own => own.Calls.KeysAfter(request));

    /// <inheritdoc cref="CallLedger.HasUsed"/>
    public bool HasUsed(string key) => WithLedger(own => own.Calls.HasUsed(key));

    /// <summary>Sets <see cref="CallLedger.Inherited"/>.</summary>
    public void Inherit(IEnumerable<string> keys) => WithLedger(own => own.Calls.Inherited = keys);

    /// <inheritdoc cref="CallLedger.Fail"/>
    public void Fail(int request)
    {
        lock (_lock)
        {
            _ledger.Calls.Fail(request);
        }
    }

    /// <inheritdoc cref="CallLedger.NoteMisdirected"/>
    public void NoteMisdirected()
    {
        lock (_lock)
        {
            _ledger.Calls.NoteMisdirected();
        }
    }

    /// <inheritdoc cref="VoteLedger.CloseOpenBranches"/>
    public (IReadOnlyList<CountedCalls> Open, bool HasMissed) CloseOpenBranches(string caller) =>
        Change(caller, own => (own.CloseOpenBranches(), own.Calls.HasMissed));

    /// <inheritdoc cref="VoteLedger.HasUnseenCall"/>
    public bool HasUnseenCall(IEnumerable<string> ownKeys) => WithLedger(own => own.HasUnseenCall(ownKeys));

    /// <summary>Lets an open branch prepare, and counts its votes. Returns them; null if it has aborted.</summary>
    /// <exception cref="InvalidOperationException">It has aborted for a reason that will not pass.</exception>
    public async Task<BranchVote[]?> PrepareAsync(CountedCalls calls, string caller, CancellationToken token)
    {
        var (text, reason) = await OwnerMessages.AskAsync(client, calls, token).OnPool();
        if (reason is not null)
        {
            _ = EndAsync(calls.Record, caller);
            throw new InvalidOperationException($"the service could not prepare: {reason}");
        }

        if (text is null)
        {
            return null;
        }

        var votes = BranchVote.Parse(text, caller);
        ThrowIfRefused(VoteLedger.CheckPrepared(calls, votes));
        await VerifyAsync(votes[1..], caller, token).OnPool();
        ThrowIfRefused(WithLedger(own => own.CountPrepared(votes)));
        return votes;
    }

    /// <inheritdoc cref="VoteLedger.Count"/>
    public void Count(IReadOnlyList<BranchVote> votes, CallToken token) => Require(token, own => own.Count(votes));

    /// <inheritdoc cref="VoteLedger.Close"/>
    public IReadOnlyList<BranchVote> Close() => WithLedger(own => own.Close());

    /// <inheritdoc cref="VoteLedger.Drop"/>
    public void Drop(IEnumerable<BranchVote> votes, string caller) => Change(caller, own => own.Drop(votes));

    /// <inheritdoc cref="VoteLedger.DropAll"/>
    public void DropAll(string caller) => Change(caller, own => own.DropAll());

    /// <summary>Changes the ledger, and throws if that refuses.</summary>
    public void Require(CallToken token, Func<VoteLedger, VoteRefusal?> change)
    {
        var refusal = Change(token.Record, change);
        ThrowIfRefused(refusal == VoteRefusal.AfterClose ? throw EndedWithoutCall(token) : refusal);
    }

    /// <inheritdoc cref="VoteLedger.Withdraw"/>
    public void Withdraw(CallVotes call, BranchVote[] votes, string caller) =>
        Change(caller, own => own.Withdraw(call, votes));

    public bool HasEnded(CallVotes call) => WithLedger(_ => call.HasEnded);

    /// <summary>After a commit: waits until the databases of all branches show it.</summary>
    public Task WaitUntilAppliedAsync(CancellationToken token) =>
        Task.WhenAll(Close().Select(vote => client.BranchReports.WaitAsync(vote.Record, token).InContext()));

    private static ServiceCall Enter(ServiceCall call)
    {
        WorkScope.Current = WorkScope.Current.With(call);
        return call;
    }

    /// <summary>Reads the records for <see cref="BranchVote.Verify"/>, and throws its first refusal.</summary>
    private async Task VerifyAsync(IReadOnlyList<BranchVote> votes, string caller, CancellationToken token)
    {
        var (store, ids) = (client.EnlistedTransactions, votes.Select(v => v.Record).Distinct().ToList());
        var found = await store.ReadAsync(ids, ReadConsistency.Sequential, token).OnPool();
        if (found.Count < ids.Count)
        {
            found = await store.ReadAsync(ids, ReadConsistency.Linearizable, token).OnPool();
        }

        foreach (var id in ids)
        {
            var branch = found.GetValueOrDefault(id);
            switch (BranchVote.Verify(branch?.State, branch?.Record, caller))
            {
                case null:
                    break;
                case VoteRefusal.Unreadable:
                    var path = RecordStore.PathOf(id);
                    throw new NoAuthException(
                        $"the caller cannot read the record {path} of a branch: grant the identities of all services "
                        + $"all permissions on {RecordStore.Root} and in their DefaultAcl",
                        path);
                case VoteRefusal.Foreign:
                case VoteRefusal.Missing when !await store.IsOwnAsync(id, token).OnPool():
                    throw BranchVote.Foreign(id);
                default:
                    throw new OperationTimeoutException($"branch {id}: {BranchRun.EndedEarly}", null)
                    {
                        IsNotApplied = true,
                    };
            }
        }
    }

    private T WithLedger<T>(Func<VoteLedger, T> use)
    {
        lock (_lock)
        {
            return use(_ledger);
        }
    }

    /// <summary>Changes the ledger, and begins to end the branches that it has dropped.</summary>
    private T Change<T>(string caller, Func<VoteLedger, T> change)
    {
        var (result, dropped) = WithLedger(own => (change(own), own.TakeDropped()));
        foreach (var record in dropped)
        {
            _ = EndAsync(record, caller);
        }

        return result;
    }

    private void Change(string caller, Action<VoteLedger> change) => Change(caller, own =>
    {
        change(own);
        return true;
    });

    private static void ThrowIfRefused(VoteRefusal? refusal)
    {
        if (refusal is not null)
        {
            throw refusal switch
            {
                VoteRefusal.AfterCall => new InvalidOperationException(
                    "the response has arrived after its call: await all requests in the call"),
                VoteRefusal.Misdirected => new JoinFailedException(JoinFailure.Misdirected),
                VoteRefusal.Unseen => new JoinFailedException(JoinFailure.Separate),
                VoteRefusal.TooMany => BranchVote.TooMany(),
                _ => BranchVote.Malformed(),
            };
        }
    }

    private static InvalidOperationException EndedWithoutCall(CallToken token) =>
        new($"transaction {token.Transaction} has ended without this call: await all calls before the commit");

    private async Task EndAsync(string record, string caller)
    {
        AmbientWork.Leave();
        try
        {
            var store = client.EnlistedTransactions;
            if (await store.ReadAsync(record, default).OnPool() is { } found
                && BranchVote.Verify(found.State, found.Record, caller) is null)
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
