using GrainKeeper.Silo.Commands.Dev;
using GrainKeeper.Silo.Hosting;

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

    [Theory]
    [InlineData(1)]
    [InlineData(5)]
    public void Data_is_refused_to_an_ensemble_of_another_size(int servers)
    {
        Start();

        var error = Assert.Throws<ServerStartException>(() => Start(servers));

        Assert.Contains($"an ensemble of 3 servers, not {servers}", error.Message, StringComparison.Ordinal);
        Start();
    }

    private void Start(int servers = 3) =>
        DevDirectory.Open(new(servers, _directory.Path, DevOptions.DefaultBasePort, null, [])).Dispose();
}
