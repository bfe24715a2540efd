using System.Numerics;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;

namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>
/// Checks the invariants of Paxos Commit in one transaction. A value is chosen in an instance when a majority of the
/// acceptors has stored it in one ballot. Sets of acceptors are bit masks.
/// </summary>
/// <remarks>
/// An acceptor keeps its promises, accepts only proposed values, and reports its latest ones. A leader proposes after a
/// majority has promised, takes the value of the highest ballot, and counts only the acceptances of one ballot
/// together. An instance chooses one value. A decision has a durable majority of one ballot, or a participant's own
/// abort.
/// </remarks>
internal sealed class PaxosChecker(TransactionId id, int participants, int acceptors)
{
    private readonly Ballot[] _promised = new Ballot[acceptors + 1];
    private readonly AcceptedVote?[] _latest = new AcceptedVote?[(acceptors + 1) * participants];
    private readonly bool?[] _chosen = new bool?[participants];
    private readonly Dictionary<AcceptedVote, Proposal> _proposals = [];
    private readonly Dictionary<Ballot, (int From, AcceptedVote[] Reported)> _promises = [];
    private bool _hasOwnAbort;

    /// <summary>Checks a record that has become durable.</summary>
    public void Stored(TransactionRole role, TransactionRecord record)
    {
        switch (record)
        {
            case TransactionRecord.Promised promised:
                Promise(role, promised.Ballot);
                break;
            case TransactionRecord.Accepted accepted:
                foreach (var vote in accepted.Votes)
                {
                    Accept(role, vote);
                }

                break;
            case TransactionRecord.Decided { Decision: Decision.Abort }:
                _hasOwnAbort |= role.Kind == TransactionRoleKind.Participant;
                break;
        }
    }

    /// <summary>Checks a message before it is sent.</summary>
    public void Sent(TransactionRole role, TransactionMessage message)
    {
        if (message is TransactionMessage.Phase1B promise)
        {
            var stored = _latest.Skip(role.Number * participants).Take(participants).OfType<AcceptedVote>();
            Require(stored.SequenceEqual(promise.Accepted), "a promise reports the latest acceptances", role);
        }
        else if (message is TransactionMessage.Phase2A proposal)
        {
            foreach (var vote in proposal.Votes)
            {
                if (_proposals.TryAdd(vote, new Proposal()) && vote.Ballot != Ballot.Zero)
                {
                    CheckProposal(role, vote);
                }
            }
        }
    }

    /// <summary>Notes what a leader learns. Each ballot has one leader.</summary>
    public void Received(TransactionRole from, TransactionMessage message)
    {
        if (message is TransactionMessage.Phase1B promise)
        {
            var (others, reported) = _promises.GetValueOrDefault(promise.Ballot, (0, []));
            _promises[promise.Ballot] = (others | (1 << from.Number), [.. reported, .. promise.Accepted]);
        }
        else if (message is TransactionMessage.Phase2B acceptance)
        {
            foreach (var vote in acceptance.Votes)
            {
                _proposals[vote].ReportedBy |= 1 << from.Number;
            }
        }
    }

    /// <summary>Checks a leader's decision, which it makes after it has received <paramref name="cause"/>.</summary>
    public void Decided(TransactionRole leader, Decision decision, TransactionMessage? cause)
    {
        var isChosen = decision == Decision.Commit
            ? Array.TrueForAll(_chosen, value => value == true)
            : Array.Exists(_chosen, value => value == false)
                || (_hasOwnAbort && cause is not TransactionMessage.Phase2B);
        Require(isChosen, "a decision has a durable majority of one ballot", leader);
        if (cause is TransactionMessage.Phase2B last)
        {
            // Usually the other acceptors have stored the value too, which would hide a leader that miscounts.
            var known = _proposals.Count(p => p.Key.Ballot == last.Ballot && IsMajority(p.Value.ReportedBy));
            Require(known == participants, "a leader counts the acceptances of one ballot", leader);
        }
    }

    private void CheckProposal(TransactionRole leader, AcceptedVote vote)
    {
        var (from, reported) = _promises.GetValueOrDefault(vote.Ballot);
        Require(IsMajority(from), "a proposal has the promises of a majority", leader);
        var highest = reported.Where(v => v.Participant == vote.Participant).OrderBy(v => v.Ballot).LastOrDefault();
        Require(vote.Prepared == highest.Prepared, "a proposal has the value of the highest ballot", leader);
    }

    private void Promise(TransactionRole acceptor, Ballot ballot)
    {
        Require(ballot >= _promised[acceptor.Number], "an acceptor keeps its promise", acceptor);
        _promised[acceptor.Number] = ballot;
    }

    private void Accept(TransactionRole acceptor, AcceptedVote vote)
    {
        Promise(acceptor, vote.Ballot);
        Require(_proposals.ContainsKey(vote), "only proposed values are accepted", acceptor);
        _latest[(acceptor.Number * participants) + vote.Participant] = vote;
        if (IsMajority(_proposals[vote].StoredBy |= 1 << acceptor.Number))
        {
            var chosen = _chosen[vote.Participant] ??= vote.Prepared;
            Require(chosen == vote.Prepared, "an instance chooses one value", acceptor);
        }
    }

    private bool IsMajority(int set) => 2 * BitOperations.PopCount((uint)set) > acceptors;

    private void Require(bool holds, string property, TransactionRole role)
    {
        if (!holds)
        {
            throw new PropertyViolatedException(property, $"{role} of {id}");
        }
    }

    private sealed class Proposal
    {
        public int StoredBy { get; set; }

        public int ReportedBy { get; set; }
    }
}
