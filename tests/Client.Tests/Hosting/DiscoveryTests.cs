using System.Net;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Hosting.Server;
using Microsoft.AspNetCore.Hosting.Server.Features;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Primitives;
using Microsoft.Extensions.ServiceDiscovery;
using Microsoft.Extensions.Time.Testing;

namespace GrainKeeper.Client.Tests.Hosting;

/// <summary>Tests service discovery through idle periods, outages and deployments.</summary>
public sealed class DiscoveryTests : RecipeTest
{
    private readonly FakeTimeProvider _clock = new();

    [Fact]
    public async Task Idle_caller_learns_of_changes_and_keeps_the_instances_during_an_outage()
    {
        var writer = await StoreAsync("http://127.0.0.1:1");
        await using var caller = await CallerAsync();
        var first = await ResolveAsync(caller, "http://orders");

        PassIdleMinute();
        await writer.SetDataAsync("/services/orders/a", "http://127.0.0.1:2");
        await Eventually.Is(() => first.ChangeToken.HasChanged, "the notification");
        Replica.SwitchOff(1, 2, 3);
        Replica.BreakAll();
        PassIdleMinute();

        Assert.Equal("http://127.0.0.1:2/", await FindAsync(caller, "http://orders"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Last_instance_stays_listed_for_one_session_timeout()
    {
        var writer = await StoreAsync("http://127.0.0.1:1");
        await using var caller = await CallerAsync();
        var first = await ResolveAsync(caller, "http://orders");

        await writer.DeleteAsync("/services/orders/a");
        await Eventually.Is(() => first.ChangeToken.HasChanged, "the notification");

        Assert.Equal("http://127.0.0.1:1/", await FindAsync(caller, "http://orders"));
        await Eventually.Is(async () => (await FindAsync(caller, "http://orders")).Contains("orders"), "DNS");
    }

    [Fact]
    public async Task Call_does_not_deadlock_with_a_preempted_notification()
    {
        var writer = await StoreAsync("http://127.0.0.1:1");
        var caller = await CallerAsync();
        var first = await ResolveAsync(caller, "http://orders");
        var preempted = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);

        // The handler runs when the thread enters the resolver's callback, which has another execution context.
        var preemption = new AsyncLocal<bool>(change =>
        {
            if (change.ThreadContextChanged && preempted.TrySetResult())
            {
                Thread.Sleep(500);
            }
        });
        BeforeResolverIsNotified(first, () =>
        {
            preemption.Value = true;
            _ = first.ChangeToken.HasChanged;
        });
        await writer.SetDataAsync("/services/orders/a", "http://127.0.0.1:2");
        await SoonAsync(preempted.Task);

        Assert.Equal("http://127.0.0.1:2/", await FindAsync(caller, "http://orders"));

        // Only now, because the disposal of a deadlocked resolver would not end.
        await caller.DisposeAsync();
    }

    [Fact]
    public async Task Other_threads_see_a_change_only_after_the_resolver_was_notified()
    {
        var writer = await StoreAsync("http://127.0.0.1:1");
        await using var caller = await CallerAsync();
        var first = await ResolveAsync(caller, "http://orders");
        var seenEarly = new TaskCompletionSource<bool>(TaskCreationOptions.RunContinuationsAsynchronously);
        BeforeResolverIsNotified(first, () =>
        {
            var token = TokenOfGrainKeeper(first);
            var other = new Thread(() => seenEarly.SetResult(token.HasChanged));
            other.Start();
            other.Join();
        });

        await writer.SetDataAsync("/services/orders/a", "http://127.0.0.1:2");

        Assert.False(await SoonAsync(seenEarly.Task));
        await Eventually.Is(() => TokenOfGrainKeeper(first).HasChanged, "the change");
        Assert.Equal("http://127.0.0.1:2/", await FindAsync(caller, "http://orders"));
    }

    [Fact]
    public async Task Callers_get_the_instances_in_different_orders()
    {
        string[] urls = [.. Enumerable.Range(10, 30).Select(port => $"http://127.0.0.1:{port}/")];
        await StoreAsync(string.Join('\n', urls));
        await using var one = await CallerAsync();
        await using var two = await CallerAsync();

        string[] lists = [await FindAsync(one, "http://orders"), await FindAsync(two, "http://orders")];

        Assert.Distinct(lists);
        Assert.All(lists, list => Assert.Equal(urls, list.Split(' ').Order(StringComparer.Ordinal)));
    }

    // No address is contacted: only several ports without TLS are asked for their protocol.
    [Theory]
    [InlineData("one:1", "https://a:1/ https://localhost:1/ https://[::1]:1/", "https://a:1/", null)]
    [InlineData("one:1", "https://a:1/ https://localhost:2/", "https://a:1/", "omits https://localhost:2/")]
    [InlineData("one:1", "https://a:1/ https://b:1/", null, null)]
    [InlineData("one:1", "https://a:1/ http://a:2/", null, null)]
    [InlineData("one:1", "https://a:1/ https://a:2/", null, "spread over https://a:1/, https://a:2/")]
    [InlineData("one:1", "https://a:1/ http://127.0.0.2:2/", null, "loopback addresses http://127.0.0.2:2/")]
    [InlineData("127.0.0.1:1", "http://localhost:1/", null, null)]
    public async Task Addresses_at_which_calls_may_fail_are_omitted_or_logged(
        string servers, string urls, string? registered, string? warning)
    {
        using var log = new RecordingLoggerProvider();
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore();
        builder.Logging.AddProvider(log);
        await using var site = builder.Build();
        var feature = site.Services.GetRequiredService<IServer>().Features.Get<IServerAddressesFeature>()!;
        Array.ForEach(urls.Split(' '), feature.Addresses.Add);
        var client = await ConnectAsync(LoopbackReplica.Options(servers));

        var found = await new HostAddresses(site.Services, client, "orders").FindAsync(new(), default);

        Assert.Equal((registered ?? urls, warning is null ? 0 : 1), (string.Join(' ', found), log.Problems.Count));
        Assert.All(log.Problems, line => Assert.Contains(warning!, line, StringComparison.Ordinal));
    }

    [Fact]
    public void Oversized_name_is_refused_with_a_short_message()
    {
        var (services, name) = (new ServiceCollection(), new string('a', 1_000_000));
        Action[] calls =
        [
            () => services.AddGrainKeeperServiceInstance(name),
            () => services.AddGrainKeeperServiceInstance("orders", o => o.NamedPorts[name] = 1),
        ];

        Assert.All(calls, call => Assert.InRange(Assert.Throws<ArgumentException>(call).Message.Length, 1, 200));
    }

    [Fact]
    public async Task Node_without_a_url_is_logged()
    {
        using var log = new RecordingLoggerProvider();
        await StoreAsync("""{ "address": "127.0.0.1", "port": 1 }""");
        await using var caller = await CallerAsync(log);

        await ResolveAsync(caller, "http://orders");

        Assert.Equal(
            ["The instance /services/orders/a is ignored: its data must have one URL in each line"], log.Problems);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Named_ports_and_ports_for_Http2_receive_no_ordinary_calls()
    {
        var (web, grpc, admin) = (LoopbackPorts.Take(), LoopbackPorts.Take(), LoopbackPorts.Take());
        await using var site = await StartSiteAsync(o => o.NamedPorts["admin"] = admin, builder =>
        {
            builder.Configuration["Kestrel:Endpoints:Grpc:Url"] = $"http://127.0.0.1:{grpc}";
            builder.Configuration["Kestrel:Endpoints:Grpc:Protocols"] = "Http2";
            builder.WebHost.ConfigureKestrel(kestrel =>
            {
                kestrel.Configure(builder.Configuration.GetSection("Kestrel"));
                kestrel.Listen(IPAddress.Loopback, web);
                kestrel.Listen(IPAddress.Loopback, admin);
                kestrel.Listen(IPAddress.Loopback, 0, port => port.Protocols = HttpProtocols.Http2);
            });
        });
        await InstancesAsync(1);
        await using var caller = await CallerAsync();

        Assert.Equal($"http://127.0.0.1:{web}/", await FindAsync(caller, "http://orders"));
        Assert.Equal($"http://127.0.0.1:{grpc}/", await FindAsync(caller, "http://_grpc.orders"));
        Assert.Equal($"http://127.0.0.1:{admin}/", await FindAsync(caller, "http://_admin.orders"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Instance_is_registered_only_while_it_is_healthy()
    {
        var (status, checks) = (HealthStatus.Unhealthy, 0);
        await using var site = await StartSiteAsync(
            o => (o.HealthChecks, o.HealthCheckInterval) = (_ => true, TimeSpan.FromMilliseconds(10)),
            builder => builder.Services.AddHealthChecks().AddCheck("own", () => new(status)).Add(new(
                "created late", _ => ++checks > 1 ? new GrainKeeperHealthCheck(null, []) : throw new IOException(),
                null, null)));
        await Eventually.Is(() => checks > 3, "several checks");
        await InstancesAsync(0);

        status = HealthStatus.Degraded;
        await InstancesAsync(1);
        status = HealthStatus.Unhealthy;
        await InstancesAsync(0);
        status = HealthStatus.Healthy;
        await InstancesAsync(1);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Stopping_instance_serves_after_it_has_deregistered()
    {
        var hour = TimeSpan.FromHours(1);
        await using var site = await StartSiteAsync(
            o => o.DrainTime = hour, builder => builder.Services.Configure<HostOptions>(o => o.ShutdownTimeout = hour));
        await InstancesAsync(1);
        using var http = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        using var patience = new CancellationTokenSource();

        var stopping = site.StopAsync(patience.Token);
        await InstancesAsync(0);

        Assert.Equal(("ok", false), (await http.GetStringAsync(site.Urls.Single()), stopping.IsCompleted));
        await patience.CancelAsync();
        await SoonAsync(stopping);
    }

    private static Task<ServiceEndpointSource> ResolveAsync(IServiceProvider caller, string url) =>
        SoonAsync(caller.GetRequiredService<ServiceEndpointResolver>().GetEndpointsAsync(url, default).AsTask());

    private static IChangeToken TokenOfGrainKeeper(ServiceEndpointSource source) =>
        ((CompositeChangeToken)source.ChangeToken).ChangeTokens[^1];

    /// <summary>Runs an action on the notifying thread. The callback that was registered last runs first.</summary>
    private static void BeforeResolverIsNotified(ServiceEndpointSource source, Action action) =>
        TokenOfGrainKeeper(source).RegisterChangeCallback(_ => action(), null);

    private static async Task<string> FindAsync(IServiceProvider caller, string url) =>
        string.Join(' ', (await ResolveAsync(caller, url)).Endpoints);

    /// <summary>Lets the resolver dispose of its providers.</summary>
    private void PassIdleMinute() => _clock.Advance(TimeSpan.FromMinutes(1));

    private async Task<GrainKeeperClient> StoreAsync(string instance)
    {
        var client = await ConnectAsync();
        await client.CreateAsync("/services");
        await client.CreateAsync("/services/orders");
        await client.CreateAsync("/services/orders/a", instance);
        return client;
    }

    private async Task<ServiceProvider> CallerAsync(ILoggerProvider? log = null) => new ServiceCollection()
        .AddSingleton<IGrainKeeperClient>(await ConnectAsync())
        .AddSingleton<IConfiguration>(new ConfigurationBuilder().Build())
        .AddSingleton<TimeProvider>(_clock)
        .AddLogging(logging => logging.AddProvider(log ?? new RecordingLoggerProvider()))
        .AddGrainKeeperServiceDiscovery()
        .BuildServiceProvider();

    private async Task InstancesAsync(int count)
    {
        var directory = new ServiceDirectory(await ConnectAsync(), "/services");
        await Eventually.Is(async () => (await directory.FindAsync("orders")).Count == count, $"{count} instances");
    }

    private async Task<WebApplication> StartSiteAsync(
        Action<ServiceInstanceOptions> options, Action<WebApplicationBuilder> configure)
    {
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().UseUrls("http://127.0.0.1:0");
        builder.Services.AddSingleton<IGrainKeeperClient>(await ConnectAsync())
            .AddGrainKeeperServiceInstance("orders", options);
        configure(builder);
        var site = builder.Build();
        site.Run(context => context.Response.WriteAsync("ok"));
        await site.StartAsync();
        return site;
    }
}
