using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The client finds the leader, repeats calls that are safe to repeat, and never reports an unknown outcome as an outcome.</summary>
public sealed class TransactionClientTests
{
    private static readonly TransactionSettings Hasty = new() { Timeout = TimeSpan.FromSeconds(1) };

    // The timeout of a single call would be longer.
    private static readonly TimeSpan Soon = TimeSpan.FromSeconds(5);
    private readonly FakeRpcClientPool _servers = new();
    private readonly TransactionProof[] _transactionProof = [new("digest", "alice:secret"u8.ToArray())];

    private TransactionClient Client => new(new GrainKeeperClientOptions { Servers = ConnectString.Parse("localhost:1/app") }, _servers, () => _transactionProof);

    [Fact]
    public async Task List_is_reported_as_incomplete_if_the_connection_ends_before_the_logs_were_read()
    {
        Assert.Empty((await Client.ListAsync()).Problems);

        _servers.LosesConnectionAtLogs = true;

        Assert.Equal(Enumerable.Range(1, 3).ToDictionary(s => s, _ => "the connection was lost, so the answer may be incomplete"), (await Client.ListAsync()).Problems);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task List_names_a_server_that_fails_to_list_its_logs_and_keeps_its_other_parties()
    {
        _servers.FailsAtLogs = 2;

        var list = await Client.ListAsync();

        Assert.Equal(new Dictionary<int, string> { [2] = "the transactions in its logs could not be listed: the call has timed out" }, list.Problems);
        Assert.Equal([1, 2, 3], Assert.Single(list.Transactions).Parties.Select(p => p.Server).Order());
    }

    [Fact]
    public async Task Client_leaves_a_standby_whose_servers_name_a_leader_that_accepts_nothing()
    {
        _servers.Leader = 3;
        var allotted = TransactionAnswer.Of(TransactionStatus.Allotted, "root:7:1");
        _servers.Coordinators[2].Allocate = () => Task.FromResult(allotted);

        var transaction = await Client.BeginAsync();

        Assert.Equal("root:7:1", transaction.Id);
        Assert.Equal(["discard 1", "connect 2", "root/2"], _servers.Log.TakeLast(3));
    }

    [Fact]
    public async Task Client_follows_the_redirect_to_the_leader_and_submits_all_settings()
    {
        var leader = _servers.SetLeader(2);
        leader.Submit = (s, _) => Task.FromResult(Applied(s));
        var settings = new TransactionSettings { Protocol = CommitProtocol.PaxosCommit, LockWait = TimeSpan.FromMilliseconds(1.5), VoteTimeout = TimeSpan.FromSeconds(2) };
        var transaction = await Client.BeginAsync(settings);
        Assert.Equal("root:7:1", transaction.Id);
        Assert.Equal(["connect 1", "root/1", "root/2"], _servers.Log);
        var outcome = await transaction.Grain("account", "bob", "10"u8.ToArray())
            .Tree("root", new TreeOperation.Check("/x", 3)).TryCommitAsync();
        Assert.Equal(new TransactionOutcome.Committed("root:7:1"), outcome);
        var sent = Assert.Single(leader.Submissions);
        Assert.Equal(("root:7:1", 3, 2, 2_000, 1_900_000_000_000), (sent.Transaction, sent.Protocol, sent.LockWait, sent.VoteTimeout, sent.Until));
        Assert.Equal(["account.bob", "tree.root"], sent.Participants);
        Assert.Equal(sent.Participants, sent.Awaited);
        Assert.Equal("10", Encoding.ASCII.GetString(sent.Operations[0]));
        Assert.Contains("/app/x", Encoding.UTF8.GetString(sent.Operations[1]), StringComparison.Ordinal);
        Assert.Equal([3, 1, 2], sent.Sites);
        Assert.Equal([1, 2, 3], sent.Seal);
        Assert.Same(_transactionProof, sent.Proofs);
    }

    [Fact]
    public async Task Chroot_applies_only_to_the_clients_own_tree()
    {
        var leader = _servers.SetLeader(1);
        leader.Submit = (s, _) => Task.FromResult(Applied(s));
        await (await Client.BeginAsync()).Tree("orders", new TreeOperation.Delete("/x")).TryCommitAsync();
        Assert.DoesNotContain("app", Encoding.UTF8.GetString(leader.Submissions[0].Operations[0]), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Unanswered_submission_is_resent_with_its_id_to_the_new_leader()
    {
        var (first, second) = (_servers.SetLeader(1), _servers.Coordinators[3]);
        var client = Client;
        var transaction = await client.BeginAsync();
        second.Submit = (s, _) => Task.FromResult(
            second.Submissions.Count < 3 ? TransactionAnswer.Of(TransactionStatus.Running, s.Transaction) : Applied(s));
        first.Submit = (_, _) =>
        {
            // The leader has received the submission, and fails.
            _servers.Down.UnionWith([1, 2]);
            _servers.SetLeader(3);
            return Task.FromException<TransactionAnswer>(new TimeoutException("lost"));
        };
        Assert.IsType<TransactionOutcome.Committed>(
            await transaction.Grain("account", "bob", default).TryCommitAsync());
        Assert.Equal((1, 3), (first.Submissions.Count, second.Submissions.Count));
        Assert.All(second.Submissions, s => Assert.Same(first.Submissions[0], s));
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
    }

    [Fact]
    public async Task Pending_calls_are_resent_when_another_server_becomes_leader()
    {
        // The client is connected to server 2, which is healthy. No server reports that the answer of server 3 will never arrive.
        var client = Client;
        _servers.SetLeader(3).Submit = (_, _) =>
        {
            _servers.SetLeader(1).Submit = (s, _) => Task.FromResult(Applied(s));
            return new TaskCompletionSource<TransactionAnswer>().Task;
        };
        var transaction = (await client.BeginAsync()).Grain("account", "bob", default);
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync().WaitAsync(Soon));
        Assert.Equal(["connect 1", "connect 2"], _servers.Log.Where(l => l.StartsWith("connect", StringComparison.Ordinal)));

        // Beginning a transaction follows the same rules.
        _servers.SetLeader(2).Allocate = () =>
        {
            _servers.SetLeader(1);
            return new TaskCompletionSource<TransactionAnswer>().Task;
        };
        Assert.Equal("root:7:1", (await client.BeginAsync().WaitAsync(Soon)).Id);
    }

    [Fact]
    public async Task Client_switches_to_another_gateway_when_one_hangs()
    {
        var hangs = _servers.SetLeader(1);
        var transaction = (await Client.BeginAsync()).Grain("account", "bob", default);
        hangs.Query = _ => new TaskCompletionSource<TransactionAnswer>().Task;
        hangs.Submit = (_, _) =>
        {
            _servers.SetLeader(2).Submit = (s, _) => Task.FromResult(Applied(s));
            return new TaskCompletionSource<TransactionAnswer>().Task;
        };
        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync().WaitAsync(Soon));
    }

    [Fact]
    public async Task Aborted_outcome_contains_the_No_votes_and_their_reasons()
    {
        var no = new TransactionNo("account.bob", "too poor");
        _servers.SetLeader(1).Submit = (s, _) => Task.FromResult(new TransactionAnswer(TransactionStatus.Aborted, s.Transaction, "account.bob voted No: too poor", [no], 0));
        var outcome = Assert.IsType<TransactionOutcome.Aborted>(
            await (await Client.BeginAsync()).Grain("account", "bob", default).TryCommitAsync());
        Assert.Equal([no], outcome.Votes);
        Assert.Equal("account.bob voted No: too poor", outcome.Reason);
    }

    [Fact]
    public async Task Rejected_submission_is_in_doubt_only_after_an_earlier_reply_was_lost()
    {
        var leader = _servers.SetLeader(1);
        leader.Submit = (_, _) => Task.FromResult(TransactionAnswer.Of(TransactionStatus.Refused, reason: "no participant 'x'"));
        var transaction = (await Client.BeginAsync()).Grain("x", "y", default);
        Assert.Contains("no participant 'x'", (await Assert.ThrowsAsync<TransactionRefusedException>(
            () => transaction.TryCommitAsync())).Message, StringComparison.Ordinal);

        leader.Submit = (_, _) => leader.Submissions.Count == 2
            ? Task.FromException<TransactionAnswer>(new TimeoutException("lost"))
            : Task.FromResult(TransactionAnswer.Of(TransactionStatus.Refused, reason: "no participant 'x'"));
        Assert.Equal(
            new TransactionOutcome.InDoubt("root:7:1", "no participant 'x'"), await transaction.TryCommitAsync());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Rejected_repetition_of_a_commit_in_doubt_stays_in_doubt()
    {
        var leader = _servers.SetLeader(1);
        leader.Submit = (_, _) => Task.FromResult(TransactionAnswer.Of(TransactionStatus.InDoubt, "root:7:1", "no quorum"));
        var transaction = (await Client.BeginAsync(Hasty)).Grain("x", "y", default);
        Assert.IsType<TransactionOutcome.InDoubt>(await transaction.TryCommitAsync());

        leader.Submit = (_, _) => Task.FromResult(TransactionAnswer.Of(TransactionStatus.Refused, reason: "too late"));
        Assert.IsType<TransactionOutcome.InDoubt>(await transaction.TryCommitAsync());
    }

    [Fact]
    public async Task Rejected_continuation_of_an_expired_ticket_is_in_doubt()
    {
        _servers.SetLeader(1).Submit = (_, _) => Task.FromResult(TransactionAnswer.Of(TransactionStatus.Refused, reason: "too late"));
        var expired = new TransactionTicket("root:7:1", [], until: 1, [1, 2, 3]);
        Assert.Equal(new TransactionOutcome.InDoubt("root:7:1", "too late"), await Client.Continue(expired)
            .Grain("x", "y", default).TryCommitAsync());
    }

    [Fact]
    public async Task Query_accepts_an_unlimited_timeout()
    {
        _servers.SetLeader(1).Query = query => Task.FromResult(TransactionAnswer.Of(TransactionStatus.Committed, query.Transaction));
        Assert.IsType<TransactionOutcome.Committed>(await Client.GetAsync("root:7:1", Timeout.InfiniteTimeSpan));
        Assert.IsType<TransactionOutcome.Committed>(await Client.GetAsync("root:7:1", TimeSpan.MaxValue));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Commit_without_reply_is_in_doubt_and_can_be_cancelled()
    {
        var leader = _servers.SetLeader(1);
        leader.Submit = (_, wait) => Task.Delay(wait).ContinueWith(_ => TransactionAnswer.Of(TransactionStatus.Running, "root:7:1"), TaskScheduler.Default);
        var transaction = (await Client.BeginAsync(Hasty)).Grain("account", "bob", default);
        var doubt = Assert.IsType<TransactionOutcome.InDoubt>(await transaction.TryCommitAsync());
        Assert.Equal("root:7:1", doubt.Id);

        _servers.Down.UnionWith([1, 2, 3]);
        Assert.Contains("is down", Assert.IsType<TransactionOutcome.InDoubt>(await transaction.TryCommitAsync())
            .Reason, StringComparison.Ordinal);

        _servers.Down.Clear();
        leader.Submit = (_, _) => new TaskCompletionSource<TransactionAnswer>().Task;
        using var cancelled = new CancellationTokenSource();
        var waiting = transaction.TryCommitAsync(cancelled.Token);
        await cancelled.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => waiting);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Begin_fails_with_a_reason_when_the_tree_has_no_leader()
    {
        _servers.Leader = 0;
        var reported = string.Empty;

        // On a busy machine the timeout may expire before the client has tried all servers.
        await Eventually.Is(
            async () =>
            {
                reported = (await Assert.ThrowsAsync<ConnectionLossException>(() => Client.BeginAsync(Hasty with { BeginTimeout = TimeSpan.FromSeconds(2) }))).Message;
                return reported.Contains("tree 'root' could not be reached within 2 s (server", StringComparison.Ordinal) && _servers.Log.Contains("connect 3");
            },
            () => reported);
        _servers.Down.UnionWith([1, 2, 3]);
        await Assert.ThrowsAsync<ConnectionLossException>(() => Client.ListAsync());
    }

    [Fact]
    public async Task Client_finds_the_leader_with_server_id_0()
    {
        _servers.Coordinators[0] = new FakeTransactionCoordinator { Query = q => Task.FromResult(TransactionAnswer.Of(TransactionStatus.Committed, q.Transaction)) };
        _servers.Coordinators[1].Query = _ => Task.FromResult(TransactionAnswer.Of(TransactionStatus.NotLeader) with { IsLeaderZero = true });
        Assert.Equal(new TransactionOutcome.Committed("root:7:1"), await Client.GetAsync("root:7:1"));
        Assert.Equal(["connect 1"], _servers.Log.Where(l => l.StartsWith("connect", StringComparison.Ordinal)));
    }

    [Fact]
    public async Task GetAsync_returns_the_outcome_by_transaction_id_or_ticket()
    {
        var leader = _servers.SetLeader(2);
        TransactionQuery? asked = null;
        leader.Query = q =>
        {
            asked = q;
            return Task.FromResult(TransactionAnswer.Of(TransactionStatus.Committed, q.Transaction));
        };
        Assert.Equal(new TransactionOutcome.Committed("root:7:1"), await Client.GetAsync("root:7:1"));
        Assert.Equal((0L, 0), (asked!.Until, asked.Seal.Length));
        var ticket = (await Client.BeginAsync()).Ticket;
        await Client.GetAsync(ticket.ToString());
        Assert.Equal((1_900_000_000_000, 3), (asked.Until, asked.Seal.Length));

        leader.Query = q => Task.FromResult(TransactionAnswer.Of(TransactionStatus.Unknown, q.Transaction));
        Assert.Null(await Client.GetAsync("root:7:2"));
        leader.Query = q => Task.FromResult(TransactionAnswer.Of(TransactionStatus.Running, q.Transaction));
        Assert.IsType<TransactionOutcome.InDoubt>(await Client.GetAsync("root:7:2", TimeSpan.FromMilliseconds(100)));
        await Assert.ThrowsAsync<FormatException>(() => Client.GetAsync("root"));
    }

    [Fact]
    public async Task List_queries_all_servers_and_names_those_that_do_not_answer()
    {
        _servers.Down.Add(3);
        var list = await Client.ListAsync();
        var transaction = Assert.Single(list.Transactions);
        Assert.Equal((CommitProtocol.TwoPhase, Decision.Commit, true, false), (transaction.Protocol!.Value, transaction.Decision!.Value, transaction.IsInDoubt, transaction.IsFinished));
        Assert.Equal(["coordinator", "account.2"], transaction.Parties.Select(p => p.Party));
        Assert.Equal([3], list.Problems.Keys);
        var timeline = await Client.ShowAsync("root:7:1");
        Assert.Equal([2, 1], timeline.Lines.Select(l => l.Server));
        Assert.Equal([3], timeline.Problems.Keys);
    }

    [Fact]
    public async Task Database_status_comes_from_the_tree_leader_and_names_a_missing_leader()
    {
        _servers.Down.Add(3);
        var list = await Client.ListDatabasesAsync();
        Assert.Equal([3], list.Problems.Keys);
        Assert.Equal(["postgres.bank", "postgres.orders"], list.Databases.Select(d => d.Participant));
        var (bank, orders) = (list.Databases[0], list.Databases[1]);
        Assert.Equal(("root", 2, null, 100), (bank.LogTree, bank.Server, bank.Problem, bank.MaxPrepared));
        Assert.Equal((TimeSpan.FromSeconds(90), DateTimeOffset.FromUnixTimeMilliseconds(91_000)), (bank.OldestAge, bank.LookedAt));
        Assert.Equal(["root:7:1", "root:7:2"], bank.Prepared.Select(p => p.Transaction));
        Assert.Equal(("ledger", null, null, null), (orders.LogTree, orders.Server, orders.MaxPrepared, orders.OldestAge));
        Assert.Contains("tree ledger, which keeps its records, has no leader", orders.Problem, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Manual_decision_is_sent_with_credentials_to_the_participants_leader()
    {
        _servers.Coordinators[2].Resolve = (participant, commit, transactionProof) =>
            TransactionAnswer.Of(participant == "account.2" && !commit && ReferenceEquals(transactionProof, _transactionProof) ? TransactionStatus.Aborted : TransactionStatus.Refused, reason: "no");
        var role = (await Client.ListAsync()).Transactions[0].Parties.Single(p => p.Server == 2);
        Assert.IsType<TransactionOutcome.Aborted>(await Client.ResolveAsync(role, Decision.Abort));
        await Assert.ThrowsAsync<TransactionRefusedException>(() => Client.ResolveAsync(role, Decision.Commit));
        await Assert.ThrowsAsync<TransactionRefusedException>(() => Client.ResolveAsync(role with { Host = "" }, Decision.Abort));

        // The records move together with the leadership.
        var moves = 0;
        _servers.Coordinators[3].Resolve = _servers.Coordinators[2].Resolve;
        _servers.Coordinators[2].Resolve = (_, _, _) => TransactionAnswer.Of(TransactionStatus.NotLeader) with { Leader = ++moves < 2 ? 0 : 3 };
        Assert.IsType<TransactionOutcome.Aborted>(await Client.ResolveAsync(role, Decision.Abort));
        Assert.Equal(2, moves);
        _servers.Down.Add(2);
        await Assert.ThrowsAsync<ConnectionLossException>(() => Client.ResolveAsync(role, Decision.Abort));
    }

    [Fact]
    public async Task Ticket_continues_a_transaction_only_with_the_same_protocol()
    {
        _servers.SetLeader(1).Submit = (s, _) => Task.FromResult(Applied(s));
        var paxos = new TransactionSettings { Protocol = CommitProtocol.PaxosCommit, Acceptors = 1 };
        var ticket = (await Client.BeginAsync(paxos)).Ticket;
        var read = TransactionTicket.Parse(ticket.ToString());
        Assert.Equal((ticket, "root:7:1/3/1900000000000/AQID"), (read, read.ToString()));
        Assert.IsType<TransactionOutcome.Committed>(
            await Client.Continue(read, paxos).Grain("account", "bob", default).TryCommitAsync());
        Assert.Throws<ArgumentException>(() => Client.Continue(read));
        var other = (await Client.BeginAsync()).Ticket;
        Assert.Throws<ArgumentException>(() => Client.Continue(other, paxos));
        foreach (var text in new[] { "", "root:7:1", "x/3/1/AQID", "root:7:1/65536/1/AQID", "root:7:1/3/x/AQID", "root:7:1/3/1/%", "root:7:1/3/1/" + new string('A', 600), "root:7:1/3/9223372036854775807/AQID" })
        {
            Assert.False(TransactionTicket.TryParse(text, out _), text);
        }
    }

    [Fact]
    public async Task Client_rejects_invalid_participants_and_operations()
    {
        _servers.SetLeader(1);
        var transaction = await Client.BeginAsync();
        await Assert.ThrowsAsync<InvalidOperationException>(() => transaction.TryCommitAsync());
        transaction.Tree("a");
        foreach (var wrong in new Action[]
        {
            () => transaction.Tree("a", new TreeOperation.Delete("/x")),
            () => transaction.Tree("No"),
            () => transaction.Tree("b", new TreeOperation.Create("/x", default, CreateMode.Ephemeral)),
            () => transaction.Tree("b", new TreeOperation.SetData("/x", new byte[1024 * 1024])),
            () => transaction.Grain("tree", "a", default),
            () => transaction.Grain("a.b", "c", default),
            () => transaction.Grain("account", "a b", default),
        })
        {
            Assert.Throws<ArgumentException>(wrong);
        }

        for (var i = 1; i < TransactionDescriptor.MaxParticipants; i++)
        {
            transaction.Grain("account", $"{i}", default);
        }

        Assert.Throws<ArgumentException>(() => transaction.Grain("account", "more", default));
        _servers.Coordinators[1].Submit = (s, _) => Task.FromResult(Applied(s));
        await transaction.TryCommitAsync();
        Assert.Throws<InvalidOperationException>(() => transaction.Grain("account", "late", default));
        await Assert.ThrowsAsync<TransactionRefusedException>(() => Client.BeginAsync(new TransactionSettings { Protocol = CommitProtocol.PaxosCommit, Acceptors = 5 }));
    }

    [Fact]
    public void Error_for_an_invalid_transaction_setting_names_the_setting()
    {
        new TransactionSettings().Validate();
        var hour = TimeSpan.FromHours(1) + TimeSpan.FromMilliseconds(1);
        foreach (var (name, settings) in new (string, TransactionSettings)[]
        {
            ("Protocol", new() { Protocol = 0 }),
            ("'No'", new() { Home = "No" }),
            ("Timeout", new() { Timeout = TimeSpan.FromMilliseconds(99) }),
            ("Timeout", new() { Timeout = hour }),
            ("BeginTimeout", new() { BeginTimeout = TimeSpan.Zero }),
            ("LockWait", new() { LockWait = TimeSpan.Zero }),
            ("LockWait", new() { LockWait = hour }),
            ("VoteTimeout", new() { VoteTimeout = TimeSpan.FromMilliseconds(9) }),
            ("Acceptors", new() { Acceptors = 3 }),
            ("Acceptors", new() { Protocol = CommitProtocol.PaxosCommit, Acceptors = 2 }),
            ("Acceptors", new() { Protocol = CommitProtocol.PaxosCommit, Acceptors = 17 }),
        })
        {
            Assert.Contains(name, Assert.Throws<ArgumentException>(settings.Validate).Message, StringComparison.Ordinal);
        }
    }

    private static TransactionAnswer Applied(TransactionSubmission submission) =>
        TransactionAnswer.Of(TransactionStatus.Committed, submission.Transaction) with { IsFinished = true };
}
