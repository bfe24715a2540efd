using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Migration.MigrationStage;

namespace GrainKeeper.Core.Tests.Migration;

public sealed class MigrationRulesTests
{
    private const int LastEpoch = (int.MaxValue / 2) - MigrationRules.EpochsOfMigration;

    private static readonly QuorumConfiguration Three = Ensemble(new(new(3), MemberRole.Participant));

    private static readonly MigrationRecord Record = new()
    {
        Number = 5, State = Following, Copy = 20, Source = ["zk:2181"], ElectionAddresses = ["zk:3888"],
        SourceEpoch = 7, EpochOffset = 100, SourceIds = new() { [1] = 200, [2] = 201, [3] = 202 },
    };

    [Theory]
    [InlineData(null, 3, 1, 0, 7)]
    [InlineData(None, 9, 6, 0, 9)]
    [InlineData(Completed, LastEpoch, 6, 20, LastEpoch)]
    internal void First_record_continues_the_numbers_and_exceeds_all_epochs(
        MigrationStage? earlier, int accepted, long number, long root, int last)
    {
        var before = earlier is { } state ? Record with { State = state, EpochOffset = 7 } : null;

        var (record, refusal) = MigrationRules.Begin(Record, before, Three, [9, 8, 7, 6], new Epoch(accepted));

        Assert.Null(refusal);
        Assert.Equal((number, Following, root), (record!.Number, record.State, record.Before));
        Assert.Equal(last + MigrationRules.EpochsOfMigration, record.EpochOffset);
        Assert.Equal(new() { [1] = 9, [2] = 8, [3] = 7 }, record.SourceIds);
    }

    [Theory]
    [InlineData(2, 1, None, "zk:2181", "zk:3888", "too few free server ids")]
    [InlineData(3, LastEpoch + 1, None, "zk:2181", "zk:3888", "is too high")]
    [InlineData(3, 1, Completed, "zk:2181", "other:3888", "run again with their old data")]
    [InlineData(3, 1, Completed, "other:2181", "zk:3888", "run again with their old data")]
    [InlineData(3, 1, Completed, "other:2181", "other:3888", null)]
    [InlineData(3, 1, None, "zk:2181", "zk:3888", null)]
    internal void Migration_begins_only_with_ids_epochs_and_a_source_that_was_not_replaced(
        int ids, int accepted, MigrationStage earlier, string source, string election, string? expected)
    {
        var before = Record with { State = earlier, Source = [source], ElectionAddresses = [election] };

        var (record, refusal) = MigrationRules.Begin(Record, before, Three, Enumerable.Range(9, ids), new(accepted));

        Expect.Refusal(expected, refusal);
        Assert.Equal(expected is null, record is not null);
    }

    [Theory]
    [InlineData("other:2181", true, false, false, "", "already follows zk:2181")]
    [InlineData("zk:2181", false, false, true, "", "repeat these options")]
    [InlineData("zk:2181", false, false, false, "zk", "repeat these options")]
    [InlineData("zk:2181", true, false, true, "zk", null)]
    [InlineData("zk:2181", false, true, true, "zk", null)]
    [InlineData("zk:2181", false, false, false, "", null)]
    public void Repeated_request_needs_the_same_source_and_its_credentials(
        string source, bool hasCredentials, bool hasJoined, bool usesTls, string user, string? expected)
    {
        var present = Record with { HasJoined = hasJoined, UsesTls = usesTls, User = user };

        Expect.Refusal(expected, MigrationRules.FindRepeatObstacle(present, [source], hasCredentials, Three));
    }

    [Theory]
    [InlineData(null, false, LeaderProxyPhase.Following, "does not follow ZooKeeper")]
    [InlineData(Completed, true, LeaderProxyPhase.Following, "does not follow ZooKeeper")]
    [InlineData(Following, false, LeaderProxyPhase.Copying, "do not follow ZooKeeper yet")]
    [InlineData(Following, false, null, "do not follow ZooKeeper yet")]
    [InlineData(Following, false, LeaderProxyPhase.Following, null)]
    [InlineData(Following, false, LeaderProxyPhase.Joined, null)]
    [InlineData(Following, true, LeaderProxyPhase.Connecting, null)]
    internal void Servers_join_only_after_they_have_followed(
        MigrationStage? state, bool hasJoined, LeaderProxyPhase? phase, string? expected)
    {
        var record = state is { } known ? Record with { State = known, HasJoined = hasJoined } : null;

        Expect.Refusal(expected, MigrationRules.FindJoinObstacle(record, phase, Three));
    }

