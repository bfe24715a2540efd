using System.Xml.Linq;
using GrainKeeper.Grains.Transactions.Participants;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Tests that code which compiled with the packages of a release still compiles.</summary>
public sealed class PublicApiTests
{
    private interface IBefore
    {
        void Kept();

        void Renamed(int count);
    }

    private interface IAfter
    {
        void Kept();

        void Kept(int overload);

        void Renamed(int number) => Kept();

        void Optional() => Kept();
    }

    /// <summary>Aspire.Tests checks the package for Aspire, which needs other versions of its dependencies.</summary>
    public static TheoryData<string> Packages => [.. ReferencedPackages().Except(["GrainKeeper.Aspire.Hosting"])];

    [Theory]
    [MemberData(nameof(Packages))]
    public void Package_keeps_its_released_members_and_requires_no_new_ones(string package) =>
        PublicApi.AssertCompatible(package, package != "GrainKeeper.Server" ? [] :
        [
            typeof(TransactionParticipantGrain<>),
            typeof(ParticipantGrain<,>),
            typeof(TransactionParticipantExtensions),
            typeof(Grains.Transactions.Postgres.PostgresParticipantExtensions),
            typeof(Grains.Hosting.IServerFailureHandler),
            typeof(Grains.Placement.PlacedAtLeaderAttribute),
            typeof(Grains.Placement.NullGrainDirectory),
        ]);

    [Fact]
    public void Every_package_that_users_reference_has_a_list_of_its_members() => Assert.Equal(
        ReferencedPackages().Select(PublicApi.ListOf).Order(),
        Directory.GetFiles(Path.Combine(Repository.Root, "tests/PublicApi"), "*.txt").Order());

    [Fact]
    public void Renamed_parameter_and_new_abstract_overload_are_breaks_but_a_default_method_is_not()
    {
        static string[] Lines(Type type) =>
            [.. PublicApi.Of(type).Select(line => line.Replace(type.FullName!, "I", StringComparison.Ordinal))];

        Assert.Equal(
            [
                "removed or changed: I.System.Void Renamed(System.Int32 count)",
                "I requires System.Void Kept(System.Int32 overload)",
            ],
            PublicApi.Breaks(Lines(typeof(IBefore)), Lines(typeof(IAfter))));
    }

    /// <summary>Returns all library packages, except those that are described as a dependency of another one.</summary>
    private static IEnumerable<string> ReferencedPackages() =>
        from file in Directory.GetFiles(Path.Combine(Repository.Root, "src"), "*.csproj", SearchOption.AllDirectories)
        let project = File.ReadAllText(file)
        where project.Contains("/Package.props", StringComparison.Ordinal)
        where !project.Contains("Comes with GrainKeeper.", StringComparison.Ordinal)
        select XDocument.Parse(project).Descendants("AssemblyName").SingleOrDefault()?.Value
            ?? Path.GetFileNameWithoutExtension(file);
}
