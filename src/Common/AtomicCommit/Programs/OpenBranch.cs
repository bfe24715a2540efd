namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// A branch that runs all calls of one caller in one database transaction, one at a time, and each after a savepoint.
/// It may prepare only if it has kept exactly the calls that count. Its <see cref="ProgramCommit"/> does the rest.
/// </summary>
/// <remarks>
/// A repeated request first waits 250 ms, because its caller may cancel it. Only a branch that does not continue may
/// use the key of another such branch. A context's key is known, and checked, when it opens.
/// </remarks>
/// <param name="record">The name of its record.</param>
/// <param name="key">See <see cref="OpenCall.Key"/>.</param>
internal sealed class OpenBranch(string record, string key)
{
    /// <summary>The maximum number of calls that a branch keeps, because each has a savepoint.</summary>
    public const int MaxCalls = 1_000;

    private readonly List<(int Number, int Request, bool IsReversible)> _calls = [];
    private readonly HashSet<int> _failed = [];
    private int _runs;

    public OpenBranchState State { get; private set; }

    /// <summary>Whether its key names no database. Its contexts then show which earlier calls it must see.</summary>
    public bool BeginsWithoutDatabase { get; init; }

    /// <summary>Whether a request would replace the last call, whose response may still be on its way.</summary>
    public bool IsRepetition(CallRequest request) => _calls is [.., var last] && last.Request == request.Number;

    /// <summary>Returns why a request must not use the database with a key in this branch; null if it may.</summary>
    public CallRefusal? FindRefusal(CallRequest request, string used) =>
        request.Open.GetValueOrDefault(used, record) != record ? CallRefusal.Misdirected
        : request.Separate.Contains(used) ? CallRefusal.Separate
        : null;

    /// <summary>Handles an input, and appends its effects. The host carries them out in order.</summary>
    public void Step(OpenBranchInput input, List<OpenBranchEffect> effects)
    {
        switch (State, input)
        {
            case (_, OpenBranchInput.Broken):
                Abort(effects);
                break;
            case (OpenBranchState.Idle, OpenBranchInput.Request request):
                Admit(request.Call, effects);
                break;
            case (OpenBranchState.Running, OpenBranchInput.Ended ended):
                (State, _calls[^1]) = (OpenBranchState.Idle, _calls[^1] with { IsReversible = ended.IsReversible });
                _ = ended.HasSucceeded || TryKeep(_calls.Count - 1, effects);
                break;
            case (OpenBranchState.Idle, OpenBranchInput.Prepare prepare):
                Prepare(prepare.Numbers, effects);
                break;
            case (OpenBranchState.Closed or OpenBranchState.Aborted, OpenBranchInput.Request):
                effects.Add(new OpenBranchEffect.Refuse(CallRefusal.Ended));
                break;
            default:
                Invariant.That(State == OpenBranchState.Aborted, $"an open branch is {State}, and receives {input}");
                break;
        }
    }

    private void Admit(CallRequest request, List<OpenBranchEffect> effects)
    {
        _failed.UnionWith(request.Failed);

        // A call must not see one that will never count. A repeated request replaces its earlier run.
        var kept = _calls.TakeWhile(c => !IsVoid(c.Request)).Count();
        if (FindRefusal(BeginsWithoutDatabase ? request with { Separate = [] } : request, key) is { } refusal)
        {
            effects.Add(new OpenBranchEffect.Refuse(refusal));
        }
        else if (_failed.Contains(request.Number) || !_calls.Skip(kept).All(c => IsVoid(c.Request))
            || !TryKeep(kept, effects))
        {
            effects.Add(new OpenBranchEffect.Refuse(CallRefusal.NotUndone));
        }
        else if (_calls.Count == MaxCalls)
        {
            effects.Add(new OpenBranchEffect.Refuse(CallRefusal.TooMany));
        }
        else
        {
            _calls.Add((++_runs, request.Number, IsReversible: false));
            State = OpenBranchState.Running;
            effects.Add(new OpenBranchEffect.Run(new OpenCall(key, _runs)));
        }

        if (_runs == 0)
        {
            // The request has opened it in vain.
            Abort(effects);
        }

        bool IsVoid(int number) => number == request.Number || _failed.Contains(number);
    }

