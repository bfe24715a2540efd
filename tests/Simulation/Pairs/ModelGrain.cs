using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Grains;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// A grain of a user's cluster that takes part in one transaction. Its activations run <see cref="EnlistedState"/> on a
/// storage with ETags. They are replaced at random, and a replaced one may continue to receive calls.
/// </summary>
/// <param name="record">The transaction's record.</param>
/// <param name="access">How the transaction uses the state.</param>
/// <param name="random">Random numbers.</param>
/// <param name="finish">Receives the outcome that the storage gets: true for a commit.</param>
internal sealed class ModelGrain(RecordReference record, GrainAccess access, SimRandom random, Action<bool> finish)
{
    private static readonly Guid Id = Guid.AllBitsSet;
    private readonly List<Activation> _activations = [];
    private StoredVersions _stored = new(0, default, []);
    private bool _hasRead;

    public bool IsPrepared => _stored.IsPending(Id);

    public GrainAccess Access => access;

    /// <summary>Whether it has voted Yes, and the storage has not cancelled its version.</summary>
    public bool IsPredecessor => _hasRead || IsPrepared || _stored.Committed > 0;

    /// <summary>Whether a next transaction that conflicts with it has got its turn.</summary>
    public bool HasAdmitted { get; set; }

    /// <summary>Stores the prepared version or the reader, and returns the vote.</summary>
    public bool Prepare()
    {
        _activations.Add(new Activation(_stored));
        var own = new Activation(_stored);
        _activations.Add(own);
        if (access != GrainAccess.Update)
        {
            own.Core.Lock(Id, record.ToString(), 0).IsExclusive = access == GrainAccess.ExclusiveRead;
            own.Core.PrepareRead(Id, record.ToString(), 0);
            Touch(own);
            return _hasRead = own.Core.Unapplied.IsStored(Id);
        }

        var branch = own.Core.Prepare(Id, record.ToString(), default, 0)!;
        own.Seen = _stored = new(0, default, [new PendingVersion(1, default, Id, branch.Record)]);
        own.Core.Stored(_stored.Pending, null, null, 0);
        return own.Core.Vote(branch) is not null;
    }

    /// <summary>Delivers a commit, and throws unless it is proven. Returns why it is impossible, or null.</summary>
    public string? Commit(bool isApplied = false)
    {
        var activation = Route();
        if (access != GrainAccess.Update)
        {
            if (isApplied && random.Chance(0.8))
            {
                activation.Core.Unapplied.Remove(Id);
            }

            return null;
        }

        if (!Confirm(activation, isApplied) && IsPrepared)
        {
            _activations.Remove(activation);
            throw new IOException("the activation is outdated");
        }

        return _stored.HasReached(1, default) ? null : "the grain has aborted";
    }

    /// <summary>Delivers an abort.</summary>
    public void Abort()
    {
        var activation = Route();
        activation.Core.Unapplied.Remove(Id);
        Cancel(activation);
    }

    /// <summary>Lets an activation read the record, and act on it.</summary>
    public async Task AskAsync(OutcomeInquiry inquiry, long now)
    {
        var activation = Route();
        foreach (var branch in activation.Core.TakeDue(now))
        {
            branch.Wait(now);
            var reference = RecordReference.Parse(branch.Record);
            var mayBeRestored = activation.Core.MayBeRestored(Id);
            var outcome = await inquiry.AskAsync(reference, mayBeRestored, () => Task.FromResult(IsPrepared), default);
            switch (branch.Follow(outcome))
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

    /// <summary>Returns whether the next transaction may read its rows now, and could commit afterwards.</summary>
    public async Task<bool> AdmitsNextAsync(OutcomeInquiry inquiry, bool isExclusive)
    {
        if (_hasRead && random.Chance(0.3))
        {
            // A plain transaction of Orleans.
            Touch(Route());
        }

        // The write of an outdated activation would fail.
        var activation = Route() is var any && ReferenceEquals(any.Seen, _stored) ? any : new Activation(_stored);
        if (activation.Core.Unapplied.FindConflict(isExclusive) is { } id
            && await inquiry.HasFinishedAsync(id, default))
        {
            activation.Core.Unapplied.Remove(id);
        }

        return activation.Core.FindPredecessor(isExclusive) is null && ReferenceEquals(activation.Seen, _stored);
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

    /// <summary>Writes the timestamp of a read. The write may fail.</summary>
    private void Touch(Activation activation)
    {
        if (ReferenceEquals(activation.Seen, _stored) && random.Chance(0.9))
        {
            activation.Seen = _stored = _stored with { Unapplied = activation.Core.UnappliedAfter(null) };
            activation.Core.Unapplied.Stored(_stored.Unapplied);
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

/// <summary>How a transaction uses a state.</summary>
internal enum GrainAccess
{
    Update,
    ExclusiveRead,
    Read,
}
