using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Programs;

/// <summary>Hosts the <see cref="VoteLedger"/> of a caller, as <c>OutgoingCalls</c> and the HTTP handler do.</summary>
/// <param name="program">The caller.</param>
/// <param name="store">Its session.</param>
/// <param name="transaction">Its transaction.</param>
internal sealed class ModelCalls(ModelProgram program, ModelStore store, ModelTransaction transaction)
{
    // Long enough for a request of the service to fail.
    private const long Timeout = ModelProcess.RequestTimeout + (2 * EventLoop.Second);

    private readonly VoteLedger _ledger = new();

    /// <summary>Makes a call with one request. Returns whether it counts.</summary>
    public async Pending<bool> RunAsync(PlannedCall planned)
    {
        var call = _ledger.Begin(null)!;
        var request = _ledger.Calls.Begin(EnlistedTransactionRecord.SenderOf(transaction.Id));
        var (votes, row) = planned.Other is null
            ? (await SendAsync(planned, request), null)
            : await ContinueAsync(planned, request);
        votes = Array.ConvertAll(votes, vote => vote with { Request = request.Number });
        if (votes is [] || _ledger.Receive(call, votes, []) is not null)
        {
            _ledger.Calls.Fail(request.Number);
        }
        else if (!await VerifyAsync([.. call.End().Select(vote => vote.Record)]))
        {
            _ledger.Fail(call);
        }
        else if (_ledger.Return(call) is null)
        {
            transaction.CountedRows.AddRange(row is null ? [] : [row]);
            Array.ForEach(votes, vote => program.World[vote.Record].Counts = true);
            return true;
        }

        EndDropped();
        return false;
    }

    /// <summary>Ends the calls, and returns the beginning of the commit.</summary>
    public CommitInput.Commit Close(Decider decider, IReadOnlyList<CommitParticipant> participants)
    {
        CommittedRecord[] votes = [.. _ledger.Close().Select(vote => new CommittedRecord(vote.Record, vote.Committed))];
        var open = _ledger.CloseOpenBranches();
        EndDropped();
        var hasMissed = _ledger.Calls.HasMissed || _ledger.HasUnseenCall([]);
        return new(decider, participants, votes) { Open = open, HasMissedCall = hasMissed };
    }

    /// <summary>Asks a branch to prepare, as <c>OwnerMessages</c> does. Returns its votes, or none.</summary>
    public async Pending<IReadOnlyList<CommittedRecord>> PrepareAsync(CountedCalls calls)
    {
        var label = $"ask {calls.Record} to prepare {string.Join(',', calls.Numbers)}";
        if (await store.CallAsync(store.Tree.WriteOwner(label, calls.Record, calls.Numbers)) is not (true, true))
        {
            return [];
        }

        var answer = store.Tree.WatchMessageAsync<IReadOnlyList<CommittedRecord>>(calls.Record);
        var voted = new Pending<bool>();
        answer.OnCompleted(() => voted.Complete(true));
        var parts = answer.IsCompleted || await program.WaitAsync(voted, ModelCommit.Timeout) ? await answer : null;
        return VotesOf(parts) is [_, ..] votes && VoteLedger.CheckPrepared(calls, votes) is null
            && await VerifyAsync([.. votes[1..].Select(vote => vote.Record)]) && _ledger.CountPrepared(votes) is null
            ? parts!
            : [];
    }

    private static BranchVote[] VotesOf(IReadOnlyList<CommittedRecord>? parts) =>
        [.. parts?.Select(part => new BranchVote(part.Id, part.Data)) ?? []];

    private async Pending<BranchVote[]> SendAsync(PlannedCall call, CallRequest request)
    {
        var message = new ModelMessage(program, call.Service, $"call in {transaction.Id}", false, IsRead: false);
        var reply = await program.ExchangeAsync<IReadOnlyList<CommittedRecord>>(
            message, Timeout, answer => _ = call.Service.JoinAsync(transaction, request, call.Work, answer));
        return VotesOf(reply.Value);
    }

    /// <summary>Sends a request to an open branch, and again if it has no response.</summary>
    private async Pending<(BranchVote[] Votes, ModelRow? Row)> ContinueAsync(PlannedCall call, CallRequest request)
    {
        var earlier = transaction.CountedRows.ToArray();
        var sent = await SendToOpenAsync(call, request);
        var reply = (sent.IsAnswered ? sent : await SendToOpenAsync(call, request)).Value;
        if (reply is { IsMisdirected: true })
        {
            _ledger.Calls.NoteMisdirected();
        }

        if (reply?.Row is not { } row)
        {
            return ([], null);
        }

        transaction.HasMissedRow |= earlier.Except(row.Seen).Any();
        return (reply.HasSucceeded ? [new(row.Branch.Id, []) { Call = row.Call }] : [], row);
    }

    private Pending<Reply<CallReply>> SendToOpenAsync(PlannedCall call, CallRequest request)
    {
        var instance = program.World.Environment.Has(CallFault.Misdirection, program) ? call.Other! : call.Service;
        var message = new ModelMessage(program, instance, $"request {request.Number}", false, IsRead: false)
        {
            IsRepeatable = true,
        };
        return program.ExchangeAsync<CallReply>(message, Timeout, answer => _ = ServeAsync(answer));

        async Pending<bool> ServeAsync(Action<Reply<CallReply>, string> answer)
        {
            var reply = await instance.OpenBranchOf(transaction, request, call.Work).CallAsync(request);
            answer(new(true, reply), reply.HasSucceeded ? $"{reply.Row}" : reply.IsMisdirected ? "421" : "error");
            return true;
        }
    }

    private async Pending<bool> VerifyAsync(string[] ids) => ids is []
        || (await store.ReadAsync(ids) is { } found && ids.All(id => Array.Find(found, f => f.Id == id) is var one
            && BranchVote.Verify(one?.State, one?.Record, transaction.Root.Id) is null));

    private void EndDropped()
    {
        Array.ForEach(_ledger.TakeDropped(), id => _ = EndAsync(id));

        async Pending<bool> EndAsync(string id) => await VerifyAsync([id]) && (await store.EndAsync(id)).IsAnswered;
    }
}
