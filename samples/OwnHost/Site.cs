using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Orleans;
using GrainKeeper.Silo.Admin;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Samples.OwnHost;

/// <summary>A web site, its grains, and a GrainKeeper server in one process.</summary>
public static class Site
{
    private const string Greeting = "/greeting";

    /// <summary>Builds the application.</summary>
    /// <param name="args">The command line.</param>
    public static WebApplication Build(string[] args)
    {
        var builder = WebApplication.CreateBuilder(args);
        builder.AddGrainKeeperServer();
        builder.UseOrleans(silo => silo
            .AddGrainKeeperGrainDirectory()
            .AddGrainKeeperGrainStorageAsDefault(options => options.EnforceSingleActivation = true)
            .UseGrainKeeperReminders()
            .AddStartupTask((services, _) =>
                services.GetRequiredService<IGrainFactory>().GetGrain<IPageGrain>("home").ReportEveryMinuteAsync()));
        builder.AddGrainKeeperClient();
        builder.Services.AddHealthChecks().AddGrainKeeperServer();

        var site = builder.Build();
        site.MapHealthChecks("/health");
        site.MapGrainKeeper("/keeper");
        site.MapGet("/", async (IGrainFactory grains, IGrainKeeperClient keeper) =>
        {
            var visits = await grains.GetGrain<IPageGrain>("home").VisitAsync();
            var greeting = await keeper.ExistsAsync(Greeting) is null ? "hello" : await keeper.GetTextAsync(Greeting);
            return $"{greeting}, visitor {visits}\n";
        });
        return site;
    }
}
