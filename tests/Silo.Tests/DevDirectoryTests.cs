using GrainKeeper.Silo.Commands.Dev;

namespace GrainKeeper.Silo.Tests;

public sealed class DevDirectoryTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    [Trait("Needs", "Linux")]
    public void Power_failure_loses_only_the_configuration_that_each_start_writes()
    {
        using var disk = new FlushedFiles(_directory.Path);

        Start();

        Assert.DoesNotContain(disk.FindLosses(), loss => !loss.EndsWith("zoo.cfg", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData("secret", "")]
    [InlineData("administrator", "")]
    [InlineData("administrator", ".tmp")]
    public void Empty_file_of_a_crashed_start_is_replaced_by_a_secret_that_stays(string name, string suffix)
    {
        File.WriteAllText(_directory.Below(name + suffix), "");

        Start();
        var secret = File.ReadAllText(_directory.Below(name));
        Start();

        Assert.Matches("^[0-9a-f]{64}$", secret);
        Assert.Equal(secret, File.ReadAllText(_directory.Below(name)));
    }

    private void Start() => DevDirectory.Open(new(3, _directory.Path, DevOptions.DefaultBasePort, null, [])).Dispose();
}
