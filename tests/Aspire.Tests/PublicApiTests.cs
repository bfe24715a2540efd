using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Aspire.Tests;

/// <summary>Tests that code which compiled with the package of a release still compiles.</summary>
public sealed class PublicApiTests
{
    [Fact]
    public void Package_keeps_its_released_members_and_requires_no_new_ones() =>
        PublicApi.AssertCompatible("GrainKeeper.Aspire.Hosting");
}
