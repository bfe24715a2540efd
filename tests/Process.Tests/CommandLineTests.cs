using GrainKeeper.Process.Tests.Harness;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests the server program's help, and its errors for options with invalid values.</summary>
[Trait("Tier", "Full")]
public sealed class CommandLineTests
{
    [Theory]
    [InlineData("serve --id first", "error: --id first: give 0 to 65535")]
    [InlineData("serve --log-level loud", "error: --log-level loud: give Trace, Debug, Information, Warning, Error, Critical, None")]
    [InlineData("dev --servers many", "error: --servers many: give 1 to 9")]
    [InlineData("dev --base-port 80", "error: --base-port 80: give 1024 to 65000")]
    public async Task Invalid_option_value_is_named_with_the_values_that_are_allowed(string line, string error)
    {
        using var program = ServerProgram.Start(line.Split(' '));
        Assert.Equal(2, await program.WaitForExitAsync(TimeSpan.FromSeconds(90)));
        Assert.Equal([error, "Run with --help for the valid commands and options."], program.Output.Split('\n', StringSplitOptions.RemoveEmptyEntries));
    }

    [Fact]
    public async Task Help_calls_the_program_grainkeeper_and_has_short_summaries()
    {
        var all = await ChildProcess.RunAsync(ServerProgram.Executable, ["--help"]);
        var one = await ChildProcess.RunAsync(ServerProgram.Executable, ["accept-loss", "--help"]);

        Assert.Contains("\n  grainkeeper [command] [options]\n", all, StringComparison.Ordinal);
        Assert.Contains("\n  grainkeeper accept-loss <DIR> [options]\n", one, StringComparison.Ordinal);
        Assert.All(all.Split('\n'), l => Assert.InRange(l.Count(char.IsLetter), 0, 130));
        Assert.Contains("is lost permanently", one, StringComparison.Ordinal);
    }
}
