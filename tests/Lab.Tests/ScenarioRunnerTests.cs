using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Scenarios;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Lab.Tests;

public sealed class ScenarioRunnerTests
{
    [Theory]
    [InlineData("servers 3", "start 1\nstart 1", "line 4: server 1 is already running")]
    [InlineData("servers 3", "crash 1", "line 3: 1 is not running")]
    [InlineData("participants a", "start a", "line 3: a is already running")]
    [InlineData("participants a", "crash coordinator\ntransaction t 2pc", "line 4: the coordinator is not running")]
    [InlineData("servers 3", "run 400s\nrun 300s", "line 4: the run would take more than 600 s")]
    public void Impossible_command_is_reported_with_its_line(string top, string lines, string message) =>
        Assert.Contains(message, Assert.Throws<ScenarioException>(() => Run($"{top}\n{lines}")).Message, StringComparison.Ordinal);

    [Fact]
    public void Client_request_without_connection_is_an_error_with_remedy() =>
        Assert.Contains("write 'connect ann to 1' before", Assert.Throws<ScenarioException>(() => Run("servers 3\nclients ann\nann get /a")).Message, StringComparison.Ordinal);

    [Fact]
    public void Failed_expectation_reports_actual_state()
    {
        var scenarioTrace = Run("servers 3\nstart all\nawait leader 3 within 5s\nexpect leader 2\nexpect 1 looking\nexpect epoch 2");
        Assert.False(scenarioTrace.Holds);
        Assert.Equal(
            [(5, "server 3 leads"), (6, "1 is following"), (7, "server 3 leads in epoch 1")],
            scenarioTrace.Checks.Where(c => !c.Held).Select(c => (c.Line, c.Found)));
    }

    [Fact]
    public void Await_fails_when_its_time_limit_expires()
    {
        var scenarioTrace = Run("servers 3\nstart 1\nawait leader any within 2s");
        Assert.Equal(("no server leads", false, 2_000_000L), (scenarioTrace.Checks.Single().Found, scenarioTrace.Holds, scenarioTrace.Length));
    }

    [Fact]
    public void Planned_crash_that_never_occurs_is_a_failed_expectation()
    {
        var scenarioTrace = Run("participants a b\ncrash coordinator before forces comit\ntransaction t 2pc\nrun 1s\nexpect caller t committed");
        Assert.False(scenarioTrace.Holds);
        Assert.Contains("this action never occurred", scenarioTrace.Checks.Single(c => !c.Held).Found, StringComparison.Ordinal);
    }

    [Fact]
    public void Process_crashes_at_planned_action_and_keeps_earlier_forced_records()
    {
        var scenarioTrace = Run("participants a b\ncrash a after forces prepared\ntransaction t 2pc\nrun 500ms\nstart a\nrun 1s\nexpect caller t aborted\nexpect a free");
        Assert.Contains(scenarioTrace.Events.OfType<ScenarioEvent.Crashed>(), c => c is { Who: "a" } && c.Text.StartsWith("crashes after: forces prepared", StringComparison.Ordinal));
    }

    [Fact]
    public void Drop_command_loses_only_matching_messages()
    {
        var scenarioTrace = Run("participants a b\ndrop next 2 coordinator -> b Prepare\ntransaction t 2pc\nrun 5s\nexpect caller t committed");
        Assert.True(scenarioTrace.Holds);
        var lost = scenarioTrace.Events.OfType<ScenarioEvent.Sent>().Where(s => s.LostBecause is not null).ToList();
        Assert.Equal([("coordinator", "b", "Prepare"), ("coordinator", "b", "Prepare")], lost.Select(l => (l.From, l.To, l.Label)));
        Assert.All(lost, l => Assert.Null(l.ArrivedAt));
    }

