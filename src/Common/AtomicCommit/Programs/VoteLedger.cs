namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// Decides which votes of a caller's calls count. A vote counts if its response has succeeded, if its call and all
/// calls around that have returned before the commit, and if <see cref="BranchVote.Verify"/> has accepted its record.
/// Each other vote is dropped, also by a method that refuses it. So a call that has failed has no effect.
/// </summary>
internal sealed class VoteLedger
{
    private const int OwnRequest = -1;
    private readonly List<BranchVote> _counted = [];
    private readonly List<BranchVote> _countedCalls = [];
    private readonly List<string> _dropped = [];
    private string[] _ownKeys = [];
    private bool _isClosed;

    /// <summary>The requests, and the calls of open branches.</summary>
    public CallLedger Calls { get; } = new();

    /// <summary>Whether it belongs to an open branch, whose calls count only with the call that they serve.</summary>
    public bool HoldsAll { get; set; }

    /// <summary>Begins a call. Returns null if it could never count.</summary>
    /// <param name="around">The last call that its flow has begun, or null.</param>
    public CallVotes? Begin(CallVotes? around) =>
        around is { HasEnded: false } ? new(around) : HoldsAll ? null : new(null);

    /// <summary>Adds the votes of a successful response to its call.</summary>
    /// <param name="call">The call.</param>
    /// <param name="votes">At least one vote. All have the same request.</param>
    /// <param name="separate">See <see cref="CallLedger.NoteKeys"/>.</param>
    public VoteRefusal? Receive(CallVotes call, IReadOnlyList<BranchVote> votes, IEnumerable<string> separate)
    {
        Calls.NoteKeys(votes[0].Request, separate, votes.Select(vote => vote.Call?.Key).OfType<string>());
        return votes.All(vote => vote.Call is null || Calls.Receive(vote.Record, vote.Call))
            ? Add(call, votes)
            : Refuse(votes, VoteRefusal.Misdirected);
    }

    /// <summary>The same for a transport without keys, whose services could not refuse a second call.</summary>
    /// <param name="call">The call.</param>
    /// <param name="votes">The votes.</param>
    /// <param name="request">What the service would have learned from the request.</param>
    public VoteRefusal? ReceiveWithoutKeys(CallVotes call, IReadOnlyList<BranchVote> votes, CallRequest request)
    {
        var uses = votes.SelectMany(vote => vote.FindUses()).ToList();

        // A callback may have made further calls before it has sent its token.
        BranchVote[] timed = [.. votes.Select(vote => vote with { During = (request.Number, Calls.Requests) })];
        return uses.TrueForAll(use => request.AdmitsSeparate(use.Key, use.Follows))
            ? Receive(call, timed, uses.Where(use => !use.IsRead).Select(use => use.Key))
            : Refuse(votes, VoteRefusal.Unseen);
    }

    /// <summary>Drops the votes of a response that has failed later, unless the call has ended.</summary>
    public void Withdraw(CallVotes call, IReadOnlyList<BranchVote> votes)
    {
        if (!call.HasEnded)
        {
            call.Votes.RemoveAll(votes.Contains);
            Drop(votes);
        }
    }

    /// <summary>Drops the votes of a call that has thrown, or has received a vote with a wrong record.</summary>
    public void Fail(CallVotes call) => Drop(call.End());

    /// <summary>Passes the verified votes of a call that has returned to the call around it, or counts them.</summary>
    public VoteRefusal? Return(CallVotes call) => call.Outer is { } outer ? Add(outer, call.End()) : Count(call.End());

    /// <summary>Makes the branches of verified votes a part of the transaction.</summary>
    public VoteRefusal? Count(IReadOnlyList<BranchVote> votes)
    {
        if (_isClosed)
        {
            return Refuse(votes, VoteRefusal.AfterClose);
        }

        var added = votes.Where(v => v.Call is null).ExceptBy(_counted.Select(v => v.Record), v => v.Record).ToList();
        if (_counted.Count + added.Count + Calls.Known.Count > BranchVote.MaxBranches)
        {
            return Refuse(votes, VoteRefusal.TooMany);
        }

        _counted.AddRange(added);
        foreach (var vote in votes.Where(v => v.Call is not null))
        {
            Calls.Count(vote.Record, vote.Call!);
            _countedCalls.Add(vote);
        }

        return null;
    }

    /// <summary>Notes that votes will never count, and neither will their requests.</summary>
    public void Drop(IEnumerable<BranchVote> votes)
    {
        foreach (var vote in votes)
        {
            // An open branch has other calls too. It undoes this one when a request or the commit reports it.
            Calls.Fail(vote.Request);
            if (vote.Call is null && !_counted.Exists(each => each.Record == vote.Record))
            {
                _dropped.Add(vote.Record);
            }
        }
    }

    /// <summary>Drops all votes, because the branch that has made the calls has aborted.</summary>
    public void DropAll() => _dropped.AddRange(Close().Select(vote => vote.Record).Concat(Calls.Known));

