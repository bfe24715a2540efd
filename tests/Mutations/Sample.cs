using System.Runtime.InteropServices;
using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp;

namespace GrainKeeper.Mutations;

/// <summary>Draws mutations, each with the same chance, and writes them into the current folder's sources.</summary>
internal static class Sample
{
    private const string Switch = """
        namespace GrainKeeper.Common;
        public static class MutationSwitch
        {
            public static int Chosen;
            public static readonly bool[] Asked = new bool[COUNT + 1];
            public static bool Is(int number) { Asked[number] = true; return number == Chosen; }
        }
        """;

    private const string ImplicitUsings = """
        global using System; global using System.Collections.Generic; global using System.IO;
        global using System.Linq; global using System.Threading; global using System.Threading.Tasks;
        global using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;
        """;

    private static readonly string[] Projects =
        ["src/Common", "src/Core", "src/Platform", "src/Storage", "src/Client/Library"];

    public static void Draw(int seed, int count, string[] paths)
    {
        File.WriteAllText(
            "src/Common/MutationSwitch.cs", Switch.Replace("COUNT", $"{count}", StringComparison.Ordinal));
        var sources = ReadSources();
        var all = sources.SyntaxTrees
            .Where(file => paths.Any(path => $"{file.FilePath}/".StartsWith($"{path}/", StringComparison.Ordinal)))
            .SelectMany(Mutation.AllIn)
            .ToArray();
        new Random(seed).Shuffle(all);
        var drawn = all.Where(mutation => Compiles(sources, mutation)).Take(count).ToList();
        foreach (var file in drawn.Select(mutation => mutation.Condition.SyntaxTree).Distinct())
        {
            File.WriteAllText(file.FilePath, Mutate(sources, file, drawn).ToString());
        }

        File.WriteAllLines("mutations.txt", drawn.Select(mutation => mutation.ToString()));
        var rejected = Array.IndexOf(all, drawn[^1]) + 1 - drawn.Count;
        Console.WriteLine($"Drew {drawn.Count} of {all.Length} mutations; {rejected} more did not compile.");
    }

    private static CSharpCompilation ReadSources() => CSharpCompilation.Create(
        "Sources",
        Projects.SelectMany(project => Directory.GetFiles(project, "*.cs", SearchOption.AllDirectories))
            .Order(StringComparer.Ordinal)
            .Select(path => CSharpSyntaxTree.ParseText(File.ReadAllText(path), path: path))
            .Append(CSharpSyntaxTree.ParseText(ImplicitUsings)),
        Directory.GetFiles(RuntimeEnvironment.GetRuntimeDirectory(), "System*.dll")
            .Select(path => MetadataReference.CreateFromFile(path)),
        new(OutputKind.DynamicallyLinkedLibrary, allowUnsafe: true));

    /// <summary>A forced pattern can leave its variable unassigned. Errors for missing packages do not count.</summary>
    private static bool Compiles(Compilation sources, Mutation mutation)
    {
        var file = mutation.Condition.SyntaxTree;
        var mutated = Mutate(sources, file, [mutation]);
        return Errors(sources.ReplaceSyntaxTree(file, mutated), mutated) <= Errors(sources, file);

        static int Errors(Compilation sources, SyntaxTree file) => sources.GetSemanticModel(file)
            .GetMethodBodyDiagnostics().Count(d => d.Severity == DiagnosticSeverity.Error);
    }

    private static SyntaxTree Mutate(Compilation sources, SyntaxTree file, List<Mutation> drawn)
    {
        var model = sources.GetSemanticModel(file);
        var here = drawn.Where(m => m.Condition.SyntaxTree == file).OrderBy(m => m.Change).ToLookup(m => m.Condition);
        var root = file.GetRoot().ReplaceNodes(
            here.Select(group => group.Key),
            (old, code) => here[old].Aggregate(code, (inner, m) => m.Apply(inner, drawn.IndexOf(m) + 1, model)));
        return file.WithRootAndOptions(root, file.Options);
    }
}
