namespace GrainKeeper.Client.Tests;

[Trait("Tier", "Full")]
public sealed class EndlessInputTests
{
    [Theory]
    [InlineData("create /a --file /dev/zero", "has more than 1048575 bytes")]
    [InlineData("set /a --file - --max-frame 2000", "has more than 2000 bytes")]
    [InlineData("reconfig --file /dev/zero", "exceeds the maximum of 1048576 bytes")]
    [InlineData("digest ann", "has more than 1048576 characters")]
    public async Task Console_refuses_input_for_its_size_before_it_connects(string command, string problem)
    {
        var (code, _, error) = await Gk.RunAsync(
            ["--server", $"127.0.0.1:{LoopbackPorts.Take()}", .. command.Split(' ')], new byte[2 << 20]);

        Assert.Contains(problem, error, StringComparison.Ordinal);
        Assert.Equal(1, code);
    }
}
