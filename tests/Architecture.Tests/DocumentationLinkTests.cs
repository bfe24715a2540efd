using System.Text.RegularExpressions;

namespace GrainKeeper.Architecture.Tests;

/// <summary>All links between pages, and from the code to pages, have an existing target.</summary>
public sealed partial class DocumentationLinkTests
{
    /// <summary>The same limit as in <c>.editorconfig</c>.</summary>
    private const int MaxLine = 120;

    private static readonly string[] Folders = ["docs", "samples", "src", "tests", "bench", "packaging"];

    [Fact]
    public void Documentation_links_point_to_existing_files_and_headings()
    {
        var pages = Pages().ToDictionary(p => p, p => Prose(File.ReadAllLines(p)).ToList());
        Assert.True(pages.Values.Sum(lines => lines.Sum(l => LinksOf(l).Count())) > 300, "too few links were found");
        var broken = pages
            .SelectMany(p => p.Value.SelectMany(LinksOf).Select(link => (Page: p.Key, Link: link)))
            .Where(l => !Leads(l.Page, l.Link, pages))
            .Select(l => $"{Repository.Relative(l.Page)}: {l.Link}");
        Assert.Empty(broken);
    }

    [Theory]
    [InlineData("docs/use", "docs/use/README.md")]
    [InlineData("docs/use", "docs/use/toc.yml")]
    [InlineData("docs/inside", "docs/inside/toc.yml")]
    public void Index_lists_every_page(string folder, string index)
    {
        var listed = Repository.Read(index).Split(' ', '(', ')', '#', '\n').Append(Path.GetFileName(index));
        var pages = Directory.EnumerateFiles(Path.Combine(Repository.Root, folder), "*.md").Select(Path.GetFileName);
        Assert.Empty(pages.Except(listed));
    }

    [Fact]
    public void Pages_and_headings_named_in_code_scripts_and_alarms_exist()
    {
        var pages = Pages().ToDictionary(p => p, p => Prose(File.ReadAllLines(p)).ToList());
        var named = (
            from file in Files("*")
            from match in NamedPage().Matches(File.ReadAllText(file))
            let heading = match.Groups["heading"]
            select (File: file, Link: match.Groups["link"] + (heading.Success ? "#" + Anchor(heading.Value) : null)))
            .ToList();

        Assert.True(named.Count > 200, "too few names of pages were found");
        Assert.Empty(
            from name in named
            where !Leads(Path.Combine(Repository.Root, "README.md"), name.Link, pages)
            select $"{Repository.Relative(name.File)}: {name.Link}");
    }

    [Fact]
    public void Tests_named_in_the_documentation_exist()
    {
        var tests = Repository.SourceFiles("tests").Select(f => Path.GetFileNameWithoutExtension(f)).ToHashSet(StringComparer.Ordinal);
        var missing = Pages()
            .SelectMany(p => NamedTest().Matches(File.ReadAllText(p)).Select(m => (Page: p, Test: m.Groups["name"].Value)))
            .Where(n => !tests.Contains(n.Test))
            .Select(n => $"{Repository.Relative(n.Page)}: {n.Test}");
        Assert.Empty(missing);
    }

    [Fact]
    public void Documentation_lines_have_at_most_120_characters()
    {
        // Exempts the pages in src, which package registries display, and the results page, which a script writes.
        var tooLong = Pages().Where(p => !Repository.Relative(p).StartsWith("src/", StringComparison.Ordinal) && Path.GetFileName(p) != "RESULTS.md")
            .SelectMany(p => Prose(File.ReadAllLines(p)).Where(l => !l.StartsWith('|') && Link().Replace(l, "]").Length > MaxLine).Select(l => $"{Repository.Relative(p)}: {l}"));
        Assert.Empty(tooLong);
    }

    private static IEnumerable<string> Pages() => Files("*.md");

    /// <summary>Returns the matching files of the repository, except the output of builds.</summary>
    private static IEnumerable<string> Files(string pattern) => Folders
        .Select(folder => Path.Combine(Repository.Root, folder))
        .SelectMany(folder => Directory.EnumerateFiles(folder, pattern, SearchOption.AllDirectories))
        .Where(f => !Repository.Relative(f).Split('/').Any(p => p is "obj" or "bin" or "__pycache__" or ['.', ..]))
        .Concat(Directory.EnumerateFiles(Repository.Root, pattern));

    private static bool Leads(string page, string link, Dictionary<string, List<string>> pages)
    {
        var (path, heading) = link.Split('#') is [var before, var after] ? (before, after) : (link, null);
        var target = path.Length == 0 ? page : Path.GetFullPath(Path.Combine(Path.GetDirectoryName(page)!, path));
        return heading is null
            ? Path.Exists(target)
            : pages.TryGetValue(target, out var lines) && lines.Any(l => l.StartsWith('#') && Anchor(l.TrimStart('#').Trim()) == heading);
    }

    /// <summary>Returns the anchor of a heading.</summary>
    private static string Anchor(string heading) =>
        string.Concat(heading.ToLowerInvariant().Where(c => char.IsLetterOrDigit(c) || c is ' ' or '-' or '_')).Replace(' ', '-');

    private static IEnumerable<string> LinksOf(string line) =>
        Link().Matches(CodeSpan().Replace(line, string.Empty)).Select(m => m.Groups["to"].Value).Where(to => !to.Contains(':', StringComparison.Ordinal));

    /// <summary>Returns the lines outside code blocks.</summary>
    private static IEnumerable<string> Prose(string[] lines)
    {
        var isCode = false;
        foreach (var line in lines)
        {
            isCode ^= line.StartsWith("```", StringComparison.Ordinal);
            if (!isCode && !line.StartsWith("    ", StringComparison.Ordinal))
            {
                yield return line;
            }
        }
    }

    [GeneratedRegex(@"\]\((?<to>[^)\s]+)\)")]
    private static partial Regex Link();

    [GeneratedRegex("`[^`]*`")]
    private static partial Regex CodeSpan();

    [GeneratedRegex(@"('(?<heading>[A-Z][\w ]+)' in )?(?<link>docs/(use|inside)/[\w-]+\.md(#[\w-]+)?)")]
    private static partial Regex NamedPage();

    [GeneratedRegex(@"`(?:[\w.]+/)*(?<name>\w+Tests)(?:\.\w+…?)?`")]
    private static partial Regex NamedTest();
}
