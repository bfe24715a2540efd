using GrainKeeper.Silo.Commands.Dev;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests which warnings of its servers <c>dev</c> prints.</summary>
public sealed class DevOutputFilterTests
{
    private const string Refused = "HelloListener: A connection from 127.0.0.1:5 to the silo port was refused: ";
    private const string Slow = Refused + "the connection ended during the handshake.";

    [Theory]
    [InlineData(Slow, true, "run")]
    [InlineData(Slow, false, "start run")]
    [InlineData("PeerTracker: Server 1 is connected, but has answered no grain call for 6 s.", true, "run")]
    [InlineData("PeerTracker: Server 3 (generation 1) is down: it has closed the connection.", true, "start run")]
    [InlineData(Refused + "it has another ensemble secret (secretFile differs).", true, "start run stop")]
    [InlineData("HelloListener: Server 2 runs with another server list", true, "start run stop")]
    [InlineData("PeerDialer: Server 2 at 127.0.0.1:5 was rejected as a peer", true, "start run stop")]
    public void Only_warnings_that_a_common_start_or_stop_causes_are_omitted(string text, bool isHealthy, string shown)
    {
        using var output = new StringWriter { NewLine = "\n" };
        var filter = new DevOutputFilter(output, isEnabled: true);
        filter.WriteLine($"start WRN {text}");
        filter.EndStart(isHealthy);
        filter.WriteLine($"run WRN {text}");
        filter.BeginStop();
        filter.WriteLine($"stop WRN {text}");
        Assert.Equal(string.Concat(shown.Split(' ').Select(phase => $"{phase} WRN {text}\n")), output.ToString());
    }
}
