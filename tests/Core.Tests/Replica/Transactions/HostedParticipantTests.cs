using System.Buffers;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Grains;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using static GrainKeeper.Core.Tests.Replica.Transactions.TransactionLogProbe;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

public sealed class HostedParticipantTests
{
    private const string Grain = "account.a";

    private static readonly Guid Activation = new(1, 0, 0, new byte[8]);
    private static readonly Guid Rival = new(2, 0, 0, new byte[8]);
    private static readonly TransactionRoleKey First = Key(1, Grain);
    private static readonly TransactionMessage Commit = new TransactionMessage.Decide(Decision.Commit);
    private static readonly TransactionMessage Abort = new TransactionMessage.Decide(Decision.Abort);

    private readonly ScriptedRoleHost _log = new();

    [Fact]
    public void Role_whose_write_has_failed_releases_its_locks_before_it_prepares_again()
    {
        Assert.Equal("Prepare within 5000", Prepare(First));
        Assert.Equal("Write Prepared", _log.Vote(TransactionVote.Yes));
        Assert.Equal("Read", _log.Answer("Write", false));
        Assert.Equal(ClaimStatus.Unavailable, Claim(Activation).Status);
        Assert.Equal("", Prepare(Key(2, Grain), LockTurn.Try));
        Assert.Equal("Send LockReport", _log.Advance(0));
        Assert.Equal("", Prepare(First));

        Assert.Equal("", _log.AnswerRead(null));
        Assert.Equal("Read", _log.Advance(100));
        Assert.Equal("Release", _log.AnswerRead());
        Assert.Equal("", _log.Answer("Release", false) + _log.Advance(199));
        Assert.Equal("Read", _log.Advance(1));
        Assert.Equal("Release", _log.AnswerRead());
        Assert.Equal("Prepare within 5000", _log.Answer("Release", true));
    }

    [Fact]
    public void Role_whose_failed_write_is_in_the_log_keeps_its_locks_and_a_limited_number_of_messages()
    {
        Prepare(First);
        _log.Vote(TransactionVote.Yes);
        _log.Answer("Write", false);
        Assert.Equal("", string.Concat(Enumerable.Range(0, 65).Select(_ => Prepare(First))));
        Assert.Equal("", _log.Advance(2 * ScriptedRoleHost.Retention));

        var calls = _log.AnswerRead(new TransactionRecord.Prepared(Terms(First), default, default));

        Assert.Equal(["Send Inquiry", .. Enumerable.Repeat("Send Yes", 64)], calls.Split("; "));
    }

    [Fact]
    public void Decision_is_carried_out_and_noted_until_both_succeed()
    {
        MustPrepare(First);
        Assert.Equal("Write Decided", _log.Receive(First, Commit));
        Assert.Equal("Finish Commit", _log.Answer("Write", true));
        Assert.Equal(("", 1), (_log.Answer("Finish", false), _log.Host.FailingRoles));
        Assert.Equal("Finish Commit", _log.Advance(20));
        Assert.Equal(("Send Ack; Write Decided", 0), (_log.Answer("Finish", true), _log.Host.FailingRoles));
        Assert.Equal("", _log.Answer("Write", false));
        Assert.Equal("Write Decided", _log.Advance(20));
        Assert.Equal(("", 1), (_log.Advance(20), _log.Host.Roles.Count));
        Assert.Equal(("", 0), (_log.Answer("Write", true) + _log.Advance(20), _log.Host.Roles.Count));

        Assert.Equal("Forget 1", _log.Advance(ScriptedRoleHost.Retention));
        Assert.Equal(("", 1), (_log.Answer("Forget", [new[] { false }]), _log.Host.RoleCount));
        Assert.Equal("Forget 1", _log.Advance(20));
        Assert.Equal(("", 0), (_log.Answer("Forget", [new[] { true }]), _log.Host.RoleCount));
    }

