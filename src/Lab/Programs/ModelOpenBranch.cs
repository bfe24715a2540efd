using GrainKeeper.Core.AtomicCommit.Programs;

namespace GrainKeeper.Lab.Programs;

/// <summary>Hosts an <see cref="OpenBranch"/>, as <c>ContinuedBranch</c> does. A call takes no time.</summary>
/// <param name="service">The instance.</param>
/// <param name="caller">The transaction.</param>
internal sealed class ModelOpenBranch(ModelProgram service, ModelTransaction caller)
{
    private const string Key = "service";

    private readonly Pending<bool> _begun = new();
    private readonly Pending<bool> _closing = new();
    private readonly Dictionary<int, int> _savepoints = [];
    private OpenBranch _core = null!;
    private ModelCommit _commit = null!;

    /// <summary>Whether further requests must open another branch.</summary>
    public bool IsClosed => _closing.IsCompleted;

    private ModelTree Tree => service.World.Tree;

    private ModelPart Part => _commit.Transaction.Parts[0];

    /// <summary>Begins the branch, which lasts until its outcome.</summary>
    public void Open(CallRequest first, TransactionPlan work) =>
        _ = service.JoinAsync(caller, first, work, Answer, ServeAsync);

    /// <summary>Runs a request.</summary>
    public async Pending<CallReply> CallAsync(CallRequest request)
    {
        if (!await _begun)
        {
            return new CallReply();
        }

        var effects = Step(new OpenBranchInput.Request(request));
        if (effects.OfType<OpenBranchEffect.Run>().FirstOrDefault()?.Call is not { } call || IsClosed)
        {
            return new() { IsMisdirected = effects.Contains(new OpenBranchEffect.Refuse(CallRefusal.Misdirected)) };
        }

        var environment = service.World.Environment;
        var row = new ModelRow(_commit.Transaction, call, [.. Part.Rows], environment.Has(CallFault.Grains, service))
        {
            Request = request.Number,
        };
        service.World.Checker.OnCalled(row, request);
        var hasSucceeded = !environment.Has(CallFault.Failure, service);
        Part.Rows.Add(row);
        Step(new OpenBranchInput.Ended(hasSucceeded, !row.HasGrains));
        return new() { Row = row, HasSucceeded = hasSucceeded };
    }

    /// <summary>Lets calls run until the caller commits. Returns whether the branch may prepare.</summary>
    private async Pending<bool> ServeAsync(ModelCommit commit, Pending<bool> released)
    {
        (_commit, _core) = (commit, new OpenBranch(commit.Transaction.Id, Key));
        _begun.Complete(await commit.Recording);
        var asked = Tree.WatchMessageAsync<IReadOnlyList<int>>(commit.Transaction.Id);
        var ended = new Pending<bool>();
        _ = EndAfterAsync(asked, ended);
        _ = EndAfterAsync(released, ended);
        _ = EndAfterAsync(_closing, ended);
        await service.WaitAsync(ended, ModelCommit.Timeout);
        Step(asked.IsCompleted && await asked is { } counted
            ? new OpenBranchInput.Prepare(counted)
            : new OpenBranchInput.Broken());
        _closing.Complete(true);
        return _core.State == OpenBranchState.Closed;
    }

    private static async Pending<bool> EndAfterAsync<T>(Pending<T> cause, Pending<bool> ended)
    {
        await cause;
        ended.Complete(true);
        return true;
    }

    private void Answer(Reply<IReadOnlyList<CommittedRecord>> votes, string label)
    {
        _closing.Complete(true);
        _begun.Complete(false);
        _ = votes.IsAnswered ? _commit.Store.CallAsync(Tree.WriteOwner(label, votes.Value[0].Id, votes.Value)) : null;
    }

    private List<OpenBranchEffect> Step(OpenBranchInput input)
    {
        List<OpenBranchEffect> effects = [];
        _core.Step(input, effects);
        foreach (var effect in effects)
        {
            switch (effect)
            {
                case OpenBranchEffect.Run or OpenBranchEffect.Undo when Part.State != PartState.Open:
                    return Step(new OpenBranchInput.Broken());
                case OpenBranchEffect.Run run:
                    _savepoints[run.Call.Number] = Part.Rows.Count;
                    break;
                case OpenBranchEffect.Undo undo:
                    var later = Part.Rows.Skip(_savepoints[undo.Number]).ToList();
                    Part.Rows.RemoveAll(row => later.Contains(row) && !row.HasGrains);
                    break;
                case OpenBranchEffect.Abort:
                    _closing.Complete(true);
                    break;
            }
        }

        return effects;
    }
}

