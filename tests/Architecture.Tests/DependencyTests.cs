using System.Reflection;
using System.Text.RegularExpressions;
using System.Xml.Linq;
using Microsoft.Extensions.DependencyInjection;
using Orleans;
using Orleans.GrainDirectory;
using Orleans.Metadata;
using Orleans.Serialization;

namespace GrainKeeper.Architecture.Tests;

/// <summary>The permitted dependencies between projects, and between the folders of Core.</summary>
public sealed partial class DependencyTests
{
    private const string Hosting = "AtomicCommit/Hosting";

    private static readonly Dictionary<string, string[]> AllowedProjectReferences = new(StringComparer.Ordinal)
    {
        ["Common"] = [],
        ["Platform"] = ["Common"],
        ["Core"] = ["Common"],
        ["Contracts"] = ["Common"],
        ["KeyStores"] = ["Platform"],
        ["Storage"] = ["Core", "Platform"],
        ["Grains"] = ["Contracts", "Storage"],
        ["Server"] = ["Grains", "KeyStores"],
        ["Server.Postgres"] = ["Server"],
        ["Server.Redis"] = ["Server"],
        ["Silo"] = ["Client", "Server", "Server.Postgres", "Server.Redis"],
        ["Silo.Native"] = ["Server"],
        ["Testing"] = ["Server", "Client", "Client.Orleans"],
        ["Aspire.Hosting"] = [],
        ["Lab"] = ["Core"],
        ["Client"] = ["Platform"],
        ["Client.AspNetCore"] = ["Client"],
        ["Client.Cronos"] = ["Client"],
        ["Client.DistributedLock"] = ["Client"],
        ["Client.EntityFrameworkCore"] = ["Client"],
        ["Client.ServiceDiscovery"] = ["Client"],
        ["Client.MySqlConnector"] = ["Client"],
        ["Client.Npgsql"] = ["Client"],
        ["Client.Orleans"] = ["Client", "Contracts"],
        ["Orleans"] = ["Client"],
        ["Orleans.Transactions"] = ["Client"],
        ["Console"] = ["Client", "KeyStores", "Lab", "Storage"],
        ["Console.Native"] = ["Client", "KeyStores", "Lab", "Storage"],
    };

    /// <summary>
    /// The permitted dependencies within Core, which has one folder per concept. The election, ZAB and the commit
    /// protocols are independent of each other. A replica and the three parts that it hosts refer to each other.
    /// </summary>
    private static readonly Dictionary<string, string[]> AllowedCoreReferences = new(StringComparer.Ordinal)
    {
        ["Quorum"] = [],
        ["Election"] = ["Quorum"],
        ["Balance"] = ["Quorum"],
        ["AtomicCommit"] = ["Quorum"],
        ["Sasl"] = [],
        ["Streams"] = [],
        ["Zab"] = ["Quorum"],
        ["Server"] = ["Quorum", "Election", "Zab"],
        ["Tree"] = ["Quorum", "Zab", "AtomicCommit"],
        ["Watches"] = ["Quorum", "Tree"],
        ["Sessions"] = ["Quorum", "Tree", "Zab"],
        ["Requests"] = ["Quorum", "Tree", "Sessions", "Zab", "Watches"],
        ["Migration"] = ["Quorum", "Standby", "Tree", "Zab"],
        [Hosting] = ["Quorum", "Zab", "Tree", "Requests", "AtomicCommit", "Standby", "Replica"],
        ["Standby"] = ["Quorum", "Zab", "Tree", "Requests", "AtomicCommit", Hosting, "Replica"],
        ["Inspection"] = ["Quorum", "Zab", "Tree", "Requests", "AtomicCommit", Hosting, "Replica"],
        ["Replica"] =
        [
            "Quorum", "Zab", "Tree", "Watches", "Sessions", "Requests", "Sasl", "AtomicCommit", Hosting, "Standby",
            "Inspection",
        ],
    };

    public static TheoryData<string> Projects => [.. AllowedProjectReferences.Keys];

    public static TheoryData<string> CoreFolders => [.. AllowedCoreReferences.Keys];

    [Theory]
    [MemberData(nameof(Projects))]
    public void Projects_reference_only_the_allowed_projects(string project)
    {
        var folder = project == "Client" ? "Client/Library" : project.Replace('.', '/');
        var file = XDocument.Load(Path.Combine(Repository.Root, "src", folder, $"GrainKeeper.{project}.csproj"));
        var references = file.Descendants("ProjectReference")
            .Select(r => Path.GetFileNameWithoutExtension(r.Attribute("Include")!.Value.Replace('\\', '/'))["GrainKeeper.".Length..]);
        Assert.Empty(references.Except(AllowedProjectReferences[project]));
    }

    [Fact]
    public void Every_source_project_has_a_dependency_rule() =>
        Assert.Equal(
            AllowedProjectReferences.Keys.Order(StringComparer.Ordinal),
            Directory.EnumerateFiles(Path.Combine(Repository.Root, "src"), "*.csproj", SearchOption.AllDirectories)
                .Select(f => Path.GetFileNameWithoutExtension(f)["GrainKeeper.".Length..])
                .Order(StringComparer.Ordinal));

    /// <summary>Common needs Orleans' attributes, which bring no runtime.</summary>
    [Theory]
    [InlineData("Core", "GrainKeeper.Common")]
    [InlineData("Common", "Orleans.Serialization.Abstractions")]
    public void Projects_without_IO_need_one_assembly_besides_the_base_class_library(string project, string other) =>
        Assert.Equal(
            [other],
            Assembly.Load($"GrainKeeper.{project}").GetReferencedAssemblies().Select(a => a.Name!)
                .Where(name => !name.StartsWith("System.", StringComparison.Ordinal)));

