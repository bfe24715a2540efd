using GrainKeeper.Lab.Rendering;
using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Scenarios;

namespace GrainKeeper.Lab.Tests;

/// <summary>Verifies that the documentation shows the laboratory's current output.</summary>
public sealed class DocumentationTests
{
    private static readonly string Text = Repository.Read("docs/use/lab.md");

    /// <summary>The paths of all scenarios below <c>docs</c>, without their extension.</summary>
    public static TheoryData<string> Diagrams => new(
        from file in Directory.GetFiles(Path.Combine(Repository.Root, "docs"), "*.lab", SearchOption.AllDirectories)
        select Repository.Relative(Path.ChangeExtension(file, null)));

    [Fact]
    public void Documentation_lists_all_built_in_scenarios_in_order()
    {
        var listed = Text.Split('\n').Where(l => l.StartsWith('|')).SelectMany(l => l.Split('`'))
            .Where(n => BuiltInScenarios.Names.Contains(n));
        Assert.Equal(BuiltInScenarios.Names, listed);
    }

    [Fact]
    public void Documented_trace_matches_current_output()
    {
        // The page shows the first step.
        var rendered = TextTraceRenderer.Render(ScenarioRunner.Run(BuiltInScenarios.Load("2pc-abort"), 1)).Split("\n\n▌ The other participants")[0];
        Assert.Contains(string.Join('\n', rendered.Split('\n').Select(l => l.Length > 0 ? "    " + l : l)), Text, StringComparison.Ordinal);
    }

    [Theory]
    [MemberData(nameof(Diagrams))]
    public void Documented_diagram_matches_current_output(string path)
    {
        var scenario = ScenarioParser.Parse(Path.GetFileName(path), Repository.Read($"{path}.lab"));
        var trace = ScenarioRunner.Run(scenario, 1);
        Assert.NotEmpty(trace.Checks);
        Assert.True(trace.Holds, $"it no longer shows what its caption states: gk lab run {path}.lab");
        var drawn = SvgTraceRenderer.Render(trace);
        Assert.True(drawn == Repository.Read($"{path}.svg"), $"draw it again: gk lab run {path}.lab --svg {path}.svg");
    }
}
