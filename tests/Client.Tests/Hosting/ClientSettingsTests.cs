using System.Globalization;
using GrainKeeper.Client.Configuration;
using GrainKeeper.Client.Hosting;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Tests.Hosting;

/// <summary>Tests how client settings are read from configuration.</summary>
public sealed class ClientSettingsTests
{
    [Fact]
    public void Configuration_section_sets_every_setting()
    {
        var values = new Dictionary<string, string?>
        {
            ["Servers"] = "a:1/app", ["Tree"] = "orders", ["ClusterId"] = "shop", ["SessionTimeout"] = "8s", ["AttemptTimeout"] = "2s", ["ConnectTimeout"] = "1m", ["QueueTimeout"] = "5s",
            ["MaxOutstanding"] = "7", ["MaxQueueDelay"] = "1h", ["MaxPendingEvents"] = "8", ["MaxFrame"] = "0x10000", ["ReadConsistency"] = "linearizable", ["GrowThreadPool"] = "no", ["Tls"] = "yes",
            ["TlsServerName"] = "keeper", ["TlsTrustFile"] = "trust", ["TlsTrustPassword"] = "1", ["TlsCertificateFile"] = "own", ["TlsCertificatePassword"] = "2", ["Credentials"] = "digest:alice:pw",
            ["ConnectAtStart"] = "off", ["RenewSession"] = "false", ["DefaultAcl"] = "inherit",
            ["Description"] = "canary", ["MaxWritesInFlight"] = "9", ["DetectRollbacks"] = "false",
        };
        Assert.Equal(typeof(GrainKeeperClientSettings).GetProperties().Select(p => p.Name).Order(StringComparer.Ordinal), values.Keys.Order(StringComparer.Ordinal));
        var read = Read(values);
        Assert.Equivalent(
            new
            {
                Servers = "a:1/app", Tree = "orders", ClusterId = "shop", SessionTimeout = TimeSpan.FromSeconds(8), AttemptTimeout = TimeSpan.FromSeconds(2), ConnectTimeout = TimeSpan.FromMinutes(1),
                QueueTimeout = TimeSpan.FromSeconds(5), MaxOutstanding = 7, MaxQueueDelay = TimeSpan.FromHours(1), MaxPendingEvents = 8, MaxFrame = 0x10000, ReadConsistency = ReadConsistency.Linearizable,
                GrowThreadPool = false, Tls = true, TlsServerName = "keeper", TlsTrustFile = "trust", TlsTrustPassword = "1", TlsCertificateFile = "own", TlsCertificatePassword = "2", ConnectAtStart = false,
            },
            read);
        Assert.Equal(["digest:alice:pw"], read.Credentials);
        Assert.Equal("inherit", read.DefaultAcl);
        Assert.False(Read(new() { ["Servers"] = "a:1", ["RenewSession"] = "false" }).ToOptions().RenewSession);
        Assert.False(Read(new() { ["Servers"] = "a:1", ["DetectRollbacks"] = "false" }).ToOptions().DetectRollbacks);
    }

    [Fact]
    public void Invalid_value_of_a_key_that_was_ignored_earlier_only_warns() => Assert.EndsWith(
        "MaxWritesInFlight",
        Assert.Single(Read(new() { ["Servers"] = "a:1", ["MaxWritesInFlight"] = "4096" }).ToOptions().UnknownKeys),
        StringComparison.Ordinal);

    [Fact]
    public void Every_option_that_is_not_code_has_a_setting() => Assert.Equal(
        ["JsonOptions", "Logger", "StateChanged", "CallbackFailed", "TimeProvider"],
        typeof(GrainKeeperClientOptions).GetProperties().Select(p => p.Name)
            .Except(typeof(GrainKeeperClientSettings).GetProperties().Select(p => p.Name)));

    [Fact]
    public async Task Hosted_client_has_its_description_and_logs_unknown_keys_without_their_values()
    {
        using var log = new RecordingLoggerProvider();
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration.AddCommandLine(
        [
            $"GrainKeeper:Servers=127.0.0.1:{LoopbackPorts.Take()}", "GrainKeeper:description=canary",
            "GrainKeeper:MaxWritesInFlight=9", "GrainKeeper:Credential=digest:a:b", "GrainKeeper:Second:Servers=a:1",
        ]);
        builder.AddGrainKeeperClient().Services.AddSingleton<Microsoft.Extensions.Logging.ILoggerProvider>(log);
        using var host = builder.Build();

        var options = host.Services.GetRequiredService<GrainKeeperClient>().Session.Options;

        Assert.Equal(("canary", 9, 1), (options.Description, options.MaxWritesInFlight, options.UnknownKeys.Count));
        await Eventually.Is(() => log.Problems.Count > 0, "the warning");
        Assert.Equal(
            ["The key GrainKeeper:Credential is ignored: see GrainKeeperClientSettings for valid settings"],
            log.Problems);
    }

