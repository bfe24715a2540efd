using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging.Testing;

namespace GrainKeeper.Endpoint.Tests.Hosting;

/// <summary>Tests the check of Orleans' internals. A host without Orleans stands for a version without them.</summary>
public sealed class OrleansHookTests
{
    private readonly FakeLogger _log = new();

    [Fact]
    public void Present_version_has_all_internals()
    {
        using var host = new HostBuilder().UseOrleans(silo => silo.UseLocalhostClustering()).Build();

        OrleansHookCheck.Run(host.Services, drainsGrains: true, _log);

        Assert.Empty(_log.Collector.GetSnapshot());
    }

    [Fact]
    public void Missing_internals_prevent_the_start_only_if_grains_could_lose_their_state()
    {
        using var services = new ServiceCollection().BuildServiceProvider();

        var error = Assert.Throws<NotSupportedException>(() => OrleansHookCheck.Run(services, true, _log));
        OrleansHookCheck.Run(services, drainsGrains: false, _log);

        Assert.Contains("lacks ActivationDirectory", error.Message);
        Assert.Contains("lacks ConnectionManager.CloseAsync", Assert.Single(_log.Collector.GetSnapshot()).Message);
    }
}
