using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests how long new leaders remember finished transactions. The retention is ten minutes.</summary>
public sealed class InheritedRetentionTests
{
    private const int Minute = 60_000;
    private const int Count = 50;

    public static TheoryData<CommitProtocol> Protocols => TransactionHostTests.Protocols;

    [Theory]
    [MemberData(nameof(Protocols))]
    public async Task Records_stay_for_the_retention_although_leaders_change_every_minute(CommitProtocol protocol)
    {
        await using var rig = new MemoryHarness();
        await CommitAsync(rig, protocol);
        await ChangeLeadersAsync(rig, minutes: 4);
        await CommitAsync(rig, protocol);
        var coordinators = protocol == CommitProtocol.PaxosCommit ? 0 : Count;

        Assert.Equal((2 * coordinators, 2 * Count), await ChangeLeadersAsync(rig, minutes: 4));
        Assert.Equal((coordinators, Count), await ChangeLeadersAsync(rig, minutes: 4));
        Assert.Equal((0, 0), await ChangeLeadersAsync(rig, minutes: 4));
        Assert.Equal((4 * Count, 4 * Count), rig.Calls);
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    public async Task Records_stay_for_the_retention_although_all_servers_restart_every_minute(CommitProtocol protocol)
    {
        await using var rig = new MemoryHarness { KeepsClocks = false };
        await CommitAsync(rig, protocol);
        var stored = rig.Stored;

        await RestartAsync(minutes: 10);
        Assert.Equal(stored, rig.Stored);
        await RestartAsync(minutes: 8);
        Assert.Equal((0, (2 * Count, 2 * Count)), (rig.Stored, rig.Calls));

        async Task RestartAsync(int minutes)
        {
            for (var step = 0; step < minutes * 12; step++)
            {
                if (step % 12 == 0)
                {
                    rig.RestartAll();
                }

                await rig.SkipAsync(Minute / 12);
            }
        }
    }

    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.ThreePhase)]
    public async Task Forgotten_commit_is_not_reported_as_aborted_if_its_id_seems_valid(CommitProtocol protocol)
    {
        await using var rig = new MemoryHarness();
        var (id, request) = (await CommitAsync(rig, protocol), MemoryHarness.Request(protocol, "a", "b"));
        await ChangeLeadersAsync(rig, minutes: 8);
        await rig.SkipUntilAsync(Minute / 10, () => rig.Remembered == 0);

        var answer = await rig["home"].Submissions.SubmitAsync(id, request, 20_000, until: long.MaxValue);

        Assert.Equal((TransactionStatus.Refused, (2 * Count, 2 * Count)), (answer.Status, rig.Calls));
        Assert.StartsWith($"it is too late to submit {id}", answer.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Promotion_restarts_the_retention()
    {
        await using var rig = new MemoryHarness();
        var id = await CommitAsync(rig, CommitProtocol.TwoPhase);
        await ChangeLeadersAsync(rig, minutes: 8);

        rig.Lead("home", default(Lineage).WithLossBefore(new Epoch((int)id.Incarnation + 1)));
        await rig.SkipAsync(8 * Minute);
        await rig.SkipUntilAsync(100, () => rig.Machines == 0 && rig.CountStored("a") == 0);

        Assert.Equal(Count, rig.CountStored("home"));
    }

    private static async Task<TransactionId> CommitAsync(MemoryHarness rig, CommitProtocol protocol)
    {
        var id = await rig.CommitAsync(protocol, Count);
        await rig.SkipUntilAsync(100, () => rig.Machines == 0);
        return id;
    }

    /// <summary>Changes two leaders every minute, and returns the numbers of roles in their logs.</summary>
    private static async Task<(int Home, int A)> ChangeLeadersAsync(MemoryHarness rig, int minutes)
    {
        for (var i = 0; i < minutes; i++)
        {
            rig.Lead("home");
            rig.Lead("a");
            await rig.SkipAsync(Minute);
        }

        return (rig.CountStored("home"), rig.CountStored("a"));
    }
}
