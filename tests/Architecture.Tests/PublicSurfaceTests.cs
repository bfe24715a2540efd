using System.ComponentModel;
using System.Diagnostics;
using System.Reflection;
using System.Reflection.Metadata;
using System.Reflection.PortableExecutable;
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
    public void Examples_of_clients_import_at_most_two_namespaces_and_no_example_imports_Core() => Assert.Empty(
        from page in Directory.GetFiles(Path.Combine(Repository.Root, "docs/use"), "*.md")
            .Append(Path.Combine(Repository.Root, "README.md"))
        from example in File.ReadAllText(page).Split("```")
        let used = Import().Matches(example).Select(match => match.Groups[1].Value).ToList()
        where used.Contains("Core") || (used.Count > 2 && !used.Contains("Silo"))
        select $"{Repository.Relative(page)}: {example}");

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Package_of_Core_hides_the_protocol_from_IntelliSense()
    {
        var configuration = GetType().Assembly.GetCustomAttribute<AssemblyConfigurationAttribute>()!.Configuration;
        var project = Path.Combine(Repository.Root, "src/Core");
        string[] arguments = ["msbuild", project, "-t:HideTypes", "-nr:false", $"-p:Configuration={configuration}"];
        using var build = Process.Start(new ProcessStartInfo("dotnet", arguments) { RedirectStandardOutput = true })!;
        var output = await build.StandardOutput.ReadToEndAsync();
        await build.WaitForExitAsync();
        Assert.True(build.ExitCode == 0, output);

        using var file = new PEReader(
            File.OpenRead(Path.Combine(project, "obj", configuration, "net10.0/hidden/GrainKeeper.Core.dll")));
        var metadata = file.GetMetadataReader();
        var shown = metadata.TypeDefinitions.Select(metadata.GetTypeDefinition)
            .Where(type => (type.Attributes & TypeAttributes.VisibilityMask) == TypeAttributes.Public)
            .Where(type => !type.GetCustomAttributes().Select(metadata.GetCustomAttribute).Any(Hides))
            .Select(type => metadata.GetString(type.Name));

        Assert.Equal(
            "AclEntry AclList CommitProtocol CreateMode Decision ErrorCode NodeKind OpCode Permissions SqlIsolation "
                + "SqlStatement SqlValue Stat WatchEventType WatcherType",
            string.Join(' ', shown.Order(StringComparer.Ordinal)));

        bool Hides(CustomAttribute attribute) => attribute.Constructor.Kind == HandleKind.MemberReference
            && metadata.GetMemberReference((MemberReferenceHandle)attribute.Constructor).Parent is var type
            && metadata.GetString(metadata.GetTypeReference((TypeReferenceHandle)type).Name)
                == nameof(EditorBrowsableAttribute)
            && metadata.GetBlobBytes(attribute.Value)[2] == (int)EditorBrowsableState.Never;
    }

    [GeneratedRegex(@"^using GrainKeeper\.(\w+)", RegexOptions.Multiline)]
    private static partial Regex Import();
}
