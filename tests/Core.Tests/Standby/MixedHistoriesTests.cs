using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using GrainKeeper.Core.Tests.Replica;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests an ensemble that has copied only some trees from the ensemble that replaced it.</summary>
public class MixedHistoriesTests
{
    private static readonly StandbyRecord Own = new TestEnsemble(1).Leader.CreateRecord();
    private static readonly StandbyRecord Copied = Own.Promote(2, Zxid.Zero);

    [Fact]
    public void Trees_are_mixed_whichever_has_copied_first()
    {
        Assert.All(
            [(Copied, Own), (Own, Copied), (Copied, Own.Detach()), (Own, Copied.Detach())],
            records => Assert.True(MixedHistories.IsDescribedBy(Describe(records))));
    }

    [Fact]
    public void Trees_that_are_only_behind_are_not_mixed()
    {
        var (switched, promoted) = (Own with { Generation = 2 }, Copied.Promote(3, Zxid.Zero));
        var again = Copied.Promote(4, Zxid.Zero);

        Assert.All(
            [
                (Own, Own), (Copied, Copied), (Own, switched), (switched, Own), (Own, promoted), (Copied, promoted),
                (promoted, Copied), (Copied, again), (again, Copied),
            ],
            records => Assert.Empty(Describe(records)));
    }

    [Theory]
    [InlineData("promote", false, true)]
    [InlineData("promote", true, false)]
    [InlineData("detach", false, true)]
    [InlineData("detach", true, false)]
    [InlineData("detach --closed", false, false)]
    public void Mixed_trees_begin_to_serve_only_if_that_is_accepted(string command, bool isAccepted, bool isRefused)
    {
        PairProcedure procedure = command == "promote"
            ? new PromoteProcedure(9, isStated: true) { AcceptsMixedHistories = isAccepted }
            : new DetachProcedure(staysClosed: command != "detach") { AcceptsMixedHistories = isAccepted };
        var server = new PairServerView(1, "host", IsVoter: true) { Pair = 7, Role = PairRole.Standby };
        var view = new PairView(
            [server with { Leads = true }, server with { Id = 2, Inconsistency = Describe((Own, Copied)) }]);

        var (step, hasChanged) = (procedure.Next(), false);
        for (; step is not PairStep.End; hasChanged |= step is PairStep.Send { Command: not null })
        {
            step = procedure.Next(view: step is PairStep.Read { Side: PairSide.Own } ? view : null);
        }

        var failure = ((PairStep.End)step).Failure;
        Assert.Equal(isRefused ? true : null, failure?.EndsWith("--accept-mixed-trees", StringComparison.Ordinal));
        Assert.Equal(!isRefused, hasChanged);
    }

    private static string Describe((StandbyRecord Tree, StandbyRecord Root) records) =>
        MixedHistories.Describe("shop", records.Tree, records.Root);
}
