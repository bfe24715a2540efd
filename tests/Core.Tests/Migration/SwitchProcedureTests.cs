using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;
using static GrainKeeper.Core.Migration.MigrationStage;

namespace GrainKeeper.Core.Tests.Migration;

/// <summary>Tests the order of a migration's steps. The test plays both ensembles.</summary>
public class SwitchProcedureTests
{
    [Fact]
    public void Servers_join_before_a_reconfig_that_names_all_voters()
    {
        var procedure = Join();
        procedure.Next(0, new(Servers(Joined, Joined, Joined)));

        var reconfig = procedure.Next(0, new(Servers(Joined, Joined, Joined)));

        Assert.Equal([1, 2, 3], Assert.IsType<SwitchStep.Reconfigure>(reconfig).Voters);
        Assert.IsType<SwitchStep.Await>(procedure.Next(0, new(Error: ErrorCode.ConnectionLoss)));
        Assert.Equal(new SwitchStep.End(null), procedure.Next(0, new(Servers(Completed, Completed, null))));
    }

    [Theory]
    [InlineData(null)]
    [InlineData(None)]
    public void No_reconfig_is_sent_while_a_voter_is_silent_or_knows_no_migration(MigrationStage? third)
    {
        var procedure = Join();
        procedure.Next(0, new(Servers(Joined, Joined, null)));

        var end = Assert.IsType<SwitchStep.End>(procedure.Next(0, new(Servers(Joined, Joined, third))));

        Assert.StartsWith("the switch needs an answer from every voting server", end.Failure, StringComparison.Ordinal);
    }

    [Fact]
    public void Refused_reconfig_is_abandoned()
    {
        var procedure = Join();
        procedure.Next(0, new(Servers(Joined, Joined, Joined)));
        procedure.Next(0);

        var step = procedure.Next(0, new(Error: ErrorCode.NoAuth));

        Assert.Equal(new SwitchStep.Abandon("ZooKeeper refuses the new servers (NoAuth)"), step);
        Assert.NotNull(Assert.IsType<SwitchStep.End>(procedure.Next(0)).Failure);
    }

    [Fact]
    public void ZooKeeper_without_a_leader_is_started_again_only_if_no_server_can_know_that_the_switch_is_complete()
    {
        Assert.Contains("delete zoo.cfg.dynamic.next", Servers(Joined).DescribeRemedy(), StringComparison.Ordinal);
        Assert.Equal(
            "Nothing is lost: start server 2, which may know that the switch is complete, and repeat the command. "
                + "Until then, change nothing at ZooKeeper",
            Servers(Joined, null).DescribeRemedy());
        Assert.Equal(
            "ZooKeeper has ended: stop its servers, and never start them again. Server 1 has not stored this yet: "
                + "start it, or see its log",
            Servers(Joined, Completed).DescribeRemedy());
    }

    [Fact]
    public void ZooKeeper_that_serves_again_with_its_old_data_must_be_stopped()
    {
        var view = new MigrationView([new(1, true, Completed, Zxid.Of(new Epoch(1_000_002), 1))]);
        var procedure = new SwitchProcedure(view, isSourceStopped: false, 1_000);
        Assert.IsType<SwitchStep.FindServing>(procedure.Next(0));

        var end = Assert.IsType<SwitchStep.End>(procedure.Next(0, new(Serving: ("zk1:2181", Zxid.Of(new(2), 1)))));

        Assert.Contains("its old data at zk1:2181: stop all its servers", end.Failure, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(PairRole.Active, "belongs to a pair")]
    [InlineData(PairRole.Standby, "belongs to a pair")]
    [InlineData(PairRole.Detached, "detached standby")]
    public void Pair_and_migration_exclude_each_other(PairRole role, string reason)
    {
        var ensemble = new Replica.TestEnsemble(1).Leader.Peer.Configuration;

        Assert.Null(MigrationRules.FindFollowObstacle(PairRole.Alone, ensemble));
        Assert.Contains(reason, MigrationRules.FindFollowObstacle(role, ensemble), StringComparison.Ordinal);
        Assert.Contains("ZooKeeper", EnsembleRoles.FindProblem(PairRole.Migrating, role), StringComparison.Ordinal);
    }

    private static MigrationView Servers(params MigrationStage?[] stages) =>
        new([.. stages.Select((stage, i) => new MigrationServerView(i + 1, true, stage))]);

    /// <summary>Returns a procedure that waits for the servers to join.</summary>
    private static SwitchProcedure Join()
    {
        var procedure = new SwitchProcedure(Servers(Following, Following, Following), isSourceStopped: false, 1_000);
        Assert.IsType<SwitchStep.CheckPermission>(procedure.Next(0));
        Assert.IsType<SwitchStep.Confirm>(procedure.Next(0));
        Assert.IsType<SwitchStep.Join>(procedure.Next(0));
        Assert.IsType<SwitchStep.Await>(procedure.Next(0));
        return procedure;
    }
}
