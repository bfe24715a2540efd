using System.Threading.Channels;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Tests.Hosting;

/// <summary>Tests leader services, schedules and service discovery.</summary>
public sealed class ServiceTests : RecipeTest
{
    private static readonly DateTimeOffset Midnight = new(2030, 1, 1, 0, 0, 0, TimeSpan.Zero);
    private readonly Channel<Work> _started = Channel.CreateUnbounded<Work>();

    [Fact]
    public async Task Leader_service_stops_with_its_leadership_and_starts_as_a_new_object()
    {
        using var one = await StartAsync(s => s.AddLeaderService<Work>("a/b"));
        var first = await NextAsync();
        using var two = await StartAsync(s => s.AddLeaderService<Work>("a/b"));
        Assert.False(_started.Reader.TryPeek(out _));

        await one.StopAsync();
        var second = await NextAsync();
        await (await ConnectAsync()).DeleteAsync(second.Leadership.Holding.Path);
        var third = await NextAsync();

        Assert.Equal([true, true, false], new[] { first, second, third }.Select(w => w.Stop.IsCancellationRequested));
        Assert.True(third.Leadership.Holding.FencingToken > second.Leadership.Holding.FencingToken);
        third.End.SetException(new InvalidOperationException("a defect"));
        await SoonAsync(two.WaitForShutdownAsync());
    }

    [Fact]
    public async Task Interrupted_and_failed_occurrences_are_not_repeated_by_a_leader_with_a_slow_clock()
    {
        var (fast, slow) = (new SetClock(), new SetClock());
        using var one = await StartHourlyAsync(fast);
        using var two = await StartHourlyAsync(slow);
        fast.Minutes = 60;
        (await ExpectAsync(hour: 1, completed: null)).End.SetResult();
        fast.Minutes = 120;
        await ExpectAsync(hour: 2, completed: 1);

        slow.Minutes = 120;
        await one.StopAsync();
        await StatusAsync("Interrupted");
        slow.Minutes = 180;
        (await ExpectAsync(hour: 3, completed: 1)).End.SetException(new TaskCanceledException("a timeout"));
        await StatusAsync("Failed");

        slow.Minutes = (10_000 * 60) + 30;
        await ExpectAsync(hour: 10_000, completed: 1);
    }

    [Fact]
    public async Task Occurrence_that_is_later_than_the_limit_is_skipped()
    {
        var clock = new SetClock();
        using var host = await StartHourlyAsync(clock, new() { MaxDelay = TimeSpan.FromMinutes(5) });

        clock.Minutes = 66;
        await StatusAsync("Skipped");
        clock.Minutes = 125;

        await ExpectAsync(hour: 2, completed: null);
    }

    [Fact]
    public async Task Leader_does_not_start_an_occurrence_that_was_stored_without_its_knowledge()
    {
        var clock = new SetClock();
        using var host = await StartHourlyAsync(clock);
        await (await ConnectAsync()).SetDataAsync(
            "/schedules/a", """{ "Last": "2030-01-01T01:00:00Z", "Status": "Started", "LastCompleted": null }""");

        clock.Minutes = 60;
        await StatusAsync("Interrupted");
        clock.Minutes = 120;

        await ExpectAsync(hour: 2, completed: null);
    }

    [Theory]
    [InlineData("every day")]
    [InlineData("0 0 30 2 *")]
    public void Invalid_schedule_is_refused_at_its_registration(string cron) =>
        Assert.ThrowsAny<FormatException>(() => new ServiceCollection().AddScheduledService<Work>("a", cron));

