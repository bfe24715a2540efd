using GrainKeeper.Client.Configuration;
using Microsoft.Extensions.Configuration;

namespace GrainKeeper.Client.Tests.Hosting;

public sealed class ConfigurationTests : IAsyncLifetime
{
    private readonly LoopbackReplica _replica = new();

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _replica.StopAsync();

    [Fact]
    public async Task Configuration_provider_maps_nodes_to_keys_and_reloads_changes()
    {
        await using var writer = await _replica.ConnectAsync();
        await writer.CreateAsync("/app");
        await writer.CreateAsync("/app/Logging");
        await writer.CreateAsync("/app/Logging/Level", "Warning"u8.ToArray());
        using var provider = Provider("/app");
        provider.Load();
        var reloads = 0;
        provider.GetReloadToken().RegisterChangeCallback(_ => reloads++, null);
        Assert.True(provider.TryGet("logging:level", out var level));
        Assert.Equal("Warning", level);
        Assert.False(provider.TryGet("Logging", out _));

        await writer.SetDataAsync("/app/Logging/Level", "Debug"u8.ToArray());
        await writer.CreateAsync("/app/New", "1"u8.ToArray());
        await Eventually.Is(() => provider.TryGet("Logging:Level", out var now) && now == "Debug" && provider.TryGet("New", out _), "the change");
        await Eventually.Is(() => Volatile.Read(ref reloads) > 0, "the notification of the reload");
        Assert.Equal(1, reloads);

        _replica.BreakAll();
        await writer.DeleteAsync("/app/New");
        await Eventually.Is(() => !provider.TryGet("New", out _), "what was missed while no server was attached");
    }

    [Fact]
    public async Task Missing_node_fails_the_load_unless_optional_and_is_read_once_created()
    {
        using var needed = Provider("/none");
        Assert.Contains("the configuration node /none does not exist", Assert.Throws<InvalidOperationException>(needed.Load).Message, StringComparison.Ordinal);
        await Eventually.Is(() => _replica.Status.Sessions == 0, "the client of the failed start to be closed");
        using var optional = Provider("/none", optional: true);
        optional.Load();
        Assert.Empty(optional.GetChildKeys([], null));
        await using var writer = await _replica.ConnectAsync();
        await writer.CreateAsync("/none");
        await writer.CreateAsync("/none/Key", "value"u8.ToArray());
        await Eventually.Is(() => optional.TryGet("Key", out var value) && value == "value", "the late node");
    }

