using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using GrainKeeper.Core.Tests.Replica;

namespace GrainKeeper.Core.Tests.Standby;

public sealed class TreesProcedureTests
{
    [Theory]
    [InlineData("", "Begin Close SetTreesClosed AwaitDecision")]
    [InlineData("AwaitDecision", "Begin Close SetTreesClosed AwaitDecision ConfirmFailed Reopen: AwaitDecision")]
    [InlineData("Close AwaitDecision", "Begin Close AwaitDecision ConfirmFailed Reopen: Close")]
    [InlineData("AwaitDecision ConfirmFailed", "Begin Close SetTreesClosed AwaitDecision ConfirmFailed: AwaitDecision")]
    public void Trees_are_reopened_only_if_the_switch_has_certainly_failed(string failing, string expected) =>
        Assert.Equal(expected, Run(TreesProcedure.Switch(9, []), failing));

    [Fact]
    public void Tree_that_stays_closed_asks_whether_its_switch_has_failed()
    {
        var monitor = new ClosedTreeMonitor();
        Assert.Null(monitor.Check("shop", 9, 0) ?? monitor.Check("shop", null, 8_000));
        Assert.Null(monitor.Check("shop", 9, 9_000) ?? monitor.Check("shop", 9, 16_000));

        Assert.Equal("ConfirmFailed Reopen", Run(monitor.Check("shop", 9, 16_001)!, ""));
        Assert.Equal("ConfirmFailed", Run(monitor.Check("shop", 9, 16_002)!, "ConfirmFailed"));
    }

    [Theory]
    [InlineData(true, false, false, true)]
    [InlineData(true, true, true, true)]
    [InlineData(true, true, false, false)]
    [InlineData(false, false, false, false)]
    public void Standby_reports_its_copies_until_they_are_known(
        bool isStandby, bool isComplete, bool awaitsReturn, bool reports)
    {
        var record = new TestEnsemble(1).Leader.CreateRecord();
        record = record with { IsSecond = isStandby, IsComplete = isComplete, AwaitsReturn = awaitsReturn };

        Assert.Equal(reports ? "CheckCopies SetTreesCopied True" : null, Report(""));
        Assert.Equal(reports ? "CheckCopies SetTreesCopied False" : null, Report("CheckCopies"));
        Assert.Null(TreesProcedure.ReportCopies(null, []));

        string? Report(string failing) => TreesProcedure.ReportCopies(record, []) is { } p ? Run(p, failing) : null;
    }

    [Fact]
    public void Refusal_of_a_tree_ends_the_sealing() =>
        Assert.Equal("Seal: Seal", Run(TreesProcedure.Seal([]), "Seal"));

    /// <summary>Returns the steps and the failure. A failing step reports its own name as the problem.</summary>
    private static string Run(TreesProcedure procedure, string failing)
    {
        var steps = new List<string>();
        var step = procedure.Next();
        while (step is not TreesStep.End)
        {
            steps.Add(step switch
            {
                TreesStep.Send(_, StandbyCommand.SetTreesCopied copied) => $"SetTreesCopied {copied.AreCopied}",
                TreesStep.Send send => send.Command.GetType().Name,
                TreesStep.SendToLeaders send => send.Command.GetType().Name,
                _ => step.GetType().Name,
            });
            step = procedure.Next(failing.Split(' ').FirstOrDefault(steps[^1].Equals));
        }

        return string.Join(' ', steps) + (step is TreesStep.End({ } failure) ? $": {failure}" : "");
    }
}
