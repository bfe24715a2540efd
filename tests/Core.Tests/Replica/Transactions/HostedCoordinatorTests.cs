using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using static GrainKeeper.Core.AtomicCommit.CommitProtocol;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

public sealed class HostedCoordinatorTests
{
    private static readonly TransactionRole Grain = TransactionRole.Of(new ParticipantId("account.a"));
    private static readonly TransactionMessage Yes = new TransactionMessage.Voted(TransactionVote.Yes);
    private static readonly TransactionMessage Inquiry = new TransactionMessage.Inquiry(Request().Descriptor);
    private static readonly TransactionMessage Done =
        new TransactionMessage.Done(Decision.Commit, Request().Descriptor);

    private ScriptedRoleHost _log = new() { HasSpan = true };

    [Fact]
    public void Decision_is_reported_once_and_confirmed_as_finished_only_after_all_acknowledgements()
    {
        var (key, waits) = (Begin(), new List<string>());
        var role = _log.Host.Find(key)!;
        Assert.True(_log.Host.Admission!.Drain());
        Assert.Equal("Write Decided", _log.Receive(key, Yes, Grain));
        Assert.NotNull(role.Span);
        Assert.Equal("OnDecided Commit; Complete Committed; Send Commit", _log.Answer("Write", true));
        Assert.Equal((false, null), (_log.Host.Admission.Drain(), role.Span));
        Assert.Equal("Complete Committed", _log.Do(() => Submit(key.Id)));

        Action<string[]?> overdue = left => waits.Add($"overdue {left!.Length}");
        role.Await(["account.a"], left => waits.Add($"applied {left!.Length}"));
        role.Await(["account.a"], overdue);
        role.Await(["account.b"], left => waits.Add($"other {left!.Length}"));
        role.EndWaits(overdue);
        Assert.Equal("", _log.Receive(key, Done, Grain));
        Assert.Equal("Append End", _log.Receive(key, new TransactionMessage.Ack(), Grain));

        Assert.Equal("other 1, overdue 1, applied 0", string.Join(", ", waits));
        Assert.Equal("Send Done", _log.Receive(key, Done, Grain));
        Assert.Equal("Forget 1", _log.Advance(20) + _log.Advance(ScriptedRoleHost.Retention));
        Assert.Equal(key.Id, _log.Host.Remembered.LastForgotten);
        _log.Answer("Forget", [new[] { true }]);
        Assert.Equal(SubmissionRefusal.Unknown, Submit(key.Id).Refusal);
    }

    [Fact]
    public void Ended_incarnation_reports_no_outcome()
    {
        var key = Begin();

        Assert.Equal("Close span; Complete unknown", _log.Do(_log.Host.End));
        Assert.Null(_log.Host.Find(key));
    }

    [Theory]
    [InlineData(6, 1, true, "Send Done", "Read")]
    [InlineData(7, 1, true, "Send Done", "")]
    [InlineData(7, 2, true, "Send Done", "Read")]
    [InlineData(8, 1, true, "", "")]
    [InlineData(6, 1, false, "", "")]
    [InlineData(6, 1L << 41, true, "", "Read")]
    public void Unknown_transaction_gets_an_answer_only_from_a_log_that_would_have_its_records(
        long incarnation, long sequence, bool isOwner, string afterDone, string afterInquiry)
    {
        var key = new TransactionRoleKey(new("root", incarnation, sequence), TransactionRole.Coordinator);
        _log.Host.Admission!.AllocateId();
        _log.IsOwner = isOwner;

        Assert.Equal(afterDone, _log.Receive(key, Done, Grain));
        Assert.Equal("", _log.Receive(key, new TransactionMessage.Ack(), Grain));
        Assert.Equal(afterInquiry, _log.Receive(key, Inquiry, Grain));
    }

    [Fact]
    public void Tree_releases_its_barriers_when_the_coordinator_confirms_the_end()
    {
        Assert.Equal("Send Done", _log.Do(() => _log.Host.AskWhetherFinished(TransactionLogProbe.TreeKey())));
        Assert.Equal("ReleaseBarriers", _log.Receive(TransactionLogProbe.TreeKey(), Done));
    }

