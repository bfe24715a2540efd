using System.Text.Json.Nodes;
using System.Threading.Channels;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Tests.Recipes;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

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
        one.Services.GetRequiredService<IOptions<HostOptions>>().Value.ShutdownTimeout = TimeSpan.FromSeconds(0.2);
        await one.StopAsync();
        await StatusAsync("Interrupted");
        slow.Minutes = 180;
        (await ExpectAsync(hour: 3, completed: 1)).End.SetException(new TaskCanceledException("a timeout"));
        await StatusAsync("Failed");

        slow.Minutes = (10_000 * 60) + 30;
        await ExpectAsync(hour: 10_000, completed: 1);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Stopping_host_completes_its_run_and_starts_no_other(bool isConcurrent)
    {
        var clock = new SetClock();
        using var one = await StartHourlyAsync(clock);
        var options = one.Services.GetRequiredService<IOptions<HostOptions>>().Value;
        (options.ServicesStopConcurrently, options.ShutdownTimeout) = (isConcurrent, TimeSpan.FromHours(1));
        clock.Minutes = 60;
        var run = await ExpectAsync(hour: 1, completed: null);

        var stopping = one.StopAsync();
        clock.Minutes = 120;
        using var two = await StartHourlyAsync(clock, status: "Started");
        Assert.False(run.Stop.IsCancellationRequested);
        run.End.SetResult();
        await SoonAsync(stopping);

        Assert.NotEqual(run.Leadership, (await ExpectAsync(hour: 2, completed: 1)).Leadership);
    }

    [Fact]
    public async Task Run_gets_no_more_time_than_the_stop_of_its_host()
    {
        var clock = new SetClock();
        using var host = await StartHourlyAsync(clock);
        host.Services.GetRequiredService<IOptions<HostOptions>>().Value.ShutdownTimeout = TimeSpan.Zero;
        clock.Minutes = 60;
        await ExpectAsync(hour: 1, completed: null);

        var drain = host.Services.GetRequiredKeyedService<ScheduleRunner>("/schedules/a").DrainAsync(default);

        Assert.IsType<TimeoutException>(drain.Exception?.InnerException);
    }

    [Fact]
    public async Task Lost_leadership_cancels_a_run_while_its_host_waits_for_it()
    {
        var clock = new SetClock();
        using var host = await StartHourlyAsync(clock);
        host.Services.GetRequiredService<IOptions<HostOptions>>().Value.ShutdownTimeout = TimeSpan.FromHours(1);
        clock.Minutes = 60;
        var run = await ExpectAsync(hour: 1, completed: null);

        var stopping = host.StopAsync();
        await (await ConnectAsync()).DeleteAsync(run.Leadership.Holding.Path);

        await SoonAsync(stopping);
        Assert.True(run.Stop.IsCancellationRequested);
    }

    [Fact]
    public async Task Schedule_keeps_the_data_of_a_program_in_its_node()
    {
        var (clock, client) = (new SetClock(), await ConnectAsync());
        await client.CreateAsync("/schedules");
        await client.CreateAsync("/schedules/a", "mine");
        using var one = await StartHourlyAsync(clock, status: "mine");
        await StatusAsync("Created", "/schedules/a/schedule-state");
        clock.Minutes = 60;
        (await ExpectAsync(hour: 1, completed: null)).End.SetResult();
        await one.StopAsync();

        clock.Minutes = 120;
        using var two = await StartHourlyAsync(clock, status: "mine");

        await ExpectAsync(hour: 2, completed: 1);
        Assert.Equal("mine", await client.GetTextAsync("/schedules/a"));
    }

    [Fact]
    public async Task Schedule_repeats_nothing_after_its_parent_was_deleted()
    {
        var clock = new SetClock();
        using var host = await StartHourlyAsync(clock);
        clock.Minutes = 60;
        (await ExpectAsync(hour: 1, completed: null)).End.SetResult();
        await StatusAsync(":\"Completed");

        clock.Minutes = 59;
        await (await ConnectAsync()).DeleteSubtreeAsync("/schedules");
        await StatusAsync("\"Last\":\"2030-01-01T01:00:00");
        clock.Minutes = 120;

        await ExpectAsync(hour: 2, completed: 1);
    }

    [Fact]
    public async Task Running_schedule_reports_once_that_a_wrong_clock_has_moved_it_ahead()
    {
        using var log = new RecordingLoggerProvider();
        var clock = new SetClock();
        using var host = await StartAsync(s => s.AddSingleton<ILoggerProvider>(log).AddSingleton<TimeProvider>(clock)
            .AddScheduledService<Work>("a", "0 * * * *"));
        await StatusAsync(":\"Created");
        clock.Minutes = 60;
        (await ExpectAsync(hour: 1, completed: null)).End.SetResult();
        await StatusAsync(":\"Completed");

        clock.Minutes = 10;
        await Eventually.Is(() => log.Contains("check the clocks"), "the warning");
        clock.Minutes = 120;

        await ExpectAsync(hour: 2, completed: 1);
        Assert.Contains("nothing runs before 2030-01-01 01:00", Assert.Single(log.Problems), StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Result_that_was_refused_is_stored_in_the_next_leadership()
    {
        var (clock, client) = (new SetClock(), await ConnectAsync());
        using var host = await StartHourlyAsync(clock);
        clock.Minutes = 60;
        var run = await ExpectAsync(hour: 1, completed: null);

        await client.SetDataAsync("/schedules/a", await client.GetTextAsync("/schedules/a"));
        run.End.SetResult();
        clock.Minutes = 120;

        await ExpectAsync(hour: 2, completed: 1);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Full_quota_delays_an_occurrence_and_loses_no_result()
    {
        await using var silo = await TestSilo.StartNewAsync(
            change: c => c with { Servers = [c.Servers[0]], Replica = c.Replica with { EnforceQuota = true } });
        await using var client = await GrainKeeperClient.ConnectAsync(silo.ClientOptions);
        using var log = new RecordingLoggerProvider();
        var clock = new SetClock();
        using var host = await StartAsync(s => s.AddSingleton<IGrainKeeperClient>(client)
            .AddSingleton<ILoggerProvider>(log).AddSingleton<TimeProvider>(clock)
            .AddScheduledService<Work>("a", "0 * * * *"));
        await Eventually.Is(async () => (await client.ExistsAsync("/schedules/a"))?.DataLength > 0, "the schedule");
        await client.CreateAsync("/schedules/a/backlog", new byte[500_000]);
        Task LimitAsync(string bytes) =>
            Gk.RunAsync(silo.Address("--auth", TestSilo.Administrator, "setquota", "/schedules", "-B", bytes));

        await LimitAsync("1");
        clock.Minutes = 60;
        await Eventually.Is(() => log.Contains("the schedule waits"), "the warning");
        Assert.False(_started.Reader.TryPeek(out _));
        await LimitAsync("1000000");
        var run = await ExpectAsync(hour: 1, completed: null);
        await LimitAsync("1");
        run.End.SetResult();
        clock.Minutes = 120;

        await ExpectAsync(hour: 2, completed: 1);
        Assert.Contains("quota", Assert.Single(log.Problems), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Interruption_and_changed_schedule_need_no_further_space()
    {
        var (clock, client) = (new SetClock(), await ConnectAsync());
        using var old = await StartHourlyAsync(clock);
        clock.Minutes = 60;
        await ExpectAsync(hour: 1, completed: null);
        var size = (await client.ExistsAsync("/schedules/a"))?.DataLength;
        old.Services.GetRequiredService<IOptions<HostOptions>>().Value.ShutdownTimeout = TimeSpan.FromSeconds(0.2);
        await old.StopAsync();

        using var next = await StartAsync(
            s => s.AddSingleton<TimeProvider>(clock).AddScheduledService<Work>("a", "0 6,12,18 * * *"));
        await StatusAsync("6,12,18");

        Assert.Equal(size, (await client.ExistsAsync("/schedules/a"))?.DataLength);
    }

    [Fact]
    public void Oversized_cron_expression_is_refused()
    {
        static string Minutes(int count) => string.Join(',', Enumerable.Repeat(1, count)) + " * * * * ";

        Assert.Equal(Midnight.AddMinutes(1), new CronSchedule(Minutes(2_044), new()).After(Midnight));
        Assert.Equal(
            "the cron expression has 1000008 characters, and the limit is 4096: use ranges or steps",
            Assert.Throws<FormatException>(() => new CronSchedule(Minutes(500_000), new())).Message);
    }

    // The first day is a Tuesday.
    [Theory]
    [InlineData("0 0 * * 0", 5)]
    [InlineData("0 0 * * 7", 5)]
    [InlineData("0 0 1,15 * FRI", 31)]
    public void Days_follow_the_documented_dialect(string cron, int days) =>
        Assert.Equal(Midnight.AddDays(days), new CronSchedule(cron, new()).After(Midnight));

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

    [Fact]
    public async Task Leader_service_gets_its_whole_lifecycle_and_stops_without_the_thread_pool()
    {
        var service = new Lifecycle();
        using var end = new CancellationTokenSource();
        var running = LeaderServiceHosting.RunAsync(service, untilCancelled: true, end.Token);

        await end.CancelAsync();

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
        Assert.Equal(["starting", "start", "started", "stopping", "stop on its own thread", "stopped"], service.Calls);
    }

    [Theory]
    [InlineData("starting")]
    [InlineData("starting", "start")]
    public async Task Leadership_that_ends_during_the_start_omits_its_further_steps(params string[] steps)
    {
        using var end = new CancellationTokenSource();
        var service = new Lifecycle { Interruption = (steps[^1], end) };

        await Assert.ThrowsAnyAsync<OperationCanceledException>(
            () => LeaderServiceHosting.RunAsync(service, untilCancelled: true, end.Token));

        Assert.Equal([.. steps, "stopping", "stop on its own thread", "stopped"], service.Calls);
    }

    [Fact]
    public async Task Callbacks_have_the_ambient_values_of_the_creator_of_their_client()
    {
        var (tenant, seen) = (new AsyncLocal<string> { Value = "creator" }, new TaskCompletionSource<string?>());

        await ConnectAsync(LoopbackReplica.Options() with { StateChanged = _ => seen.TrySetResult(tenant.Value) });

        Assert.Equal("creator", await SoonAsync(seen.Task));
    }

    // The old schedule is daily at 3:00, and ran on the first day. Times are hours since its midnight.
    [Theory]
    [InlineData("0 4 * * *", 14, 28)]
    [InlineData("0 5 * * *", 4, 29)]
    [InlineData("0 2 * * *", 14, 26)]
    [InlineData("0 3,5 * * *", 4, 5)]
    [InlineData("0 * * * *", 14, 15)]
    [InlineData("0 5 * * *", 28, 29)]
    [InlineData("0 4 * * *", 30, 28)]
    public async Task Changed_schedule_repeats_no_run_but_makes_up_for_a_missed_one(string cron, int deployed, int next)
    {
        var (clock, client) = (new SetClock(), await ConnectAsync());
        using var old = await StartAsync(
            s => s.AddSingleton<TimeProvider>(clock).AddScheduledService<Work>("a", "0 3 * * *"));
        await StatusAsync("Created");
        clock.Minutes = 3 * 60;
        (await ExpectAsync(hour: 3, completed: null)).End.SetResult();
        await StatusAsync(":\"Completed");
        await old.StopAsync();

        clock.Minutes = deployed * 60;
        using var host = await StartAsync(
            s => s.AddSingleton<TimeProvider>(clock).AddScheduledService<Work>("a", cron));
        await StatusAsync(cron);
        if (next > deployed)
        {
            var state = JsonNode.Parse(await client.GetTextAsync("/schedules/a"))!;
            Assert.Equal(Midnight.AddHours(next), (DateTimeOffset)state["Next"]!);
            clock.Minutes = next * 60;
        }

        await ExpectAsync(hour: next, completed: 3);
    }

    [Theory]
    [InlineData("0 3 * * *", 24, null)]
    [InlineData("0 4 * * *", 24, 24)]
    [InlineData("0 5 * * *", 4, 5)]
    public void Change_is_noticed_in_a_state_without_a_definition(string cron, int deployed, int? start)
    {
        var state = new ScheduleState(Midnight.AddHours(3), OccurrenceStatus.Failed, null);
        var (now, expected) = (Midnight.AddHours(deployed), Midnight + (start * TimeSpan.FromHours(1)));

        Assert.Equal(expected, new CronSchedule(cron, new()).StartAfterChange(state, now));
    }

    [Theory]
    [InlineData("0 * * * *", 48)]
    [InlineData("30 1 * * *", 2)]
    [Trait("Tier", "Full")]
    public void Occurrences_advance_when_summer_time_begins_in_Dublin(string cron, int inTwoDays)
    {
        var zone = TimeZoneInfo.FindSystemTimeZoneById("Europe/Dublin");
        var schedule = new CronSchedule(cron, new() { TimeZone = zone });
        List<DateTimeOffset> times = [new(2030, 3, 30, 12, 0, 0, TimeSpan.Zero)];
        var end = times[0].AddDays(2);

        while (schedule.After(times[^1]) is var next && next <= end)
        {
            Assert.True(next > times[^1], $"{next:u} follows {times[^1]:u}");
            times.Add(next);
        }

        Assert.Equal((inTwoDays, times[^1]), (times.Count - 1, schedule.Latest(times[1], end)));
    }

    [Theory]
    [InlineData("every day")]
    [InlineData("0 0 30 2 *")]
    public void Invalid_schedule_is_refused_at_its_registration(string cron) =>
        Assert.ThrowsAny<FormatException>(() => new ServiceCollection().AddScheduledService<Work>("a", cron));

    [Theory]
    [InlineData("http://orders")]
    [InlineData("https+http://orders")]
    [Trait("Tier", "Full")]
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

    private async Task<IHost> StartHourlyAsync(
        TimeProvider clock, ScheduleOptions? options = null, string status = "Created")
    {
        var host = await StartAsync(s => s.AddSingleton(clock).AddScheduledService<Work>("a", "0 * * * *", options));
        await StatusAsync(status);
        return host;
    }

    private async Task StatusAsync(string status, string node = "/schedules/a")
    {
        var client = await ConnectAsync();
        await Eventually.Is(
            async () => await client.ExistsAsync(node) is not null
                && (await client.GetTextAsync(node)).Contains(status, StringComparison.Ordinal),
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

    private sealed class Lifecycle : IHostedLifecycleService
    {
        public List<string> Calls { get; } = [];

        public (string? During, CancellationTokenSource End) Interruption { get; init; }

        public Task StartingAsync(CancellationToken cancellationToken) => Note("starting");

        public Task StartAsync(CancellationToken cancellationToken) => Note("start");

        public Task StartedAsync(CancellationToken cancellationToken) => Note("started");

        public Task StoppingAsync(CancellationToken cancellationToken) => Note("stopping");

        public Task StopAsync(CancellationToken cancellationToken) =>
            Note(Thread.CurrentThread.IsThreadPoolThread ? "stop" : "stop on its own thread");

        public Task StoppedAsync(CancellationToken cancellationToken) => Note("stopped");

        private Task Note(string call)
        {
            Calls.Add(call);
            return call == Interruption.During ? Interruption.End.CancelAsync() : Task.CompletedTask;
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
