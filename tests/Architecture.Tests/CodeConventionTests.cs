using System.Reflection;
using System.Text.RegularExpressions;
using System.Xml.Linq;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Conventions on which readers rely.</summary>
public sealed partial class CodeConventionTests
{
    private const int MaxLines = 1_000;

    /// <summary>The source files that may exceed the length limit, each with the reason why its classes still have a single responsibility.</summary>
    private static readonly Dictionary<string, string> LongFiles = [];

    [Fact]
    public void Source_files_over_1000_lines_have_a_stated_reason()
    {
        var tooLong = AllFiles()
            .Select(f => (File: Repository.Relative(f), Lines: File.ReadLines(f).Count()))
            .Where(f => f.Lines > MaxLines && !LongFiles.ContainsKey(f.File))
            .Select(f => $"{f.File}: {f.Lines} lines. Split the class that has more than one job, or state the reason in {nameof(LongFiles)}");
        Assert.Empty(tooLong);
    }

    [Fact]
    public void Native_calls_and_special_files_are_only_in_the_folder_Native() => Assert.Empty(
        from file in Repository.SourceFiles("src")
        where !Repository.Relative(file).StartsWith("src/Platform/Native/", StringComparison.Ordinal)
        from line in File.ReadLines(file)
        where PlatformSpecific().IsMatch(line)
        select $"{Repository.Relative(file)}: {line.Trim()}");

    // FileStream.Flush(true) and RandomAccess.FlushToDisk report success after a failed fsync.
    [Fact]
    public void Only_DiskFile_flushes_files_to_the_disk() => Assert.Empty(
        from file in Repository.SourceFiles("src")
        where Repository.Relative(file) != "src/Storage/Files/DiskFile.cs"
        from line in File.ReadLines(file)
        where line.Contains("flushToDisk", StringComparison.OrdinalIgnoreCase)
            || line.Contains(".Flush(true", StringComparison.Ordinal)
        select $"{Repository.Relative(file)}: call DiskFile.Flush instead of {line.Trim()}");

    [Fact]
    public void Type_names_are_unique_across_namespaces()
    {
        var offences = Repository.SourceFiles("src")
            .Select(File.ReadAllText)
            .SelectMany(text => TopLevelType().Matches(text).Select(m => (Name: m.Groups["name"].Value, Namespace: Namespace().Match(text).Groups["name"].Value)))
            .Distinct()
            .GroupBy(t => t.Name, t => t.Namespace, StringComparer.Ordinal)
            .Where(g => g.Count() > 1)
            .Select(g => $"{g.Key} is a type of {string.Join(" and of ", g)}");
        Assert.Empty(offences);
    }

    [Fact]
    public void Code_contains_no_TODOs_skipped_tests_or_suppressed_warnings()
    {
        var offences = AllFiles()
            .Where(f => !f.EndsWith(nameof(CodeConventionTests) + ".cs", StringComparison.Ordinal))
            .SelectMany(f => File.ReadLines(f).Select((text, index) => (File: Repository.Relative(f), Line: index + 1, Text: text)))
            .Where(l => Unfinished().IsMatch(l.Text))
            .Select(l => $"{l.File}:{l.Line}: {l.Text.Trim()}");
        Assert.Empty(offences);
    }

    [Fact]
    public void Every_test_project_is_run_by_the_tests_command()
    {
        var run = File.ReadLines(Path.Combine(Repository.Root, "tests", "projects.txt"))
            .Select(l => l.Split(' ')).Where(words => words.Length == 2).Select(words => words[1]).Order();
        var there = Directory.EnumerateDirectories(Path.Combine(Repository.Root, "tests"), "*.Tests").Select(Path.GetFileName).Order();
        Assert.Equal(there, run);
    }

    [Fact]
    public void No_folder_has_more_than_about_25_source_files() => Assert.Empty(
        from folder in Repository.SourceFiles("src").CountBy(file => Path.GetDirectoryName(file)!)
        where folder.Value > 28
        select $"{Repository.Relative(folder.Key)} has {folder.Value} files: group them in folders");

    /// <summary>A deeper folder may only group files. Public types of Common keep their released namespaces.</summary>
    [Fact]
    public void Namespaces_follow_the_folders()
    {
        var offences = new List<string>();
        foreach (var file in Repository.SourceFiles("src"))
        {
            var text = File.ReadAllText(file);
            var declared = Namespace().Match(text);
            var isReleased = Repository.Relative(file).StartsWith("src/Common/", StringComparison.Ordinal)
                && text.Contains("\npublic ", StringComparison.Ordinal);
            if (!declared.Success || isReleased)
            {
                continue;
            }

            var (folder, root) = ProjectOf(file);
            var expected = string.Join('.', [root, .. Path.GetRelativePath(folder, file).Split('/')[..^1]]);
            var name = declared.Groups["name"].Value;
            var isOfProject = name.StartsWith(root, StringComparison.Ordinal);
            if (!isOfProject || !$"{expected}.".StartsWith($"{name}.", StringComparison.Ordinal))
            {
                offences.Add($"{Repository.Relative(file)}: {name}, expected {expected}");
            }
        }

        Assert.Empty(offences);
    }

    [Fact]
    public void Exceptions_of_Core_are_sealed_or_abstract()
    {
        var open = new[] { "GrainKeeper.Core", "GrainKeeper.Common" }.SelectMany(name => Assembly.Load(name).GetTypes())
            .Where(t => typeof(Exception).IsAssignableFrom(t) && !t.IsSealed && !t.IsAbstract)
            .Select(t => t.FullName);
        Assert.Empty(open);
        Assert.NotEmpty(typeof(Common.Now).Assembly.GetCustomAttributes<AssemblyProductAttribute>());
    }

    /// <summary>Returns the folder of a file's project, and its root namespace.</summary>
    private static (string Folder, string Namespace) ProjectOf(string file)
    {
        var folder = Path.GetDirectoryName(file)!;
        string? project;
        while ((project = Directory.EnumerateFiles(folder, "*.csproj").SingleOrDefault()) is null)
        {
            folder = Path.GetDirectoryName(folder)!;
        }

        return (folder, XDocument.Load(project).Descendants("RootNamespace").Single().Value);
    }

    private static IEnumerable<string> AllFiles() =>
        new[] { "src", "tests", "bench", "samples" }.Where(folder => Directory.Exists(Path.Combine(Repository.Root, folder))).SelectMany(Repository.SourceFiles);

    /// <summary>
    /// Matches the declaration of a top-level type. The name includes type parameters, so that a generic type differs from a non-generic type of the same name.
    /// </summary>
    [GeneratedRegex(@"^(?:public|internal) (?:(?:sealed|abstract|static|partial|readonly|ref|unsafe) )*(?:class|record struct|record class|record|struct|interface|enum|delegate \S+) (?<name>\w+(?:<[\w, ]+>)?)", RegexOptions.Multiline)]
    private static partial Regex TopLevelType();

    [GeneratedRegex(@"NotImplementedException|\bTODO\b|\bFIXME\b|\bHACK\b|Skip\s*=\s*""|#pragma warning disable|SuppressMessage")]
    private static partial Regex Unfinished();

    // Paths below /proc/self/fd are exempt, because users give them as names of streams.
    [GeneratedRegex(
        @"\[(Library|Dll)Import|OperatingSystem\.Is(Linux|MacOS)|""/proc/(?!self/fd/)|""/dev/(null|shm)""")]
    private static partial Regex PlatformSpecific();

    [GeneratedRegex(@"^namespace (?<name>[\w.]+);", RegexOptions.Multiline)]
    private static partial Regex Namespace();
}
