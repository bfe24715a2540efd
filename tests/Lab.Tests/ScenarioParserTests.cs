using GrainKeeper.Lab.Scenarios;

namespace GrainKeeper.Lab.Tests;

public sealed class ScenarioParserTests
{
    private const string Top = "title t\nservers 3\nobservers 1\nclients ann\nparticipants a b\nacceptors 3\n";

    [Fact]
    public void Scenario_header_defines_title_options_and_processes()
    {
        var scenario = ScenarioParser.Parse("mine", "# a comment\ntitle  My story\nabout One.\nabout Two.\n\nservers 3\nobservers 1\nalgorithm 0\nread-only\nclients ann bob\nparticipants a b\nacceptors 3\nsay hello\r\n");
        Assert.Equal(("mine", "My story", 3, 1, 0, true, 3), (scenario.Name, scenario.Title, scenario.Servers, scenario.Observers, scenario.Algorithm, scenario.ReadOnlyMode, scenario.Acceptors));
        Assert.Equal(["One.", "Two."], scenario.About);
        Assert.Equal(["ann", "bob", "1", "2", "3", "4", "coordinator", "a", "b", "acceptor1", "acceptor2", "acceptor3"], scenario.Cast.Select(c => c.Name));
    }

    [Theory]
    [InlineData("jump 1", "'jump' is not a command")]
    [InlineData("start", "ends where process is expected")]
    [InlineData("start 9", "'9' is not a process of this scenario: use one of 1, 2, 3, 4, coordinator, a, b, acceptor1, acceptor2, acceptor3")]
    [InlineData("run", "ends where time is expected")]
    [InlineData("run 5", "write for example 500ms or 2s")]
    [InlineData("run 601s", "at most 600s")]
    [InlineData("run 99999999999s", "at most 600s")]
    [InlineData("run 1s 2s", "'2s' is unexpected at the end")]
    [InlineData("partition 1 2 3", "a partition needs two groups")]
    [InlineData("partition 1 | 1 2", "'1' is in two groups")]
    [InlineData("partition 1 |", "a group is empty")]
    [InlineData("drop 1 2", "'->' is expected before '2'")]
    [InlineData("drop next 0 1 -> 2", "'0' is not a valid number of messages: use 1 to 1000")]
    [InlineData("slow 1 -> 2 fast", "'fast' is not a valid delay")]
    [InlineData("crash a before", "ends where an action")]
    [InlineData("connect ann 1", "'to' is expected before '1'")]
    [InlineData("connect ann to a", "'a' is not a server of this scenario: use one of 1, 2, 3, 4")]
    [InlineData("ann eat /a", "use create, set, get, delete or sync")]
    [InlineData("ann get a", "'a' is not a valid path")]
    [InlineData("ann create /a", "ends where data is expected")]
    [InlineData("transaction t1 4pc", "use 2pc, 3pc or paxos")]
    [InlineData("transaction t1 2pc no c", "'c' is not a participant of this scenario: use one of a, b")]
    [InlineData("transaction t1 2pc\ntransaction t1 2pc", "each name once")]
    [InlineData("expect rain", "'rain' is not an expectation")]
    [InlineData("expect 1 happy", "use one of looking, following, leading, observing, down")]
    [InlineData("expect ann happy", "use one of ok, refused, unknown, unavailable, waiting")]
    [InlineData("expect a happy", "use one of initial, preparing, in-doubt, committed, aborted, down")]
    [InlineData("expect caller t9 committed", "the scenario has no transaction")]
    [InlineData("expect leader 7", "'7' is not a server of this scenario")]
    [InlineData("await leader 1", "write 'await … within 10s'")]
    [InlineData("say", "ends where a text is expected")]
    [InlineData("start 1\nservers 5", "write it before line 7")]
    [InlineData("say a\u0007b", "control character")]
    public void Invalid_command_is_reported_with_line_and_remedy(string lines, string message)
    {
        var error = Assert.Throws<ScenarioException>(() => ScenarioParser.Parse("x", Top + lines));
        Assert.Equal(6 + lines.Split('\n').Length, error.Line);
        Assert.StartsWith($"line {error.Line}: ", error.Message, StringComparison.Ordinal);
        Assert.Contains(message, error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("servers 3", "the scenario has no title")]
    [InlineData("title t", "the scenario has no processes")]
    [InlineData("title t\nservers 10", "'10' is not a valid number of servers: use 1 to 9")]
    [InlineData("title t\nservers 3\nservers 5", "'servers' occurs twice")]
    [InlineData("title t\nalgorithm 1", "election algorithm 1 is not supported")]
    [InlineData("title t\nparticipants a\nobservers 1\nstart 1", "observers need servers")]
    [InlineData("title t\nacceptors 2", "an odd number")]
    [InlineData("title t\nclients Ann", "'Ann' is not a valid name for a client")]
    [InlineData("title t\nclients ann ann", "the name 'ann' is already used")]
    [InlineData("title t\nparticipants coordinator", "the name 'coordinator' is already used")]
    [InlineData("title t\nclients a b c d e f", "6 clients: use 1 to 5")]
    [InlineData("title t\nservers 1\ntransaction t1 2pc", "needs participants")]
    [InlineData("title t\nparticipants a\ntransaction t1 paxos", "needs acceptors")]
    public void Invalid_scenario_header_is_reported_with_reason(string text, string message) =>
        Assert.Contains(message, Assert.Throws<ScenarioException>(() => ScenarioParser.Parse("x", text)).Message, StringComparison.Ordinal);

    [Fact]
    public void Scenario_file_size_line_count_and_line_length_are_limited()
    {
        Assert.Contains("65536 bytes", Fails("#" + new string('x', Scenario.MaxBytes)), StringComparison.Ordinal);
        Assert.Contains("500 lines", Fails(Top + new string('\n', Scenario.MaxLines)), StringComparison.Ordinal);
        Assert.Contains("at most 1000", Fails(Top + "say " + new string('x', 1_000)), StringComparison.Ordinal);
    }

    private static string Fails(string text) => Assert.Throws<ScenarioException>(() => ScenarioParser.Parse("x", text)).Message;
}
