using System.Text.RegularExpressions;

namespace GrainKeeper.Documentation.Tests;

/// <summary>Each example compiles in the project that the commands above it have created, and needs no more.</summary>
[Trait("Tier", "Full")]
public sealed partial class ExamplePackageTests
{
    /// <summary>The manual and the packages' pages. Aspire.Tests compiles the examples for Aspire.</summary>
    public static TheoryData<string> Pages => [.. Files("docs/use", "*.md").Concat(Files("src", "README.md"))
        .Where(page => !page.StartsWith("src/Aspire/", StringComparison.Ordinal))
        .Where(page => Repository.Read(page).Contains("```csharp", StringComparison.Ordinal))];

    [Theory]
    [MemberData(nameof(Pages))]
    public void Examples_compile_with_only_the_packages_that_their_page_names(string page) =>
        Assert.Equal(string.Empty, string.Join('\n', ErrorsOf(page, Repository.Read(page))));

    [Theory]
    [InlineData("transactions-cluster.md", "package GrainKeeper.Client.Npgsql", "package Npgsql", "CS1503")]
    [InlineData("transactions-cluster.md", "dotnet add package GrainKeeper.Orleans ", "# ", "CS1061")]
    [InlineData("transactions-services.md", "dotnet new web", "dotnet new console", "CS0103")]
    [InlineData("guard.md", "dotnet add package Dapper", "", "CS0246")]
    [InlineData("recipes.md", "dotnet new console", "# ", "no 'dotnet new'")]
    [InlineData("recipes.md", "package GrainKeeper.Client ", "package GrainKeeper.Clients ", "no lock file")]
    public void Page_with_a_wrong_command_fails(string page, string right, string wrong, string error)
    {
        var text = Repository.Read("docs/use/" + page).Replace(right, wrong, StringComparison.Ordinal);

        Assert.Contains(ErrorsOf(page, text), e => e.Contains(error, StringComparison.Ordinal));
    }

    [Fact]
    public void Pages_name_the_versions_of_other_libraries_that_the_tests_use()
    {
        var central = Repository.Read("Directory.Packages.props");
        central = central.Replace("$(OrleansVersion)", central.Split("OrleansVersion>")[1][..^2]);

        Assert.Empty(
            from page in Files("docs/use", "*.md").Concat(Files("src", "README.md"))
            from pin in PinnedPackage().Matches(Repository.Read(page))
            where !central.Contains($"\"{pin.Groups["name"]}\" Version=\"{pin.Groups["version"]}\"")
            select $"{page}: {pin}");
    }

    [Fact]
    public void Setup_builds_every_library_except_that_for_Aspire() => Assert.Equal(
        Files("src", "*.csproj")
            .Where(p => Repository.Read(p).Contains("Package.props") && !p.Contains("Aspire")),
        Repository.Read("packaging/libraries.slnf").Split('"').Where(p => p.Contains(".csproj"))
            .Select(p => p.Replace(@"\\", "/")).Order(StringComparer.Ordinal));

    private static IEnumerable<string> Files(string folder, string pattern) =>
        Directory.EnumerateFiles(Path.Combine(Repository.Root, folder), pattern, SearchOption.AllDirectories)
            .Select(Repository.Relative).Where(f => !f.Split('/').Any(part => part is "obj" or "bin"))
            .Order(StringComparer.Ordinal);

    /// <summary>Follows a page from its top, as a reader does.</summary>
    private static List<string> ErrorsOf(string page, string text)
    {
        List<string> errors = [];
        ExampleProject? project = null;
        foreach (Match step in Step().Matches(text))
        {
            var line = text.AsSpan(0, step.Index).Count('\n') + 1;
            if (step.Groups["template"] is { Success: true } template)
            {
                project = new ExampleProject(isWeb: template.Value == "web");
            }
            else if (project is null)
            {
                errors.Add($"{page}({line}): no 'dotnet new' precedes this line");
            }
            else if (step.Groups["package"] is not { Success: true } package)
            {
                errors.AddRange(project.Compile($"#line {line + 1} \"{page}\"\n{step.Groups["code"]}"));
            }
            else if (!project.TryAdd(package.Value))
            {
                errors.Add($"{page}({line}): no lock file has the package {package}");
            }
        }

        return errors;
    }

    [GeneratedRegex(
        @"^ *dotnet new (?<template>console|web)\b|^ *dotnet add package (?<package>\S+)"
            + @"|^```csharp(?! aspire)[^\n]*\n(?<code>.*?)^```",
        RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex Step();

    [GeneratedRegex(@"dotnet add package (?<name>\S+) --version (?<version>[\d.]+)")]
    private static partial Regex PinnedPackage();
}
