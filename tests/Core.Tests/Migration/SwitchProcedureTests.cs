using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Migration;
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
    internal void No_reconfig_is_sent_while_a_voter_is_silent_or_knows_no_migration(MigrationStage? third)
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
    internal void Pair_and_migration_exclude_each_other(PairRole role, string reason)
    {
        var ensemble = new Replica.TestEnsemble(1).Leader.Peer.Configuration;

        Assert.Null(MigrationRules.FindFollowObstacle(PairRole.Alone, ensemble));
        Assert.Contains(reason, MigrationRules.FindFollowObstacle(role, ensemble), StringComparison.Ordinal);
        Assert.Contains("ZooKeeper", EnsembleRoles.FindProblem(PairRole.Migrating, role), StringComparison.Ordinal);
    }

    /// <summary>The servers have one stage at first, and another after each of the procedure's waits.</summary>
    [Theory]
    [InlineData(Completed, Completed, false, false, "FindServing", null)]
    [InlineData(Completed, Completed, false, true, "FindServing", "an earlier move is complete")]
    [InlineData(Following, Completed, true, false, "Confirm Finish Await", null)]
    [InlineData(Following, Following, true, false, "Confirm Finish Await", "the switch is not complete yet")]
    [InlineData(None, None, false, false, "", "the new servers do not follow ZooKeeper")]
    [InlineData(Following, Completed, false, false, "CheckPermission Confirm Join Await Await", null)]
    [InlineData(Following, Following, false, false, "CheckPermission Confirm Join Await Abandon", "has changed")]
    [InlineData(Connecting, Connecting, false, true, "Confirm Join Await FindServing Abandon", "has changed")]
    [InlineData(Connecting, Connecting, false, false, "Confirm Join Await FindServing", "may still be waiting")]
    internal void Steps_depend_on_the_state_of_both_ensembles(
        MigrationStage first, MigrationStage later, bool isStopped, bool isServing, string expected, string? failure)
    {
        var (procedure, steps) = (new SwitchProcedure(Servers(first), isStopped, 1_000), new List<string>());

        var step = procedure.Next(0);
        for (; step is not SwitchStep.End; step = procedure.Next(0, ResultOf(step)))
        {
            steps.Add(step.GetType().Name);
        }

        Assert.Equal(expected, string.Join(' ', steps));
        Expect.Refusal(failure, ((SwitchStep.End)step).Failure);

        SwitchResult ResultOf(SwitchStep done) => done is SwitchStep.Await ? new(Servers(later))
            : new(Serving: isServing ? ("zk1:2181", Zxid.Zero) : null);
    }

    [Theory]
    [InlineData(ErrorCode.NewConfigNoQuorum, false)]
    [InlineData(ErrorCode.ReconfigInProgress, false)]
    [InlineData(ErrorCode.Ok, true)]
    public void Reconfig_is_repeated_until_the_timeout(ErrorCode error, bool mayBeCommitted)
    {
        var procedure = Join();
        procedure.Next(0, new(Servers(Joined, Joined, Joined)));

        Assert.Equal(new SwitchStep.Wait(200), Reconfigure(1_000));
        Assert.IsType<SwitchStep.Await>(procedure.Next(1_000));
        Assert.True(Assert.IsType<SwitchStep.End>(Reconfigure(1_001)).IsPending);

        SwitchStep Reconfigure(long now)
        {
            Assert.IsType<SwitchStep.Reconfigure>(procedure.Next(now));
            var step = procedure.Next(now, new(Error: error));
            Assert.Equal(mayBeCommitted, step is SwitchStep.Await);
            return mayBeCommitted ? procedure.Next(now) : step;
        }
    }

    [Fact]
    public void Server_that_knows_the_completion_is_not_asked_to_join_and_observers_are_not_awaited()
    {
        MigrationView view = new([.. Servers(Completed, Joined).Servers, new(3, false, null), new(4, false, null)]);
        var procedure = new SwitchProcedure(view, isSourceStopped: false, 1_000);

        var wait = Assert.IsType<SwitchStep.Await>(procedure.Next(0));

        MigrationView[] views = [view, Servers(Completed, Completed, null), Servers(Joined, Joined, null)];
        Assert.Equal([true, true, false], views.Select(wait.Condition));
        Assert.Equal([1, 2], Assert.IsType<SwitchStep.Reconfigure>(procedure.Next(0)).Voters);
        Assert.Empty(view.SilentVoters);
        Assert.False(new MigrationView([.. Servers(Joined, null).Servers, new(3, false, Joined)]).HasReached(Joined));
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