    [Fact]
    public void Draining_leader_accepts_nothing_new_for_two_seconds()
    {
        var admission = _log.Host.Admission!;
        var id = admission.AllocateId()!.Value;
        Assert.False(admission.Drain());

        _log.Advance(1_999);
        Assert.Equal((null, SubmissionRefusal.LeadershipEnding), (admission.AllocateId(), Submit(id).Refusal));
        _log.Advance(1);
        Assert.Equal((id with { Sequence = 2 }, null), (admission.AllocateId(), Submit(id).Refusal));
    }

    [Theory]
    [InlineData(true, SubmissionRefusal.NoAcceptors)]
    [InlineData(false, SubmissionRefusal.Overloaded)]
    internal void Full_acceptors_refuse_only_new_transactions(bool isLasting, SubmissionRefusal expected)
    {
        _log.Shortage = new AcceptorShortage("full", isLasting);

        Assert.Equal(new SubmissionResult(expected, Problem: "full"), Submit(_log.Host.Admission!.AllocateId()!.Value));
        Assert.Equal(new SubmissionResult(null), Submit(new("root", 6, 1)));
    }

    [Fact]
    public void Repeated_submission_must_name_the_same_acceptors_and_participants()
    {
        var id = Begin(Request(PaxosCommit, sites: [1, 2, 3])).Id;
        TransactionRequest[] others =
        [
            Request(), Request(PaxosCommit, sites: [1]), Request(PaxosCommit, sites: [1, 2, 4]),
            Request(PaxosCommit, "account.b", [1, 2, 3]),
        ];

        Assert.All(others, other => Assert.Equal(SubmissionRefusal.OtherTransaction, Submit(id, other).Refusal));
        Assert.Null(Submit(id, Request(PaxosCommit, sites: [1, 2, 3])).Refusal);
    }

    [Theory]
    [InlineData(TwoPhase, 6, 999, null)]
    [InlineData(ThreePhase, 6, 999, SubmissionRefusal.TooLate)]
    [InlineData(ThreePhase, 6, 1_000, null)]
    [InlineData(ThreePhase, 7, 999, SubmissionRefusal.TooLate)]
    [InlineData(ThreePhase, 7, 1_000, null)]
    [InlineData(PaxosCommit, 6, 999, SubmissionRefusal.TooLate)]
    [InlineData(PaxosCommit, 7, 1_000, SubmissionRefusal.Unknown)]
    internal void Coordinator_without_records_does_not_recover_what_others_may_have_forgotten(
        CommitProtocol protocol, long incarnation, long until, SubmissionRefusal? expected)
    {
        var key = new TransactionRoleKey(new("root", incarnation, 1), TransactionRole.Coordinator);
        _log.Advance(1_000);
        Assert.Equal("Read", _log.Receive(key, Inquiry, Grain, protocol));

        Assert.Equal(
            expected, Submit(key.Id, Request(protocol, sites: protocol == PaxosCommit ? [1] : null), until).Refusal);
    }

    [Theory]
    [InlineData("account.a account.b", false, "Try")]
    [InlineData("account.a tree.shop", false, "Try")]
    [InlineData("account.a tree.shop", true, "Withhold")]
    [InlineData("account.busy account.c", false, "Withhold")]
    [InlineData("account.busy account.c account.d", false, "Withhold")]
    [InlineData("account.busy account.c account.d account.e", false, "Try")]
    public void Participants_are_asked_in_order_if_a_conflict_is_known_or_a_vote_must_be_final(
        string participants, bool isPaired, string turn)
    {
        var busy = new TransactionMessage.Prepare(Request(participants: "account.busy").Descriptor, default);
        _log.Receive(TransactionLogProbe.Key(9, "account.busy"), busy);
        _log.IsPaired = isPaired;

        var calls = _log.Do(() => Begin(Request(participants: participants))).Split("; ");

        Assert.Equal(turn == "Withhold" ? 1 : participants.Split(' ').Length, calls.Length);
    }

