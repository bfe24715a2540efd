using System.Runtime.CompilerServices;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Orleans;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.ServiceDiscovery;
using Orleans.GrainDirectory;
using Orleans.Storage;

namespace GrainKeeper.Benchmarks.Growth;

/// <summary>The cases of Orleans' providers, schedules and service discovery.</summary>
internal static class HostCases
{
    public static async Task UseProvidersAsync(Trial trial, Meter meter)
    {
        using var host = (await BuildHostAsync(trial)).UseOrleans(silo => silo
            .UseLocalhostClustering(trial.SiloPort, gatewayPort: 0)
            .AddGrainKeeperGrainDirectory("table", options => options.Root = trial.Top)
            .AddGrainKeeperGrainStorage("table", options => options.Root = trial.Top)).Build();
        await host.StartAsync();
        var self = host.Services.GetRequiredService<ILocalSiloDetails>().SiloAddress;
        var directory = host.Services.GetRequiredKeyedService<IGrainDirectory>("table");
        await MeasureTableAsync(
            "an entry of Orleans' directory",
            id => directory.Register(new() { GrainId = id, SiloAddress = self, ActivationId = ActivationId.NewId() }),
            directory.Lookup);
        var storage = host.Services.GetRequiredKeyedService<IGrainStorage>("table");
        await MeasureTableAsync(
            "a grain's state",
            id => storage.WriteStateAsync("state", id, new GrainState<List<string>>(["value"])),
            id => storage.ReadStateAsync("state", id, new GrainState<List<string>>()));

        // This silo does not start, because it would load all reminders during the measurement.
        using var idle = (await BuildHostAsync(trial)).UseOrleans(silo => silo
            .UseLocalhostClustering().UseGrainKeeperReminders(options => options.Root = trial.Top)).Build();
        var (reminders, day) = (idle.Services.GetRequiredService<IReminderTable>(), TimeSpan.FromDays(1));
        await MeasureTableAsync(
            "a reminder",
            id => reminders.UpsertRow(
                new() { GrainId = id, ReminderName = "daily", StartAt = DateTime.UtcNow + day, Period = day }),
            reminders.ReadRows);
        await host.StopAsync();

        async Task MeasureTableAsync(string entry, Func<GrainId, Task> write, Func<GrainId, Task> read)
        {
            await Trial.EachAsync(trial.Size, i => write(Grain(i)));
            await meter.MeasureAsync($"{entry} is written; entries", sample => write(Grain(trial.Size + sample)));
            await meter.MeasureAsync($"{entry} is read; entries", sample => read(Grain(sample)));
        }

        static GrainId Grain(int number) => GrainId.Create("user", $"{number}");
    }

    public static async Task RunSchedulesAsync(Trial trial, Meter meter)
    {
        var runs = new StrongBox<int>();
        using var host = (await BuildHostAsync(trial)).ConfigureServices(services =>
        {
            services.AddScoped(_ => new CountedService(runs));
            foreach (var name in trial.Children())
            {
                services.AddScheduledService<CountedService>(name, "* * * * * *");
            }
        }).Build();
        await host.StartAsync();
        await Trial.UntilAsync(() => runs.Value >= 2 * trial.Size);
        await meter.MeasureAsync(
            "an occurrence of a schedule; schedules",
            _ =>
            {
                var goal = runs.Value + trial.Size;
                return Trial.UntilAsync(() => runs.Value >= goal);
            },
            trial.Size);
        await host.StopAsync();
    }

    public static async Task DiscoverAsync(Trial trial, Meter meter)
    {
        var writer = await trial.LoadAsync([$"{trial.Top}/orders"]);
        await Trial.EachAsync(trial.Size, RegisterAsync);
        using var host = (await BuildHostAsync(trial)).ConfigureServices(services => services
            .AddGrainKeeperServiceDiscovery(trial.Top)
            .AddHttpClient("orders").AddServiceDiscovery().ConfigurePrimaryHttpMessageHandler(() => new NoNetwork()))
            .Build();

        // An HttpClient has such a resolver too, but does not show when it has learned of a change.
        var resolver = host.Services.GetRequiredService<ServiceEndpointResolver>();
        await meter.MeasureAsync("a caller learns of a new instance; instances", async sample =>
        {
            var known = await resolver.GetEndpointsAsync("http://orders", default);
            await RegisterAsync(trial.Size + sample);
            await Trial.UntilAsync(() => known.ChangeToken.HasChanged);
            await resolver.GetEndpointsAsync("http://orders", default);
        });
        using var http = host.Services.GetRequiredService<IHttpClientFactory>().CreateClient("orders");
        await meter.MeasureAsync("an `HttpClient` selects an instance; instances", _ => http.GetAsync("http://orders"));

        Task RegisterAsync(int i) => writer.CreateAsync($"{trial.Top}/orders/{i}", $"http://127.0.0.1:{10_000 + i}/");
    }

    private static async Task<IHostBuilder> BuildHostAsync(Trial trial)
    {
        var client = await trial.ConnectAsync();
        return new HostBuilder().ConfigureServices(services => services.AddSingleton<IGrainKeeperClient>(client));
    }

    private sealed class CountedService(StrongBox<int> runs) : BackgroundService
    {
        protected override Task ExecuteAsync(CancellationToken stoppingToken) =>
            Task.FromResult(Interlocked.Increment(ref runs.Value));
    }

    /// <summary>Answers each request itself.</summary>
    private sealed class NoNetwork : HttpMessageHandler
    {
        protected override Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request, CancellationToken cancellationToken) => request.RequestUri!.IsLoopback
            ? Task.FromResult(new HttpResponseMessage())
            : throw new InvalidOperationException($"{request.RequestUri} was not resolved");
    }
}