    [Theory]
    [InlineData("500ms", "00:00:00.5")]
    [InlineData("1.5s", "00:00:01.5")]
    [InlineData(" 5 sec ", "00:00:05")]
    [InlineData("2 Minutes", "00:02:00")]
    [InlineData("1h", "01:00:00")]
    [InlineData("1d", "1.00:00:00")]
    [InlineData("00:00:30", "00:00:30")]
    [InlineData("1.00:00:00", "1.00:00:00")]
    [InlineData("0", "00:00:00")]
    public void Times_are_read_with_their_unit(string text, string expected) => Assert.Equal(TimeSpan.Parse(expected, CultureInfo.InvariantCulture), Read(new() { ["QueueTimeout"] = text }).QueueTimeout);

    [Theory]
    [InlineData("QueueTimeout", "1", "Keeper:QueueTimeout is '1', which has no unit: write 1s, 1ms or 1m")]
    [InlineData("SessionTimeout", "10000", "Keeper:SessionTimeout is '10000', which has no unit")]
    [InlineData("ConnectTimeout", "soon", "Keeper:ConnectTimeout is 'soon', which is not a time: write for example 30s, 500ms, 5m or 00:00:30")]
    [InlineData("ConnectTimeout", "99999999999999d", "which is not a time")]
    [InlineData("MaxOutstanding", "50k", "Keeper:MaxOutstanding is '50k', which is not a whole number: write only digits, for example 50000")]
    [InlineData("Tls", "maybe", "Keeper:Tls is 'maybe': write true or false")]
    [InlineData("Tls:TrustFile", "ca.pem", "Keeper:Tls has parts (TrustFile), but is one value: write it as \"Tls\": \"…\", and its files as TlsTrustFile")]
    [InlineData("ReadConsistency", "strong", "Keeper:ReadConsistency is 'strong': write Eventual or Sequential or Linearizable")]
    [InlineData("Credentials", "digest:a:secret,digest:b:secret", "Keeper:Credentials has several identities in one string: write a list")]
    [InlineData("Credentials:0:Scheme", "digest", "Keeper:Credentials:0 has parts (Scheme)")]
    public void Unreadable_value_is_refused_with_its_key_and_the_way_to_write_it(string key, string value, string expected)
    {
        var message = Assert.Throws<OptionsValidationException>(() => Read(new() { [key] = value })).Message;
        Assert.Contains(expected, message, StringComparison.Ordinal);
        Assert.DoesNotContain("System.", message, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", message, StringComparison.Ordinal);
    }

    [Fact]
    public void Servers_and_credentials_may_be_lists_but_not_list_and_text_at_once()
    {
        var read = Read(new() { ["Servers:0"] = "a:1", ["Servers:1"] = "b:2/app", ["Credentials:0"] = "digest:a:x,y", ["Credentials:1"] = "digest:b:z" });
        Assert.Equal(("a:1,b:2/app", "digest:a:x,y digest:b:z"), (read.Servers, string.Join(' ', read.Credentials)));
        var error = Assert.Throws<OptionsValidationException>(() => Read(new() { ["Credentials"] = "digest:a:x", ["Credentials:0"] = "digest:b:z" }));
        Assert.Contains("Keeper__Credentials__0 replaces the first value of the list", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Host_refuses_to_start_and_names_every_wrong_key()
    {
        var (unreadable, outOfRange) = (await RefuseAsync(("QueueTimeout", "5"), ("MaxFrame", "1MB")), await RefuseAsync(("Servers", "a:1"), ("SessionTimeout", "100ms")));
        Assert.Contains("GrainKeeper:QueueTimeout", unreadable, StringComparison.Ordinal);
        Assert.Contains("GrainKeeper:MaxFrame", unreadable, StringComparison.Ordinal);
        Assert.Contains("GrainKeeper:SessionTimeout is 00:00:00.1000000: choose 1 s to 1 day", outOfRange, StringComparison.Ordinal);
        Assert.Contains("GrainKeeper:Servers: 'x' in 'a:x' is not a port", await RefuseAsync(("Servers", "a:x")), StringComparison.Ordinal);
        Assert.Contains("GrainKeeper:Credentials: credentials have the form", await RefuseAsync(("Servers", "a:1"), ("Credentials", "secret")), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(-1)]
    [InlineData(7_200_000)]
    public void Reload_delay_out_of_range_is_refused(int milliseconds)
    {
        var source = new GrainKeeperConfigurationSource
        {
            Client = new GrainKeeperClientOptions { Servers = ConnectString.Parse("a:1") }, Path = "/", ReloadDelay = TimeSpan.FromMilliseconds(milliseconds),
        };
        Assert.Throws<ArgumentOutOfRangeException>(() => source.Build(new ConfigurationBuilder()));
    }

    private static GrainKeeperClientSettings Read(Dictionary<string, string?> values)
    {
        var settings = new GrainKeeperClientSettings();
        settings.Read(new ConfigurationBuilder().AddInMemoryCollection(values.ToDictionary(v => "Keeper:" + v.Key, v => v.Value)).Build().GetSection("Keeper"));
        return settings;
    }

    private static async Task<string> RefuseAsync(params (string Key, string Value)[] values)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration.AddInMemoryCollection(values.Select(v => KeyValuePair.Create("GrainKeeper:" + v.Key, (string?)v.Value)));
        builder.AddGrainKeeperClient();
        using var host = builder.Build();
        return (await Assert.ThrowsAsync<OptionsValidationException>(() => host.StartAsync())).Message;
    }
}
