using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests that the pages about configuration and alarms match the program.</summary>
public sealed class DocumentationTests
{
    /// <summary>Additional settings that make the extreme values of a key valid together with the defaults of other keys.</summary>
    private static readonly Dictionary<string, string> Companions = new(StringComparer.Ordinal)
    {
        ["heartbeatInterval"] = "syncTimeout=3600000\ninitTimeout=3600000\n",
        ["initTimeout"] = "heartbeatInterval=10\n",
        ["transactions.lockWait"] = "transactions.voteTimeout=3600000\n",
        ["transactions.maxResendInterval"] = "transactions.resendInterval=5\n",
        ["transactions.retention"] = "transactions.callTimeout=50\n",
        ["minSessionTimeout"] = "maxSessionTimeout=2147483647\n",
        ["maxSessionTimeout"] = "minSessionTimeout=1\n",
        ["electionFinalizeWait"] = "fastleader.minNotificationInterval=60000\n",
        ["fastleader.maxNotificationInterval"] = "fastleader.minNotificationInterval=1\n",
    };

    /// <summary>Keys in ticks are excluded, because their valid range depends on the product in milliseconds.</summary>
    public static TheoryData<string> Numbers => [.. Keys.OfType<NumberKey>().Where(k => k.Unit != "ticks").Select(k => k.Name)];

    public static TheoryData<string> Defaults => [.. Keys.Where(k => k is BooleanKey or NumberKey { DefaultValue: not null } && KeyEffects.All.ContainsKey(k.Name)).Select(k => k.Name)];

    private static IEnumerable<ConfigurationKey> Keys => KeyCatalogue.Tables.SelectMany(t => t.Keys);

    [Fact]
    public void Documented_tables_of_keys_match_key_catalogue() =>
        Assert.All(KeyDocumentation.OfKeys.Concat(KeyDocumentation.OfIgnoredKeys), t => t.AssertIsUpToDate("Silo.Tests"));

    [Fact]
    public void Documented_table_of_alarms_matches_the_rules() => AlertDocumentation.Table.AssertIsUpToDate("Silo.Tests");

    [Theory]
    [MemberData(nameof(Numbers))]
    public void Numeric_settings_are_accepted_only_within_their_range(string name)
    {
        var key = Keys.OfType<NumberKey>().Single(k => k.Name == name);
        foreach (var value in new[] { key.Min, key.Max })
        {
            using var temporaryConfiguration = TemporaryConfiguration.With($"{Companions.GetValueOrDefault(name)}{name}={value}\nsecret=0123456789abcdef\n");
            DemandThatItRuns(temporaryConfiguration.Load(name == "secureClientPort" ? CertificatesIn(temporaryConfiguration.Directory) : []));
        }

        // Out-of-range numbers with a special meaning are tested separately.
        foreach (var value in new[] { key.Min - 1, key.Max + 1 }.Where(v => !key.IsLenient && v != key.Absent && (v < key.Min ? key.Below : key.Above) is null))
        {
            using var temporaryConfiguration = TemporaryConfiguration.With($"{Companions.GetValueOrDefault(name)}{name}={value}\n");
            Assert.Contains(temporaryConfiguration.Errors(), e => e.Key == name && e.What.Contains($"{key.Min} to {key.Max}", StringComparison.Ordinal));
        }
    }

    [Theory]
    [MemberData(nameof(Defaults))]
    public void Explicit_default_value_has_same_effect_as_missing_key(string name)
    {
        var usual = Keys.Single(k => k.Name == name).Default.Replace(",", string.Empty, StringComparison.Ordinal).Split(' ')[0];
        using var without = TemporaryConfiguration.With(string.Empty);
        using var with = TemporaryConfiguration.With($"{name}={usual}\n");
        Assert.Equal(KeyEffects.All[name].Read(without.Load()), KeyEffects.All[name].Read(with.Load()));
    }

    [Theory]
    [InlineData("zoo.cfg", "    ", "\n\n")]
    [InlineData("server.json", "```json\n", "\n```")]
    public void First_documented_configuration_examples_load_without_warnings(string name, string begin, string end)
    {
        var after = Repository.Read("docs/use/configuration.md").Split("\n" + begin, 2)[1];
        using var temporaryConfiguration = new TemporaryConfiguration(after[..after.IndexOf(end, StringComparison.Ordinal)], name);
        var secret = Path.Combine(temporaryConfiguration.Directory, "secret");
        EnsembleSecret.Create(secret);
        var configuration = temporaryConfiguration.Load(["secretFile=" + secret], id: 2);
        Assert.Equal(("orders-prod", 3, 2181), (configuration.ClusterId, configuration.Servers.Count, configuration.Clients.ClientPort));
        Assert.Empty(configuration.Warnings);
    }

    // Checks the options that the server uses at startup: a configuration that the loader accepts must not fail later.
    private static void DemandThatItRuns(ServerConfiguration configuration)
    {
        configuration.Replica.Zab.Validate();
        configuration.Election.Validate();
        configuration.Transactions.Validate();
        configuration.StorageOf("root").Validate();
        Assert.InRange(configuration.Replica.MaxFrame, 1_024, configuration.Replica.MaxTxnBytes - 65_536);
        Assert.InRange(configuration.StorageOf("root").MaxTxnBytes, configuration.Replica.MaxTxnBytes, int.MaxValue);
        Assert.InRange(configuration.Replica.ContainerCheckInterval, 10, int.MaxValue);
        Assert.InRange(configuration.Replica.ContainerMaxPerCheck, 1, 1_000_000);
    }

    private static string[] CertificatesIn(string directory)
    {
        var (store, trust, password) = TestCertificates.Make(directory);
        return ["ssl.keyStore.location=" + store, "ssl.keyStore.passwordPath=" + password, "ssl.trustStore.location=" + trust];
    }
}
