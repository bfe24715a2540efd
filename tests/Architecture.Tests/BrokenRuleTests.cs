using System.Text.RegularExpressions;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Checks that the code fragments which <c>tests/BrokenRules/run</c> changes on purpose still match the source code.</summary>
public sealed class BrokenRuleTests
{
    [Fact]
    public void Each_code_fragment_of_the_BrokenRules_lists_occurs_exactly_once()
    {
        var fragments = Directory.EnumerateFiles(Path.Combine(Repository.Root, "tests/BrokenRules"), "*.txt").SelectMany(f => Read(File.ReadLines(f))).ToList();
        Assert.NotEmpty(fragments);
        var offences = fragments
            .Select(f => (Fragment: f, Count: Regex.Count(File.ReadAllText(Path.Combine(Repository.Root, f.File)), Pattern(f.Lines))))
            .Where(f => f.Count != 1)
            .Select(f => $"\"{f.Fragment.Rule}\": {f.Count} times in {f.Fragment.File}, update it to the current code: {string.Join(' ', f.Fragment.Lines)}");
        Assert.Empty(offences);
    }

    /// <summary>Reads the original code from the lists: lines that start with a blank are the context of a fragment, those with a minus are the fragment itself.</summary>
    private static IEnumerable<(string Rule, string File, List<string> Lines)> Read(IEnumerable<string> lines)
    {
        var rule = string.Empty;
        (string Rule, string File, List<string> Lines)? fragment = null;
        foreach (var line in lines)
        {
            if (line.StartsWith("## ", StringComparison.Ordinal))
            {
                rule = line[3..];
            }
            else if (line.StartsWith("in ", StringComparison.Ordinal))
            {
                if (fragment is { } before)
                {
                    yield return before;
                }

                fragment = (rule, line[3..], []);
            }
            else if (line.StartsWith(' ') || line.StartsWith('-'))
            {
                fragment!.Value.Lines.Add(line[1..].Trim());
            }
        }

        if (fragment is { } last)
        {
            yield return last;
        }
    }

    /// <summary>Builds the pattern for which the runner searches: any white space counts as one blank, and may be missing between two lines.</summary>
    private static string Pattern(List<string> lines) =>
        string.Join(@"\s*", lines.Select(l => string.Join(@"\s+", l.Split(' ', StringSplitOptions.RemoveEmptyEntries).Select(Regex.Escape))));
}
