namespace GrainKeeper.Testing.Shared;

/// <summary>A table of the manual that is generated from the product. The rest of its page is written manually.</summary>
/// <param name="Page">The path of the page, relative to the repository's root.</param>
/// <param name="Heading">The heading below which the table stands.</param>
/// <param name="Columns">The titles of the columns.</param>
/// <param name="Rows">The cells of each row.</param>
public sealed record GeneratedTable(string Page, string Heading, string[] Columns, IEnumerable<string[]> Rows)
{
    /// <summary>Asserts that the page contains this table. With <c>WRITE_PAGES=1</c>, writes the table into the page first.</summary>
    /// <param name="project">The calling test project, for the command in the failure message.</param>
    public void AssertIsUpToDate(string project)
    {
        var actual = Repository.Read(Page);
        var expected = ReplaceIn(actual);
        if (Environment.GetEnvironmentVariable("WRITE_PAGES") == "1")
        {
            File.WriteAllText(Path.Combine(Repository.Root, Page), expected);
            return;
        }

        Assert.True(
            actual == expected,
            $"The table below '{Heading}' in {Page} is outdated. Update it with: WRITE_PAGES=1 dotnet test tests/{project} -c Release --filter Documented_table");
    }

    private static string Format(string[] cells) =>
        string.Concat(cells.Select(c => c.Length == 0 ? "| " : $"| {c} ")) + "|";

    private string ReplaceIn(string page)
    {
        var lines = page.Split('\n').ToList();
        var heading = lines.FindIndex(l => l.TrimStart('#') == " " + Heading);
        var first = heading < 0 ? -1 : lines.FindIndex(heading, l => l.StartsWith($"| {Columns[0]} |", StringComparison.Ordinal));
        Assert.True(first >= 0, $"{Page} needs the heading '{Heading}', and below it a table that begins with '| {Columns[0]} |'");
        lines.RemoveRange(first, lines.FindIndex(first, l => !l.StartsWith('|')) - first);
        lines.InsertRange(first, [Format(Columns), string.Concat(Columns.Select(_ => "|---")) + "|", .. Rows.Select(Format)]);
        return string.Join('\n', lines);
    }
}
