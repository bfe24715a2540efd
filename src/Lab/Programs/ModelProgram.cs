using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Lab.Programs;

/// <summary>A program that runs transactions, or branches for its callers.</summary>
internal sealed class ModelProgram(ProgramWorld world, string name) : ModelProcess(world, name)
{
    private readonly List<ModelCommit> _commits = [];
    private readonly Dictionary<ModelTransaction, ModelOpenBranch> _open = [];
    private ModelSession? _session;

    /// <summary>Its newest transaction or branch since its start, or null.</summary>
    public ModelCommit? Newest => _commits.LastOrDefault();

    /// <summary>Runs a transaction. It asks once more for an outcome that is in doubt.</summary>
    public async Pending<bool> RunAsync(string id, TransactionPlan plan)
    {
        var commit = Begin(new ModelTransaction(id, null), plan);
        if (await commit.WorkAsync() && await commit.CommitAsync(Decider.Program, DecideAsync) is null)
        {
            await commit.RetryAsync();
        }

        return await commit.DisposeAsync();

        // As MultiDecider.
        async Pending<CommitInput> DecideAsync(DecidingWrite write) =>
            await commit.Store.CallAsync(World.Tree.Decide(write)) switch
            {
                (true, { } versions) => new CommitInput.Decided { Versions = versions },
                (true, null) => new CommitInput.Refused(),
                _ => new CommitInput.Unanswered(MayBeLocked: false),
            };
    }

    /// <summary>Runs a branch, as <c>BranchRun</c> and <c>CallerDecider</c> do.</summary>
    /// <param name="caller">The transaction that the request names.</param>
    /// <param name="request">The description of the request.</param>
    /// <param name="work">The branch's work.</param>
    /// <param name="answer">Sends the votes, or a failure.</param>
    /// <param name="serve">Runs the calls of an open branch. It also receives the end of the caller.</param>
    public async Pending<bool> JoinAsync(
        ModelTransaction caller,
        CallRequest request,
        TransactionPlan work,
        Action<Reply<IReadOnlyList<CommittedRecord>>, string> answer,
        Func<ModelCommit, Pending<bool>, Pending<bool>>? serve = null)
    {
        var (tree, deadline) = (World.Tree, World.Loop.Now + ModelCommit.Timeout);
        if (await CallAsync(tree.Read([caller.Id]), OpenSession()) is not (true, [{ Owner: not null }]))
        {
            answer(default, "error");
            return false;
        }

        var number = World.Transactions.Count(t => t.Caller == caller) + 1;
        var commit = Begin(
            new($"{caller.Id}.{number}", caller) { Request = request, Continues = serve is not null }, work);
        var (hasVoted, released) = (false, tree.WatchOwnerAsync(caller.Id));
        _ = await commit.WorkAsync() && (serve is null || await serve(commit, released))
            && await commit.CommitAsync(Decider.Caller, VoteAsync) == Decision.Commit;
        await commit.DisposeAsync();
        if (!hasVoted)
        {
            answer(default, "error");
        }

        return true;

        async Pending<CommitInput> VoteAsync(DecidingWrite write)
        {
            hasVoted = true;
            World.Checker.OnVoting(commit.Transaction);
            answer(new(true, write.Parts), $"vote of {write.Id}");
            var ended = tree.WatchOwnerAsync(write.Id);
            _ = ReleaseAsync(ended);
            var mayBeLocked = !await WaitAsync(ended, deadline - World.Loop.Now);
            var found = mayBeLocked ? null : await commit.Store.ReadAsync([write.Id]);
            if (found is [{ State: EnlistedTransactionState.Deciding }]
                && await WaitAsync(tree.WatchOutcomeAsync(write.Id), ModelCommit.Timeout))
            {
                found = await commit.Store.ReadAsync([write.Id]);
            }

            return found is [{ State: EnlistedTransactionState.Committed }]
                ? new CommitInput.Decided()
                : new CommitInput.Unanswered(mayBeLocked);
        }

        async Pending<bool> ReleaseAsync(Pending<bool> ended)
        {
            ended.Complete(await released);
            return true;
        }
    }

    /// <summary>Returns the branch that takes the calls of a transaction, which the first call opens.</summary>
    public ModelOpenBranch OpenBranchOf(ModelTransaction caller, CallRequest request, TransactionPlan work)
    {
        if (_open.GetValueOrDefault(caller) is not { IsClosed: false } branch)
        {
            (branch = _open[caller] = new ModelOpenBranch(this, caller)).Open(request, work);
        }

        return branch;
    }

    protected override void OnStopped(bool isCrash)
    {
        if (_session is { } session)
        {
            // Every suspension is longer than the session's timeout.
            World.Loop.After(ModelTree.SessionTimeout, () => World.Tree.Expire(session));
        }

        if (isCrash)
        {
            foreach (var part in _commits.SelectMany(c => c.Transaction.Parts))
            {
                part.Database.Disconnect(part);
            }

            _commits.Clear();
            _open.Clear();
            _session = null;
        }
    }

    private ModelSession OpenSession() => _session = _session is { IsOpen: true } ? _session : World.Tree.OpenSession();

    private ModelCommit Begin(ModelTransaction transaction, TransactionPlan plan)
    {
        World.Transactions.Add(transaction);
        _commits.Add(new ModelCommit(this, OpenSession(), transaction, plan));
        return _commits[^1];
    }
}