    /// <summary>Returns the votes that count. Calls that return later fail.</summary>
    public IReadOnlyList<BranchVote> Close()
    {
        _isClosed = true;
        return [.. _counted];
    }

    /// <summary>At the commit: returns the open branches with calls that count, and drops the others.</summary>
    public IReadOnlyList<CountedCalls> CloseOpenBranches()
    {
        var open = Calls.Counted;
        _dropped.AddRange(Calls.Known.Except(open.Select(calls => calls.Record)));
        return open;
    }

    /// <summary>
    /// At the commit: whether two requests that count have used one database of one service in separate branches,
    /// although both must see the other. Their headers miss that if they overlap, or if a proxy drops one. A request
    /// that has only read does not concern later ones.
    /// </summary>
    /// <param name="ownKeys">The keys of the caller's own connections, which count as one more request.</param>
    public bool HasUnseenCall(IEnumerable<string> ownKeys)
    {
        _ownKeys = [.. ownKeys];
        return HasConflict();
    }

    /// <summary>Checks the votes with which an open branch has prepared. All but the first must be verified.</summary>
    public static VoteRefusal? CheckPrepared(CountedCalls asked, IReadOnlyList<BranchVote> votes) =>
        votes[0].Record != asked.Record || votes.Any(vote => vote.Call is not null) ? VoteRefusal.Unprepared : null;

    /// <summary>Counts those votes. After a refusal the transaction aborts, which ends their branches.</summary>
    public VoteRefusal? CountPrepared(IReadOnlyList<BranchVote> votes)
    {
        if (_counted.Count + votes.Count > BranchVote.MaxBranches)
        {
            return VoteRefusal.TooMany;
        }

        // The open branch has compared the calls below it with each other, so here they count as one request.
        var request = OwnRequest - 1 - _counted.Count;
        var calls = _countedCalls.Where(call => call.Record == votes[0].Record).Select(call => call.Request).ToList();
        var during = calls is [] ? (OwnRequest, int.MaxValue) : (calls.Min(), calls.Max());
        _counted.AddRange(votes.Select(vote => vote with { Request = request, During = during }));
        return votes.Count > 1 && HasConflict() ? VoteRefusal.Unseen : null;
    }

    /// <summary>
    /// Returns the records of the branches that were dropped since the last call. The host deletes the owner of each
    /// one that <see cref="BranchVote.Verify"/> accepts, because its rows would stay locked until the caller's end.
    /// </summary>
    public string[] TakeDropped()
    {
        string[] records = _dropped is [] ? [] : [.. _dropped.Distinct()];
        _dropped.Clear();
        return records;
    }

    private bool HasConflict()
    {
        var prepared = _counted.Where(vote => !Calls.Known.Contains(vote.Record)).SelectMany(vote => vote.FindUses()
            .Where(use => use.Follows).Select(use => new Use(use.Key, vote.Request, vote.During, use.IsRead)));
        var open = _countedCalls.Select(vote => new Use(vote.Call!.Key, vote.Request, IsOpen: true));

        // The calls of an open branch see each other.
        return _ownKeys.Select(key => new Use(key, OwnRequest)).Concat(prepared).Concat(open).GroupBy(use => use.Key)
            .Any(uses => uses.Any(use => !use.IsOpen && uses.Any(use.ConflictsWith)));
    }

    private VoteRefusal? Add(CallVotes call, IReadOnlyList<BranchVote> votes)
    {
        if (call.HasEnded)
        {
            return Refuse(votes, VoteRefusal.AfterCall);
        }

        if (call.Votes.Concat(votes).DistinctBy(v => v.Record).Count() > BranchVote.MaxBranches)
        {
            return Refuse(votes, VoteRefusal.TooMany);
        }

        call.Votes.AddRange(votes);
        return null;
    }

    private VoteRefusal Refuse(IReadOnlyList<BranchVote> votes, VoteRefusal refusal)
    {
        Drop(votes);
        return refusal;
    }

    /// <summary>The use of a service's database by a request. See <see cref="BranchVote.During"/>.</summary>
    private sealed record Use(
        string Key, int Request, (int First, int Last)? During = null, bool IsRead = false, bool IsOpen = false)
    {
        public bool ConflictsWith(Use other) =>
            Request != other.Request && !ReadsBefore(other) && !other.ReadsBefore(this);

        private bool ReadsBefore(Use other) =>
            IsRead && (other.IsRead || (During?.Last ?? Request) < (other.During?.First ?? other.Request));
    }
}

/// <summary>The votes that one call has received. Only its <see cref="VoteLedger"/> changes them.</summary>
/// <param name="outer">The call within which it runs, or null.</param>
internal sealed class CallVotes(CallVotes? outer)
{
    public CallVotes? Outer => outer;

    public List<BranchVote> Votes { get; } = [];

    public bool HasEnded { get; private set; }

    /// <summary>Returns the votes, which no longer change.</summary>
    public IReadOnlyList<BranchVote> End()
    {
        HasEnded = true;
        return Votes;
    }
}
