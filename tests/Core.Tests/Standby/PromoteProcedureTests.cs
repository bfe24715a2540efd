using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests <c>promote</c> in a standby whose only server loads its data after an interrupted copy.</summary>
[Trait("Tier", "Full")]
public class PromoteProcedureTests
{
    [Theory]
    [InlineData(5_000, false, null)]
    [InlineData(5_000, true, null)]
    [InlineData(long.MaxValue, false, "this ensemble has no leader: check 'gk status'")]
    public void Promotion_waits_for_the_load_for_a_limited_time(long load, bool stillCopies, string? failure)
    {
        var loading = new PairServerView(1, "host", IsVoter: true) { Role = PairRole.Alone };
        var leader = loading with { Leads = true, Pair = 7, Role = PairRole.Standby };
        var procedure = new PromoteProcedure(9, isStated: true);
        var (step, waited, accepted) = (procedure.Next(), 0L, new List<StandbyCommand>());
        while (step is not PairStep.End)
        {
            waited += (step as PairStep.Wait)?.Milliseconds ?? 0;
            if (step is PairStep.Send { Command: { } command })
            {
                stillCopies = false;
                accepted.AddRange(waited < load ? [] : [command]);
                step = procedure.Next(waited < load ? "the server loads its data" : null);
                continue;
            }

            var view = new PairView([stillCopies || waited >= load ? leader : loading]);
            step = procedure.Next(view: step is PairStep.Read { Side: PairSide.Own } ? view : null);
        }

        Assert.Equal((new PairStep.End(failure), Math.Min(load, PromoteProcedure.LeaderTimeout)), (step, waited));
        StandbyCommand[] commands =
        [
            new StandbyCommand.GiveTicket(9), new StandbyCommand.CheckTrees(9), new StandbyCommand.Promote(9, 0, true),
        ];
        Assert.Equal(failure is null ? commands : [], accepted);
    }

    [Fact]
    public void Promotion_is_refused_at_once_while_only_some_servers_migrate()
    {
        var alone = new PairServerView(1, "host", IsVoter: true) { Role = PairRole.Alone };
        var procedure = new PromoteProcedure(9, isStated: true);
        var step = procedure.Next();
        while (step is PairStep.Read)
        {
            step = procedure.Next(view: new([alone, alone with { Id = 2, Role = PairRole.Migrating }]));
        }

        Assert.Equal(new PairStep.End("this ensemble has no leader: check 'gk status'"), step);
    }
}
