using System.Reflection.Metadata;
using System.Reflection.PortableExecutable;
using System.Xml.Linq;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Properties of the NuGet packages that can be checked before they are built. <c>packaging/look</c> checks the built packages.</summary>
public sealed class PackageTests
{
    [Fact]
    public void NuGet_packages_have_a_description_and_depend_only_on_packages()
    {
        var projects = Directory.EnumerateFiles(Path.Combine(Repository.Root, "src"), "*.csproj", SearchOption.AllDirectories).ToDictionary(Path.GetFullPath, XDocument.Load);
        var packages = projects.Where(p => p.Value.Descendants("Import").Any(i => i.Attribute("Project")!.Value.EndsWith("/Package.props", StringComparison.Ordinal))).Select(p => p.Key).ToHashSet();
        Assert.Contains(packages, p => p.EndsWith("/GrainKeeper.Core.csproj", StringComparison.Ordinal));
        var offences = new List<string>();
        foreach (var package in packages)
        {
            if (!projects[package].Descendants("Description").Any())
            {
                offences.Add($"{Repository.Relative(package)} has no description");
            }

            offences.AddRange(projects[package].Descendants("ProjectReference")
                .Where(r => r.Attribute("PrivateAssets") is null)
                .Select(r => Path.GetFullPath(Path.Combine(Path.GetDirectoryName(package)!, r.Attribute("Include")!.Value)))
                .Where(r => !packages.Contains(r))
                .Select(r => $"{Repository.Relative(package)} needs {Repository.Relative(r)}, which is not a package, so it could not be installed"));
        }

        Assert.Empty(offences);
    }

    [Theory]
    [InlineData("GrainKeeper.Client.Npgsql")]
    [InlineData("GrainKeeper.Server.Postgres")]
    public void Package_does_not_use_the_property_Multiplexing_which_Npgsql_11_lacks(string package)
    {
        using var file = new PEReader(File.OpenRead(Path.Combine(AppContext.BaseDirectory, package + ".dll")));
        var metadata = file.GetMetadataReader();
        Assert.DoesNotContain(
            metadata.MemberReferences.Select(m => metadata.GetString(metadata.GetMemberReference(m).Name)),
            name => name.EndsWith("_Multiplexing", StringComparison.Ordinal));
    }
}
