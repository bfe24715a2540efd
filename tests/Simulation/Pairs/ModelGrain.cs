using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// A grain of a user's cluster that takes part in one transaction. Its activations run <see cref="EnlistedState"/> on a
/// storage with ETags. They are replaced at random, and a replaced one may continue to receive calls.
/// </summary>
/// <param name="record">The transaction's record.</param>
/// <param name="random">Random numbers.</param>
/// <param name="finish">Receives the outcome that the storage gets: true for a commit.</param>
internal sealed class ModelGrain(RecordReference record, SimRandom random, Action<bool> finish)
{
    private static readonly Guid Id = Guid.AllBitsSet;
    private readonly List<Activation> _activations = [];
    private StoredVersions _stored = new(0, default, []);

    public bool IsPrepared => _stored.IsPending(Id);

    /// <summary>Whether the next writer gets the state of this transaction.</summary>
    public bool HasVersion => IsPrepared || _stored.Committed > 0;

    /// <summary>Whether a next writer has got its turn.</summary>
    public bool HasAdmitted { get; set; }

    /// <summary>Stores the prepared version, and returns the vote.</summary>
    public bool Prepare()
    {
        _activations.Add(new Activation(_stored));
        var own = new Activation(_stored);
        _activations.Add(own);
        var branch = own.Core.Prepare(Id, record.ToString(), default, 0)!;
        own.Seen = _stored = new(0, default, [new PendingVersion(1, default, Id, branch.Record)]);
        own.Core.Stored(_stored.Pending, null, null, 0);
        return own.Core.Vote(branch) is not null;
    }

    /// <summary>Delivers a commit, and throws unless it is proven. Returns why it is impossible, or null.</summary>
    public string? Commit(bool isApplied = false)
    {
        var activation = Route();
        if (!Confirm(activation, isApplied) && IsPrepared)
        {
            _activations.Remove(activation);
            throw new IOException("the activation is outdated");
        }

        return _stored.HasReached(1, default) ? null : "the grain has aborted";
    }

    /// <summary>Delivers an abort.</summary>
    public void Abort() => Cancel(Route());

    /// <summary>Lets an activation read the record, and act on it.</summary>
    public async Task AskAsync(OutcomeInquiry inquiry, long now)
    {
        var activation = Route();
        foreach (var branch in activation.Core.TakeDue(now))
        {
            branch.Wait(now);
            var reference = RecordReference.Parse(branch.Record);
            switch (branch.Follow(await inquiry.AskAsync(reference, () => Task.FromResult(IsPrepared), default)))
            {
                case Decision.Commit:
                    Confirm(activation);
                    break;
                case Decision.Abort:
                    Cancel(activation);
                    break;
            }
        }
    }

    /// <summary>Returns whether the next writer may read its rows now, and could commit afterwards.</summary>
    public async Task<bool> AdmitsNextAsync(OutcomeInquiry inquiry)
    {
        // The write of an outdated activation would fail.
        var activation = Route() is var any && ReferenceEquals(any.Seen, _stored) ? any : new Activation(_stored);
        if (activation.Core.Unapplied.FirstOrDefault() is { } id && await inquiry.IsAppliedAsync(id, default))
        {
            activation.Core.Applied(id);
        }

        return activation.Core.FindPredecessor() is null && ReferenceEquals(activation.Seen, _stored);
    }

    private Activation Route()
    {
        _activations.RemoveAll(_ => random.Chance(0.2));
        if (_activations.Count == 0 || random.Chance(0.3))
        {
            _activations.Add(new Activation(_stored));
        }

        return random.Pick(_activations);
    }

    private bool Confirm(Activation activation, bool isApplied = false)
    {
        if (activation.Core.Commit(Id, isApplied) is not { } branch)
        {
            return false;
        }

        Write(activation, commit: true);
        return branch.Stage == GrainBranchStage.Committed;
    }

    private void Cancel(Activation activation)
    {
        if (activation.Core.Release(Id) is not null)
        {
            Write(activation, commit: false);
        }
    }

    /// <summary>A write may fail before or after it takes effect. Orleans then reads the storage again.</summary>
    private void Write(Activation activation, bool commit)
    {
        var isStored = ReferenceEquals(activation.Seen, _stored) && random.Chance(0.9);
        if (isStored)
        {
            _stored = new(commit ? 1 : 0, default, []) { Unapplied = activation.Core.UnappliedAfter(commit ? 1 : 0) };
            finish(commit);
        }

        activation.Seen = _stored;
        if (isStored && random.Chance(0.9))
        {
            activation.Core.Stored([], commit ? 1 : null, commit ? null : 0, 0);
        }
        else
        {
            activation.Core.Loaded(_stored.Pending, 0, _stored.Unapplied);
        }
    }

    private sealed class Activation
    {
        public Activation(StoredVersions stored) => Core.Loaded((Seen = stored).Pending, 0, stored.Unapplied);

        public EnlistedState Core { get; } = new();

        /// <summary>The content that it has read or written last, which serves as its ETag.</summary>
        public StoredVersions Seen { get; set; }
    }
}