    [Fact]
    public void Servers_join_only_if_ZooKeeper_can_count_them_as_this_ensemble_does()
    {
        var added = Ensemble(new(new(4), MemberRole.Participant));
        var grouped = new QuorumConfiguration(Zxid.Zero, Three.Members.Select(m => m with { Group = 1 }));
        var witness = Ensemble(new(new(3), MemberRole.Witness));

        Expect.Refusal("server 4 was added", Join(Record, added));
        Expect.Refusal("server 4 was added", MigrationRules.FindRepeatObstacle(Record, Record.Source, true, added));
        Expect.Refusal(null, Join(Record.Join(), added));
        Expect.Refusal("weights or groups", Join(Record, Ensemble(new(new(3), MemberRole.Participant, Weight: 2))));
        Expect.Refusal("weights or groups", Join(Record, grouped));
        Expect.Refusal(null, Join(Record, Ensemble(new(new(3), MemberRole.Observer, Weight: 0))));
        Expect.Refusal("a witness cannot follow", MigrationRules.FindFollowObstacle(PairRole.Alone, witness));

        static string? Join(MigrationRecord? record, QuorumConfiguration ensemble) =>
            MigrationRules.FindJoinObstacle(record, LeaderProxyPhase.Following, ensemble);
    }

    [Theory]
    [InlineData(0x5_0000_0003, 0x5_0000_0003, 5, null)]
    [InlineData(0x5_0000_0002, 0x5_0000_0002, 5, null)]
    [InlineData(0x5_0000_0003, 0x5_0000_0002, 5, "1 of 3 servers have transaction 0x500000003")]
    [InlineData(0x5_0000_0003, 0x5_0000_0003, 0, "1 of 3 servers have transaction 0x500000003")]
    [InlineData(0x5_0000_0000, 0x4_0000_0009, 5, null)]
    [InlineData(0x5_0000_0000, 0x4_0000_0009, 4, "1 of 3 servers have transaction 0x500000000")]
    [InlineData(0, 0x5_0000_0003, 5, null)]
    [InlineData(0, 0x5_0000_0002, 5, "1 of 3 servers have transaction 0x500000003")]
    public void Servers_continue_without_ZooKeeper_only_if_a_quorum_has_its_last_transaction(
        long last, long ofSecond, int epochOfSecond, string? expected)
    {
        (ServerId, long, int)[] servers = [(new(1), 0x5_0000_0003, 5), (new(2), ofSecond, epochOfSecond)];

        Expect.Refusal(expected, MigrationRules.FindFinishObstacle(new Zxid(last), servers, Three));
    }

    [Theory]
    [InlineData(0, "CheckCommits", LeaveProcedure.NoLeader)]
    [InlineData(1, "CheckCommits Observe", "a majority of the new servers must run")]
    [InlineData(2, "CheckCommits Observe InformQuorum", "a majority of the new servers must run")]
    [InlineData(3, "CheckCommits Observe InformQuorum CheckCommits", LeaveProcedure.NoLeader)]
    [InlineData(4, "CheckCommits Observe InformQuorum CheckCommits", null)]
    public void Servers_leave_ZooKeeper_only_if_every_step_succeeds(int successes, string expected, string? obstacle)
    {
        var (procedure, steps) = (new LeaveProcedure(), new List<LeaveStep>());

        while (procedure.Step != LeaveStep.End)
        {
            steps.Add(procedure.Step);
            procedure.Next(steps.Count <= successes);
        }

        Assert.Equal(expected, string.Join(' ', steps));
        Expect.Refusal(obstacle, procedure.Obstacle);
        Assert.Equal(obstacle == LeaveProcedure.NoLeader, procedure.IsSourceStalled);
    }

    private static QuorumConfiguration Ensemble(Member third) =>
        new(Zxid.Zero, [new(new(1), MemberRole.Participant), new(new(2), MemberRole.Participant), third]);
}
