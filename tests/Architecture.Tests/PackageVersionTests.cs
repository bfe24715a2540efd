using System.Diagnostics;
using System.IO.Compression;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Tests that the packages of a program have one version, with empty libraries under their names.</summary>
public sealed class PackageVersionTests : IDisposable
{
    private static readonly string Sources = Path.Combine(Repository.Root, "src");

    private readonly string _folder = Directory.CreateTempSubdirectory("gk-packages-").FullName;

    public void Dispose() => Directory.Delete(_folder, recursive: true);

    [Fact]
    [Trait("Tier", "Full")]
    public void Package_needs_the_exact_version_of_our_other_packages()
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
        ];
        var projects = string.Concat(libraries.Select(path => $"<Project Path='{path}' />"));
        File.WriteAllText(Path.Combine(_folder, "all.slnx"), $"<Solution>{projects}</Solution>");
        Run("pack", "all.slnx", "-o", "feed");

        using var package = ZipFile.OpenRead(Path.Combine(_folder, "feed/GrainKeeper.Client.2.0.0.nupkg"));
        using var nuspec = new StreamReader(package.GetEntry("GrainKeeper.Client.nuspec")!.Open());
        Assert.Contains("<dependency id=\"GrainKeeper.Core\" version=\"[2.0.0]\"", nuspec.ReadToEnd());
    }

    private string Project(string name, string version, string content, string items = "")
    {
        var path = Path.Combine(Directory.CreateDirectory(Path.Combine(_folder, name)).FullName, name + ".csproj");
        File.WriteAllText(path, "<Project Sdk='Microsoft.NET.Sdk'><PropertyGroup><NuGetAudit>false</NuGetAudit>"
            + $"<TargetFramework>net10.0</TargetFramework><Version>{version}</Version></PropertyGroup>"
            + $"{content}<ItemGroup>{items}</ItemGroup></Project>");
        return path;
    }

    private void Run(params string[] arguments)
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
    }
}
