using GrainKeeper.Grains.Hosting;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Adds the services that provide the dashboard's data.</summary>
internal static class DashboardExtensions
{
    public static IServiceCollection AddDashboard(this IServiceCollection services)
    {
        services.TryAddSingleton<IServerQueries, ServerQueries>();
        services.AddSingleton<PeerDowntime>();
        services.AddSingleton<EnsembleMonitor>();
        services.AddSingleton<DashboardAuthentication>();
        services.AddSingleton<ServerFanOut>();
        services.AddSingleton<TreeMonitor>();
        services.AddSingleton<LoadHistory>();
        services.AddSingleton<ILoadHistory>(s => s.GetRequiredService<LoadHistory>());
        services.AddHostedService(s => s.GetRequiredService<LoadHistory>());
        services.AddSingleton<IAdminRoutes, EnsembleRoutes>();
        services.AddSingleton<IAdminRoutes, LoadRoutes>();
        services.AddSingleton<IAdminRoutes, TreeRoutes>();
        services.AddSingleton<IAdminRoutes, TreeAdministrationRoutes>();
        services.AddSingleton<IAdminRoutes, NodeRoutes>();
        services.AddSingleton<IAdminRoutes, HistoryRoutes>();
        services.AddSingleton<IAdminRoutes, NodeChangeRoutes>();
        services.AddSingleton<IAdminRoutes, SessionRoutes>();
        services.AddSingleton<IAdminRoutes, InspectionRoutes>();
        services.AddSingleton<IAdminRoutes, TransactionRoutes>();
        services.AddSingleton<IAdminRoutes, ProtocolTraceRoutes>();
        return services;
    }
}
