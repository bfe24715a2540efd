using GrainKeeper.Simulation.Checking;

namespace GrainKeeper.Simulation.Tests.Checking;

/// <summary>Histories of real servers, recorded by tests/Process.Tests/Jepsen.</summary>
public sealed class RecordedHistoryTests
{
    private static readonly string Directory = Path.Combine(AppContext.BaseDirectory, "Checking", "testdata");

    [Fact]
    [Trait("Tier", "Full")]
    public void Recorded_fenced_reads_under_faults_are_linearizable() =>
        Assert.Equal(LinearizabilityVerdict.Linearizable, LinearizabilityChecker.Check(Read("fenced-reads.txt")));

    [Fact]
    public void Recorded_local_reads_are_not_linearizable() =>
        Assert.Equal(LinearizabilityVerdict.NotLinearizable, LinearizabilityChecker.Check(Read("plain-reads.txt")));

    [Fact]
    public void Recorded_history_survives_parsing_and_formatting()
    {
        var lines = File.ReadAllLines(Path.Combine(Directory, "fenced-reads.txt")).Where(l => !l.StartsWith('#'));
        Assert.Equal(lines, RegisterHistoryText.Format(Read("fenced-reads.txt")));
        Assert.Throws<FormatException>(() => RegisterHistoryText.Parse(["1 2 SetData 3"]));
    }

    private static List<RegisterOperation> Read(string file) => RegisterHistoryText.Parse(File.ReadAllLines(Path.Combine(Directory, file)));
}
