using System.Collections.Concurrent;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests the host of transaction roles with a log in memory: real time, real executors, no Orleans.</summary>
public sealed class TransactionHostTests
{
    public static TheoryData<CommitProtocol> Protocols => [CommitProtocol.TwoPhase, CommitProtocol.ThreePhase, CommitProtocol.PaxosCommit];

    [Theory]
    [MemberData(nameof(Protocols))]
    public async Task Transaction_commits_on_all_participants_and_timeline_records_it(CommitProtocol protocol)
    {
        await using var rig = new TransactionHostHarness();
        var id = await rig.AllotAsync();
        var answer = await rig.RunAsync(id, TransactionHostHarness.Request(protocol, ("a", -30), ("b", 10), ("c", 20)));
        Assert.Equal((TransactionStatus.Committed, id.ToString()), (answer.Status, answer.Transaction));
        await rig.WaitUntilIdleAsync();
        Assert.Equal([70, 110, 120], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
        var lines = await rig.Home.ShowAsync(id);
        Assert.Contains(lines, l => l.What.Contains("submitted", StringComparison.Ordinal));
        Assert.Contains(lines, l => l.What == "decides Commit");
        Assert.Contains(await rig["a"].ShowAsync(id), l => l is { Party: "account.a", What: "resource has finished, its locks are free" });
        Assert.Equal(TransactionStatus.Committed, (await rig.Home.Submissions.GetOutcomeAsync(id, 0)).Status);
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    public async Task No_vote_aborts_transaction_and_is_returned_with_its_reason(CommitProtocol protocol)
    {
        await using var rig = new TransactionHostHarness();
        var id = await rig.AllotAsync();
        var answer = await rig.RunAsync(id, TransactionHostHarness.Request(protocol, ("a", -300), ("b", 300)));
        Assert.Equal(TransactionStatus.Aborted, answer.Status);
        Assert.Equal([new TransactionNo("account.a", "balance 100 is too low for -300")], answer.Votes);
        Assert.Contains("account.a voted No", answer.Reason, StringComparison.Ordinal);
        await rig.WaitUntilIdleAsync();
        Assert.Equal([100, 100, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    [Trait("Tier", "Full")]
    public async Task Missing_participant_aborts_transaction_without_waiting_for_vote_timeout(CommitProtocol protocol)
    {
        await using var rig = new TransactionHostHarness();
        rig.DropsMessage = m => m.Envelope.To.Participant.Name == "account.b";
        rig.WhyGone = p => p.Name == "account.b" ? "there is no such tree" : null;
        var began = Environment.TickCount64;
        var answer = await rig.RunAsync(await rig.AllotAsync(), TransactionHostHarness.Request(protocol, ("a", -30), ("b", 30)));
        Assert.Equal(TransactionStatus.Aborted, answer.Status);
        Assert.Equal([new TransactionNo("account.b", "there is no such tree")], answer.Votes);
        Assert.InRange(Environment.TickCount64 - began, 0, rig.Options.Commit.VoteTimeout / 2);
        await rig.WaitUntilIdleAsync();
        Assert.Equal([100, 100, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    [Trait("Tier", "Full")]
    public async Task Decision_is_resent_to_unreachable_participants_but_not_to_deleted_ones(CommitProtocol protocol)
    {
        await using var rig = new TransactionHostHarness();
        var (away, asked) = (true, 0);
        rig.DropsMessage = m => m.Envelope.Message is TransactionMessage.Decide && m.Envelope.To.Participant.Name is "account.b" or "account.c" && (m.Envelope.To.Participant.Name == "account.c" || Volatile.Read(ref away));
        rig.WhyGone = p =>
        {
            Interlocked.Increment(ref asked);
            return p.Name == "account.c" && !Volatile.Read(ref away) ? "its tree was deleted" : null;
        };
        var id = await rig.AllotAsync();
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(id, TransactionHostHarness.Request(protocol, ("a", -30), ("b", 10), ("c", 20)))).Status);
        async Task<TransactionSummary> CoordinatorAsync() => (await rig.Home.ListAsync(100)).Single(p => p.Party == "coordinator");
        await Eventually.Is(() => Volatile.Read(ref asked) >= 4, () => "no missing participant is checked");
        Assert.False((await CoordinatorAsync()).Finished);
        Volatile.Write(ref away, false);
        await Eventually.Is(async () => (await CoordinatorAsync()).Finished, () => "the coordinator does not end");
        Assert.Contains(
            await rig.Home.ShowAsync(id),
            l => l.What == "account.c does not exist and is not contacted again: its tree was deleted");
        Assert.Equal([70, 110], new[] { rig.Account("a").Balance, rig.Account("b").Balance });
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    public async Task New_leader_does_not_apply_completed_transactions_again(CommitProtocol protocol)
    {
        await using var rig = new TransactionHostHarness();
        for (var i = 0; i < 5; i++)
        {
            Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(await rig.AllotAsync(), TransactionHostHarness.Request(protocol, ("a", -1), ("b", 1)))).Status);
        }

        await rig.WaitUntilIdleAsync();
        rig.Replace("a");
        Assert.Equal(5, (await rig["a"].ListAsync(100)).Count(p => p is { Party: "account.a", Finished: true }));
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(await rig.AllotAsync(), TransactionHostHarness.Request(protocol, ("a", -1), ("b", 1)))).Status);
        await rig.WaitUntilIdleAsync();
        Assert.Equal(6, rig.Account("a").Calls.Count(c => c.StartsWith("apply", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task Duplicate_submission_runs_once_and_reused_id_is_refused()
    {
        await using var rig = new TransactionHostHarness();
        var id = await rig.AllotAsync();
        var request = TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30));
        var both = await Task.WhenAll(rig.RunAsync(id, request), rig.RunAsync(id, request));
        Assert.All(both, a => Assert.Equal(TransactionStatus.Committed, a.Status));
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(id, request)).Status);
        await rig.WaitUntilIdleAsync();
        Assert.Equal([70, 130, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
        Assert.Equal(1, rig.Account("a").Calls.Count(c => c.StartsWith("prepare", StringComparison.Ordinal)));
        Assert.Equal(TransactionStatus.Refused, (await rig.RunAsync(id, TransactionHostHarness.Request(CommitProtocol.ThreePhase, ("a", -30), ("b", 30)))).Status);
        Assert.Equal(TransactionStatus.Refused, (await rig.RunAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("b", 1)))).Status);
    }

    [Theory]
    [InlineData(-1)]
    [InlineData(0)]
    [InlineData(1)]
    public async Task Transaction_id_expiry_is_independent_of_clock_differences_between_leaders(int hours)
    {
        await using var rig = new TransactionHostHarness();
        var request = TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30));
        var (known, fresh, old) = (await rig.AllotAsync(), await rig.AllotAsync(), await rig.AllotAsync());

        // The expiry time (until: 0) does not matter here: the leader that allocated an id knows whether its
        // transaction has not started yet, or is still remembered.
        Assert.Equal(TransactionStatus.Committed, (await rig.Home.Submissions.SubmitAsync(known, request, 20_000, until: 0)).Status);
        Assert.Equal(TransactionStatus.Committed, (await rig.Home.Submissions.SubmitAsync(known, request, 20_000, until: 0)).Status);

        // The previous leader's clock was hours ahead of or behind that of the next one.
        var theirs = DateTimeOffset.UtcNow.AddHours(hours).ToUnixTimeMilliseconds();
        var (log, epoch, stored) = rig.LogOf("home").Lead();
        rig.Home.Lead(log, epoch, stored, clockBefore: theirs - Environment.TickCount64);
        Assert.Equal(TransactionStatus.Aborted, (await rig.Home.Submissions.SubmitAsync(fresh, request, 20_000, theirs + 20_000)).Status);
        Assert.Equal(TransactionStatus.Refused, (await rig.Home.Submissions.SubmitAsync(old, request, 20_000, theirs - 1)).Status);
    }

    [Theory]
    [InlineData(false, TransactionStatus.Committed)]
    [InlineData(true, TransactionStatus.InDoubt)]
    internal async Task Paxos_commit_from_before_a_pair_is_never_aborted(bool isSecond, TransactionStatus status)
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts);
        var request = TransactionHostHarness.Request(CommitProtocol.PaxosCommit, ("a", -30), ("b", 30));
        var id = await rig.AllotAsync();
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(id, request)).Status);
        var servers = new StandbyEnsemble("us", []);
        var pair = rig.LogOf("home").Pair = new StandbyRecord
        {
            Pair = 7, Generation = 1, IsSecond = isSecond, Base = new(1),
            First = servers, Second = servers, Key = default,
        };
        rig.LogOf("home").Lineage = default(Lineage).With(pair);

        rig.Replace("home");

        Assert.Equal(status, (await rig.RunAsync(id, request, isSecond ? -1 : 120_000)).Status);
    }

    [Theory]
    [InlineData(CommitProtocol.ThreePhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    [Trait("Tier", "Full")]
    public async Task Undecided_request_that_a_pair_ran_by_two_phase_commit_aborts_when_it_is_repeated(
        CommitProtocol requested)
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts);
        var id = await rig.AllotAsync();
        var votes = new ConcurrentDictionary<TransactionRole, bool>();
        rig.DropsMessage = m =>
        {
            if (m.Envelope.Message is TransactionMessage.Voted)
            {
                votes[m.Envelope.From] = true;
            }

            return m.Envelope.To == TransactionRole.Coordinator;
        };
        await rig.RunAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)), -1);
        await Eventually.Is(() => votes.Count == 2, () => "the participants have not voted");
        rig.Replace("home");
        var request = TransactionHostHarness.Request(requested, ("a", -30), ("b", 30));
        await rig.RunAsync(id, request, -1);

        rig.DropsMessage = null;

        Assert.Equal(TransactionStatus.Aborted, (await rig.RunAsync(id, request, 30_000)).Status);
        await rig.WaitUntilIdleAsync(30_000);
        Assert.Equal([100, 100, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
        await Eventually.Is(
            async () => (await rig.Home.ListAsync(100)).Single().Finished, () => "the coordinator does not end");
    }

    [Fact]
    public async Task Paxos_request_that_a_pair_ran_by_two_phase_commit_can_be_repeated_after_the_pair()
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts);
        var id = await rig.AllotAsync();
        await rig.RunAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)));
        rig.LogOf("home").Lineage = default(Lineage) with { Id = 7 };
        rig.Replace("home");

        var request = TransactionHostHarness.Request(CommitProtocol.PaxosCommit, ("a", -30), ("b", 30));

        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(id, request)).Status);
    }

    [Fact]
    public async Task Unallocated_transaction_id_is_not_executed()
    {
        await using var rig = new TransactionHostHarness();
        var id = await rig.AllotAsync();
        var request = TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30));
        Assert.Equal(TransactionStatus.Unknown, (await rig.Home.Submissions.SubmitAsync(id with { Sequence = id.Sequence + 1 }, request, 0)).Status);
        Assert.Equal(TransactionStatus.NotLeader, (await rig.Home.Submissions.SubmitAsync(id with { Incarnation = id.Incarnation + 1 }, request, 0)).Status);
        Assert.Equal(TransactionStatus.Unknown, (await rig.Home.Submissions.GetOutcomeAsync(id, 0)).Status);
        Assert.Empty(rig.Account("a").Calls);
    }

    [Fact]
    public async Task Claims_of_grains_without_transactions_are_replaced_at_the_limit()
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts with { MaxParties = 16 });
        var (participants, busy, activation) = (rig["a"].Participants, new ParticipantId("account.a"), Guid.NewGuid());
        rig.DropsMessage = d => d.Envelope.Message is TransactionMessage.Decide;
        await rig.RunAsync(await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)));
        await participants.ClaimAsync(busy, activation, fresh: true, []);

        for (var order = 0; order < 50; order++)
        {
            Assert.Equal(TransactionStatus.Done, (await participants.ClaimAsync(new ParticipantId($"order.{order}"), Guid.NewGuid(), fresh: true, [])).Status);
        }

        Assert.Equal((Guid.Empty, activation), (await participants.ClaimOfAsync(new ParticipantId("order.0")), await participants.ClaimOfAsync(busy)));
    }

    [Fact]
    public async Task Late_undo_of_replaced_host_keeps_locks_of_current_host()
    {
        await using var rig = new TransactionHostHarness();
        var (asked, answers) = (new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously), new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
        rig.Account("a").Answers = incarnation =>
        {
            asked.TrySetResult();
            return incarnation == 1 ? answers.Task : Task.CompletedTask;
        };
        rig.DropsMessage = d => d.Envelope.Message is TransactionMessage.Decide;
        var id = await rig.AllotAsync();
        var running = rig.RunAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)));
        await asked.Task;
        rig.Replace("a");
        Assert.Equal(TransactionStatus.Committed, (await running).Status);
        answers.SetException(new IOException("the connection broke"));
        await Eventually.Is(() => rig.Account("a").Calls.Contains($"late undo {id}"), () => "the earlier host did not free what it had asked for");

        Assert.Equal(id, rig.Account("a").Holder);
        rig.DropsMessage = null;
        await rig.WaitUntilIdleAsync();
        Assert.Equal([70, 130, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
    }

    [Fact]
    public async Task No_vote_of_a_failed_participant_names_the_cause()
    {
        await using var rig = new TransactionHostHarness();
        rig.Account("a").Answers = _ => Task.FromException(new InvalidOperationException("See InnerException.", new KeyNotFoundException("no storage 'store'")));
        var answer = await rig.RunAsync(await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -1), ("b", 1)));
        Assert.Equal([new TransactionNo("account.a", "InvalidOperationException: See InnerException. KeyNotFoundException: no storage 'store'")], answer.Votes);
    }

    [Fact]
    public async Task Lock_conflict_ends_after_lock_wait_and_names_both_transactions()
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts with { Commit = TransactionHostHarness.LongTimeouts.Commit with { LockWait = 200 } });
        rig.DropsMessage = d => d.Envelope.Message is TransactionMessage.Decide; // The first transaction keeps its lock.
        var (first, second) = (await rig.AllotAsync(), await rig.AllotAsync());
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(first, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -1), ("b", 1)))).Status);
        var answer = await rig.RunAsync(second, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -1), ("c", 1)));
        Assert.Equal([new TransactionNo("account.a", $"{second} waits for {first}, which holds the lock")], answer.Votes);
        rig.DropsMessage = null;
        await rig.WaitUntilIdleAsync();
        Assert.Equal([99, 101, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
    }

    [Theory]
    [InlineData(nameof(LogFault.WrittenButUnknown), true)]
    [InlineData(nameof(LogFault.WrittenAndSilent), true)]
    [InlineData(nameof(LogFault.LostAndUnknown), false)]
    [InlineData(nameof(LogFault.LostAndSilent), false)]
    [InlineData(nameof(LogFault.Refused), false)]
    [Trait("Tier", "Full")]
    public async Task Unknown_log_outcome_of_commit_decision_is_resolved_from_log(string trouble, bool commits)
    {
        // A write that never completes must time out soon, but the timeout must still be long enough for the writes that succeed.
        var timeout = trouble.EndsWith("Silent", StringComparison.Ordinal) ? 4_000 : TransactionHostHarness.LongTimeouts.LogPatience;
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts with { LogPatience = timeout });
        var hit = 0;
        rig.LogOf("home").FaultOf = _ => Interlocked.Increment(ref hit) == 1 ? Enum.Parse<LogFault>(trouble) : LogFault.None;
        var id = await rig.AllotAsync();
        var first = await rig.Home.Submissions.SubmitAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)), 60_000);
        Assert.Equal(TransactionStatus.InDoubt, first.Status);
        var then = await rig.RunAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)));
        Assert.Equal(commits ? TransactionStatus.Committed : TransactionStatus.Aborted, then.Status);
        await rig.WaitUntilIdleAsync();
        Assert.Equal(commits ? [70, 130, 100] : [100, 100, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
    }

    [Theory]
    [InlineData(nameof(LogFault.WrittenButUnknown))]
    [InlineData(nameof(LogFault.LostAndUnknown))]
    [InlineData(nameof(LogFault.LostAndSilent))]
    [Trait("Tier", "Full")]
    public async Task All_participants_agree_after_unknown_log_outcome_of_prepared_record(string trouble)
    {
        foreach (var protocol in (CommitProtocol[])[CommitProtocol.TwoPhase, CommitProtocol.PaxosCommit])
        {
            await using var rig = new TransactionHostHarness(TransactionHostHarness.FastOptions with { LogPatience = 300 });
            var hit = 0;
            rig.LogOf("a").FaultOf = _ => Interlocked.Increment(ref hit) == 1 ? Enum.Parse<LogFault>(trouble) : LogFault.None;
            var id = await rig.AllotAsync();
            var answer = await rig.RunAsync(id, TransactionHostHarness.Request(protocol, ("a", -30), ("b", 30)));
            await rig.WaitUntilIdleAsync();
            Assert.Equal(answer.Status == TransactionStatus.Committed ? [70, 130, 100] : [100, 100, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
        }
    }

    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.ThreePhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    [Trait("Tier", "Full")]
    public async Task Participant_that_lost_its_prepared_record_repeats_a_failed_release_of_its_locks(CommitProtocol protocol)
    {
        await using var rig = new TransactionHostHarness();
        var writes = 0;
        rig.LogOf("a").FaultOf = _ => Interlocked.Increment(ref writes) == 1 ? LogFault.LostAndUnknown : LogFault.None;
        rig.Account("a").Failures = 2;
        var id = await rig.AllotAsync();

        var answer = await rig.RunAsync(id, TransactionHostHarness.Request(protocol, ("a", -30), ("b", 30)));
        await rig.WaitUntilIdleAsync();

        Assert.Equal([$"prepare {id}", $"undo {id}"], rig.Account("a").Calls.Take(2));
        Assert.Equal(TransactionStatus.Aborted, answer.Status);
        Assert.Equal([(100, null), (100, null), (100, null)], TransactionHostHarness.Accounts.Select(a => (rig.Account(a).Balance, rig.Account(a).Holder)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Participant_keeps_its_records_while_it_cannot_read_them_after_a_failed_write()
    {
        await using var rig = new TransactionHostHarness();
        var (writes, reads) = (0, 0);
        rig.LogOf("a").FaultOf = e => e.Record is TransactionRecord.Decided && Interlocked.Increment(ref writes) == 1 ? LogFault.LostAndUnknown : LogFault.None;

        // The pauses between these reads exceed the longest interval of inquiries.
        rig.LogOf("a").FailsRead = () => Interlocked.Increment(ref reads) <= 4;

        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)))).Status);
        await rig.WaitUntilIdleAsync();
        Assert.Equal([70, 130, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
    }

    [Fact]
    public async Task Claim_is_not_answered_while_a_prepared_role_reads_its_records_again()
    {
        await using var rig = new TransactionHostHarness();
        var reads = 0;
        rig.LogOf("a").FaultOf = e => e.Record is TransactionRecord.Decided ? LogFault.Refused : LogFault.None;
        rig.LogOf("a").FailsRead = () => Interlocked.Increment(ref reads) > 0;
        await rig.Home.Submissions.SubmitAsync(await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)), 0);
        await Eventually.Is(() => Volatile.Read(ref reads) > 0, () => "the participant does not restart");

        var claim = await rig["a"].Participants.ClaimAsync(new ParticipantId("account.a"), Guid.NewGuid(), fresh: true, []);

        Assert.Equal(TransactionStatus.NotLeader, claim.Status);
    }

    [Fact]
    public async Task Refused_record_of_the_completion_is_written_again()
    {
        await using var rig = new TransactionHostHarness();
        var completions = 0;
        rig.LogOf("a").FaultOf = e => e.Record is TransactionRecord.Decided { Descriptor: null } && Interlocked.Increment(ref completions) == 1 ? LogFault.Refused : LogFault.None;
        await rig.RunAsync(await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)));
        await Eventually.Is(() => Volatile.Read(ref completions) == 2, () => "the record is not written again");

        rig.Replace("a");
        await rig.WaitUntilIdleAsync();

        Assert.Equal(1, rig.Account("a").Calls.Count(c => c.StartsWith("apply", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task Paxos_transactions_are_refused_without_locks_when_a_missing_acceptor_has_filled_the_others()
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts with { MaxParties = 16 });
        var request = TransactionHostHarness.Request(CommitProtocol.PaxosCommit, ("a", -1), ("b", 1));
        rig.DropsMessage = m => m.Envelope.To == TransactionRole.Acceptor(3);
        var last = default(TransactionId);
        for (var i = 0; i < 16; i++)
        {
            Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(last = await rig.AllotAsync(), request)).Status);
        }

        // Paxos coordinators have no records, so the new leader has none of them.
        rig.Replace("home");
        var answer = await rig.Home.Submissions.SubmitAsync(await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.PaxosCommit, ("c", 1)), 1_000);

        Assert.Equal((TransactionStatus.Overloaded, null), (answer.Status, rig.Account("c").Holder));
        Assert.StartsWith("this server's acceptor has 16 parties, the limit is 16", answer.Reason, StringComparison.Ordinal);
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(last, request)).Status);
    }

    [Theory]
    [InlineData(CommitProtocol.ThreePhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    [Trait("Tier", "Full")]
    public async Task Coordinator_that_has_stopped_its_recovery_does_not_report_a_forgotten_commit_as_aborted(CommitProtocol protocol)
    {
        await using var rig = new TransactionHostHarness();
        var (id, request) = (await rig.AllotAsync(), TransactionHostHarness.Request(protocol, ("a", -30), ("b", 30)));
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(id, request)).Status);
        await rig.SkipUntilForgottenAsync();
        rig.DropsMessage = _ => true;
        rig.Replace("home");
        await rig.Home.Submissions.SubmitAsync(id, request, 0);
        await Eventually.Is(HasStoppedAsync, () => "the coordinator does not stop");
        rig.DropsMessage = null;

        var answer = await rig.RunAsync(id, request);

        Assert.Equal((TransactionStatus.Refused, 1), (answer.Status, rig.Home.RoleCount));
        await rig.SkipUntilForgottenAsync();

        async Task<bool> HasStoppedAsync()
        {
            await rig.Home.SkipAsync(rig.Options.Commit.Retention / 10);
            return (await rig.Home.ShowAsync(id)).Any(line => line.What.Contains("stops:", StringComparison.Ordinal));
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Participant_that_a_late_commit_has_created_is_forgotten()
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts with { CallTimeout = 200, Commit = TransactionHostHarness.LongTimeouts.Commit with { Retention = 500 } });
        var id = await rig.AllotAsync();
        rig.Send(new TransactionDelivery(CommitProtocol.TwoPhase, new TransactionEnvelope(id, TransactionRole.Coordinator, TransactionRole.Of(new ParticipantId("account.a")), new TransactionMessage.Decide(Decision.Commit))), null);

        await Eventually.Is(async () => (await rig["a"].ShowAsync(id)).Length > 0 && rig["a"].RoleCount == 0, () => "the participant is not forgotten");
    }

    [Fact]
    public async Task Failed_apply_is_retried_until_it_succeeds()
    {
        await using var rig = new TransactionHostHarness();
        rig.Account("a").Failures = 3;
        var id = await rig.AllotAsync();
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)))).Status);
        await rig.WaitUntilIdleAsync();
        Assert.Equal([70, 130, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
    }

    [Fact]
    public async Task Host_without_leadership_returns_NotLeader()
    {
        await using var rig = new TransactionHostHarness();
        var id = await rig.AllotAsync();
        var waiting = rig.Home.Submissions.SubmitAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)), 10_000);
        rig.Home.Resign(id.Incarnation + 1, "another incarnation");
        rig.Home.Resign(id.Incarnation, "for the test");
        Assert.Contains((await waiting).Status, (TransactionStatus[])[TransactionStatus.NotLeader, TransactionStatus.Committed]);
        Assert.Equal(TransactionStatus.NotLeader, (await rig.Home.Submissions.AllocateIdAsync()).Status);
        Assert.Equal(TransactionStatus.NotLeader, (await rig.Home.Submissions.SubmitAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", 1)), 0)).Status);
        Assert.Equal(TransactionStatus.NotLeader, (await rig.Home.Submissions.GetOutcomeAsync(id, 0)).Status);
        Assert.Empty(await rig.Home.ListAsync(10));
    }

    [Fact]
    public async Task New_transactions_are_refused_when_host_reaches_its_role_limit()
    {
        await using var rig = new TransactionHostHarness(TransactionHostHarness.LongTimeouts with { MaxParties = 16 });
        for (var i = 0; i < 16; i++)
        {
            Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -1)))).Status);
        }

        var refused = await rig.Home.Submissions.SubmitAsync(await rig.AllotAsync(), TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("b", -1)), 0);
        Assert.Equal(TransactionStatus.Overloaded, refused.Status);
        Assert.Contains("transactions.maxParties", refused.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Manually_resolved_participant_learns_that_coordinator_agrees()
    {
        await using var rig = new TransactionHostHarness();
        var id = await rig.AllotAsync();
        rig.DropsMessage = d => d.Envelope.Message is TransactionMessage.Decide;
        Assert.Equal(TransactionStatus.Refused, (await rig["a"].Participants.ResolveAsync(id, new ParticipantId("account.a"), Decision.Commit)).Status);
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(id, TransactionHostHarness.Request(CommitProtocol.TwoPhase, ("a", -30), ("b", 30)))).Status);
        Assert.Contains(await rig["a"].ListAsync(10), s => s is { InDoubt: true, Finished: false, Party: "account.a", State: "Prepared" });
        Assert.Equal(TransactionStatus.Committed, (await rig["a"].Participants.ResolveAsync(id, new ParticipantId("account.a"), Decision.Commit)).Status);
        rig.DropsMessage = null;
        await rig.WaitUntilIdleAsync();
        Assert.Equal([70, 130, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
        await Eventually.Is(
            async () => (await rig["a"].ShowAsync(id)).Any(l => l.What == "the protocol has made the same decision as the administrator"), () => "the coordinator's decision does not arrive");
    }
}
