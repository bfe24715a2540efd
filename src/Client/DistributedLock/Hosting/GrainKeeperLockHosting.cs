using GrainKeeper.Client.Recipes;
using Medallion.Threading;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Hosting;

/// <summary>Registers the providers of DistributedLock.</summary>
public static class GrainKeeperLockHosting
{
    /// <summary>Registers a <see cref="GrainKeeperLockProvider"/> under its three interfaces.</summary>
    /// <param name="services">The host's services, with a GrainKeeper client.</param>
    /// <param name="path">The node below which all names are stored.</param>
    public static IServiceCollection AddGrainKeeperLocks(
        this IServiceCollection services, string path = "/distributed-locks") =>
        services.AddGrainKeeperLocks(releaseAbandonedHandles: false, path);

    /// <summary>Registers a <see cref="GrainKeeperLockProvider"/> under its three interfaces.</summary>
    /// <param name="services">The host's services, with a GrainKeeper client.</param>
    /// <param name="releaseAbandonedHandles">See <see cref="GrainKeeperLockProvider.ReleaseAbandonedHandles"/>.</param>
    /// <param name="path">The node below which all names are stored.</param>
    public static IServiceCollection AddGrainKeeperLocks(
        this IServiceCollection services, bool releaseAbandonedHandles, string path = "/distributed-locks") => services
        .AddSingleton(s => new GrainKeeperLockProvider(s.GetClient(), path)
        {
            ReleaseAbandonedHandles = releaseAbandonedHandles,
        })
        .AddSingleton<IDistributedLockProvider>(s => s.GetRequiredService<GrainKeeperLockProvider>())
        .AddSingleton<IDistributedReaderWriterLockProvider>(s => s.GetRequiredService<GrainKeeperLockProvider>())
        .AddSingleton<IDistributedSemaphoreProvider>(s => s.GetRequiredService<GrainKeeperLockProvider>());
}