    [Fact]
    public void Partition_blocks_messages_between_groups_until_it_heals()
    {
        var scenarioTrace = Run("servers 3\nstart all\nawait leader 3 within 5s\npartition 1 | 2 3\nrun 5s\nexpect 1 looking\nexpect leader 3\nheal\nawait 1 following within 20s");
        Assert.True(scenarioTrace.Holds, string.Join('\n', scenarioTrace.Checks.Select(c => c.Found)));
        var parted = scenarioTrace.Events.OfType<ScenarioEvent.Parted>().ToList();
        Assert.Equal(2, parted.Count);
        Assert.All(
            scenarioTrace.Events.OfType<ScenarioEvent.Sent>().Where(s => s.At >= parted[0].At && s.At < parted[1].At),
            s => Assert.Equal(s.From == "1" || s.To == "1", s.LostBecause is not null));
    }

    [Theory]
    [InlineData("five-servers", 0)]
    [InlineData("five-servers", 2)]
    [InlineData("leader-crash", 0)]
    [InlineData("leader-crash", 2)]
    [Trait("Tier", "Full")]
    public void Election_scenarios_hold_for_other_election_algorithms(string name, int algorithm)
    {
        var text = BuiltInScenarios.Text(name)!.Replace("servers 5", $"servers 5\nalgorithm {algorithm}", StringComparison.Ordinal);
        for (var seed = 1; seed <= 5; seed++)
        {
            var scenarioTrace = ScenarioRunner.Run(ScenarioParser.Parse(name, text), seed);
            Assert.True(scenarioTrace.Holds, $"{name}, algorithm {algorithm}, seed {seed}: " + string.Join('\n', scenarioTrace.Checks.Where(c => !c.Held).Select(c => $"{c.Text}: {c.Found}")));
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Hidden_messages_are_counted_and_final_states_are_shown()
    {
        var scenarioTrace = Run("servers 3\nhide\nstart all\nawait leader 3 within 5s\nrun 1s\nshow\nrun 100ms");
        Assert.All(scenarioTrace.Events.OfType<ScenarioEvent.Started>(), s => Assert.True(s.Quiet));
        Assert.Equal(
            [("1", "FOLLOWING"), ("2", "FOLLOWING"), ("3", "LEADING")],
            scenarioTrace.Events.OfType<ScenarioEvent.Changed>().Where(c => !c.Quiet).Select(c => (c.Who, c.State)));
        var text = Rendering.TextTraceRenderer.Render(scenarioTrace);
        Assert.Contains("messages not shown", text, StringComparison.Ordinal);
        Assert.DoesNotContain("→", text, StringComparison.Ordinal);
        Assert.DoesNotContain("LOOKING", text, StringComparison.Ordinal);
    }

    [Fact]
    public void Repeated_messages_are_shown_once_with_their_count()
    {
        var text = Rendering.TextTraceRenderer.Render(Run("participants a b\ncrash coordinator before forces commit\ntransaction t 2pc\nrun 8s"));
        Assert.Contains("a → coordinator: Inquiry: what is the decision? (sent 3 times)  ✗ coordinator down", text, StringComparison.Ordinal);
        Assert.Equal(2, text.Split("Inquiry").Length - 1);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Trace_is_limited_to_20000_events()
    {
        var error = Assert.Throws<TraceTooLongException>(() => Run("servers 9\nobservers 5\nstart all\nrun 600s"));
        Assert.Contains("20000 events", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Restarted_participant_keeps_the_value_of_its_last_commit() => Assert.All(
        Enumerable.Range(1, 20),
        seed => Assert.True(Run("participants a\ntransaction t1 2pc\nrun 1s\ntransaction t2 2pc\nrun 1s\ncrash a\nstart a\nrun 1s\nexpect a value t2", seed).Holds));

    [Fact]
    public void Client_that_changes_its_server_during_a_request_continues_with_the_next_request() => Assert.True(
        Run("servers 3\nclients ann\nstart all\nawait leader any within 5s\nrun 1s\nconnect ann to 1\nrun 1s\ndrop ann -> 1\nann create /a x\nrun 1s\n"
            + "connect ann to 2\nexpect ann unknown\nann create /b y\nawait ann ok within 2s").Holds);

    private static ScenarioTrace Run(string lines, int seed = 1) => ScenarioRunner.Run(ScenarioParser.Parse("test", "title t\n" + lines), seed);
}
