using System.Globalization;

namespace GrainKeeper.RealClients.Tests.Migration;

/// <summary>Clients of kazoo (kazoo/moving.py) that hold a lock, wait for it, and count writes while their ensemble is replaced.</summary>
internal sealed class MovingClients : IDisposable
{
    private static readonly TimeSpan StepTimeout = TimeSpan.FromSeconds(120);
    private readonly ChildProcess _process;
    private int _next;

    private MovingClients(ChildProcess process) => _process = process;

    /// <summary>Connects the clients, and waits until they have the lock and write.</summary>
    public static async Task<MovingClients> StartAsync(string hosts)
    {
        var clients = new MovingClients(ChildProcess.Start("/usr/bin/python3", [Ensemble.FileOf("kazoo", "moving.py"), hosts]));
        await clients._process.WaitForLineAsync(l => l == "ready", StepTimeout);
        return clients;
    }

    /// <summary>Waits until more has been written.</summary>
    /// <returns>The longest pause between two writes since the last call, in ms.</returns>
    public async Task<int> WaitForWritesAsync()
    {
        var (first, longest) = await AskAsync();
        await Eventually.Is(
            async () =>
            {
                var (written, pause) = await AskAsync();
                longest = Math.Max(longest, pause);
                return written > first + 1;
            },
            "further writes", (int)StepTimeout.TotalMilliseconds, () => _process.Tail);
        return longest;
    }

    /// <summary>Checks that no client has lost its session, and opens one more at the present ensemble.</summary>
    public Task CheckSessionsAsync() => AskAsync("sessions");

    /// <summary>Ends the writes, and checks that the clients have noticed nothing but a pause.</summary>
    public async Task CheckAsync()
    {
        await _process.WriteLineAsync("stop");
        Assert.True(await _process.WaitForExitAsync(StepTimeout) == 0, _process.Output);
    }

    public void Dispose() => _process.Dispose();

    /// <summary>Asks for the number of writes, and the longest pause since the last question.</summary>
    private async Task<(int Written, int Pause)> AskAsync(string command = "report")
    {
        await _process.WriteLineAsync(command);
        (var line, _next) = await _process.WaitForLineAsync(l => l.StartsWith("written ", StringComparison.Ordinal), StepTimeout, _next);
        Assert.False(line.Contains("FAILED", StringComparison.Ordinal), line);
        var words = line.Split(' ');
        return (int.Parse(words[1], CultureInfo.InvariantCulture), int.Parse(words[4], CultureInfo.InvariantCulture));
    }
}
