using GrainKeeper.Contracts;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Tests that the type names in JSON grain states of 0.10.0 still resolve.</summary>
public sealed class StoredTypeNameTests
{
    [Fact]
    public void Public_types_of_Common_resolve_by_the_assemblies_that_had_them()
    {
        _ = Client.ConnectString.Parse("localhost"); // The first use of the client, as in every program.
        var types = typeof(TreeName).Assembly.GetExportedTypes();

        Assert.NotEmpty(types);
        Assert.Equal(types, types.Select(type => Type.GetType($"{type.FullName}, {FormerAssemblyOf(type)}")));
    }

    private static string FormerAssemblyOf(Type type) =>
        type.Namespace!.StartsWith("GrainKeeper.Core", StringComparison.Ordinal)
            ? "GrainKeeper.Core"
            : "GrainKeeper.Messages";
}
