using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;

namespace GrainKeeper.Core.AtomicCommit.PaxosCommit;

/// <summary>
/// A Paxos Commit acceptor. A transaction has one Paxos instance for each participant. The acceptor keeps one promise for all instances, and one
/// accepted value for each instance. It forces promises and values to the log before it reports them. Votes of ballot 0 that arrive together are
/// written and answered together. When all participants have decided, the acceptor stores the decision in place of the votes. It keeps the
/// decision until all acceptors have stored it.
/// </summary>
/// <remarks>
/// Acceptor n runs on the n-th server that the transaction names, so that no reconfiguration gives two servers one
/// number. Its retention begins with Forget, which it logs only after a restart, by repeating its decision.
/// </remarks>
internal sealed class PaxosAcceptor : TransactionStateMachine
{
    private readonly List<AcceptedVote> _bundle = [];
    private readonly int _number;
    private readonly IReadOnlyList<TransactionRecord> _records;
    private AcceptedVote?[] _accepted = [];
    private bool _isRestarted;

    /// <summary>Creates an acceptor.</summary>
    /// <param name="id">The transaction.</param>
    /// <param name="number">The number of the acceptor, from 1.</param>
    /// <param name="options">The time limits.</param>
    /// <param name="records">Its log records of the transaction, if any.</param>
    public PaxosAcceptor(TransactionId id, int number, CommitOptions options, IReadOnlyList<TransactionRecord> records)
        : base(id, TransactionRole.Acceptor(number), options)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(number, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(number, TransactionDescriptor.MaxAcceptors);
        _number = number;
        _records = records;
    }

    /// <summary>The highest ballot that it has promised, or in which it has accepted a value.</summary>
    public Ballot Promised { get; private set; }

    /// <summary>The participants and the protocol; null while unknown.</summary>
    public TransactionDescriptor? Descriptor { get; private set; }

    /// <summary>The accepted values, by instance.</summary>
    public IReadOnlyList<AcceptedVote> Accepted => [.. _accepted.Where(v => v is not null).Select(v => v!.Value)];

    /// <summary>An acceptor that may have lost promises and votes must not be part of a majority.</summary>
    private bool Abstains => Options.MayHaveLostVotes?.Invoke(Id) == true;

    private protected override bool HasFinalState => Decision is not null;

    private protected override TransactionTimer LastTimer =>
        IsSet(TransactionTimer.Termination) ? TransactionTimer.Termination : TransactionTimer.Forget;

    /// <summary>
    /// Returns the answer of an acceptor that has no records of a transaction, and no memory for them; null if it stays
    /// silent. It may acknowledge Done, because it has no votes from which it could start a recovery later. Without the
    /// answer, the other acceptors would have to keep the decision.
    /// </summary>
    public static TransactionEnvelope? AnswerWithoutMemory(TransactionEnvelope request) =>
        request is { To.Kind: TransactionRoleKind.Acceptor, Message: TransactionMessage.Done }
            ? new TransactionEnvelope(request.Id, request.To, request.From, new TransactionMessage.Ack())
            : null;

    internal override void Recall(FinishedRole state)
    {
        base.Recall(state);
        (Descriptor, _isRestarted) = (state.Descriptor, state.IsRestarted);
    }

    private protected override FinishedRole Summarize(long deadline) =>
        new(CommitProtocol.PaxosCommit, Decision, Descriptor, deadline)
        {
            AwaitsForget = IsSet(TransactionTimer.Termination),
            IsRestarted = _isRestarted,
        };

    private protected override void OnStart()
    {
        foreach (var record in _records)
        {
            Apply(record);
        }

        _isRestarted = Decision is not null;
        if (_records is [.., TransactionRecord.Decided, TransactionRecord.Decided])
        {
            BeginRetention();
        }

        if (_records.Count > 0)
        {
            Note($"restarted: promised {Promised}, {Accepted.Count} accepted");
        }
    }

    private protected override void OnMessage(TransactionRole from, TransactionMessage message)
    {
        switch (message)
        {
            case TransactionMessage.Forget when Decision is { } known:
                // The repeated decision records Forget, so that further restarts continue the retention.
                if (_isRestarted && IsSet(TransactionTimer.Termination))
                {
                    Append(new TransactionRecord.Decided(known, Descriptor, string.Empty));
                }

                BeginRetention();
                break;
            case TransactionMessage.Done m:
                OnDone(from, m);
                break;
            case TransactionMessage.Phase1A or TransactionMessage.Phase2A when Decision is { } decision:
                Send(from, new TransactionMessage.Decide(decision));
                break;
            case TransactionMessage.Phase1A when Abstains:
                Send(from, new TransactionMessage.Undecided());
                break;
            case TransactionMessage.Phase2A when Abstains:
                Note("abstains: the transaction may be older than this acceptor's log");
                break;
            case TransactionMessage.Phase1A m when TryInitialize(m.Descriptor) && m.Ballot.IsValid && m.Ballot != Ballot.Zero:
                OnPhase1A(from, m.Ballot);
                break;
            case TransactionMessage.Phase2A m when TryInitialize(m.Descriptor) && Fits(m):
                OnPhase2A(from, m);
                break;
            default:
                Note($"ignored: {message.DescribeForOthers()}");
                break;
        }
    }

    private protected override void OnLogged(TransactionRecord record)
    {
        Apply(record);
        switch (record)
        {
            case TransactionRecord.Promised promised:
                Send(TransactionRole.Leader(promised.Ballot.Leader), new TransactionMessage.Phase1B(promised.Ballot, Accepted));
                break;
            case TransactionRecord.Accepted accepted:
                Report(accepted.Votes[0].Ballot);
                break;
            default:
                Send(_doneFrom, new TransactionMessage.Ack());
                break;
        }
    }

