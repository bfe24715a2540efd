using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests <c>detach</c> in the active ensemble. The test plays both ensembles.</summary>
public class DetachProcedureTests
{
    [Theory]
    [InlineData(0, false)]
    [InlineData(10_000, true)]
    public void Lease_ends_without_the_standby_only_if_the_operator_states_that_it_is_stopped(int lease, bool isAsked)
    {
        var (procedure, changes) = Run(lease, standbyAnswers: false);

        Assert.Equal(isAsked, procedure.NeedsStatement);
        Assert.Equal([(PairSide.Own, PairRole.Alone)], changes);
    }

    [Fact]
    public void Standby_is_detached_before_the_active_ensemble_stops_obeying_the_lease()
    {
        var (procedure, changes) = Run(10_000, standbyAnswers: true);

        Assert.False(procedure.NeedsStatement);
        Assert.Equal([(PairSide.Other, PairRole.Detached), (PairSide.Own, PairRole.Alone)], changes);
    }

    [Fact]
    public void Servers_inform_a_standby_that_refuses_the_credentials()
    {
        var server = new PairServerView(1, "host", IsVoter: true) { Leads = true, Pair = 7, Lease = 10_000 };
        var procedure = new DetachProcedure(staysClosed: false);
        procedure.Next();
        procedure.Next(view: new([server with { Role = PairRole.Active, Serves = true }]));
        procedure.Next();
        procedure.Next(view: new([server with { Role = PairRole.Standby }]));

        Assert.IsType<PairStep.Confirm>(procedure.Next("only the administrator may do this"));

        var leave = new StandbyCommand.LeavePair(7, PairRole.Active, PairRole.Alone, IsStated: false);
        Assert.Equal(new PairStep.Send(PairSide.Own, 1, leave), procedure.Next());
    }

    [Theory]
    [InlineData(null, true)]
    [InlineData("no answer", false)]
    public void Standby_with_a_tree_without_a_leader_serves_only_if_all_its_servers_are_checked(string? of2, bool ends)
    {
        var server = new PairServerView(1, "host", IsVoter: true) { Pair = 7, Role = PairRole.Standby };
        var view = new PairView([server with { Leads = true }, server with { Id = 2, Problem = of2 }]);
        var procedure = new DetachProcedure(staysClosed: false);
        var step = procedure.Next();

        while (step is not PairStep.End)
        {
            step = procedure.Next(
                step is PairStep.Send { Command: StandbyCommand.CheckTrees } ? "tree 'shop' has no leader" : null,
                step is PairStep.Read { Side: PairSide.Own } ? view : null);
        }

        Assert.Equal(ends, step is PairStep.End { Failure: null });
    }

    private static (DetachProcedure, List<(PairSide, PairRole)>) Run(int lease, bool standbyAnswers)
    {
        var server = new PairServerView(1, "host", IsVoter: true) { Leads = true, Pair = 7, Lease = lease };
        var (procedure, changes) = (new DetachProcedure(staysClosed: false), new List<(PairSide, PairRole)>());
        for (var step = procedure.Next(); step is not PairStep.End;)
        {
            if (step is PairStep.Send { Command: StandbyCommand.LeavePair leave } send)
            {
                changes.Add((send.Side, leave.To));
            }

            step = procedure.Next(view: step switch
            {
                PairStep.Read { Side: PairSide.Own } => new([server with { Role = PairRole.Active, Serves = true }]),
                PairStep.Read when standbyAnswers => new([server with { Role = PairRole.Standby }]),
                _ => null,
            });
        }

        return (procedure, changes);
    }
}
