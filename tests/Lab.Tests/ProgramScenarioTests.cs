using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Scenarios;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Lab.Tests;

public sealed class ProgramScenarioTests
{
    private const string Top = "title t\nprograms shop stock\ndatabases a b\n";

    [Fact]
    public void Programs_come_with_a_tree_and_a_worker() => Assert.Equal(
        ["shop", "stock", "tree", "a", "b", "worker"], ScenarioParser.Parse("x", Top).Cast.Select(c => c.Name));

    [Fact]
    public void Program_makes_its_requests_in_the_documented_order()
    {
        var requests = Run("commit t1 by shop in a b\nrun 1s").Events.OfType<ScenarioEvent.Sent>()
            .Where(s => s.From == "shop").Select(s => $"{s.To}: {s.Label}");
        Assert.Equal(
            [
                "tree: create t1 and its owner", "tree: write t1: all databases", "a: PREPARE t1", "b: PREPARE t1",
                "tree: commit t1: delete owner, write decision", "a: COMMIT t1", "b: COMMIT t1", "tree: delete t1",
            ],
            requests);
    }

    [Theory]
    [InlineData("crash b", "expect a aborted\nexpect caller t1 aborted\nexpect b down")]
    [InlineData("drop shop -> tree decision", "expect a aborted\nexpect b aborted\nexpect shop aborted")]
    [InlineData("crash b after prepared", "expect a committed\nstart b\nexpect b locked\nawait b committed within 9s")]
    [InlineData("crash worker\ncrash shop after decision", "expect a locked\nstart worker\nawait a free within 9s")]
    [InlineData("partition shop | tree", "expect caller t1 aborted\nheal\nexpect a free\nexpect b free")]
    public void Faults_of_a_scenario_reach_programs_databases_and_the_worker(string faults, string expectations)
    {
        var trace = Run($"{faults}\ncommit t1 by shop in a b\nrun 60s\n{expectations}\nexpect agreement");
        Assert.Empty(trace.Checks.Where(c => !c.Held).Select(c => $"{c.Text}: {c.Found}"));
    }

    [Theory]
    [InlineData("a aborted", "a is committed")]
    [InlineData("a locked", "a is not locked")]
    [InlineData("stock committed", "stock is initial")]
    [InlineData("caller t1 nothing", "the program of t1 has learned: committed")]
    [InlineData("split", "all decisions are equal")]
    [InlineData("same", "the scenario has no servers")]
    public void Wrong_expectation_fails_with_the_real_state(string expectation, string found)
    {
        var check = Assert.Single(Run($"commit t1 by shop in a b\nrun 1s\nexpect {expectation}").Checks);
        Assert.Equal((false, found), (check.Held, check.Found));
    }

    [Theory]
    [InlineData("commit t1 shop in a", "'by' is expected before 'shop in a'")]
    [InlineData("commit t1 by a in b", "'a' is not a program of this scenario: use one of shop, stock")]
    [InlineData("commit t1 by shop in", "ends where database is expected")]
    [InlineData("commit t1 by shop in a a", "'a' occurs twice")]
    [InlineData("commit t1 by shop in a calls shop in b", "a program calls one other program")]
    [InlineData("commit t1 by shop in a calls stock in b calls shop in a", "a program calls one other program")]
    [InlineData("commit t1 by shop in a\ncommit t1 by stock in b", "each name once")]
    [InlineData("crash tree", "'tree' is not a process of this scenario: use one of shop, stock, a, b, worker")]
    [InlineData("expect worker down", "use a program, a database, or one of caller, agreement, split")]
    [InlineData("expect shop locked", "use one of initial, preparing, in-doubt, committed, aborted, down")]
    [InlineData("start shop", "shop is already running")]
    [InlineData("crash shop\ncommit t1 by shop in a", "shop is not running: write 'start shop' before")]
    public void Invalid_line_is_reported_with_its_number_and_remedy(string lines, string message)
    {
        var error = Assert.Throws<ScenarioException>(() => Run(lines));
        Assert.Equal(3 + lines.Split('\n').Length, error.Line);
        Assert.Contains(message, error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("programs shop", "programs and databases need each other")]
    [InlineData("servers 3\ndatabases a", "programs and databases need each other")]
    [InlineData("servers 3\nprograms shop\ndatabases a", "programs have their own tree")]
    [InlineData("programs worker", "the name 'worker' is already used")]
    [InlineData("programs shop\ndatabases shop", "the name 'shop' is already used")]
    [InlineData("databases a b c d e f", "6 databases: use 1 to 5")]
    [InlineData("servers 1\ncommit t1 by shop in a", "the scenario has no program")]
    public void Invalid_header_is_reported_with_its_reason(string text, string message) => Assert.Contains(
        message,
        Assert.Throws<ScenarioException>(() => ScenarioParser.Parse("x", $"title t\n{text}")).Message,
        StringComparison.Ordinal);

    [Fact]
    public void Other_scenarios_may_use_these_words_as_names()
    {
        const string Text = "title t\nservers 1\nclients programs databases commit\nparticipants tree worker\n"
            + "programs get /a\ndatabases get /a\ncommit get /a";
        Assert.Equal(3, ScenarioParser.Parse("x", Text).Steps.Count(s => s.Command is ScenarioCommand.Ask));
    }

    private static ScenarioTrace Run(string lines) => ScenarioRunner.Run(ScenarioParser.Parse("x", Top + lines), 1);
}