    [Fact]
    public void Ended_incarnation_ignores_late_answers()
    {
        MustPrepare(First);
        _log.Receive(First, Abort);
        _log.Answer("Finish", false);
        _log.Receive(Key(2, Grain), Abort);
        Prepare(Key(3, Grain));

        _log.Host.End();

        Assert.Equal("", _log.Advance(20) + _log.AnswerRead() + _log.Vote(TransactionVote.Yes, Rival));
        Assert.Equal((0, 0, null), (_log.Host.FailingRoles, _log.Host.RoleCount, _log.Host.Tick()));
    }

    [Theory]
    [InlineData(true, "Send No")]
    [InlineData(false, "Forget later")]
    public void Restored_abort_without_a_protocol_is_kept_for_the_retention_time(bool isAsked, string expected)
    {
        _log.Host.Start([new StoredTransactionRole(First, [Entry().Record])]);
        Assert.True(_log.Host.Find(First)!.Finished);
        Assert.Equal("", _log.Advance(ScriptedRoleHost.Retention - 1));

        Assert.Equal(expected, isAsked ? Prepare(First) : _log.Advance(1));
    }

    [Fact]
    public void Role_that_a_late_message_has_created_is_dropped_after_the_retention_time()
    {
        Assert.Equal("Read", _log.Receive(First, Commit));
        Assert.False(_log.Host.Find(First)!.Finished);
        Assert.Equal("Send Ack", _log.AnswerRead());

        Assert.Equal("", _log.Advance(ScriptedRoleHost.Retention - 1));
        Assert.Equal(("Forget later", 0), (_log.Advance(1), _log.Host.RoleCount));
    }

    [Theory]
    [InlineData(1, true, "Write Prepared")]
    [InlineData(2, true, "Finish Abort; Write Decided")]
    [InlineData(2, false, "Write Decided")]
    public void Vote_of_a_replaced_activation_becomes_No(int activation, bool isYes, string expected)
    {
        Claim(Activation);
        Prepare(First);

        var vote = isYes ? TransactionVote.Yes : TransactionVote.No("no money");

        Assert.Equal(expected, _log.Vote(vote, activation == 1 ? Activation : Rival));
    }

    [Theory]
    [InlineData(true, true, "")]
    [InlineData(true, false, "Read")]
    [InlineData(false, null, "Read")]
    public void Withdrawn_vote_is_erased_only_after_the_locks_are_released(
        bool isReleased, bool? isErased, string expected)
    {
        MustPrepare(First, LockTurn.Try);
        Assert.Equal("Write Decided", _log.Receive(First, new TransactionMessage.Withdraw()));
        Assert.Equal("Finish Abort", _log.Answer("Write", true));
        Assert.True(_log.Host.Find(First)!.IsWithdrawing);

        var calls = _log.Answer("Finish", isReleased);

        Assert.Equal(isReleased ? "Forget 1" : expected, calls);
        Assert.Equal(expected, isErased is { } result ? _log.Answer("Forget", [new[] { result }]) : calls);
        Assert.False(_log.Host.Find(First)!.IsWithdrawing);
    }

    [Theory]
    [InlineData("tree.shop", true, "")]
    [InlineData("tree.shop", false, "Write Decided")]
    [InlineData("tree.root", true, "Write Decided")]
    [InlineData(Grain, true, "Write Decided")]
    public void Other_tree_of_a_pair_never_withdraws_its_vote(string participant, bool isPaired, string expected)
    {
        _log.IsPaired = isPaired;
        MustPrepare(Key(1, participant), LockTurn.Try);

        Assert.Equal(expected, _log.Receive(Key(1, participant), new TransactionMessage.Withdraw()));
    }

