using GrainKeeper.Lab.Rendering;
using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Scenarios;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Lab.Tests;

public sealed class BuiltInScenarioTests
{
    public static TheoryData<string> Names => [.. BuiltInScenarios.Names];

    [Theory]
    [MemberData(nameof(Names))]
    [Trait("Tier", "Full")]
    public void Built_in_scenario_meets_its_expectations_for_every_seed(string name)
    {
        var scenario = BuiltInScenarios.Load(name);
        for (var seed = 1L; seed <= 20; seed++)
        {
            var scenarioTrace = ScenarioRunner.Run(scenario, seed);
            Assert.True(scenarioTrace.Holds, $"gk lab run {name} --seed {seed}\n" + string.Join('\n', scenarioTrace.Checks.Where(c => !c.Held).Select(c => $"line {c.Line}: {c.Text}: {c.Found}")));
            Assert.NotEmpty(scenarioTrace.Checks);
        }
    }

    [Theory]
    [MemberData(nameof(Names))]
    [Trait("Tier", "Full")]
    public void Trace_is_identical_for_same_seed_and_differs_for_another(string name)
    {
        var scenario = BuiltInScenarios.Load(name);
        var rendered = JsonTraceRenderer.Render(ScenarioRunner.Run(scenario, 7));
        Assert.Equal(rendered, JsonTraceRenderer.Render(ScenarioRunner.Run(ScenarioParser.Parse(name, BuiltInScenarios.Text(name)!), 7)));
        Assert.NotEqual(rendered, JsonTraceRenderer.Render(ScenarioRunner.Run(scenario, 8)));
    }

    [Theory]
    [MemberData(nameof(Names))]
    public void Trace_of_built_in_scenario_has_10_to_250_rows(string name)
    {
        var rows = StoryRows(ScenarioRunner.Run(BuiltInScenarios.Load(name), 1));
        Assert.InRange(rows, 10, 250);
    }

    [Fact]
    public void All_built_in_scenarios_are_listed()
    {
        var files = typeof(BuiltInScenarios).Assembly.GetManifestResourceNames().Where(n => n.EndsWith(".lab", StringComparison.Ordinal)).Select(n => n[..^4]);
        Assert.Equal(files.Order(StringComparer.Ordinal), BuiltInScenarios.Names.Order(StringComparer.Ordinal));
    }

    [Fact]
    public void Five_server_scenario_elects_server_3_as_documented()
    {
        var scenarioTrace = ScenarioRunner.Run(BuiltInScenarios.Load("five-servers"), 1);
        var states = scenarioTrace.Events.OfType<ScenarioEvent.Changed>().Where(c => c.State is "LEADING" or "FOLLOWING").Select(c => (c.Who, c.State)).Distinct().ToList();
        Assert.Equal([("1", "FOLLOWING"), ("2", "FOLLOWING"), ("3", "LEADING"), ("4", "FOLLOWING"), ("5", "FOLLOWING")], states.Order());
        Assert.Contains(scenarioTrace.Events.OfType<ScenarioEvent.Noted>(), n => n.Who == "3" && n.Text == "elects 3 in round 1: backed by 3 of 5 (1, 2, 3)");
    }

    private static int StoryRows(ScenarioTrace scenarioTrace) => TextTraceRenderer.Steps(scenarioTrace).Sum(s => s.Split('\n').Length);
}