    private protected override void OnTimer(TransactionTimer timer)
    {
        if (timer == TransactionTimer.Bundle)
        {
            ForceBundle();
        }
        else if (timer == TransactionTimer.Termination)
        {
            var leader = TransactionRole.Leader(_number);
            Send(leader, Decision is { } decision ? new TransactionMessage.Done(decision, Descriptor!) : new TransactionMessage.Inquiry(Descriptor!));
            Set(TransactionTimer.Termination, Options.AcceptorPatience);
        }
    }

    private TransactionRole _doneFrom;

    private void BeginRetention()
    {
        Clear(TransactionTimer.Termination);
        ScheduleForget();
    }

    private bool TryInitialize(TransactionDescriptor terms)
    {
        if (Descriptor is null && terms.Protocol == CommitProtocol.PaxosCommit && terms.Acceptors >= _number)
        {
            Descriptor = terms;
            _accepted = new AcceptedVote?[terms.Participants.Count];
            Set(TransactionTimer.Termination, Options.AcceptorPatience);
        }

        return terms.Equals(Descriptor);
    }

    private bool Fits(TransactionMessage.Phase2A message) =>
        message.Ballot.IsValid && message.Votes.Count > 0
        && message.Votes.All(v => v.Ballot == message.Ballot && v.Participant >= 0 && v.Participant < _accepted.Length);

    private void OnPhase1A(TransactionRole from, Ballot ballot)
    {
        if (ballot < Promised)
        {
            Send(from, new TransactionMessage.Nack(Promised));
        }
        else if (ballot == Promised)
        {
            Send(from, new TransactionMessage.Phase1B(ballot, Accepted));
        }
        else
        {
            _bundle.Clear();
            Clear(TransactionTimer.Bundle);
            Force(new TransactionRecord.Promised(ballot, Descriptor!));
        }
    }

    private void OnPhase2A(TransactionRole from, TransactionMessage.Phase2A message)
    {
        if (message.Ballot < Promised)
        {
            if (message.Ballot != Ballot.Zero)
            {
                Send(from, new TransactionMessage.Nack(Promised));
            }

            return;
        }

        if (message.Votes.All(v => _accepted[v.Participant]?.Ballot == message.Ballot))
        {
            Report(message.Ballot);
        }
        else if (message.Ballot != Ballot.Zero)
        {
            _bundle.Clear();
            Clear(TransactionTimer.Bundle);
            Force(new TransactionRecord.Accepted(Descriptor!, message.Votes));
        }
        else
        {
            Bundle(message.Votes);
        }
    }

    private void Bundle(IReadOnlyList<AcceptedVote> votes)
    {
        foreach (var vote in votes)
        {
            if (_accepted[vote.Participant] is null && !_bundle.Exists(b => b.Participant == vote.Participant))
            {
                _bundle.Add(vote);
            }
        }

        if (_bundle.Count + Accepted.Count == _accepted.Length)
        {
            ForceBundle();
        }
        else if (!IsSet(TransactionTimer.Bundle))
        {
            Set(TransactionTimer.Bundle, Options.BundleWait);
        }
    }

    private void ForceBundle()
    {
        Clear(TransactionTimer.Bundle);
        if (_bundle.Count > 0)
        {
            AcceptedVote[] votes = [.. _bundle.OrderBy(v => v.Participant)];
            _bundle.Clear();
            Force(new TransactionRecord.Accepted(Descriptor!, votes));
        }
    }

    private void Report(Ballot ballot) => Send(
        TransactionRole.Leader(ballot.Leader), new TransactionMessage.Phase2B(ballot, [.. Accepted.Where(v => v.Ballot == ballot)], Descriptor!));

    private void OnDone(TransactionRole from, TransactionMessage.Done message)
    {
        DetectContradiction(from, message.Decision);
        if (Decision is null)
        {
            _doneFrom = from;
            _bundle.Clear();
            Clear(TransactionTimer.Bundle);
            TryInitialize(message.Descriptor);
            Force(new TransactionRecord.Decided(message.Decision, message.Descriptor, string.Empty));
        }
        else if (Decision == message.Decision)
        {
            Send(from, new TransactionMessage.Ack());
        }
    }

    private void Apply(TransactionRecord record)
    {
        switch (record)
        {
            case TransactionRecord.Promised r:
                TryInitialize(r.Descriptor);
                Raise(r.Ballot);
                break;
            case TransactionRecord.Accepted r:
                TryInitialize(r.Descriptor);
                Raise(r.Votes[0].Ballot);
                foreach (var vote in r.Votes)
                {
                    Invariant.That(
                        _accepted[vote.Participant] is not { } before || before.Ballot < vote.Ballot || before == vote,
                        $"{Self} of {Id} accepts {vote} after {_accepted[vote.Participant]}");
                    _accepted[vote.Participant] = vote;
                }

                break;
            case TransactionRecord.Decided r:
                TryInitialize(r.Descriptor!);
                Decide(r.Decision);
                break;
            default:
                Invariant.That(false, $"the log of {Self} of {Id} holds '{record.Describe()}'");
                break;
        }
    }

    private void Raise(Ballot ballot)
    {
        Invariant.That(ballot >= Promised, $"{Self} of {Id} falls from ballot {Promised} to {ballot}");
        Promised = ballot;
    }
}