    [Theory]
    [InlineData("", "Prepare within 4000; Write Prepared")]
    [InlineData("abort", "Write Prepared")]
    [InlineData("remove", "Write Prepared")]
    public void Request_does_not_overtake_an_unanswered_try(string meanwhile, string expected)
    {
        var second = Key(2, Grain);
        Prepare(First, LockTurn.Try);
        Assert.Equal("", Prepare(second) + _log.Advance(1_000));
        if (meanwhile == "abort")
        {
            _log.Receive(second, Abort);
        }
        else if (meanwhile == "remove")
        {
            _log.Host.Remove(_log.Host.Find(second)!);
        }

        Assert.Equal(expected, _log.Vote(TransactionVote.Yes));
    }

    [Theory]
    [InlineData(true, true, "Write Decided later; Finish Commit")]
    [InlineData(false, true, "Write Decided")]
    [InlineData(true, false, "Write Decided")]
    public void Claimed_grain_with_a_waiting_rival_applies_a_commit_before_its_record(
        bool isClaimed, bool hasRival, string expected)
    {
        _ = isClaimed ? Claim(Activation) : null;
        MustPrepare(First);
        _ = hasRival ? Prepare(Key(2, Grain)) : null;

        Assert.Equal(expected, _log.Receive(First, Commit));
    }

    [Theory]
    [InlineData(ClaimKind.New, 2, ClaimStatus.Granted, 1)]
    [InlineData(ClaimKind.Renewal, 2, ClaimStatus.Replaced, 2)]
    [InlineData(ClaimKind.Renewal, 1, ClaimStatus.Granted, 1)]
    [InlineData(ClaimKind.Renewal, null, ClaimStatus.Replaced, null)]
    internal void Only_a_new_activation_replaces_a_claim(ClaimKind kind, int? before, ClaimStatus status, int? after)
    {
        _ = before is null ? null : Claim(before == 1 ? Activation : Rival);

        Assert.Equal(status, Claim(Activation, kind).Status);
        Assert.Equal(after is null ? [] : [after == 1 ? Activation : Rival], _log.Host.Claims.Values);
    }

    [Theory]
    [InlineData(true, false, ClaimStatus.Granted)]
    [InlineData(false, false, ClaimStatus.Unavailable)]
    [InlineData(true, true, ClaimStatus.Unavailable)]
    internal void Claim_with_a_barrier_needs_a_confirmed_leader(bool isConfirmed, bool hasEnded, ClaimStatus expected)
    {
        ClaimAnswer? answer = null;
        _log.Host.Claim(new(Grain), new(Activation, ClaimKind.New, [], NeedsBarrier: true), 1, a => answer = a);
        Assert.Null(answer);
        _log.Do(hasEnded ? _log.Host.End : () => { });

        _log.AnswerRead(isConfirmed ? [] : null);

        Assert.Equal((expected, expected == ClaimStatus.Granted), (answer!.Status, _log.Host.Claims.Count > 0));
    }

    [Fact]
    public void Claims_at_their_limit_displace_only_those_without_a_role()
    {
        Claim(Activation, grain: "account.idle");
        Assert.Equal(ClaimStatus.Granted, Claim(Activation).Status);
        Prepare(First);

        Assert.Equal(ClaimStatus.Overloaded, Claim(Activation, grain: "account.other").Status);
        Assert.Equal(ClaimStatus.Granted, Claim(Rival).Status);
        Assert.Equal([new(Grain)], _log.Host.Claims.Keys);
    }