    [Theory]
    [InlineData(true, true, true, "Write Prepared later; Send Yes", "Write Decided after account.a")]
    [InlineData(false, true, true, "Write Prepared", "Write Decided")]
    [InlineData(true, false, true, "Write Prepared", "Write Decided")]
    [InlineData(true, true, false, "Write Prepared", "")]
    public void Grain_votes_before_its_record_only_if_the_same_log_checks_the_decision(
        bool checksEarlyVotes, bool isClaimed, bool hasCoordinator, string afterVote, string afterYes)
    {
        var key = hasCoordinator ? Begin() : new(new("other", 7, 1), TransactionRole.Coordinator);
        _log.ChecksEarlyVotes = checksEarlyVotes;
        _log.Host.Claims[new(isClaimed ? "account.a" : "account.b")] = Guid.Empty;
        _log.Receive(key with { Role = Grain }, new TransactionMessage.Prepare(Request().Descriptor, default));

        Assert.Equal(afterVote, _log.Vote(TransactionVote.Yes));
        Assert.Equal(afterYes, hasCoordinator ? _log.Receive(key, Yes, Grain) : "");
    }

    [Theory]
    [InlineData(TwoPhase, false, "Write Prepared later; Send Yes")]
    [InlineData(TwoPhase, true, "Write Prepared")]
    [InlineData(ThreePhase, false, "Write Prepared")]
    public void Grain_votes_before_its_record_only_for_a_coordinator_of_2PC_that_still_counts_votes(
        CommitProtocol protocol, bool hasDecided, string expected)
    {
        var request = Request(protocol, "account.a account.b");
        _log.ChecksEarlyVotes = true;
        var key = Begin(request);
        _log.Host.Claims[Grain.Participant] = Guid.Empty;
        var prepare = new TransactionMessage.Prepare(request.Descriptor, default);
        _log.Receive(key with { Role = Grain }, prepare, protocol: protocol);
        var no = new TransactionMessage.Voted(TransactionVote.No("no money"));
        _ = hasDecided ? _log.Receive(key, no, TransactionRole.Of(new("account.b"))) : null;

        Assert.Equal(expected, _log.Vote(TransactionVote.Yes));
    }

    [Theory]
    [InlineData(1, "Send StateReport")]
    [InlineData(1L << 41, "Send Undecided")]
    public void Coordinator_of_3PC_in_a_tree_that_was_created_again_does_not_decide_without_records(
        long sequence, string expected)
    {
        var key = new TransactionRoleKey(new("root", 6, sequence), TransactionRole.Coordinator);
        _log.Receive(key, new TransactionMessage.Inquiry(Request(ThreePhase).Descriptor), Grain, ThreePhase);

        Assert.Equal(expected, _log.AnswerRead());
    }

    [Fact]
    public void Tree_that_was_created_again_presumes_no_abort_although_all_participants_are_trees()
    {
        var key = new TransactionRoleKey(new("root", 6, 1L << 41), TransactionRole.Coordinator);
        var inquiry = new TransactionMessage.Inquiry(Request(participants: "tree.shop").Descriptor);
        _log.Receive(key, inquiry, TransactionRole.Of(new("tree.shop")));

        Assert.Equal("Send Undecided", _log.AnswerRead());
    }

    [Theory]
    [InlineData(null, false, "")]
    [InlineData("deleted", false, "Removed account.a; Append End")]
    [InlineData("deleted", true, "")]
    public void Commit_ends_without_a_participant_that_was_deleted(string? reason, bool hasEnded, string expected)
    {
        _log.Receive(Begin(), Yes, Grain);
        _log.Answer("Write", true);
        var calls = string.Join("; ", Enumerable.Range(0, 20).Select(_ => _log.Advance(30_000))).Split("; ");
        Assert.Single(calls, "Check account.a");
        _log.Do(hasEnded ? _log.Host.End : () => { });

        Assert.Equal(expected, _log.Answer("Check", [reason]));
    }

