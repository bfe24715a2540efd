using GrainKeeper.Silo.Commands;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Logging.Console;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests that logging is configured as in any .NET program.</summary>
public sealed class LoggingTests
{
    /// <summary>User data that tries to forge a log line, to clear a terminal, or to reverse the text direction.</summary>
    private const string Hostile = "/a\n2026-01-01T00:00:00.000Z ERR Server: forged\r\u001b[2J\u2028b\u202ec";

    [Fact]
    public void Logging_settings_merge_files_environment_and_command_line_in_order()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("secret=0123456789abcdef\nclientPort=2181\n");
        File.WriteAllText(Path.Combine(temporaryConfiguration.Directory, "appsettings.json"), """{ "Logging": { "LogLevel": { "Default": "Warning", "GrainKeeper.Audit": "None", "Orleans": "Debug" }, "Console": { "FormatterName": "json" } } }""");
        var request = new ConfigurationSources
        {
            File = temporaryConfiguration.File,
            AppSettingsDirectory = temporaryConfiguration.Directory,
            Environment = new Dictionary<string, string> { ["Logging__LogLevel__Default"] = "Error", ["Logging__Console__FormatterName"] = "systemd" },
            Settings = ["Logging:Console:FormatterName=Simple"],
        };
        var configuration = ServerConfigurationLoader.Load(request);
        Assert.Empty(configuration.Warnings);
        Assert.Equal(
            new Dictionary<string, string> { ["Logging:LogLevel:Default"] = "Error", ["Logging:LogLevel:GrainKeeper.Audit"] = "None", ["Logging:LogLevel:Orleans"] = "Debug", ["Logging:Console:FormatterName"] = "Simple" },
            configuration.Logging.OrderBy(s => s.Key, StringComparer.Ordinal).ToDictionary(StringComparer.Ordinal));
    }

    [Fact]
    public void Logging_settings_of_another_programs_appsettings_are_ignored()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("secret=0123456789abcdef\nclientPort=2181\n");
        File.WriteAllText(Path.Combine(temporaryConfiguration.Directory, "appsettings.json"), """{ "Logging": { "LogLevel": { "Default": "None" } }, "AllowedHosts": "*" }""");
        Assert.Empty(ServerConfigurationLoader.Load(new ConfigurationSources { File = temporaryConfiguration.File, AppSettingsDirectory = temporaryConfiguration.Directory }).Logging);
    }

    [Theory]
    [InlineData("Logging:Console:FormatterName=xml", "left out: is an unknown format")]
    [InlineData("Logging:LogLevel:Default=loud", "left out: is an unknown level")]
    public void Invalid_logging_settings_are_skipped_with_warning(string setting, string what)
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("secret=0123456789abcdef\nclientPort=2181\n");
        var configuration = temporaryConfiguration.Load([setting]);
        Assert.Equal((what, 0), (Assert.Single(configuration.Warnings).What, configuration.Logging.Count));
    }

    [Fact]
    public void Command_line_accepts_standard_NET_logging_options() => Assert.Equal(
        ["serve", "--set", "Logging:LogLevel:Default=Debug", "--set", "logging:Console:FormatterName=json", "--id", "1"],
        ConfigurationArguments.WithLogging(["serve", "--Logging:LogLevel:Default=Debug", "--logging:Console:FormatterName", "json", "--id", "1"]));

    [Theory]
    [InlineData("line", 1)]
    [InlineData("json", 1)]
    [InlineData("systemd", 1)]
    [InlineData("simple", 5)]
    [Trait("Tier", "Full")]
    public void Log_formatters_remove_line_breaks_and_control_characters_from_user_text(string name, int lines)
    {
        var services = new ServiceCollection();
        services.AddLogging(l => l.AddServerConsole());
        using var provider = services.BuildServiceProvider();
        Assert.Equal("line", provider.GetRequiredService<Microsoft.Extensions.Options.IOptions<ConsoleLoggerOptions>>().Value.FormatterName);
        var format = provider.GetServices<ConsoleFormatter>().Single(f => f.Name == name);
        using var output = new StringWriter();
        var error = new InvalidOperationException(Hostile, new IOException(Hostile));
        format.Write(new LogEntry<string>(LogLevel.Warning, "GrainKeeper.Server", new EventId(0), Hostile, error, (state, _) => $"no such node: {state}"), null, output);
        var text = output.ToString();
        Assert.Equal(lines, text.Split('\n', StringSplitOptions.RemoveEmptyEntries).Length);
        Assert.DoesNotContain(text, c => (char.IsControl(c) && c != '\n') || c is '\u2028' or '\u202e');
        Assert.DoesNotContain("\n2026", text, StringComparison.Ordinal);
        Assert.Contains("no such node: /a", text, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("line")]
    [InlineData("systemd")]
    [InlineData("simple")]
    public void Only_audit_entries_keep_the_tabs_between_their_fields(string name)
    {
        using var provider = new ServiceCollection().AddLogging(l => l.AddServerConsole()).BuildServiceProvider();
        var format = provider.GetServices<ConsoleFormatter>().Single(f => f.Name == name);

        Assert.EndsWith("/a result=failure \tresult=success", Write("GrainKeeper.Audit"), StringComparison.Ordinal);
        Assert.EndsWith("/a result=failure  result=success", Write("GrainKeeper.Server"), StringComparison.Ordinal);

        string Write(string category)
        {
            using var output = new StringWriter();
            const string Entry = "znode=/a result=failure\u202e\tresult=success";
            format.Write(new LogEntry<string>(LogLevel.Warning, category, 0, Entry, null, (s, _) => s), null, output);
            return output.ToString().TrimEnd();
        }
    }
}
