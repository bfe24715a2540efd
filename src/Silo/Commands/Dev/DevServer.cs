using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Text;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Commands.Dev;

/// <summary>One server of a development ensemble. Restarts the server's process whenever it exits unexpectedly.</summary>
internal sealed class DevServer(int number, Func<ProcessStartInfo> start, Action<string> output, Action changed)
{
    // A process that ran for this long had started successfully. Its exit starts a new count of failures.
    private static readonly TimeSpan Settled = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan FirstPause = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan LastPause = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(20);
    private const int MaxFailures = 10;
    private readonly ConcurrentQueue<TaskCompletionSource<string>> _requests = new();
    private readonly Lock _lock = new();
    private volatile DevServerStatus _status = DevServerStatus.Down;
    private volatile DevServerAddresses? _addresses;
    private Process? _process;

    public int Number => number;

    public DevServerStatus Status => _status;

    /// <summary>Null until the first process has opened its ports.</summary>
    public DevServerAddresses? Addresses => _addresses;

    /// <summary>Runs the server until cancelled.</summary>
    /// <returns>Null when it was cancelled; else the exit code of a server that cannot be kept running.</returns>
    public async Task<int?> RunAsync(CancellationToken cancellationToken)
    {
        var failures = 0;
        while (!cancellationToken.IsCancellationRequested)
        {
            var watch = Stopwatch.StartNew();
            var code = await RunOnceAsync(cancellationToken);
            if (cancellationToken.IsCancellationRequested)
            {
                return null;
            }

            failures = watch.Elapsed > Settled ? 1 : failures + 1;
            if (code == ExitCodes.BadConfiguration || failures >= MaxFailures)
            {
                WriteLine($"ended with exit code {code}{(code == ExitCodes.BadConfiguration ? string.Empty : $" {failures} times in a row")}: not restarted");
                return code == 0 ? ExitCodes.CannotStart : code;
            }

            var pause = Min(FirstPause * Math.Pow(2, failures - 1), LastPause);
            WriteLine($"ended with exit code {code} and restarts in {pause.TotalMilliseconds:0} ms");
            await Task.Delay(pause, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        return null;
    }

    /// <summary>Kills the process, if one is running.</summary>
    public void Kill()
    {
        lock (_lock)
        {
            _process?.Kill();
        }
    }

    /// <summary>Asks the process's <see cref="IParentRequestHandler"/>. A process that ends never answers.</summary>
    public Task<string> AskAsync(string request)
    {
        var answer = new TaskCompletionSource<string>(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_lock)
        {
            _requests.Enqueue(answer);
            try
            {
                _process?.StandardInput.WriteLine(request);
            }
            catch (IOException)
            {
                // The process has ended, which RunOnceAsync reports.
            }
        }

        return answer.Task;
    }

    /// <summary>Runs one process, without a restart, and returns its exit code.</summary>
    public async Task<int> RunOnceAsync(CancellationToken cancellationToken)
    {
        using var process = Process.Start(start()) ?? throw new InvalidOperationException("the process of a server was not started");
        _process = process;
        WriteLine($"runs as process {process.Id}");
        var reading = Task.WhenAll(ForwardOutputAsync(process.StandardOutput), ForwardOutputAsync(process.StandardError));
        try
        {
            await process.WaitForExitAsync(cancellationToken);
        }
        catch (OperationCanceledException)
        {
            await StopAsync(process);
        }

        lock (_lock)
        {
            _process = null;
        }

        await reading.WaitAsync(TimeSpan.FromSeconds(2), CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _status = DevServerStatus.Down;
        changed();
        return process.ExitCode;
    }

    // Closes the child's standard input, which makes it stop. The same happens automatically when this process is killed.
    private async Task StopAsync(Process process)
    {
        process.StandardInput.Close();
        using var timeout = new CancellationTokenSource(StopTimeout);
        try
        {
            await process.WaitForExitAsync(timeout.Token);
        }
        catch (OperationCanceledException)
        {
            WriteLine($"did not stop within {StopTimeout.TotalSeconds} s, and is killed");
            process.Kill(entireProcessTree: true);
            await process.WaitForExitAsync(CancellationToken.None);
        }
    }

    private async Task ForwardOutputAsync(StreamReader reader)
    {
        while (await reader.ReadLineAsync() is { } line)
        {
            if (DevServerStatus.Parse(line) is { } status)
            {
                _status = status;
                changed();
            }
            else if (DevServerAddresses.Parse(line) is { } addresses)
            {
                _addresses = addresses;
                changed();
            }
            else if (line.StartsWith(SupervisedChild.AnswerPrefix, StringComparison.Ordinal)
                && _requests.TryDequeue(out var request))
            {
                request.SetResult(line[SupervisedChild.AnswerPrefix.Length..]);
            }
            else
            {
                WriteLine(line);
            }
        }
    }

    private void WriteLine(string line) => output($"[{number}] {line}");

    private static TimeSpan Min(TimeSpan a, TimeSpan b) => a < b ? a : b;
}

/// <summary>Creates the command line with which this program starts a server as a child process.</summary>
internal static class DevServerStartInfo
{
    /// <summary>Starts this program with the given arguments.</summary>
    public static ProcessStartInfo Create(params string[] arguments)
    {
        var self = Environment.ProcessPath ?? throw new InvalidOperationException("the system does not report the path of this program");
        var start = new ProcessStartInfo(self)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            StandardOutputEncoding = Encoding.UTF8,
            StandardErrorEncoding = Encoding.UTF8,
            UseShellExecute = false,
        };
        if (Path.GetFileNameWithoutExtension(self).Equals("dotnet", StringComparison.OrdinalIgnoreCase))
        {
            start.ArgumentList.Add(Path.Combine(AppContext.BaseDirectory, typeof(DevServerStartInfo).Assembly.GetName().Name + ".dll"));
        }

        foreach (var argument in arguments)
        {
            start.ArgumentList.Add(argument);
        }

        return start;
    }

    public static ProcessStartInfo Create(DevOptions options, DevDirectory directory, int server)
    {
        var id = server.ToString(CultureInfo.InvariantCulture);
        var start = Create("serve", "--supervised", "--id", id, "--config", directory.ConfigurationFile);
        if (options.LogLevel is { } level)
        {
            start.ArgumentList.Add("--log-level");
            start.ArgumentList.Add(level.ToString());
        }

        var adminPort = string.Create(CultureInfo.InvariantCulture, $"admin.serverPort={options.AdminPortOf(server)}");
        var dataDir = "dataDir=" + directory.DataOf(server);
        string[] settings = [adminPort, .. DevLogging.Defaults(options), .. options.Settings, dataDir];
        foreach (var setting in settings)
        {
            start.ArgumentList.Add("--set");
            start.ArgumentList.Add(setting);
        }

        return start;
    }
}

/// <summary>The status that a child process reports.</summary>
/// <param name="Role">The server's role in the root tree.</param>
/// <param name="Phase">The phase of its role.</param>
/// <param name="Leader">The leader's number, or 0.</param>
/// <param name="Epoch">The current epoch.</param>
internal sealed record DevServerStatus(ServerRole Role, ServerPhase Phase, int Leader, int Epoch)
{
    public static readonly DevServerStatus Down = new(ServerRole.Stopped, ServerPhase.Election, 0, 0);

    public bool Serves => Phase == ServerPhase.Broadcast;

    public bool Leads => Serves && Role == ServerRole.Leading;

    /// <returns>The status, or null when the line is not a status line.</returns>
    public static DevServerStatus? Parse(string line)
    {
        if (!line.StartsWith(SupervisedChild.StatusPrefix, StringComparison.Ordinal))
        {
            return null;
        }

        var words = line[SupervisedChild.StatusPrefix.Length..].Split(' ');
        return words.Length == 4
            && Enum.TryParse<ServerRole>(words[0], out var role)
            && Enum.TryParse<ServerPhase>(words[1], out var phase)
            && int.TryParse(words[2], NumberStyles.None, CultureInfo.InvariantCulture, out var leader)
            && int.TryParse(words[3], NumberStyles.None, CultureInfo.InvariantCulture, out var epoch)
            ? new DevServerStatus(role, phase, leader, epoch)
            : null;
    }
}