    [Theory]
    [InlineData(false, 0, TwoPhase, "Send Abort")]
    [InlineData(false, 0, PaxosCommit, "")]
    [InlineData(false, 7, TwoPhase, "")]
    [InlineData(true, 0, TwoPhase, "")]
    public void Coordinator_of_another_protocol_presumes_an_abort_only_if_no_commit_is_possible(
        bool hasCommitted, int completeFrom, CommitProtocol asked, string expected)
    {
        _log = new ScriptedRoleHost(lineage: new Lineage(new Epoch(completeFrom), default, 0));
        var key = new TransactionRoleKey(new("root", 6, 1), TransactionRole.Coordinator);
        var commit = new TransactionRecord.Decided(Decision.Commit, Request(ThreePhase).Descriptor, "");
        _log.Receive(key, Inquiry, Grain, ThreePhase);
        _log.AnswerRead(hasCommitted ? [commit] : []);

        Assert.Equal(expected, _log.Receive(key, Inquiry, Grain, asked));
    }

    [Theory]
    [InlineData(null, true, TwoPhase)]
    [InlineData(null, false, ThreePhase)]
    [InlineData(TwoPhase, false, TwoPhase)]
    [InlineData(ThreePhase, true, ThreePhase)]
    public void Pair_runs_new_transactions_by_2PC_and_repeats_others_as_they_ran(
        CommitProtocol? running, bool isNew, CommitProtocol expected)
    {
        var adapted = SubmissionRules.AdaptToPair(new("root", 6, 1), Request(ThreePhase), running, isNew, null);

        Assert.Equal(Request(expected).Descriptor, adapted.Descriptor);
    }

    [Fact]
    public void Only_a_coordinator_that_can_still_decide_delays_a_transfer()
    {
        var unknown = new TransactionRoleKey(new("root", 6, 1), TransactionRole.Coordinator);
        _log.Receive(unknown with { Role = Grain }, new TransactionMessage.Prepare(Request().Descriptor, default));
        _log.Receive(unknown, Inquiry, Grain);
        Assert.False(_log.Host.Admission!.Drain());

        _log.AnswerRead();

        Assert.False(_log.Host.Admission.Drain());
    }

    [Fact]
    public void Waiting_for_participants_ends_without_a_result_before_the_decision_and_with_the_role()
    {
        var (key, results) = (Begin(), new List<int?>());
        var role = _log.Host.Find(key)!;
        role.Await(["account.a"], left => results.Add(left?.Length));
        _log.Receive(key, Yes, Grain);
        _log.Answer("Write", true);
        role.Await(["account.a"], left => results.Add(left?.Length));

        _log.Host.Forget(role);
        _log.Host.Remove(role);

        Assert.Equal([null, 1], results);
        Assert.Equal((0, key.Id), (_log.Host.RoleCount, _log.Host.Remembered.LastForgotten));
    }

    [Fact]
    public void Remembered_abort_keeps_its_votes_is_not_counted_again_and_needs_no_record()
    {
        var key = Begin();
        _log.Receive(key, new TransactionMessage.Voted(TransactionVote.No("no money")), Grain);
        _log.Advance(20);
        Assert.Empty(_log.Host.Roles);

        SubmissionOutcome? outcome = null;
        Assert.Equal("Complete Aborted", _log.Do(() => outcome = Submit(key.Id).Outcome));

        Assert.Equal("no money", Assert.IsType<SubmissionOutcome.Aborted>(outcome).Votes.Single().Reason);
        Assert.Equal(("", 0), (_log.Advance(20) + _log.Advance(ScriptedRoleHost.Retention), _log.Host.RoleCount));
    }

    [Fact]
    public void Abort_is_remembered_for_a_participant_that_has_not_acknowledged_it()
    {
        var key = Begin();
        Enumerable.Range(0, 40).ToList().ForEach(_ => _log.Advance(2_000));
        Assert.Equal((0, 1), (_log.Host.Roles.Count, _log.Host.RoleCount));

        Assert.Equal("Send Abort", _log.Receive(key, Inquiry, Grain));
    }