    [Theory]
    [InlineData("http://orders")]
    [InlineData("https+http://orders")]
    public async Task HttpClient_follows_the_instances_and_keeps_them_during_an_outage(string url)
    {
        await using var one = await StartSiteAsync("one");
        using var caller = await StartAsync(s => s.AddServiceDiscovery().AddGrainKeeperServiceDiscovery()
            .ConfigureHttpClientDefaults(http => http.AddServiceDiscovery().UseSocketsHttpHandler(
                (handler, _) => handler.UseProxy = false)));
        using var http = caller.Services.GetRequiredService<HttpClient>();
        var client = await ConnectAsync();
        var directory = new Client.Recipes.ServiceDirectory(client, "/services");
        await Eventually.Is(async () => (await directory.FindAsync("orders")).Count == 1, "the registration");
        Assert.Equal("one", await http.GetStringAsync(url));

        await using var two = await StartSiteAsync("two");
        await Eventually.Is(async () => await http.GetStringAsync(url) == "two", "the second instance");
        await one.StopAsync();
        Task<string[]> AskTwiceAsync() => Task.WhenAll(http.GetStringAsync(url), http.GetStringAsync(url));
        await Eventually.Is(async () => await Record.ExceptionAsync(AskTwiceAsync) is null, "the first is removed");

        Replica.SwitchOff(1, 2, 3);
        Replica.BreakAll();
        await Eventually.Is(() => caller.Services.GetClient().State != ClientState.Connected, "the outage");
        Assert.Equal(["two", "two"], await AskTwiceAsync());
        Replica.SwitchOn(1, 2, 3);
    }

    private async Task<WebApplication> StartSiteAsync(string text)
    {
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().UseUrls("http://127.0.0.1:0");
        builder.Services.AddSingleton<IGrainKeeperClient>(await ConnectAsync()).AddGrainKeeperServiceInstance("Orders");
        var site = builder.Build();
        site.Run(context => context.Response.WriteAsync(text));
        await site.StartAsync();
        return site;
    }

    private async Task<IHost> StartAsync(Action<IServiceCollection> configure)
    {
        var builder = Host.CreateEmptyApplicationBuilder(new());
        var client = await ConnectAsync(LoopbackReplica.Options() with { AttemptTimeout = TimeSpan.FromSeconds(30) });
        configure(builder.Services.AddSingleton<IGrainKeeperClient>(client).AddSingleton(_started));
        var host = builder.Build();
        await host.StartAsync();
        return host;
    }

    private async Task<IHost> StartHourlyAsync(TimeProvider clock, ScheduleOptions? options = null)
    {
        var host = await StartAsync(s => s.AddSingleton(clock).AddScheduledService<Work>("a", "0 * * * *", options));
        await StatusAsync("Created");
        return host;
    }

    private async Task StatusAsync(string status)
    {
        var client = await ConnectAsync();
        await Eventually.Is(
            async () => await client.ExistsAsync("/schedules/a") is not null
                && (await client.GetTextAsync("/schedules/a")).Contains(status, StringComparison.Ordinal),
            status);
    }

    private Task<Work> NextAsync() => SoonAsync(_started.Reader.ReadAsync().AsTask());

    private async Task<Work> ExpectAsync(int hour, int? completed)
    {
        var work = await NextAsync();
        Assert.Equal(new(Midnight.AddHours(hour), Midnight + (completed * TimeSpan.FromHours(1))), work.Occurrence);
        return work;
    }

    private sealed class Work(Channel<Work> started, ServiceLeadership leadership, ScheduledOccurrence? due = null)
        : BackgroundService
    {
        public ServiceLeadership Leadership => leadership;

        public ScheduledOccurrence? Occurrence => due;

        public TaskCompletionSource End { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public CancellationToken Stop { get; private set; }

        protected override Task ExecuteAsync(CancellationToken stoppingToken)
        {
            Stop = stoppingToken;
            started.Writer.TryWrite(this);
            return End.Task.WaitAsync(stoppingToken);
        }
    }

    /// <summary>Shows the time that the test sets. Its timers are a hundred times as fast.</summary>
    private sealed class SetClock : TimeProvider
    {
        public int Minutes { get; set; }

        public override DateTimeOffset GetUtcNow() => Midnight.AddMinutes(Minutes);

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            base.CreateTimer(callback, state, dueTime / 100, period);
    }
}
