using System.Diagnostics;

namespace GrainKeeper.Architecture.Tests;

/// <summary>Tests <c>tests/watchdog</c> with shell commands in place of a test project.</summary>
public sealed class WatchdogTests : IDisposable
{
    private const string Events = "printf '[xUnit.net 0]  %s\\n' 'A [STARTING]' 'B(x: 1) [STARTING]' 'A [FINISHED]'";
    private readonly string _directory = Directory.CreateTempSubdirectory("gk-watchdog-").FullName;

    private string Log => Path.Combine(_directory, "Some.log");

    [Fact]
    public void Slow_test_is_named_but_does_not_fail()
    {
        var (code, output) = Run(Events, slowLimit: 0);

        Assert.Equal(0, code);
        Assert.EndsWith("Some: still running after 0 s: B(x: 1)\n", output, StringComparison.Ordinal);
    }

    [Fact]
    public void Crashed_project_names_its_unfinished_tests_and_keeps_its_log()
    {
        Assert.Equal((1, "Some: did not end: B(x: 1)\n"), Run(Events + "; exit 3"));
        Assert.Equal(3, File.ReadAllLines(Log).Length);
    }

    [Fact]
    public void Project_without_progress_is_killed() => Assert.Equal(
        (1, "Some: killed, because no test started or ended for 0 s (GK_HANG_LIMIT)\n"),
        Run("sleep 600", hangLimit: 0));

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    private (int Code, string Output) Run(string command, int slowLimit = 600, int hangLimit = 600)
    {
        var start = new ProcessStartInfo(Path.Combine(Repository.Root, "tests/watchdog"), [Log, "sh", "-c", command])
        {
            RedirectStandardOutput = true,
            Environment = { ["GK_SLOW_LIMIT"] = $"{slowLimit}", ["GK_HANG_LIMIT"] = $"{hangLimit}" },
        };
        using var process = Process.Start(start)!;
        var output = process.StandardOutput.ReadToEnd();
        process.WaitForExit();
        return (process.ExitCode, output);
    }
}