    [Theory]
    [InlineData("", "", true, false)]
    [InlineData("abort", "undo", true, false)]
    [InlineData("abort", "", false, false)]
    [InlineData("withdraw", "undo", true, false)]
    [InlineData("withdraw", "", false, false)]
    [InlineData("abort finish", "undo", false, true)]
    [InlineData("withdraw finish erase", "undo", false, true)]
    public void New_activation_learns_which_votes_hold_its_lock(string steps, string undo, bool isHeld, bool isFinished)
    {
        MustPrepare(First, LockTurn.Try, undo);
        foreach (var step in steps.Split(' '))
        {
            _ = step switch
            {
                "abort" => _log.Receive(First, Abort),
                "withdraw" => _log.Receive(First, new TransactionMessage.Withdraw()) + _log.Answer("Write", true),
                "finish" => _log.Answer("Finish", true),
                "erase" => _log.Answer("Forget", [new[] { true }]),
                _ => step,
            };
        }

        var answer = Claim(Activation, held: ["no id", $"{Id(9)}", $"{Id(1)}"]);

        Assert.Equal(isHeld ? [$"{Id(1)}"] : [], answer.Prepared.Select(vote => vote.Id));
        Assert.Equal(["no id", $"{Id(9)}", .. isFinished ? new[] { $"{Id(1)}" } : []], answer.Finished);
    }

    [Fact]
    public void New_activation_learns_of_a_vote_although_another_role_of_its_grain_has_ended()
    {
        MustPrepare(First);
        _log.Receive(Key(2, Grain), Abort);
        _log.Host.Remove(_log.Host.Find(Key(2, Grain))!);

        Assert.Equal([$"{Id(1)}"], Claim(Activation).Prepared.Select(vote => vote.Id));
    }

    [Theory]
    [InlineData(true, "Send Ack, Send Abort, Send Abort, , ")]
    [InlineData(false, ", , , , ")]
    public void Only_an_aborted_participant_answers_a_coordinator_of_another_protocol(bool isAborted, string expected)
    {
        MustPrepare(First);
        _ = isAborted ? _log.Receive(First, Abort) + _log.Answer("Finish", true) : null;
        TransactionMessage[] messages =
        [
            Abort, new TransactionMessage.Inquiry(Terms(First)), new TransactionMessage.StateRequest(), Commit,
            new TransactionMessage.PreCommit(),
        ];

        var calls = messages.Select(message => _log.Receive(First, message, protocol: CommitProtocol.ThreePhase));

        Assert.Equal(expected, string.Join(", ", calls));
    }

    [Fact]
    public void New_leader_of_a_tree_is_asked_only_by_the_roles_that_wait_for_it()
    {
        MustPrepare(First);
        MustPrepare(Key(2, Grain));

        Assert.Equal("Send Inquiry", _log.Do(() => _log.Host.OnLeaderAvailable((id, _) => id == Id(2))));
    }

    [Fact]
    public void Limit_of_roles_is_twice_as_high_for_running_transactions()
    {
        var log = new ScriptedRoleHost(maxRoles: 1);
        string Start(int number) => log.Receive(Key(number, Grain), new TransactionMessage.Prepare(Terms(First), null));

        Assert.Equal(("Prepare within 5000", ""), (Start(1), Start(2)));
        Assert.Equal(("Read", ""), (log.Receive(Key(3, Grain), Abort), log.Receive(Key(4, Grain), Abort)));
    }

    [Theory]
    [InlineData(null, 3)]
    [InlineData(TransactionStage.Join, 3)]
    [InlineData(TransactionStage.Finish, 2)]
    internal void Recovery_of_Paxos_Commit_gets_an_acceptor_beyond_the_limit_of_roles_while_memory_is_left(
        TransactionStage? fullFor, int roles)
    {
        var log = new ScriptedRoleHost(maxRoles: 1);
        var terms = new TransactionDescriptor(CommitProtocol.PaxosCommit, [new(Grain)], 1);
        log.Receive(Key(1, Grain), Abort);
        log.Receive(Key(2, Grain), Abort);
        log.FullFor = fullFor;

        var recovery = new TransactionMessage.Phase1A(new Ballot(1, 1, 1), terms);
        log.Receive(new(Id(3), TransactionRole.Acceptor(1)), recovery, protocol: CommitProtocol.PaxosCommit);

        Assert.Equal(roles, log.Host.RoleCount);
    }

