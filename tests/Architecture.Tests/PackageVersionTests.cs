using System.Diagnostics;
using System.IO.Compression;
using System.Xml.Linq;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Tests that the packages of a program have one version, with empty libraries under their names.</summary>
public sealed class PackageVersionTests : IDisposable
{
    private static readonly string Sources = Path.Combine(Repository.Root, "src");

    private readonly string _folder = Directory.CreateTempSubdirectory("gk-packages-").FullName;

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    [Fact]
    public void Check_of_the_versions_lists_all_libraries()
    {
        var libraries = Directory.EnumerateFiles(Sources, "*.csproj", SearchOption.AllDirectories)
            .Where(file => File.ReadAllText(file).Contains("/Package.props", StringComparison.Ordinal))
            .Select(file => XDocument.Load(file).Descendants("AssemblyName").FirstOrDefault()?.Value
                ?? Path.GetFileNameWithoutExtension(file));
        var listed = XDocument.Load(Path.Combine(Sources, "OneVersion.targets")).Descendants("_GrainKeeperId").Single();
        Assert.Equal(
            libraries.Order(StringComparer.Ordinal),
            listed.Attribute("Include")!.Value.Split(';', StringSplitOptions.TrimEntries));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Dependencies_are_exact_and_an_earlier_package_causes_a_warning_that_fails_no_build()
    {
        var import = $"<Import Project='{Sources}/Package.props' />";
        File.WriteAllText(
            Path.Combine(_folder, "nuget.config"),
            "<configuration><packageSources><clear /><add key='own' value='feed' /></packageSources></configuration>");
        Directory.CreateDirectory(Path.Combine(_folder, "feed"));
        string[] libraries =
        [
            Project("GrainKeeper.Core", "2.0.0", import),
            Project("GrainKeeper.Client", "2.0.0", import, "<ProjectReference Include='../GrainKeeper.Core/*proj' />"),
            Project("GrainKeeper.Testing", "0.9.0"),
            Project("GrainKeeper.OfAnotherAuthor", "7.0.0"),
        ];
        var projects = string.Concat(libraries.Select(path => $"<Project Path='{path}' />"));
        File.WriteAllText(Path.Combine(_folder, "all.slnx"), $"<Solution>{projects}</Solution>");
        Run("pack", "all.slnx", "-o", "feed");

        using var package = ZipFile.OpenRead(Path.Combine(_folder, "feed/GrainKeeper.Client.2.0.0.nupkg"));
        using var nuspec = new StreamReader(package.GetEntry("GrainKeeper.Client.nuspec")!.Open());
        Assert.Contains("<dependency id=\"GrainKeeper.Core\" version=\"[2.0.0]\"", nuspec.ReadToEnd());

        const string Strict = "<PropertyGroup><TreatWarningsAsErrors>true</TreatWarningsAsErrors>"
            + "<MSBuildTreatWarningsAsErrors>true</MSBuildTreatWarningsAsErrors></PropertyGroup>";
        var same = Reference("Client", "2.0.0") + Reference("OfAnotherAuthor", "7.0.0");
        Assert.DoesNotContain("GK0001", Run("build", Project("Same", "1.0.0", Strict, same)));

        // The program gets the new packages only through its library.
        var mixed = "<ProjectReference Include='../Same/*proj' />" + Reference("Testing", "0.9.0");
        Assert.Contains(
            "warning GK0001: GrainKeeper's packages have different versions: "
                + "GrainKeeper.Client 2.0.0, GrainKeeper.Core 2.0.0, GrainKeeper.Testing 0.9.0. ",
            Run("build", Project("Mixed", "1.0.0", Strict, mixed), "-warnaserror"));

        static string Reference(string name, string version) =>
            $"<PackageReference Include='GrainKeeper.{name}' Version='{version}' />";
    }

    private string Project(string name, string version, string content = "", string items = "")
    {
        var path = Path.Combine(Directory.CreateDirectory(Path.Combine(_folder, name)).FullName, name + ".csproj");
        File.WriteAllText(path, "<Project Sdk='Microsoft.NET.Sdk'><PropertyGroup><NuGetAudit>false</NuGetAudit>"
            + $"<TargetFramework>net10.0</TargetFramework><Version>{version}</Version></PropertyGroup>"
            + $"{content}<ItemGroup>{items}</ItemGroup></Project>");
        return path;
    }

    private string Run(params string[] arguments)
    {
        var start = new ProcessStartInfo("dotnet", [.. arguments, "--disable-build-servers", "-m:1"])
        {
            WorkingDirectory = _folder,
            RedirectStandardOutput = true,
            Environment = { ["NUGET_PACKAGES"] = Path.Combine(_folder, "cache") },
        };
        using var process = Process.Start(start)!;
        var output = process.StandardOutput.ReadToEnd();
        process.WaitForExit();
        Assert.True(process.ExitCode == 0, output);
        return output;
    }
}
