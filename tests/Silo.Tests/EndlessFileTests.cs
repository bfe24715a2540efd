namespace GrainKeeper.Silo.Tests;

public sealed class EndlessFileTests
{
    [Theory]
    [InlineData("secretFile=/dev/zero")]
    [InlineData("dynamicConfigFile=/dev/zero")]
    [InlineData("secureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.location=/dev/zero")]
    public void File_without_an_end_is_refused_for_its_size(string lines)
    {
        using var file = TemporaryConfiguration.With(lines);

        Assert.Contains("exceeds the maximum", Assert.Single(file.Errors()).What, StringComparison.Ordinal);
    }
}
