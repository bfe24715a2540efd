using System.Diagnostics;

namespace GrainKeeper.Testing.Shared;

/// <summary>A process that a test starts, with all of its output. It ends with the test.</summary>
public sealed class ChildProcess : IDisposable
{
    private const int MaxLines = 20_000;
    private const int TailLines = 25;
    private static readonly TimeSpan RunTimeout = TimeSpan.FromMinutes(3);
    private static readonly TimeSpan KillTimeout = TimeSpan.FromSeconds(60);
    private readonly Process _process;
    private readonly string _command;
    private readonly Action<string>? _lineReceived;
    private readonly List<string> _lines = [];
    private readonly SemaphoreSlim _changed = new(0);
    private int _dropped;
    private int _openOutputs = 2;
    private bool _disposed;

    private ChildProcess(Process process, string command, Action<string>? lineReceived) => (_process, _command, _lineReceived) = (process, command, lineReceived);

    public int Id => _process.Id;

    /// <summary>Whether it has ended.</summary>
    public bool HasExited => _process.HasExited;

    /// <summary>The lines of both outputs so far; if there are very many, the last ones.</summary>
    public IReadOnlyList<string> Lines
    {
        get
        {
            lock (_lines)
            {
                return [.. _lines];
            }
        }
    }

    /// <summary><see cref="Lines"/> as one text.</summary>
    public string Output => string.Join('\n', Lines);

    /// <summary>Its command and its last lines, to explain a failure.</summary>
    public string Tail => $"--- {_command}\n{string.Join('\n', Lines.TakeLast(TailLines))}";

    /// <summary>Starts a program.</summary>
    /// <param name="program">Its name or path.</param>
    /// <param name="arguments">Its arguments.</param>
    /// <param name="directory">The working directory.</param>
    /// <param name="environment">Variables in addition to those of the test run.</param>
    /// <param name="lineReceived">Called for each line, concurrently for both outputs.</param>
    /// <exception cref="InvalidOperationException">The program does not exist.</exception>
    public static ChildProcess Start(
        string program, IEnumerable<string> arguments, string? directory = null, IEnumerable<(string Name, string Value)>? environment = null, Action<string>? lineReceived = null)
    {
        var start = new ProcessStartInfo(program, arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            UseShellExecute = false,
            WorkingDirectory = directory ?? string.Empty,
        };

        // Servers read settings from variables with this prefix. The test run's own variables must not reach them.
        foreach (var name in start.Environment.Keys.Where(k => k.StartsWith("GRAINKEEPER_", StringComparison.Ordinal)).ToList())
        {
            start.Environment.Remove(name);
        }

        foreach (var (name, value) in environment ?? [])
        {
            start.Environment[name] = value;
        }

        try
        {
            var child = new ChildProcess(Process.Start(start)!, $"{program} {string.Join(' ', start.ArgumentList)}", lineReceived);
            child.Listen();
            return child;
        }
        catch (System.ComponentModel.Win32Exception e)
        {
            throw new InvalidOperationException(
                $"{program} cannot be started ({e.Message}); ./test --all installs what the tests need", e);
        }
    }

    /// <summary>Runs a program to its end, which must be successful.</summary>
    /// <returns>Its output.</returns>
    public static async Task<string> RunAsync(string program, IEnumerable<string> arguments, TimeSpan? timeout = null, IEnumerable<(string Name, string Value)>? environment = null)
    {
        using var child = Start(program, arguments, environment: environment);
        var code = await child.WaitForExitAsync(timeout ?? RunTimeout);
        Assert.True(code == 0, $"{child._command} ended with {code}:\n{child.Output}");
        return child.Output;
    }

    /// <summary>Writes a line to its standard input.</summary>
    public async Task WriteLineAsync(string line)
    {
        await _process.StandardInput.WriteLineAsync(line);
        await _process.StandardInput.FlushAsync();
    }

    /// <summary>Ends its standard input.</summary>
    public void EndInput() => _process.StandardInput.Close();

