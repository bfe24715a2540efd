using GrainKeeper.Silo.Commands;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the <c>check</c> command.</summary>
public sealed class CheckCommandTests
{
    [Fact]
    public void Check_prints_effective_settings_with_source_and_hides_secrets()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("clientPort=2181\nsecret=0123456789-hidden\nsnapCount=\nleaderServes=no\n");
        var (code, output, errors) = Check(temporaryConfiguration, "maxTrees=7");
        Assert.Equal(0, code);
        Assert.Equal(
            $"""
            clientPort = 2181   ({temporaryConfiguration.File}:6)
            dataDir = /data     ({temporaryConfiguration.File}:1)
            id = 1              ({temporaryConfiguration.File}:2)
            maxTrees = 7        (command line)
            secret = (secret)   ({temporaryConfiguration.File}:7)
            server.1 = a:11:12  ({temporaryConfiguration.File}:3)
            server.2 = b:11:12  ({temporaryConfiguration.File}:4)
            server.3 = c:11:12  ({temporaryConfiguration.File}:5)
            The configuration is valid: server 1 of 3 in grainkeeper, ZooKeeper clients at port 2181, data in /data.

            """,
            output[..output.IndexOf("warning: founding: ", StringComparison.Ordinal)]);
        Assert.Equal($"warning: {temporaryConfiguration.File}:9: leaderServes: without effect: the leader also serves clients; omit it from connect strings\n", errors);
    }

    [Fact]
    public void Check_reports_all_errors_and_returns_exit_code_2()
    {
        using var temporaryConfiguration = TemporaryConfiguration.With("tickTime=soon\nclientPort=99999\n");
        var (code, output, errors) = Check(temporaryConfiguration);
        Assert.Equal(2, code);
        Assert.Contains($"tickTime = soon", output, StringComparison.Ordinal);
        Assert.DoesNotContain("is valid", output, StringComparison.Ordinal);
        Assert.Equal(["clientPort", "tickTime"], errors.Split('\n').Where(l => l.StartsWith("error: ", StringComparison.Ordinal)).Select(l => l.Split(": ")[2].Split(' ')[0]).Order());
    }

    [Fact]
    public void Check_names_the_stored_list_and_warns_while_it_overrides_an_address()
    {
        using var configuration = TemporaryConfiguration.With("secret=0123456789abcdef0123\n");
        var file = Path.Combine(configuration.Directory, "ensemble.dynamic");
        var (list, setting) = (TemporaryConfiguration.Servers + "version=5\n", $"dataDir={configuration.Directory}");
        File.WriteAllText(file, list.Replace("=b", "=old", StringComparison.Ordinal));
        var (code, output, errors) = Check(configuration, setting);
        Assert.Equal(0, code);
        Assert.Contains($"{file} overrides the server lines:\nserver.1=a:11:12\n", output, StringComparison.Ordinal);
        Assert.Contains("server 2 is old:11:12, not b:11:12. If the servers", errors, StringComparison.Ordinal);

        File.WriteAllText(file, list);
        Assert.DoesNotContain(file, Check(configuration, setting).Errors, StringComparison.Ordinal);
    }

    private static (int Code, string Output, string Errors) Check(TemporaryConfiguration temporaryConfiguration, params string[] settings)
    {
        using var output = new StringWriter { NewLine = "\n" };
        using var errors = new StringWriter { NewLine = "\n" };
        var code = CheckCommand.Run(ServerConfigurationLoader.Examine(new ConfigurationSources { File = temporaryConfiguration.File, Settings = settings }), output, errors);
        return (code, output.ToString(), errors.ToString());
    }
}
