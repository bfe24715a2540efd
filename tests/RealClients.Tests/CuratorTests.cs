namespace GrainKeeper.RealClients.Tests;

/// <summary>Curator's recipes from Debian's packages, one case each.</summary>
[Collection(EnsembleCollection.Name)]
[Trait("Tier", "Full")]
public sealed class CuratorTests(Ensemble ensemble, CuratorPrograms programs, CuratorRun run) : IClassFixture<CuratorRun>
{
    [Theory]
    [InlineData("mutex")]
    [InlineData("readWriteLock")]
    [InlineData("leaderLatch")]
    [InlineData("leaderSelector")]
    [InlineData("barrier")]
    [InlineData("doubleBarrier")]
    [InlineData("semaphore")]
    [InlineData("pathCache")]
    [InlineData("treeCache")]
    [InlineData("nodeCache")]
    [InlineData("curatorCache")]
    [InlineData("atomicLong")]
    [InlineData("sharedCount")]
    [InlineData("persistentNode")]
    [InlineData("serviceDiscovery")]
    [InlineData("transactions")]
    [InlineData("namespaces")]
    public async Task Curator_recipe_succeeds(string recipe)
    {
        var printed = await run.OutputAsync(programs, ensemble.Servers.Hosts);

        Assert.True(printed.Split('\n').Contains("ok " + recipe), printed);
    }
}
