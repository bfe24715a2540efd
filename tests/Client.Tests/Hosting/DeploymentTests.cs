using System.Collections.Concurrent;
using System.Diagnostics;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Xunit.Abstractions;
using Yarp.ReverseProxy.Configuration;

namespace GrainKeeper.Client.Tests.Hosting;

/// <summary>
/// Runs three instances of a service behind YARP for ten minutes. The test takes real time, because the frameworks'
/// own timers must fire with their defaults.
/// </summary>
[Trait("Depth", "Long")]
[Trait("Part", "services")]
public sealed class DeploymentTests(ITestOutputHelper output)
{
    private const int Tenants = 60;

    private readonly ConcurrentQueue<string> _failures = [];
    private readonly ConcurrentQueue<DateTimeOffset> _runs = [];
    private readonly ConcurrentQueue<int> _received = [];
    private readonly Queue<WebApplication> _instances = [];
    private readonly Stopwatch _time = new();
    private string _servers = string.Empty;
    private int _requests;
    private int _items;

    [Fact]
    public async Task Service_stays_right_through_idle_periods_deployments_and_an_outage()
    {
        await using var ensemble = await GrainKeeperTestEnsemble.StartAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(_servers = ensemble.ConnectString), QueueTimeout = TimeSpan.FromMinutes(5),
        });
        await client.CreateAsync("/app");
        await client.CreateAsync("/app/Tenants");
        for (var i = 0; i < Tenants; i++)
        {
            await client.CreateAsync($"/app/Tenants/{i}");
            await client.CreateAsync($"/app/Tenants/{i}/Plan", "basic");
        }

        _time.Start();
        await DeployAsync(client, "10 * * * * *");
        await using var gateway = await StartGatewayAsync();
        Task UnderLoad(Func<Task> change) => LoadAsync(client, gateway, change);
        await UnderLoad(() => UntilAsync(45));
        await UntilAsync(135);
        await UnderLoad(() => DeployAsync(client, "10 * * * * *"));
        await UntilAsync(270);
        await UnderLoad(() => DeployAsync(client, "20 * * * * *"));
        await UntilAsync(400);
        await UnderLoad(async () =>
        {
            await Task.WhenAll(ensemble.Ids.Select(ensemble.KillAsync));
            await UntilAsync(445);
            foreach (var server in ensemble.Ids)
            {
                await ensemble.RestartAsync(server);
            }

            await UntilAsync(490);
        });
        await UntilAsync(580);
        await UnderLoad(() => UntilAsync(600));

        await Eventually.Is(() => _received.Count >= _items, () => $"{_received.Count} of {_items} items arrived");
        await Task.WhenAll(_instances.Select(StopAsync));
        var runs = string.Join(' ', _runs.Select(run => $"{run:mm:ss}"));
        output.WriteLine($"{_requests} requests, {_failures.Count} failures, {_items} items, jobs at {runs}");
        Assert.Empty(_failures);
        Assert.Equal(Enumerable.Range(0, _items), _received.Order());
        Assert.Distinct(_runs.Select(run => run.Minute));
        Assert.Equal([10, 20], _runs.Select(run => run.Second).Distinct());
        Assert.InRange(_runs.Count, 8, 11);
    }

    private static async Task StopAsync(WebApplication instance)
    {
        await instance.StopAsync();
        await instance.DisposeAsync();
    }

    private Task UntilAsync(int second) => Task.Delay(Math.Max(0, (1_000 * second) - (int)_time.ElapsedMilliseconds));

    /// <summary>Sends requests and items, and changes inner nodes of the configuration, during a change.</summary>
    private async Task LoadAsync(GrainKeeperClient client, WebApplication gateway, Func<Task> change)
    {
        using var http = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        var changing = Task.Run(change);
        await Task.WhenAll(changing, RepeatAsync(RequestAsync), RepeatAsync(RequestAsync), RepeatAsync(async () =>
        {
            await new DistributedQueue(client, "/mail").EnqueueAsync(BitConverter.GetBytes(_items++));
            await client.SetDataAsync($"/app/Tenants/{_items % Tenants}", $"{_items}");
        }));

        async Task RepeatAsync(Func<Task> work)
        {
            using var pace = new PeriodicTimer(TimeSpan.FromMilliseconds(25));
            while (!changing.IsCompleted && await pace.WaitForNextTickAsync())
            {
                await work();
            }
        }

        async Task RequestAsync()
        {
            using var answer = await http.GetAsync(gateway.Urls.Single());
            Interlocked.Increment(ref _requests);
            if (await answer.Content.ReadAsStringAsync() is var plans && plans != $"{Tenants}")
            {
                _failures.Enqueue($"{_time.Elapsed}: {answer.StatusCode} {plans}");
            }
        }
    }

    /// <summary>Starts three instances. Each replaces an older one, if three run.</summary>
    private async Task DeployAsync(GrainKeeperClient client, string cron)
    {
        var directory = new ServiceDirectory(client, "/services");
        for (var i = 0; i < 3; i++)
        {
            var builder = CreateBuilder();
            builder.AddGrainKeeperConfiguration("/app", optional: true);
            builder.Services.AddHealthChecks().AddGrainKeeper();
            builder.Services.AddSingleton(this).AddHostedService<Consumer>().AddScheduledService<Job>("report", cron)
                .AddGrainKeeperServiceInstance("orders", options => options.HealthChecks = _ => true);
            var instance = builder.Build();
            var tenants = instance.Configuration.GetSection("Tenants");
            instance.MapGet("/", () => tenants.GetChildren().Count(tenant => tenant["Plan"] == "basic"));
            await instance.StartAsync();
            _instances.Enqueue(instance);
            await Eventually.Is(
                async () => (await directory.FindAsync("orders")).Count == _instances.Count, "the registration");
            await (_instances.Count > 3 ? StopAsync(_instances.Dequeue()) : Task.CompletedTask);
        }
    }

    private async Task<WebApplication> StartGatewayAsync()
    {
        var builder = CreateBuilder();
        var destinations = new Dictionary<string, DestinationConfig> { ["all"] = new() { Address = "http://orders" } };
        builder.Services.AddGrainKeeperServiceDiscovery().AddReverseProxy().AddServiceDiscoveryDestinationResolver()
            .LoadFromMemory(
                [new RouteConfig { RouteId = "all", ClusterId = "orders", Match = new() { Path = "{**rest}" } }],
                [new ClusterConfig { ClusterId = "orders", Destinations = destinations }]);
        var gateway = builder.Build();
        gateway.MapReverseProxy();
        await gateway.StartAsync();
        return gateway;
    }

    private WebApplicationBuilder CreateBuilder()
    {
        var builder = WebApplication.CreateSlimBuilder([$"GrainKeeper:Servers={_servers}"]);
        builder.Logging.ClearProviders();
        builder.WebHost.UseUrls("http://127.0.0.1:0");
        builder.AddGrainKeeperClient();
        return builder;
    }

    private sealed class Job(DeploymentTests test, ScheduledOccurrence occurrence) : BackgroundService
    {
        protected override Task ExecuteAsync(CancellationToken stoppingToken)
        {
            test._runs.Enqueue(occurrence.Time);
            return Task.CompletedTask;
        }
    }

    private sealed class Consumer(DeploymentTests test, IGrainKeeperClient client) : BackgroundService
    {
        protected override async Task ExecuteAsync(CancellationToken stoppingToken)
        {
            for (var queue = new DistributedQueue(client, "/mail"); ;)
            {
                try
                {
                    test._received.Enqueue(BitConverter.ToInt32((await queue.DequeueAsync(stoppingToken)).Span));
                }
                catch (GrainKeeperException e) when (e.IsOutcomeUnknown)
                {
                    // A call that begins during the outage fails after QueueTimeout.
                }
            }
        }
    }
}
