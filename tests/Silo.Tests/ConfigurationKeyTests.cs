using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests every configuration key in every configuration source.</summary>
public sealed class ConfigurationKeyTests
{
    public static TheoryData<string> Keys => [.. KeyEffects.All.Keys];

    [Fact]
    public void Every_key_of_the_catalogue_has_a_test() =>
        Assert.Equal(
            KeyCatalogue.Tables.SelectMany(t => t.Keys).SelectMany(k => k.Names).Order(StringComparer.Ordinal),
            KeyEffects.All.Keys.Concat(KeyEffects.TestedSeparately).Order(StringComparer.Ordinal));

    [Theory]
    [MemberData(nameof(Keys))]
    public void Configuration_key_in_zoo_cfg_takes_effect_with_and_without_zookeeper_prefix(string key)
    {
        var (value, read, expected) = KeyEffects.All[key];
        using var without = TemporaryConfiguration.With(string.Empty);
        using var with = TemporaryConfiguration.With($"{key}={value}\n");
        Assert.NotEqual(expected, read(without.Load()));
        Assert.Equal(expected, read(with.Load()));
        using var prefixed = TemporaryConfiguration.With($"zookeeper.{key}={value}\n");
        Assert.Equal(expected, read(prefixed.Load()));
    }

    [Theory]
    [MemberData(nameof(Keys))]
    public void Configuration_key_can_be_set_by_environment_variable(string key)
    {
        var (value, read, expected) = KeyEffects.All[key];
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        var name = "GRAINKEEPER_" + key.ToUpperInvariant().Replace(".", "_", StringComparison.Ordinal);
        Assert.Equal(expected, read(temporaryConfiguration.Load(environment: new Dictionary<string, string> { [name] = value })));
        var doubled = "GRAINKEEPER_" + key.Replace(".", "__", StringComparison.Ordinal);
        Assert.Equal(expected, read(temporaryConfiguration.Load(environment: new Dictionary<string, string> { [doubled] = value })));
    }

    [Theory]
    [MemberData(nameof(Keys))]
    public void Configuration_key_can_be_set_on_command_line(string key)
    {
        var (value, read, expected) = KeyEffects.All[key];
        using var temporaryConfiguration = TemporaryConfiguration.With(string.Empty);
        Assert.Equal(expected, read(temporaryConfiguration.Load([$"{key}={value}"])));
    }

    [Theory]
    [MemberData(nameof(Keys))]
    public void Configuration_key_can_be_set_in_JSON_file(string key)
    {
        var (value, read, expected) = KeyEffects.All[key];
        using var flat = new TemporaryConfiguration($$"""{ "GrainKeeper": { "dataDir": "/data", "id": 1, "server": { "1": "a:1:2", "2": "b:1:2", "3": "c:1:2" } } }""", "server.json");
        Assert.Equal("/data", flat.Load().DataDirectory);
        using var temporaryConfiguration = new TemporaryConfiguration(Json(key, value), "server.json");
        Assert.Equal(expected, read(temporaryConfiguration.Load()));
    }

    [Fact]
    public void Later_configuration_sources_override_earlier_ones()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("maxTrees=2\nsnapCount=20\ntickTime=200\nclientPort=2000\n");
        File.WriteAllText(Path.Combine(temporaryConfiguration.Directory, "appsettings.json"), """{ "GrainKeeper": { "maxTrees": 1, "maxCnxns": 10 } }""");
        var configuration = ServerConfigurationLoader.Load(new ConfigurationSources
        {
            AppSettingsDirectory = temporaryConfiguration.Directory,
            File = temporaryConfiguration.File,
            Environment = new Dictionary<string, string> { ["GRAINKEEPER_SNAPCOUNT"] = "30", ["GRAINKEEPER_TICKTIME"] = "300", ["GRAINKEEPER_ID"] = "2" },
            Settings = ["tickTime=400", "id=3"],
            Id = 1,
        });
        Assert.Equal(
            (1, 10, 2, 30, 400, 2000),
            (configuration.Self.Value, configuration.Clients.MaxConnections, configuration.MaxTrees, configuration.Replica.SnapshotEvery, configuration.Replica.TickTime,
             configuration.Clients.ClientPort));
    }

    [Fact]
    public void Duplicate_key_uses_last_line_and_warns_with_both_lines()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("tickTime=100\nTICKTIME=200\n");
        var configuration = temporaryConfiguration.Load();
        Assert.Equal(200, configuration.Replica.TickTime);
        var warning = Assert.Single(configuration.Warnings, w => w.What.Contains("twice", StringComparison.Ordinal));
        Assert.Equal($"{temporaryConfiguration.File}:7: TICKTIME: the key is set twice; this line overrides {temporaryConfiguration.File}:6; delete one of them", warning.ToString());
    }

    [Theory]
    [InlineData("yes", true)]
    [InlineData("true", false)]
    [InlineData("YES", false)]
    [InlineData("no", false)]
    [InlineData("", false)]
    public void ACL_checks_are_disabled_only_by_exact_value_yes(string value, bool off)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With($"skipACL={value}\n");
        Assert.Equal(off, temporaryConfiguration.Load().Replica.SkipAcl);
    }

    [Fact]
    public void Typical_zoo_cfg_loads_unchanged()
    {
        using var temporaryConfiguration = new TemporaryConfiguration(
            """
            # The number of milliseconds of each tick
            tickTime=2000
            initLimit=10
            syncLimit=5
            dataDir=/nonexistent/zookeeper
            clientPort=2181
            autopurge.snapRetainCount=3
            server.1=zoo1:2888:3888
            server.2=zoo2:2888:3888
            server.3=zoo3:2888:3888
            """);
        var configuration = temporaryConfiguration.Load(id: 2);
        Assert.Equal((2, 2181, 20_000, 10_000), (configuration.Self.Value, configuration.Clients.ClientPort, configuration.Replica.Zab.InitTimeout, configuration.Replica.Zab.SyncTimeout));
        Assert.Equal(["zoo1:2888:3888", "zoo2:2888:3888", "zoo3:2888:3888"], configuration.Servers.Select(s => s.ToString()));
        Assert.Equal(["secretFile"], configuration.Warnings.Select(w => w.Key));
    }

    private static string Json(string key, string value)
    {
        var values = new Dictionary<string, string> { ["dataDir"] = "/data", ["id"] = "1", ["server.1"] = "a:1:2", ["server.2"] = "b:1:2", ["server.3"] = "c:1:2", [key] = value };
        return System.Text.Json.JsonSerializer.Serialize(new Dictionary<string, object> { ["GrainKeeper"] = values });
    }
}