    [Fact]
    public void Client_brings_no_code_of_the_servers_and_at_most_50_000_lines()
    {
        var lines = new[] { "src/Client/Library", "src/Platform", "src/Common" }
            .SelectMany(Repository.SourceFiles).Sum(file => File.ReadLines(file).Count());

        Assert.Equal(
            ["GrainKeeper.Common", "GrainKeeper.Platform"],
            typeof(Client.GrainKeeperClient).Assembly.GetReferencedAssemblies().Select(a => a.Name!)
                .Where(name => name.StartsWith("GrainKeeper.", StringComparison.Ordinal)).Order());
        Assert.InRange(lines, 1, 50_000);
    }

    [Fact]
    public void Client_library_does_not_depend_on_console_libraries_or_Orleans() =>
        Assert.DoesNotContain(
            typeof(Client.GrainKeeperClient).Assembly.GetReferencedAssemblies(),
            a => a.Name is "System.CommandLine" or "System.Console" || a.Name!.StartsWith("Spectre.", StringComparison.Ordinal) || a.Name.StartsWith("Orleans.", StringComparison.Ordinal));

    [Theory]
    [MemberData(nameof(CoreFolders))]
    public void Core_folders_use_only_the_allowed_Core_folders(string folder)
    {
        var offences = new List<string>();
        var hosting = folder == Hosting ? [] : Repository.SourceFiles("src/Core/" + Hosting);
        foreach (var file in Repository.SourceFiles("src/Core/" + folder).Except(hosting))
        {
            foreach (Match match in CoreNamespace().Matches(File.ReadAllText(file)))
            {
                var named = match.Groups["folder"].Value.Replace('.', '/');
                if (named != folder && AllowedCoreReferences.ContainsKey(named) && !AllowedCoreReferences[folder].Contains(named))
                {
                    offences.Add($"{Repository.Relative(file)} names {named}");
                }
            }
        }

        Assert.Empty(offences.Distinct());
    }

    [Fact]
    public void Every_Core_folder_has_a_dependency_rule()
    {
        var folders = Directory.EnumerateDirectories(Path.Combine(Repository.Root, "src/Core"))
            .Select(d => Path.GetFileName(d))
            .Where(d => d is not ("bin" or "obj"));
        Assert.Empty(folders.Except(AllowedCoreReferences.Keys));
    }

    [Theory]
    [InlineData("GrainKeeper.Core")]
    [InlineData("GrainKeeper.Common")]
    public void Core_types_do_not_use_tasks_threads_timers_files_or_sockets(string assembly)
    {
        string[] banned = ["System.Threading.Tasks", "System.Threading.Thread", "System.Threading.Timer", "System.Diagnostics.Stopwatch", "System.IO.File", "System.Net.Sockets"];
        var members = Assembly.Load(assembly).GetTypes()
            .SelectMany(t => t.GetMembers(BindingFlags.Instance | BindingFlags.Static | BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.DeclaredOnly)
                .SelectMany(TypesOf)
                .Where(used => used.FullName is { } name && banned.Any(b => name.StartsWith(b, StringComparison.Ordinal)))
                .Select(used => $"{t.FullName} uses {used.FullName}"));
        Assert.Empty(members);
    }

    /// <summary>Orleans' own directory queries the silo that owns a partition. While that silo is down, the first call to a grain on a running server fails.</summary>
    [Fact]
    public void No_grain_depends_on_the_grain_directory()
    {
        var grains = typeof(Grains.Placement.NullGrainDirectory).Assembly.GetTypes().Where(t => typeof(Grain).IsAssignableFrom(t) && !t.IsAbstract).ToArray();
        Assert.NotEmpty(grains);
        Assert.Empty(grains
            .Where(t => t.GetCustomAttribute<GrainDirectoryAttribute>()?.GrainDirectoryName
                != Grains.Placement.NullGrainDirectory.Name)
            .Select(t => t.FullName));
    }

    /// <summary>Servers identify a grain by its class name without the namespace. All grains are in one namespace, so that readers can see everything that a server can be asked.</summary>
    [Fact]
    public void Grains_share_one_namespace_and_keep_the_type_names_of_earlier_releases()
    {
        using var orleans = new ServiceCollection().AddSerializer().AddSingleton<GrainTypeResolver>().BuildServiceProvider();
        var names = orleans.GetRequiredService<GrainTypeResolver>();
        var grains = typeof(Grains.Placement.NullGrainDirectory).Assembly.GetTypes().Where(t => typeof(Grain).IsAssignableFrom(t) && !t.IsAbstract).ToArray();
        Assert.All(grains, t => Assert.Equal("GrainKeeper.Grains", t.Namespace));
        Assert.Equal(
            ["acceptor", "fastleaderelection", "serverinfo", "servermonitor", "transaction", "transactionmonitor", "treeadministration", "znodetree"],
            grains.Select(t => names.GetGrainType(t).ToString()).Order(StringComparer.Ordinal));
    }

    private static IEnumerable<Type> TypesOf(MemberInfo member) => member switch
    {
        FieldInfo f => [f.FieldType],
        PropertyInfo p => [p.PropertyType],
        MethodInfo m => [m.ReturnType, .. m.GetParameters().Select(p => p.ParameterType), .. (m.GetMethodBody()?.LocalVariables ?? []).Select(v => v.LocalType)],
        ConstructorInfo c => c.GetParameters().Select(p => p.ParameterType),
        _ => [],
    };

    [GeneratedRegex(@"GrainKeeper\.Core\.(?<folder>AtomicCommit\.Hosting|[A-Z]\w+)")]
    private static partial Regex CoreNamespace();
}
