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
    private static readonly Dictionary<string, string[]> AllowedProjectReferences = new(StringComparer.Ordinal)
    {
        ["Core"] = [],
        ["Messages"] = ["Core"],
        ["Contracts"] = ["Core", "Messages"],
        ["KeyStores"] = ["Messages"],
        ["Storage"] = ["Core", "Messages"],
        ["Grains"] = ["Contracts", "Core", "Messages", "Storage"],
        ["Server"] = ["Grains", "Contracts", "Core", "KeyStores", "Messages", "Storage"],
        ["Server.Postgres"] = ["Server"],
        ["Server.Redis"] = ["Server"],
        ["Silo"] = ["Client.Library", "Server", "Server.Postgres", "Server.Redis"],
        ["Silo.Native"] = ["Server"],
        ["Testing"] = ["Server", "Client", "Client.Library", "Grains", "Contracts", "Core", "Messages", "Storage"],
        ["Aspire.Hosting"] = [],
        ["Lab"] = ["Core"],
        ["Client.Library"] = ["Core", "Messages"],
        ["Client.AspNetCore"] = ["Client.Library"],
        ["Client.Cronos"] = ["Client.Library"],
        ["Client.DistributedLock"] = ["Client.Library"],
        ["Client.EntityFrameworkCore"] = ["Client.Library"],
        ["Client.ServiceDiscovery"] = ["Client.Library"],
        ["Client.MySqlConnector"] = ["Client.Library"],
        ["Client.Npgsql"] = ["Client.Library"],
        ["Client"] = ["Client.Library", "Contracts", "Core", "Messages"],
        ["Orleans"] = ["Client.Library"],
        ["Orleans.Transactions"] = ["Client.Library"],
        ["Console"] = ["Client.Library", "Core", "KeyStores", "Lab", "Messages", "Storage"],
        ["Console.Native"] = ["Client.Library", "Core", "KeyStores", "Lab", "Messages", "Storage"],
    };

    /// <summary>The permitted dependencies within Core, which has one folder per concept. Election and Zab are independent of each other; only Replica depends on all of them.</summary>
    private static readonly Dictionary<string, string[]> AllowedCoreReferences = new(StringComparer.Ordinal)
    {
        ["Quorum"] = [],
        ["Wire"] = [],
        ["Jute"] = ["Quorum", "Wire"],
        ["Election"] = ["Quorum"],
        ["Balance"] = ["Quorum"],
        ["AtomicCommit"] = ["Quorum", "Wire", "Standby"],
        ["Sasl"] = [],
        ["Streams"] = ["Wire"],
        ["Zab"] = ["Quorum", "Wire"],
        ["Server"] = ["Quorum", "Election", "Zab"],
        ["Tree"] = ["Quorum", "Wire", "Jute", "Zab", "AtomicCommit"],
        ["Watches"] = ["Quorum", "Jute", "Tree"],
        ["Sessions"] = ["Quorum", "Jute", "Tree", "Zab"],
        ["Standby"] = ["Quorum", "Wire", "Zab"],
        ["Requests"] = ["Quorum", "Wire", "Jute", "Tree", "Sessions", "Zab", "Watches"],
        ["Migration"] = ["Quorum", "Wire", "Jute", "Standby", "Tree", "Zab"],
        ["Replica"] = ["Quorum", "Wire", "Jute", "Zab", "Tree", "Watches", "Sessions", "Standby", "Requests", "AtomicCommit", "Sasl"],
    };

    public static TheoryData<string> Projects => [.. AllowedProjectReferences.Keys];

    public static TheoryData<string> CoreFolders => [.. AllowedCoreReferences.Keys];

    [Theory]
    [MemberData(nameof(Projects))]
    public void Projects_reference_only_the_allowed_projects(string project)
    {
        var file = XDocument.Load(Path.Combine(Repository.Root, "src", project.Replace('.', '/'), $"GrainKeeper.{project}.csproj"));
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

    [Fact]
    public void Core_depends_only_on_the_base_class_library()
    {
        var allowed = typeof(object).Assembly.GetName().Name;
        var foreign = typeof(Common.Now).Assembly.GetReferencedAssemblies()
            .Where(a => a.Name != allowed && !a.Name!.StartsWith("System.", StringComparison.Ordinal))
            .Select(a => a.Name);
        Assert.Empty(foreign);
        var packages = XDocument.Load(Path.Combine(Repository.Root, "src/Core/GrainKeeper.Core.csproj"))
            .Descendants("PackageReference")
            .Where(p => p.Attribute("PrivateAssets")?.Value != "all");
        Assert.Empty(packages);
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
        foreach (var file in Repository.SourceFiles("src/Core/" + folder))
        {
            foreach (Match match in CoreNamespace().Matches(File.ReadAllText(file)))
            {
                var named = match.Groups["folder"].Value;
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

    [Fact]
    public void Core_types_do_not_use_tasks_threads_timers_files_or_sockets()
    {
        string[] banned = ["System.Threading.Tasks", "System.Threading.Thread", "System.Threading.Timer", "System.Diagnostics.Stopwatch", "System.IO.File", "System.Net.Sockets"];
        var members = typeof(Common.Now).Assembly.GetTypes()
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

    /// <summary>Servers of version 0.1.0 identify a grain by its class name without the namespace. All grains are in one namespace, so that readers can see everything that a server can be asked.</summary>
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

    [GeneratedRegex(@"GrainKeeper\.Core\.(?<folder>[A-Z]\w+)")]
    private static partial Regex CoreNamespace();
}