    [Fact]
    public async Task Load_fails_when_the_subtree_has_more_than_MaxNodes_nodes()
    {
        await using var writer = await _replica.ConnectAsync();
        await writer.CreateAsync("/many");
        for (var i = 0; i < 5; i++)
        {
            await writer.CreateAsync($"/many/{i}", "x"u8.ToArray());
        }

        using var provider = Provider("/many", max: 5);
        Assert.Contains("more than 5 nodes", Assert.Throws<InvalidOperationException>(provider.Load).Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Reloads_continue_after_a_subscriber_has_thrown()
    {
        await using var writer = await _replica.ConnectAsync();
        await writer.CreateAsync("/app");
        var reported = new TaskCompletionSource<Exception>(TaskCreationOptions.RunContinuationsAsynchronously);
        using var provider = Provider("/app", failed: reported.SetResult);
        provider.Load();
        var invalid = new FormatException("'Verbose' is not a level");
        provider.GetReloadToken().RegisterChangeCallback(_ => throw invalid, null);

        await writer.CreateAsync("/app/Level", "Verbose"u8.ToArray());
        Assert.Same(invalid, (await reported.Task.WaitAsync(TimeSpan.FromSeconds(60))).InnerException);
        await writer.SetDataAsync("/app/Level", "Debug"u8.ToArray());

        await Eventually.Is(() => provider.TryGet("Level", out var level) && level == "Debug", "the corrected value");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task New_unreadable_node_is_omitted_but_one_in_use_keeps_all_old_values()
    {
        await using var writer = await _replica.ConnectAsync();
        await writer.CreateAsync("/app");
        await writer.CreateAsync("/app/Password", "old");
        using var provider = Provider("/app");
        provider.Load();

        await writer.CreateAsync("/app/Other", "x", acl: SubtreeCacheTests.Unreadable);
        await writer.CreateAsync("/app/User", "old");
        await Eventually.Is(() => provider.TryGet("User", out _), "the readable key");
        Assert.StartsWith("the configuration /app lacks /app/Other: ", provider.Problem, StringComparison.Ordinal);
        await writer.SetAclAsync("/app/Password", SubtreeCacheTests.Unreadable);
        await writer.SetDataAsync("/app/User", "new");

        await Eventually.Is(() => provider.Problem!.Contains("stale because of /app/Password"), "the report");
        Assert.True(provider.TryGet("User", out var user) && user == "old");
    }

    [Fact]
    public async Task Optional_source_does_not_wait_for_servers_that_refuse_connections()
    {
        _replica.SwitchOff(1, 2, 3);
        using var provider = Provider("/app", optional: true);

        await Task.Run(provider.Load).WaitAsync(LoopbackReplica.Options().AttemptTimeout / 2);

        Assert.StartsWith("the configuration /app is not loaded: ", provider.Problem, StringComparison.Ordinal);
        _replica.SwitchOn(1, 2, 3);
        await Eventually.Is(() => provider.Problem is null, "the load");
    }

    [Theory]
    [InlineData("a:1,b:1/app", "no", true)]
    [InlineData("a:1", "yes", true)]
    [InlineData("", "no", false)]
    [InlineData("other:1", "no", false)]
    public void Credentials_of_the_host_go_only_to_its_servers(string servers, string tls, bool areUsed)
    {
        using var host = new ConfigurationManager
        {
            ["GrainKeeper:Servers"] = servers, ["GrainKeeper:Tls"] = tls, ["GrainKeeper:Credentials"] = "digest:a:b",
        };

        Assert.Equal(areUsed ? 1 : 0, GrainKeeperConfigurationExtensions.OptionsFor("a:1", host).Credentials.Count);
    }

    [Theory]
    [InlineData("{}")]
    [InlineData("\uFEFF{ \"a\": 1.50, /* note */ \"b\": true, }")]
    [InlineData("""{ "a": { "b": [1, { "c": null }, []], "d": {} }, "e:f": "\u00fc", "": { "": "" } }""")]
    public void Json_has_the_same_keys_as_in_a_file(string text)
    {
        var json = System.Text.Encoding.UTF8.GetBytes(text);
        var keys = new Dictionary<string, string?>();

        Assert.Null(JsonKeys.Read(json, keys));

        Assert.Equal(
            new ConfigurationBuilder().AddJsonStream(new MemoryStream(json)).Build().AsEnumerable(),
            new ConfigurationBuilder().AddInMemoryCollection(keys).Build().AsEnumerable());
    }

    [Theory]
    [InlineData("{ \"a\": 2,\n \"b\": topsecret }", "invalid JSON in line 2")]
    [InlineData("", "invalid JSON in line 1")]
    [InlineData("[]", "not a JSON object")]
    [InlineData("""{ "a": 2, "A": 2 }""", "twice")]
    [InlineData("""{ "a": "\ud800" }""", "Unicode")]
    [Trait("Tier", "Full")]
    public async Task Invalid_json_keeps_the_last_values_is_reported_and_fails_a_start(string json, string problem)
    {
        await using var writer = await _replica.ConnectAsync();
        await writer.CreateAsync("/app", """{ "a": 1 }""");
        GrainKeeperConfigurationProvider Create() => new(
            new() { Client = LoopbackReplica.Options(), Path = "/app", IsJson = true, ReloadDelay = TimeSpan.Zero },
            options => GrainKeeperClient.Start(options, _replica, new Random(1)));
        using var provider = Create();
        provider.Load();

        await writer.SetDataAsync("/app", json);

        await Eventually.Is(() => provider.Problem?.Contains(problem, StringComparison.Ordinal) == true, problem);
        var refusal = Assert.Throws<FormatException>(Create().Load);
        Assert.DoesNotContain("secret", refusal.Message, StringComparison.Ordinal);
        Assert.Equal((true, "1"), (provider.TryGet("a", out var kept), kept));
        await writer.SetDataAsync("/app", """{ "a": 3 }""");
        await Eventually.Is(() => provider.TryGet("a", out var a) && a == "3" && provider.Problem is null, "a reload");
    }

    [Theory]
    [InlineData("one:1,two:2,three:3")]
    [InlineData("all:1")]
    [Trait("Tier", "Full")]
    public async Task Optional_source_loads_although_the_first_server_hangs(string servers)
    {
        await using var writer = await _replica.ConnectAsync();
        await writer.CreateAsync("/app", """{ "a": 1 }""");
        var (answers, never) = (0, new TaskCompletionSource().Task);
        var link = new LateDialer(_replica) { Delay = _ => answers++ == 0 ? never : Task.Delay(100) };
        var client = LoopbackReplica.Options(servers) with { AttemptTimeout = TimeSpan.FromSeconds(6) };
        using var provider = new GrainKeeperConfigurationProvider(
            new() { Client = client, Path = "/app", IsJson = true, Optional = true },
            options => GrainKeeperClient.Start(options, link, new Random(1)));

        await Task.Run(provider.Load);

        Assert.Equal((true, "1", null), (provider.TryGet("a", out var value), value, provider.Problem));
    }

    [Fact]
    public async Task Json_source_ignores_the_children_of_its_node()
    {
        await using var writer = await _replica.ConnectAsync();
        await writer.CreateAsync("/app", """{ "a": 1 }""");
        await writer.CreateAsync("/app/other");
        await writer.SetAclAsync("/app/other", SubtreeCacheTests.Unreadable);
        using var provider = new GrainKeeperConfigurationProvider(
            new() { Client = LoopbackReplica.Options(), Path = "/app", IsJson = true, MaxNodes = 1 },
            options => GrainKeeperClient.Start(options, _replica, new Random(1)));
        provider.Load();

        await writer.CreateAsync("/app/later");
        await writer.SetDataAsync("/app", """{ "a": 2 }""");

        await Eventually.Is(() => provider.TryGet("a", out var a) && a == "2" && provider.Problem is null, "a reload");
    }

    [Fact]
    public void Json_whose_keys_would_fill_the_memory_is_refused_before_they_exist()
    {
        var json = $$"""{ "{{new string('k', 10_000)}}": [{{string.Join(',', new int[2_000])}}] }""";
        var keys = new Dictionary<string, string?>();

        var problem = JsonKeys.Read(System.Text.Encoding.UTF8.GetBytes(json), keys);

        Assert.StartsWith("its keys have more than 16000000 characters", problem, StringComparison.Ordinal);
        Assert.Empty(keys);
    }

    private GrainKeeperConfigurationProvider Provider(string path, bool optional = false, int max = 100, Action<Exception>? failed = null) => new(
        new GrainKeeperConfigurationSource
        {
            Client = LoopbackReplica.Options() with { CallbackFailed = failed }, Path = path, Optional = optional, MaxNodes = max, ReloadDelay = TimeSpan.FromMilliseconds(50),
        },
        options => GrainKeeperClient.Start(options, _replica, new Random(1)));
}
