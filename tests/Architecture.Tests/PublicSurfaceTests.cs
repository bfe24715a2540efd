using System.Reflection;
using System.Text.RegularExpressions;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Tests that the types of the protocols stay out of users' programs.</summary>
public sealed partial class PublicSurfaceTests
{
    [Fact]
    public void Core_Grains_and_Storage_get_no_new_public_types_outside_of_the_API_lists()
    {
        var listed = Directory.GetFiles(Path.Combine(Repository.Root, "tests/PublicApi"), "GrainKeeper.*")
            .SelectMany(File.ReadLines).Select(line => line.Split(' ')[0]);
        var unlisted = new[] { "Core", "Grains", "Storage" }
            .SelectMany(name => Assembly.Load($"GrainKeeper.{name}").GetExportedTypes())
            .Where(type => !type.IsNested && type.FullName!.StartsWith("GrainKeeper.", StringComparison.Ordinal))
            .Select(type => type.FullName!).Except(listed);

        var added = unlisted.Except(File.ReadLines(Path.Combine(Repository.Root, "tests/PublicApi/unlisted.types")));

        Assert.True(!added.Any(), $"Make these types internal, or list them as API:\n{string.Join('\n', added)}");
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
