using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>The outcome of a commit in one phase, above all after a lost answer.</summary>
public sealed class OnePhaseCommitTests
{
    private const string Lost = "checked failed", Asking = "Committing Asking";

    [Theory]
    [InlineData("checked answered", "Committing Committed")]
    [InlineData("checked interrupted", "Committing InDoubt")]
    [InlineData("checked refused", "Committing Aborted")]
    [InlineData("refused", "Aborted")]
    [InlineData("failed", "Aborted")]
    [InlineData("anonymous failed", "Committing InDoubt")]
    public void Answer_of_the_database_is_the_outcome(string inputs, string states) =>
        Assert.Equal(states, Run(inputs));

    [Theory]
    [InlineData("Aborted", "Aborted")]
    [InlineData("Committed Committed", "Confirming Committed")]
    [InlineData("failed Running Committed failed Committed", "Asking Asking Confirming Confirming Committed")]
    [InlineData("Running late", "Asking InDoubt")]
    [InlineData("Committed failed late", "Confirming Confirming InDoubt")]
    [InlineData("Unknown", "InDoubt")]
    public void Lost_answer_is_replaced_by_the_status_and_a_commit_needs_the_standby(string inputs, string states) =>
        Assert.Equal($"{Asking} {states}", Run($"{Lost} {inputs}"));

    [Theory]
    [InlineData("other-Committed", "InDoubt")]
    [InlineData("other-Aborted", "InDoubt")]
    [InlineData("other-Running", "InDoubt")]
    [InlineData("Committed other-Committed", "Confirming InDoubt")]
    public void Status_of_another_incarnation_proves_nothing(string inputs, string states) =>
        Assert.Equal($"{Asking} {states}", Run($"{Lost} {inputs}"));

    [Fact]
    public void Outcome_takes_no_further_input() =>
        Assert.Throws<ArgumentException>(() => Run("checked answered failed"));

    private static string Run(string inputs)
    {
        var core = new OnePhaseCommit();
        List<OnePhaseState> states = [];
        foreach (var input in inputs.Split(' '))
        {
            core.Step(input.Split('-') switch
            {
                ["checked"] => new OnePhaseInput.Checked("first"),
                ["anonymous"] => new OnePhaseInput.Checked(null),
                ["answered"] => new OnePhaseInput.Committed(IsConfirmed: true),
                ["interrupted"] => new OnePhaseInput.Committed(IsConfirmed: false),
                ["refused"] => new OnePhaseInput.Refused(),
                ["failed"] => new OnePhaseInput.Failed(),
                ["late"] => new OnePhaseInput.TimedOut(),
                ["other", var status] => new OnePhaseInput.Reported("second", Enum.Parse<LocalStatus>(status)),
                _ => new OnePhaseInput.Reported("first", Enum.Parse<LocalStatus>(input)),
            });
            states.Add(core.State);
        }

        return string.Join(' ', states);
    }
}