    [Fact]
    public void Inherited_roles_are_restored_in_batches_and_keep_their_age()
    {
        var settled = new TransactionRecordTable();
        settled.Age(0);
        foreach (var number in Enumerable.Range(1, 513))
        {
            var entry = new ArrayBufferWriter<byte>();
            TransactionRecordCodec.Encode(entry, Entry(number, owner: Grain));
            settled.Append(Key(number, Grain), entry.WrittenMemory);
        }

        settled.Age(ScriptedRoleHost.Retention - 5_000);
        var log = new ScriptedRoleHost(settled: settled);

        log.Host.Start([]);
        Assert.Equal((512, 20), (log.Host.Roles.Count, log.Host.Tick()));

        // The first call writes an age mark.
        Assert.Equal(("Forget 1", 513), (log.Advance(4_999), log.Host.Roles.Count));
        Assert.Equal(Enumerable.Repeat("Forget later", 513), log.Advance(20_000).Split("; "));
    }

    [Fact]
    public void Repetitions_of_a_failing_call_pause_twice_as_long_each_time()
    {
        MustPrepare(First);
        _log.Receive(First, Commit);
        _log.Answer("Write", true);
        foreach (var call in new[] { "Finish Commit", "Write Decided" })
        {
            foreach (var pause in new[] { 20, 40, 80 })
            {
                Assert.Equal(("", call), (_log.Answer(call, false) + _log.Advance(pause - 1), _log.Advance(1)));
            }

            _log.Answer(call, true);
        }
    }

    [Fact]
    public void Late_vote_of_a_replaced_state_machine_is_ignored()
    {
        Prepare(First);
        Assert.Equal("Write Decided", _log.Advance(10_000));
        _log.Answer("Write", false);
        _log.AnswerRead();
        _log.Answer("Release", true);
        Assert.Equal("Prepare within 5000", Prepare(First));

        Assert.Equal(("", "Write Prepared"), (_log.Vote(TransactionVote.Yes), _log.Vote(TransactionVote.Yes)));
    }

    [Fact]
    public void Abort_without_records_releases_what_an_earlier_leader_may_have_prepared()
    {
        Assert.Equal("Read", _log.Receive(First, Abort));

        Assert.Contains("Release", _log.AnswerRead().Split("; "));
    }

    [Fact]
    public void Resource_is_released_if_the_call_that_prepares_it_fails()
    {
        Prepare(First);
        var vote = new TransactionInput.ResourcePrepared(TransactionVote.No("timeout"), default, default);

        Assert.Equal("Release; Write Decided", _log.Answer("Prepare", vote, true));
    }

    [Fact]
    public void Participant_prepares_for_a_coordinator_with_a_later_epoch_unless_it_lacks_memory()
    {
        var key = First with { Id = new("shop", 8, 1) };
        _log.FullFor = TransactionStage.Join;
        Assert.Equal("", Prepare(key));

        _log.FullFor = null;

        Assert.Equal("Prepare within 5000", Prepare(key));
    }

    private static TransactionDescriptor Terms(TransactionRoleKey key) =>
        new(CommitProtocol.TwoPhase, [key.Role.Participant], 0);

    private string Prepare(TransactionRoleKey key, LockTurn turn = LockTurn.Unordered) =>
        _log.Receive(key, new TransactionMessage.Prepare(Terms(key), new byte[1]) { Turn = turn });

    private void MustPrepare(TransactionRoleKey key, LockTurn turn = LockTurn.Unordered, string undo = "undo")
    {
        Prepare(key, turn);
        _log.Vote(TransactionVote.Yes, undo: undo);
        Assert.Equal("Send Yes", _log.Answer("Write Prepared", true));
    }

    private ClaimAnswer Claim(Guid claim, ClaimKind kind = ClaimKind.New, string grain = Grain, string[]? held = null)
    {
        ClaimAnswer? answer = null;
        _log.Host.Claim(new(grain), new(claim, kind, held ?? []), limit: 1, a => answer = a);
        return answer!;
    }
}
