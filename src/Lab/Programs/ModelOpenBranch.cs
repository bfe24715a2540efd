using GrainKeeper.Common.AtomicCommit.Programs;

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