/// <summary>The calls of one transaction to an open branch, as the HTTP handler makes them.</summary>
/// <param name="program">The caller.</param>
/// <param name="store">Its session.</param>
/// <param name="transaction">Its transaction.</param>
internal sealed class ModelOpenCalls(ModelProgram program, ModelStore store, ModelTransaction transaction)
{
    public CallLedger Ledger { get; } = new();

    /// <summary>Makes a call, and counts it if it succeeds. A request without a response is sent again.</summary>
    public async Pending<bool> RunAsync(PlannedCall call)
    {
        var request = Ledger.Begin(EnlistedTransactionRecord.SenderOf(transaction.Id));
        var earlier = transaction.CountedRows.ToArray();
        var sent = await SendAsync(call, request);
        var reply = (sent.IsAnswered ? sent : await SendAsync(call, request)).Value;
        if (reply?.Row is { } row)
        {
            transaction.HasMissedRow |= earlier.Except(row.Seen).Any();
            if (reply.HasSucceeded && Ledger.Receive(row.Branch.Id, row.Call)
                && await store.ReadAsync([row.Branch.Id]) is [{ State: EnlistedTransactionState.Open }])
            {
                Ledger.Count(row.Branch.Id, row.Call);
                transaction.CountedRows.Add(row);
                return row.Branch.Counts = true;
            }
        }

        if (reply is { IsMisdirected: true })
        {
            Ledger.NoteMisdirected();
        }

        Ledger.Fail(request.Number);
        return false;
    }

    /// <summary>Asks a branch to prepare, as <c>OwnerMessages</c> does. Returns its votes, or none.</summary>
    public async Pending<IReadOnlyList<CommittedRecord>> PrepareAsync(CountedCalls calls)
    {
        var label = $"ask {calls.Record} to prepare {string.Join(',', calls.Numbers)}";
        if (await store.CallAsync(store.Tree.WriteOwner(label, calls.Record, calls.Numbers)) is not (true, true))
        {
            return [];
        }

        var votes = store.Tree.WatchMessageAsync<IReadOnlyList<CommittedRecord>>(calls.Record);
        var voted = new Pending<bool>();
        votes.OnCompleted(() => voted.Complete(true));
        return (votes.IsCompleted || await program.WaitAsync(voted, ModelCommit.Timeout) ? await votes : null) ?? [];
    }

    private Pending<Reply<CallReply>> SendAsync(PlannedCall call, CallRequest request)
    {
        var instance = program.World.Environment.Has(CallFault.Misdirection, program) ? call.Other! : call.Service;
        var message = new ModelMessage(program, instance, $"request {request.Number}", false, IsRead: false)
        {
            IsRepeatable = true,
        };
        return program.ExchangeAsync<CallReply>(message, ModelCalls.Timeout, answer => _ = ServeAsync(answer));

        async Pending<bool> ServeAsync(Action<Reply<CallReply>, string> answer)
        {
            var reply = await instance.OpenBranchOf(transaction, request, call.Work).CallAsync(request);
            answer(new(true, reply), reply.HasSucceeded ? $"{reply.Row}" : reply.IsMisdirected ? "421" : "error");
            return true;
        }
    }
}

/// <summary>The response to a call of an open branch.</summary>
internal sealed record CallReply
{
    /// <summary>What the endpoint has written; null if it has not run.</summary>
    public ModelRow? Row { get; init; }

    public bool HasSucceeded { get; init; }

    public bool IsMisdirected { get; init; }
}

/// <summary>The change that one run of a call has made.</summary>
/// <param name="branch">Its branch.</param>
/// <param name="call">Its vote.</param>
/// <param name="seen">The rows that it has read.</param>
/// <param name="hasGrains">Whether a savepoint cannot undo it.</param>
internal sealed class ModelRow(ModelTransaction branch, OpenCall call, ModelRow[] seen, bool hasGrains)
{
    public ModelTransaction Branch => branch;

    public OpenCall Call => call;

    public ModelRow[] Seen => seen;

    public bool HasGrains => hasGrains;

    /// <summary>The number of its request.</summary>
    public int Request { get; init; }

    public override string ToString() => $"call {call.Number} of {branch.Id}";
}

/// <summary>How a call to an open branch can differ from the normal one.</summary>
internal enum CallFault
{
    /// <summary>The next call begins before it has ended.</summary>
    Overlap,

    /// <summary>It reaches the other instance.</summary>
    Misdirection,

    /// <summary>It uses grains.</summary>
    Grains,

    /// <summary>Its endpoint fails after it has written.</summary>
    Failure,
}
