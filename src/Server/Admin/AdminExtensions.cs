using GrainKeeper.Grains.Hosting;
using GrainKeeper.Platform.Threads;
using GrainKeeper.Silo.Admin.Dashboard;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Transport;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace GrainKeeper.Silo.Admin;

/// <summary>Adds the services of the administration port to a server's host.</summary>
internal static class AdminExtensions
{
    public static IServiceCollection AddAdministration(this IServiceCollection services)
    {
        services.AddSingleton<AdminAuthorization>();
        services.AddSingleton<HealthProbe>();
        services.AddSingleton<IAdminRoutes, AdminPages>();
        services.AddSingleton<IAdminRoutes, HealthRoutes>();
        services.AddDashboard();
        services.AddSingleton<SnapshotCommands>();
        services.AddSingleton<IAdminRoutes, CommandRoutes>();
        services.AddSingleton<ServerMeter>();
        services.AddSingleton<ZooKeeperMeter>();
        services.AddSingleton<MetricsExport>();
        services.AddHostedService(s => s.GetRequiredService<MetricsExport>());
        services.AddHostedService<TraceExport>();
        services.AddSingleton<IAdminRoutes, MetricsRoutes>();
        services.AddSingleton<DiskSpaceMonitor>();
        services.AddHostedService(s => s.GetRequiredService<DiskSpaceMonitor>());
        services.AddSingleton<CapacityMonitor>();
        services.AddHostedService(s => s.GetRequiredService<CapacityMonitor>());
        services.AddSingleton<OverloadMonitor>();
        services.AddHostedService(s => s.GetRequiredService<OverloadMonitor>());
        services.AddSingleton(ThreadPoolStarvationGuard.OfProcess);
        services.AddSingleton<BlockedThreadMonitor>();
        services.AddHostedService(s => s.GetRequiredService<BlockedThreadMonitor>());
        services.TryAddSingleton<ServerCertificates>();
        services.AddSingleton<CertificateMonitor>();
        services.AddHostedService(s => s.GetRequiredService<CertificateMonitor>());
        services.AddSingleton<IMachineMonitor, MachineMonitor>();
        services.AddSingleton<AdminServer>();
        return services.AddHostedService(s => s.GetRequiredService<AdminServer>());
    }
}
