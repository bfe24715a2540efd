using System.Text.RegularExpressions;

namespace GrainKeeper.Documentation.Tests;

/// <summary>The pages for users describe the present version. Only the page on upgrades names others.</summary>
public sealed partial class PresentVersionTests
{
    [Fact]
    public void Only_the_upgrade_page_mentions_other_releases()
    {
        var mentions = (
            from file in Directory.GetFiles(Path.Combine(Repository.Root, "docs/use"), "*", SearchOption.AllDirectories)
            let text = File.ReadAllText(file)
            from mention in OtherRelease().Matches(text)
            let line = text.AsSpan(0, mention.Index).Count('\n') + 1
            select $"{Repository.Relative(file)}:{line}: {mention.Value}")
            .ToLookup(mention => mention.StartsWith("docs/use/upgrade.md:", StringComparison.Ordinal));

        Assert.NotEmpty(mentions[true]);
        var misplaced = string.Join('\n', mentions[false]);
        Assert.True(misplaced.Length == 0,
            $"Move these to upgrade.md or docs/inside/formats.md#data-of-earlier-versions:\n{misplaced}");
    }

    [Theory]
    [InlineData("This needs 0.8.0.", true)]
    [InlineData("a server before 0.10.2 is connected", true)]
    [InlineData("the tag v0.7.0", true)]
    [InlineData("It needs version 0.7 or later", true)]
    [InlineData("Older\nservers are not compared", true)]
    [InlineData("Older versions of `gk` kept no record", true)]
    [InlineData("an earlier `gk` refuses it", true)]
    [InlineData("a revision of an older chart", true)]
    [InlineData("127.0.0.1:8080, 10.0.0.3 and 0.0.0.0", false)]
    [InlineData("ZooKeeper 3.8.0, MySQL 8.0.30 and the package 10.0.11", false)]
    [InlineData("a new leader after 0.9 s", false)]
    [InlineData("older snapshots of their volumes", false)]
    public void Releases_are_distinguished_from_addresses_times_and_other_products(string text, bool isRelease) =>
        Assert.Equal(isRelease, OtherRelease().IsMatch(text));

    [GeneratedRegex(
        """
        (?<![\d.]) 0\.\d+\.\d+ (?!\.?\d)
        | \b(version|release) \s+ 0\.\d+
        | \b(older|earlier) \s+ ((server|client|release|chart)s?\b | (versions?\s+of\s+)?(`gk`|GrainKeeper))
        """,
        RegexOptions.IgnoreCase | RegexOptions.IgnorePatternWhitespace | RegexOptions.ExplicitCapture)]
    private static partial Regex OtherRelease();
}
