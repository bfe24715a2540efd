using GrainKeeper.Common;
using GrainKeeper.Grains.EventLoops;

namespace GrainKeeper.Endpoint.Tests.Administration;

public sealed class SideTaskTests
{
    [Fact]
    public async Task Failing_work_is_repeated_and_its_failure_is_logged()
    {
        using var log = new RecordingLoggerProvider();
        var runs = 0;
        using var timer = new SideTask("The export", log.For<SideTaskTests>())
            .Repeat(() => throw new FormatException($"run {Interlocked.Increment(ref runs)}"), interval: 1);

        await Eventually.Is(() => Task.FromResult(Volatile.Read(ref runs) > 3), () => $"{runs} runs");
        Assert.Equal(["The export has failed. The server continues, and tries again.: run 1"], log.Problems);
    }

    [Fact]
    public async Task Only_a_violated_invariant_reaches_the_caller()
    {
        using var log = new RecordingLoggerProvider();
        var task = new SideTask("The export", log.For<SideTaskTests>());
        var violation = new InvariantViolationException("broken");

        await task.RunAsync(() => throw new FormatException(), default);
        Assert.Same(violation, Record.Exception(() => task.Run(() => throw violation)));
        Assert.Same(violation, await Record.ExceptionAsync(() => task.RunAsync(() => throw violation, default)));
        Assert.Single(log.Problems);
    }
}