    /// <summary>Waits for a line, which may have been written before.</summary>
    /// <param name="from">The number of lines to skip. Pass the <c>Next</c> of an earlier result to continue after the line that was found.</param>
    /// <param name="matches">Selects the line.</param>
    /// <param name="timeout">The timeout.</param>
    /// <exception cref="TimeoutException">The line was not written in time, or the process ended without it.</exception>
    public async Task<(string Line, int Next)> WaitForLineAsync(Func<string, bool> matches, TimeSpan timeout, int from = 0)
    {
        var watch = Stopwatch.StartNew();
        while (true)
        {
            // Output from before the end of the process may not have been read yet.
            var ended = _process.HasExited && Volatile.Read(ref _openOutputs) == 0;
            lock (_lines)
            {
                for (from = Math.Max(from, _dropped); from < _dropped + _lines.Count; from++)
                {
                    if (matches(_lines[from - _dropped]))
                    {
                        return (_lines[from - _dropped], from + 1);
                    }
                }
            }

            if (ended || watch.Elapsed > timeout)
            {
                throw new TimeoutException($"{(ended ? "the process ended" : $"not within {timeout}")} without the expected line; its output:\n{Output}");
            }

            await _changed.WaitAsync(TimeSpan.FromMilliseconds(200));
        }
    }

    /// <summary>Waits until the process ends.</summary>
    /// <returns>Its exit code.</returns>
    /// <exception cref="TimeoutException">The process did not end in time, and was killed.</exception>
    public async Task<int> WaitForExitAsync(TimeSpan timeout)
    {
        using var limit = new CancellationTokenSource(timeout);
        try
        {
            // Also waits for the end of both outputs.
            await _process.WaitForExitAsync(limit.Token);
            return _process.ExitCode;
        }
        catch (OperationCanceledException)
        {
            Kill();
            throw new TimeoutException($"the process did not end within {timeout}; its output:\n{Output}");
        }
    }

    /// <summary>Sends it a signal.</summary>
    public void Signal(int signal) => Signals.Send(Id, signal);

    /// <summary>Requests its end with a signal, and waits for it.</summary>
    /// <returns>Its exit code.</returns>
    public Task<int> StopAsync(int signal, TimeSpan timeout)
    {
        Signal(signal);
        return WaitForExitAsync(timeout);
    }

    /// <summary>Kills this process alone, like <c>kill -9</c>, and waits for its end.</summary>
    public Task KillAsync() => StopAsync(Signals.Kill, KillTimeout);

    /// <summary>Kills the process and all its descendants, like <c>kill -9</c>.</summary>
    public void Kill() => Assert.True(TryKill(), $"{_command} does not end");

    /// <inheritdoc/>
    public void Dispose()
    {
        if (_disposed)
        {
            return;
        }

        _disposed = true;

        // A process that is waiting for a disk may not end in time. This does not fail the test.
        TryKill();
        _process.Dispose();
        _changed.Dispose();
    }

    private bool TryKill()
    {
        if (_process.HasExited)
        {
            return true;
        }

        ProcessTable.KillTree(Id);
        return _process.WaitForExit(KillTimeout);
    }

    private void Listen()
    {
        _process.OutputDataReceived += (_, line) => OnOutput(line.Data);
        _process.ErrorDataReceived += (_, line) => OnOutput(line.Data);
        _process.BeginOutputReadLine();
        _process.BeginErrorReadLine();
    }

    private void OnOutput(string? line)
    {
        if (line is null)
        {
            Interlocked.Decrement(ref _openOutputs);
        }
        else
        {
            Keep(line);
        }

        try
        {
            _changed.Release();
        }
        catch (ObjectDisposedException)
        {
            // The test has ended.
        }
    }

    private void Keep(string line)
    {
        lock (_lines)
        {
            if (_lines.Count == 2 * MaxLines)
            {
                _lines.RemoveRange(0, MaxLines);
                _dropped += MaxLines;
            }

            _lines.Add(line);
        }

        _lineReceived?.Invoke(line);
    }
}
