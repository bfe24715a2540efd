using System.Text.RegularExpressions;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Tests that the solution and <c>tests/README.md</c> describe the repository as it is.</summary>
public sealed partial class LayoutTests
{
    [Fact]
    public void Solution_shows_each_project_in_its_real_folder_and_has_no_empty_folder()
    {
        var solution = Repository.Read("Orleans.sln");
        var items = Item().Matches(solution)
            .ToDictionary(m => m.Groups[2].Value, m => m.Groups[1].Value.Replace('\\', '/'));
        var parents = Nesting().Matches(solution).ToDictionary(m => m.Groups[1].Value, m => m.Groups[2].Value);
        var projects = items.Where(i => i.Value.EndsWith(".csproj", StringComparison.Ordinal)).ToDictionary();

        Assert.NotEmpty(projects);
        Assert.Empty(
            from project in projects
            let shown = ShownFolderOf(project.Key)
            where shown.Length == 0 || !project.Value.StartsWith(shown, StringComparison.Ordinal)
            select $"{project.Value} is shown in /{shown}");
        Assert.Empty(items.Keys.Except(projects.Keys).Except(parents.Values).Select(id => $"{items[id]} is empty"));

        string ShownFolderOf(string id) =>
            parents.TryGetValue(id, out var parent) ? $"{ShownFolderOf(parent)}{items[parent]}/" : string.Empty;
    }

    [Fact]
    public void Readme_of_the_tests_has_one_row_for_each_folder()
    {
        var folders = new DirectoryInfo(Path.Combine(Repository.Root, "tests")).GetDirectories()
            .Select(d => d.Name)
            .Where(name => name is not (['.' or '_', ..] or "TestResults"));
        var rows = Row().Matches(Repository.Read("tests/README.md").Split("## Files")[0]);
        Assert.Equal(folders.Order(), rows.Select(m => m.Groups[1].Value).Order());
    }

    [GeneratedRegex("""^Project.*, "([^"]+)", "\{([^}]+)\}""", RegexOptions.Multiline)]
    private static partial Regex Item();

    [GeneratedRegex(@"\{([^}]+)\} = \{([^}]+)\}")]
    private static partial Regex Nesting();

    [GeneratedRegex(@"^\| `([^`]+)` \| \S", RegexOptions.Multiline)]
    private static partial Regex Row();
}
