using System.Collections.Concurrent;
using System.Text.Json.Nodes;
using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;
using Microsoft.CodeAnalysis.CSharp.Syntax;
using Microsoft.Extensions.DependencyModel;

namespace GrainKeeper.Documentation.Tests;

/// <summary>
/// A project from <c>dotnet new console</c> or <c>web</c>. It references only its framework, the added packages, and
/// their dependencies. The lock files supply these dependencies, and this process the assemblies.
/// </summary>
internal sealed class ExampleProject(bool isWeb)
{
    private const string ConsoleUsings =
        "System System.Collections.Generic System.IO System.Linq System.Net.Http System.Threading "
        + "System.Threading.Tasks";

    private const string WebUsings =
        " System.Net.Http.Json Microsoft.AspNetCore.Builder Microsoft.AspNetCore.Hosting Microsoft.AspNetCore.Http "
        + "Microsoft.AspNetCore.Routing Microsoft.Extensions.Configuration Microsoft.Extensions.DependencyInjection "
        + "Microsoft.Extensions.Hosting Microsoft.Extensions.Logging";

    private const string OrleansUsings = " Orleans Orleans.Hosting Orleans.Runtime";

    private static readonly StringComparer Names = StringComparer.OrdinalIgnoreCase;
    private static readonly ILookup<string, IEnumerable<string>> Dependencies = ReadLockFiles();
    private static readonly ConcurrentDictionary<string, MetadataReference> References = [];

    private static readonly ILookup<string, string> Assemblies = (
        from library in DependencyContext.Default!.RuntimeLibraries
        from assembly in library.GetDefaultAssemblyNames(DependencyContext.Default!)
        select (Package: library.Name, Assembly: assembly.Name!)).ToLookup(a => a.Package, a => a.Assembly, Names);

    private readonly HashSet<string> _packages = new(Names);

    /// <summary>Adds a package with its dependencies. Returns false if it is unknown.</summary>
    public bool TryAdd(string package)
    {
        if (_packages.Add(package))
        {
            Dependencies[package].SelectMany(names => names).ToList().ForEach(name => TryAdd(name));
        }

        return Dependencies.Contains(package);
    }

    /// <summary>Compiles the text as the project's only file, and returns the errors.</summary>
    public IEnumerable<string> Compile(string text)
    {
        var usings = ConsoleUsings + (isWeb ? WebUsings : string.Empty)
            + (_packages.Contains("Microsoft.Orleans.Sdk") ? OrleansUsings : string.Empty);
        var example = CSharpSyntaxTree.ParseText(text);
        var isProgram = example.GetRoot().ChildNodes().OfType<GlobalStatementSyntax>().Any();
        var compilation = CSharpCompilation.Create(
            "Example",
            [example, CSharpSyntaxTree.ParseText(string.Concat(usings.Split(' ').Select(u => $"global using {u};")))],
            FindAssemblies().Select(path => References.GetOrAdd(path, p => MetadataReference.CreateFromFile(p))),
            new(isProgram ? OutputKind.ConsoleApplication : OutputKind.DynamicallyLinkedLibrary));
        return compilation.GetDiagnostics().Where(d => d.Severity == DiagnosticSeverity.Error).Select(d => $"{d}");
    }

    private static ILookup<string, IEnumerable<string>> ReadLockFiles() => (
        from folder in (string[])["src", "tests", "samples"]
        from file in Directory.GetFiles(
            Path.Combine(Repository.Root, folder), "packages.lock.json", SearchOption.AllDirectories)
        from package in JsonNode.Parse(File.ReadAllText(file))!["dependencies"]!["net10.0"]!.AsObject()
        select (package.Key, Needs: package.Value!["dependencies"]?.AsObject().Select(d => d.Key) ?? []))
        .ToLookup(p => p.Key, p => p.Needs, Names);

    private static IEnumerable<string> FrameworkOf(Type type) =>
        Directory.GetFiles(Path.GetDirectoryName(type.Assembly.Location)!, "*.dll")
            .Select(file => Path.GetFileNameWithoutExtension(file));

    private IEnumerable<string> FindAssemblies()
    {
        // ASP.NET Core supplies some packages to this process, as assemblies with the packages' names.
        HashSet<string> names = new(_packages.Concat(_packages.SelectMany(p => Assemblies[p])), Names);
        names.UnionWith(FrameworkOf(typeof(object)));
        names.UnionWith(isWeb ? FrameworkOf(typeof(WebApplication)) : []);
        return ((string)AppContext.GetData("TRUSTED_PLATFORM_ASSEMBLIES")!).Split(Path.PathSeparator)
            .Where(path => names.Contains(Path.GetFileNameWithoutExtension(path)));
    }
}