    // A rollback removes only the last calls. So those that count must be the first ones.
    private void Prepare(IReadOnlyList<int> counted, List<OpenBranchEffect> effects)
    {
        if (!_calls.Take(counted.Count).Select(c => c.Number).SequenceEqual(counted))
        {
            Abort(effects);
        }
        else if (TryKeep(counted.Count, effects))
        {
            State = OpenBranchState.Closed;
            effects.Add(new OpenBranchEffect.Prepare());
        }
    }

    /// <summary>Undoes all calls after the first ones, or aborts.</summary>
    private bool TryKeep(int count, List<OpenBranchEffect> effects)
    {
        if (!_calls.Skip(count).All(c => c.IsReversible))
        {
            Abort(effects);
            return false;
        }

        if (count < _calls.Count)
        {
            effects.Add(new OpenBranchEffect.Undo(_calls[count].Number));
            _calls.RemoveRange(count, _calls.Count - count);
        }

        return true;
    }

    private void Abort(List<OpenBranchEffect> effects)
    {
        State = OpenBranchState.Aborted;
        effects.Add(new OpenBranchEffect.Abort());
    }
}

/// <summary>The states of an <see cref="OpenBranch"/>.</summary>
internal enum OpenBranchState
{
    /// <summary>It waits for a call, or for the caller's commit.</summary>
    Idle,

    /// <summary>A call runs.</summary>
    Running,

    /// <summary>It has exactly the calls that count, and continues like any other branch.</summary>
    Closed,

    /// <summary>It rolls back all calls.</summary>
    Aborted,
}

/// <summary>Why an <see cref="OpenBranch"/> does not run a request.</summary>
internal enum CallRefusal
{
    /// <summary>The branch is closed or aborted.</summary>
    Ended,

    /// <summary>The caller's earlier calls are in another branch.</summary>
    Misdirected,

    /// <summary>An earlier call is in a branch that does not continue.</summary>
    Separate,

    /// <summary>Another connection of the caller's open branches has the database.</summary>
    OtherConnection,

    /// <summary>The request has failed already, or would see the changes of one that has.</summary>
    NotUndone,

    /// <summary>The branch has <see cref="OpenBranch.MaxCalls"/>.</summary>
    TooMany,
}

/// <summary>What happens to an <see cref="OpenBranch"/>. While a call runs, only its end can.</summary>
internal abstract record OpenBranchInput
{
    public sealed record Request(CallRequest Call) : OpenBranchInput;

    /// <summary>The running call has ended.</summary>
    /// <param name="HasSucceeded">Whether its response has a vote.</param>
    /// <param name="IsReversible">Whether its savepoint covers all its changes. Grains have no savepoints.</param>
    public sealed record Ended(bool HasSucceeded, bool IsReversible) : OpenBranchInput;

    /// <summary>The caller commits, with the calls of <see cref="CountedCalls"/>.</summary>
    public sealed record Prepare(IReadOnlyList<int> Numbers) : OpenBranchInput;

    /// <summary>An effect has failed, and the host has left out the later ones. Or the branch's time is up.</summary>
    public sealed record Broken : OpenBranchInput;
}

/// <summary>What the host of an <see cref="OpenBranch"/> does.</summary>
internal abstract record OpenBranchEffect
{
    /// <summary>Create a savepoint, and run the request.</summary>
    public sealed record Run(OpenCall Call) : OpenBranchEffect;

    public sealed record Refuse(CallRefusal Reason) : OpenBranchEffect;

    /// <summary>Roll back to the savepoint of a call, and drop the votes of it and all later ones.</summary>
    public sealed record Undo(int Number) : OpenBranchEffect;

    /// <summary>Count the votes of the remaining calls, and begin the commit of the branch.</summary>
    public sealed record Prepare : OpenBranchEffect;

    /// <summary>Abandon the commit of the branch.</summary>
    public sealed record Abort : OpenBranchEffect;
}
