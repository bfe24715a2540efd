using System.Reflection;
using System.Text.RegularExpressions;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Tests that the types of the protocols stay out of users' programs.</summary>
public sealed partial class PublicSurfaceTests
{
    /// <summary>The analyzer compares each package with its lists. Aspire's two types cannot be loaded.</summary>
    [Fact]
    public void Each_package_lists_its_API_and_all_together_export_at_most_330_types()
    {
        var packages = Directory.GetFiles(Path.Combine(Repository.Root, "src"), "*.csproj", SearchOption.AllDirectories)
            .Where(file => File.ReadAllText(file).Contains("/Package.props", StringComparison.Ordinal)).ToList();
        var types = packages.Select(Path.GetFileNameWithoutExtension).Except(["GrainKeeper.Aspire.Hosting"])
            .SelectMany(name => Assembly.Load(name!).GetExportedTypes())
            .Count(type => type.FullName!.StartsWith("GrainKeeper.", StringComparison.Ordinal));

        Assert.All(packages, file => Assert.Equal(2, new FileInfo(file).Directory!.GetFiles("PublicAPI.*").Length));
        Assert.InRange(types, 1, 328);
    }

    [Fact]
    public void No_example_imports_Core() => Assert.Empty(
        from page in Directory.GetFiles(Path.Combine(Repository.Root, "docs/use"), "*.md")
            .Append(Path.Combine(Repository.Root, "README.md"))
        from example in File.ReadAllText(page).Split("```")
        where CoreImport().IsMatch(example)
        select $"{Repository.Relative(page)}: {example}");

    [GeneratedRegex(@"^using GrainKeeper\.Core\b", RegexOptions.Multiline)]
    private static partial Regex CoreImport();
}