    [Fact]
    public void Repeated_submission_gets_the_commit_of_an_earlier_leader()
    {
        var key = new TransactionRoleKey(new("root", 6, 1), TransactionRole.Coordinator);
        var request = Request(ThreePhase);
        _log.Host.Start([new(key, [new TransactionRecord.Decided(Decision.Commit, request.Descriptor, "")])]);

        Assert.EndsWith("Complete Committed", _log.Do(() => Submit(key.Id, request)), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(8, 0, SubmissionRefusal.NotLeader)]
    [InlineData(6, (ScriptedRoleHost.Retention / 2) - 1, null)]
    [InlineData(6, ScriptedRoleHost.Retention / 2, SubmissionRefusal.TooLate)]
    internal void Transaction_of_another_leader_runs_only_while_this_one_would_know_its_outcome(
        long incarnation, int time, SubmissionRefusal? expected)
    {
        _log.Advance(time);

        Assert.Equal(expected, Submit(new("root", incarnation, 1)).Refusal);
    }

    [Fact]
    public void Transaction_of_an_earlier_leader_starts_after_a_read_although_its_number_is_allocated_again()
    {
        var id = new TransactionId("root", 6, _log.Host.Admission!.AllocateId()!.Value.Sequence);

        Assert.Equal("Read", _log.Do(() => Submit(id)));
        Assert.Contains("Complete Aborted", _log.AnswerRead(), StringComparison.Ordinal);
    }

    [Fact]
    public void Transaction_of_another_protocol_does_not_take_over_a_coordinator_that_still_reads()
    {
        var id = new TransactionId("root", 6, 1);
        Submit(id);

        Assert.Equal(SubmissionRefusal.OtherTransaction, Submit(id, Request(ThreePhase)).Refusal);
    }

    [Fact]
    public void Coordinator_does_not_decide_from_votes_that_a_loss_may_have_taken()
    {
        _log = new(lineage: new(new(7), new(7), 1));

        var result = Submit(new("root", 6, 1), Request(ThreePhase));

        Assert.Equal((true, 0), (result.Outcome is SubmissionOutcome.InDoubt, _log.Host.RoleCount));
    }

    [Fact]
    public void New_transaction_of_a_pair_runs_by_2PC_and_counts_for_the_limit()
    {
        _log = new(maxRoles: 1);
        var admission = _log.Host.Admission!;

        admission.Submit(admission.AllocateId()!.Value, Request(ThreePhase), long.MaxValue, isPaired: true, _log);

        Assert.Equal(TwoPhase, Assert.Single(_log.Host.Roles).Protocol);
        Assert.Equal(SubmissionRefusal.Overloaded, Submit(admission.AllocateId()!.Value).Refusal);
    }

    [Fact]
    public void Trees_are_asked_in_order_only_for_paths_that_have_just_been_busy()
    {
        const string AtOnce = "Send Prepare Try; Send Prepare Last";
        var first = TransactionRole.Of(new ParticipantId("tree.a"));
        _log.Receive(Begin(Change("/hot", "1")), new TransactionMessage.LockReport(LockStatus.Busy), first);
        _log.Advance(TreeContention.Lifetime - 1);

        Assert.Equal("Send Prepare InOrder", _log.Do(() => Begin(Change("/hot", "another value"))));
        Assert.Equal(AtOnce, _log.Do(() => Begin(Change("/cold", "1"))));
        Assert.Equal(AtOnce, _log.Do(() => Begin(Request(participants: "tree.a tree.b"))));
        _log.Advance(1);
        Assert.Equal(AtOnce, _log.Do(() => Begin(Change("/hot", "1"))));

        TransactionRequest Change(string path, string value)
        {
            var operations = TransactionLogProbe.Operations((OpCode.SetData, Frames.SetData(path, value)));
            return new(TwoPhase, new Dictionary<ParticipantId, ReadOnlyMemory<byte>>
            {
                [first.Participant] = operations,
                [new("tree.b")] = operations,
            });
        }
    }

    private static TransactionRequest Request(
        CommitProtocol protocol = TwoPhase, string participants = "account.a", int[]? sites = null) => new(
        protocol, participants.Split(' ').ToDictionary(p => new ParticipantId(p), _ => ReadOnlyMemory<byte>.Empty),
        sites?.Length ?? 0, sites);

    private TransactionRoleKey Begin(TransactionRequest? request = null)
    {
        var id = _log.Host.Admission!.AllocateId()!.Value;
        Assert.Equal(new SubmissionResult(null), Submit(id, request));
        return new(id, TransactionRole.Coordinator);
    }

    private SubmissionResult Submit(TransactionId id, TransactionRequest? request = null, long until = long.MaxValue) =>
        _log.Host.Admission!.Submit(id, request ?? Request(), until, isPaired: false, _log);
}
