using GrainKeeper.Core.Replica.Standby;
using GrainKeeper.Core.Replica.Standby.Procedures;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests a full copy of one tree that arrives while <c>promote</c> or <c>detach</c> runs.</summary>
public class LateCopyTests
{
    [Theory]
    [InlineData("promote")]
    [InlineData("detach")]
    public void Copy_before_any_step_either_stops_the_command_or_is_not_stored(string command)
    {
        var outcomes = new List<(bool IsCopied, bool Serves, bool AsksForConsent)>();
        for (var (arrival, steps) = (0, 1); arrival <= steps; arrival++)
        {
            var standby = new CopyingStandby();
            var deliver = CopyingStandby.BeginCopy(standby.Shop);
            PairProcedure procedure = command == "promote" ? new PromoteProcedure(9, true) : new DetachProcedure(false);
            var step = procedure.Next();
            for (steps = 0; step is not PairStep.End; steps++)
            {
                if (steps == arrival)
                {
                    deliver();
                }

                step = procedure.Next(
                    step is PairStep.Send { Command: { } sent } ? standby.Send(sent) ?? Check(standby, sent) : null,
                    step is PairStep.Read { Side: PairSide.Own } ? standby.Read() : null);
            }

            var asks = ((PairStep.End)step).Failure?.EndsWith("--accept-mixed-trees", StringComparison.Ordinal) == true;
            outcomes.Add((standby.Shop.State.HasNodes, standby.Root.Core.Status.Serving, asks));
        }

        Assert.Equal([(true, false, true), (false, true, false)], outcomes.Distinct());
    }

    /// <summary>A server checks its trees only after a hold.</summary>
    private static string? Check(CopyingStandby standby, StandbyCommand command) =>
        command is StandbyCommand.GiveTicket or StandbyCommand.Promote or StandbyCommand.LeavePair
            ? null
            : standby.Inconsistency;
}
