using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Limits;
using Xunit.Abstractions;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests the memory of transactions. They run alone, because one of them measures the heap.</summary>
[Collection(nameof(TransactionMemoryTests))]
[CollectionDefinition(nameof(TransactionMemoryTests), DisableParallelization = true)]
public sealed class TransactionMemoryTests(ITestOutputHelper output)
{
    private const int Minute = 60_000;
    private const int Limit = 1 << 20;

    public static TheoryData<CommitProtocol> Protocols => TransactionHostTests.Protocols;

    [Theory]
    [MemberData(nameof(Protocols))]
    [Trait("Tier", "Full")]
    public async Task Finished_role_takes_some_tens_of_bytes_until_its_retention_ends(CommitProtocol protocol)
    {
        await using var rig = new MemoryHarness(8 * Limit);
        await rig.CommitAsync(protocol, 200);
        await rig.SkipUntilAsync(100, () => rig.Machines == 0);
        var (heap, used, roles) = (GC.GetTotalMemory(forceFullCollection: true), rig.Used, rig.Remembered);

        await rig.CommitAsync(protocol, 2_000);
        await rig.SkipUntilAsync(100, () => rig.Machines == 0);

        (heap, used, roles) = (GC.GetTotalMemory(true) - heap, rig.Used - used, rig.Remembered - roles);
        output.WriteLine($"{roles} roles: {heap / roles} bytes of heap and {used / roles} counted bytes each");
        Assert.Equal(protocol == CommitProtocol.PaxosCommit ? 22_000 : 12_000, roles);
        Assert.InRange(used / roles, 8, 45);
        Assert.True(heap / roles < 100, $"{heap / roles} bytes of heap per role");
        await rig.SkipUntilAsync(Minute, () => rig.Remembered == 0);
        Assert.InRange(rig.Used, 0, 256 << 10);
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    [Trait("Tier", "Full")]
    public async Task Late_Prepare_is_not_executed_by_a_remembered_role_or_a_new_leader(CommitProtocol protocol)
    {
        await using var rig = new MemoryHarness();
        var (id, request) = (await rig.CommitAsync(protocol, 600), MemoryHarness.Request(protocol, "a", "b"));
        await rig.SkipUntilAsync(100, () => rig.Machines == 0);

        rig.Lead("home");
        rig.Lead("a");
        foreach (var participant in request.Descriptor.Participants)
        {
            var prepare = new TransactionMessage.Prepare(request.Descriptor, request.Payloads[0]);
            var to = TransactionRole.Of(participant);
            rig.Send(new(protocol, new(id, TransactionRole.Coordinator, to, prepare)), null);
        }

        var answer = await rig["home"].Submissions.SubmitAsync(id, request, TransactionSubmission.MaxWait);
        await rig.SkipUntilAsync(Minute, () => rig.Remembered == 0);
        Assert.Equal((TransactionStatus.Committed, (1_200, 1_200)), (answer.Status, rig.Calls));
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    public async Task Full_server_delays_new_transactions_before_they_lock_anything(CommitProtocol protocol)
    {
        await using var rig = new MemoryHarness(Limit);
        var request = MemoryHarness.Request(protocol, "a", "b");
        rig.Servers[0].Add(Limit);

        var refused = await rig.SubmitAsync(request);

        Assert.Equal((TransactionStatus.Overloaded, (0, 0)), (refused.Status, rig.Calls));
        Assert.Matches(@"^transactions take \d+ bytes of memory, the limit is 1048576: try again", refused.Reason);
        rig.Servers[0].Add(-Limit);
        var id = TransactionId.Parse(refused.Transaction!);
        var answer = await rig["home"].Submissions.SubmitAsync(id, request, TransactionSubmission.MaxWait);
        Assert.Equal(TransactionStatus.Committed, answer.Status);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Remembered_transactions_fill_the_limit_and_free_it_when_they_are_forgotten()
    {
        await using var rig = new MemoryHarness(Limit / 16, timelineLines: 100_000);
        var (request, committed) = (MemoryHarness.Request(CommitProtocol.TwoPhase, "home"), 0);

        // A refusal while no role has a state machine is caused by the remembered ones.
        for (var before = -1; committed > before;)
        {
            await rig.SkipUntilAsync(100, () => rig.Machines == 0);
            for (before = committed; (await rig.SubmitAsync(request)).Status == TransactionStatus.Committed;)
            {
                Assert.InRange(++committed, 0, 2_000);
            }
        }

        Assert.InRange(committed, 200, 2_000);
        Assert.Equal((committed, committed), rig.Calls);
        await rig.SkipUntilAsync(Minute, () => rig.Remembered == 0);
        Assert.Equal(TransactionStatus.Committed, (await rig.SubmitAsync(request)).Status);
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    public async Task Participant_on_a_full_server_votes_No_without_locking(CommitProtocol protocol)
    {
        await using var rig = new MemoryHarness(Limit);
        rig.Servers[1].Add(Limit / 4 * 5);

        var answer = await rig.SubmitAsync(MemoryHarness.Request(protocol, "a"));

        Assert.Equal((TransactionStatus.Aborted, (0, 0)), (answer.Status, rig.Calls));
        Assert.StartsWith("server 2: transactions take ", Assert.Single(answer.Votes).Reason, StringComparison.Ordinal);
        await rig.SkipUntilAsync(100, () => rig.Machines == 0);
        var later = await rig["home"].Submissions.GetOutcomeAsync(TransactionId.Parse(answer.Transaction!), 0);
        Assert.Equal((answer.Status, answer.Reason, answer.Votes[0]), (later.Status, later.Reason, later.Votes[0]));
    }

    [Fact]
    public void Transactions_count_against_the_heap_and_stop_before_they_use_up_its_reserve()
    {
        var heap = new MemoryCapacity(() => new HeapUsage(448 << 20, 300 << 20, 1, null), static _ => { });
        var memory = new TransactionMemory(150 << 20, heap);
        var before = heap.GetAvailable(0).Persistent;

        memory.Add(before + (15 << 20));
        Assert.Equal((-15 << 20, null), (heap.GetAvailable(0).Persistent, memory.FindShortage(TransactionStage.Begin)));
        memory.Add(1 << 20);

        Assert.Equal(
            ("the heap of 469762048 bytes is full: try again later, delete data, or add memory", null),
            (memory.FindShortage(TransactionStage.Begin), memory.FindShortage(TransactionStage.Finish)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Timelines_are_counted_and_take_an_eighth_of_the_limit()
    {
        await using var rig = new MemoryHarness(2 * Limit, timelineLines: 500_000);
        var first = await rig.CommitAsync(CommitProtocol.TwoPhase, 50);
        var last = await rig.CommitAsync(CommitProtocol.TwoPhase, 500);

        Assert.Empty(await rig["a"].ShowAsync(first));
        Assert.Contains(await rig["a"].ShowAsync(last), line => line.What == "← coordinator: Commit");
        await rig.SkipUntilAsync(Minute, () => rig.Remembered == 0);
        Assert.All(rig.Servers, server => Assert.InRange(server.Used, Limit / 4, (Limit / 4) + (16 << 10)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Decisions_wait_in_some_tens_of_bytes_while_an_acceptor_is_down_for_hours()
    {
        await using var rig = new MemoryHarness(64 * Limit) { Down = "3" };
        await rig.CommitAsync(CommitProtocol.PaxosCommit, 1_500);

        for (var step = 0; step < 30; step++)
        {
            await rig.SkipAsync(4 * Minute);

            // Lets the roles that have become due send their messages, and finish.
            for (var pause = 0; pause < 3; pause++)
            {
                await rig.SkipAsync(100);
            }
        }

        // Only the roles that are asking have state machines: at most 256 coordinators, and the acceptors' leaders.
        await rig.SkipUntilAsync(20, () => rig.Machines < 1_500 && rig["1"].RoleCount >= 1_500);
        rig.Down = null;
        await rig.SkipUntilAsync(Minute, () => rig.Remembered == 0);
        Assert.Equal((3_000, 3_000), rig.Calls);
    }

    [Theory]
    [InlineData(CommitProtocol.TwoPhase, "b", false)]
    [InlineData(CommitProtocol.ThreePhase, "b", false)]
    [InlineData(CommitProtocol.PaxosCommit, "b", true)]
    [InlineData(CommitProtocol.PaxosCommit, "3", true)]
    [Trait("Tier", "Full")]
    public async Task Other_transactions_commit_while_a_host_is_down_for_hours(
        CommitProtocol protocol, string down, bool isRefused)
    {
        await using var rig = new MemoryHarness(Limit) { Down = down };
        var refusals = new List<string>();

        for (var minute = 0; minute < 180; minute++)
        {
            var answer = await rig.SubmitAsync(MemoryHarness.Request(protocol, "a", "b"), waits: false);
            refusals.AddRange(answer.Status == TransactionStatus.Overloaded ? [answer.Reason] : []);
            await rig.SkipAsync(Minute);
            Assert.All(rig.Servers, server => Assert.InRange(server.Used, 0, Limit));
        }

        Assert.Equal(isRefused, refusals.Count > 0);
        Assert.All(refusals, reason => Assert.StartsWith("Paxos Commit holds ", reason, StringComparison.Ordinal));
        var other = await rig.SubmitAsync(MemoryHarness.Request(CommitProtocol.TwoPhase, "a"));
        Assert.Equal(TransactionStatus.Committed, other.Status);
        rig.Down = null;
        await rig.SkipUntilAsync(Minute, () => rig.Remembered == 0);
        var again = await rig.SubmitAsync(MemoryHarness.Request(protocol, "a", "b"));
        Assert.Equal(TransactionStatus.Committed, again.Status);
    }

    [Fact]
    public async Task Full_witness_stores_nothing_and_lets_the_other_acceptors_forget()
    {
        await using var rig = new MemoryHarness(Limit);
        rig.Servers[2].Add(Limit / 2 * 3);

        var answer = await rig.SubmitAsync(MemoryHarness.Request(CommitProtocol.PaxosCommit, "a"));
        await rig.SkipUntilAsync(100, () => rig.Machines == 0);

        Assert.Equal((TransactionStatus.Committed, 0), (answer.Status, rig["3"].RoleCount));
        await rig.SkipUntilAsync(Minute, () => rig.Remembered == 0);
    }
}
