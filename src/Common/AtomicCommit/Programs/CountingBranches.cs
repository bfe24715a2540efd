namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// Which branches belong to the commit of a caller in doubt. The branch of a lost or failed call may be prepared too.
/// That no record states a failure proves nothing, because a promotion can have lost that record.
/// </summary>
/// <remarks>
/// The first of these rules applies. If the log has the program's deciding write, a branch counts if that write
/// includes it. A branch with a decision, or a note of one, follows that. A branch counts if its decision was delegated
/// to a last database, and does not if that write has left it unchanged. A branch whose sender does not count does not
/// count. An open branch whose sender counts does. Any other counts if the operator names it.
/// <para>Two runs of one request never both count, but two branches of one run do. A failed request does not exclude a
/// branch by itself, because a service may replay its vote in a later response.</para>
/// </remarks>
internal sealed class CountingBranches
{
    private readonly string _caller;
    private readonly IReadOnlyList<string>? _named;
    private readonly List<KnownRecord> _branches;
    private readonly Dictionary<long, KnownRecord> _senders;
    private readonly Dictionary<string, bool?> _shown = [];
    private readonly bool _isWriteKnown;
    private readonly bool _isDelegated;

    /// <param name="caller">The outermost caller.</param>
    /// <param name="records">Its record, if that is known, and those of its branches.</param>
    /// <param name="named">The branches that the operator has named, or null.</param>
    public CountingBranches(string caller, IReadOnlyList<KnownRecord> records, IReadOnlyList<string>? named)
    {
        (_caller, _named, _branches) = (caller, named, [.. records.Where(r => r.Id != caller)]);
        _senders = _branches.ToDictionary(b => EnlistedTransactionRecord.SenderOf(b.Id));
        _isWriteKnown = records.Any(r => r.WasCommitted);
        _isDelegated = records.Any(r => r.IsDelegated);
    }

    /// <summary>Whether a record commits with the caller; null if only the operator can know that.</summary>
    public bool? Counts(KnownRecord record) =>
        record.Id == _caller ? true : Show(record) ?? _named?.Contains(record.Id);

    /// <summary>Returns why no commit is possible with the named branches, or null.</summary>
    public OperatorStep.Refuse? FindObjection()
    {
        if (_named?.FirstOrDefault(id => !_branches.Exists(b => b.Id == id)) is { } foreign)
        {
            return new(OperatorRefusal.Foreign, [new(foreign, null, new())]);
        }

        if (_branches.Find(b => _named?.Contains(b.Id) == true && Counts(b) == false) is { } failed)
        {
            return new(OperatorRefusal.Failed, [failed]);
        }

        // A branch that has finished is a choice too: if it has committed, its other attempts must not.
        var open = _branches.FindAll(b => Counts(b) is null);
        if (open.Exists(b => b.State == EnlistedTransactionState.InDoubt))
        {
            return new(OperatorRefusal.Ambiguous, open);
        }

        var counting = _branches.FindAll(b => Counts(b) == true);
        var repeated =
            from named in counting.Where(b => Show(b) is null)
            from other in counting.Where(b => b.Origin.IsOtherAttemptOf(named.Origin))
            select new OperatorStep.Refuse(OperatorRefusal.Repeated, [named, other]);
        return repeated.FirstOrDefault();
    }

    private static bool? DecisionOf(KnownRecord branch) => branch switch
    {
        { State: EnlistedTransactionState.InDoubt, Record.Chosen: { } chosen } =>
            chosen == EnlistedTransactionRecord.Commit,
        { State: EnlistedTransactionState.Aborted } or { Record.Decision: EnlistedTransactionRecord.Abort } => false,
        { Record.Decision: EnlistedTransactionRecord.Commit } => true,
        _ => null,
    };

    /// <summary>Returns what the records prove about a branch, given the choices for the branches above it.</summary>
    private bool? Show(KnownRecord branch)
    {
        // The first entry ends the search if damaged records name each other.
        if (_shown.TryAdd(branch.Id, null))
        {
            _shown[branch.Id] = _isWriteKnown ? branch.WasCommitted
                : DecisionOf(branch) ?? FollowDelegation(branch) ?? FollowRequest(branch);
        }

        return _shown[branch.Id];
    }

    // A doubt without the last database proves nothing: a worker of an earlier version may have dropped that member.
    private bool? FollowDelegation(KnownRecord branch) =>
        branch.IsDelegated ? true : _isDelegated && branch.Record.Decision is null ? false : null;

    private bool? FollowRequest(KnownRecord branch)
    {
        var doesSenderCount = branch.Origin.Sender is not { } sender ? null
            : sender == EnlistedTransactionRecord.SenderOf(_caller) ? true
            : _senders.TryGetValue(sender, out var above) ? Counts(above)
            : null;

        // An open branch prepares only when its sender commits with it. Otherwise it has nothing to commit.
        return branch.Origin.Continues || doesSenderCount == false ? doesSenderCount : null;
    }
}
