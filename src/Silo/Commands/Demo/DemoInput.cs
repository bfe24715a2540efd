using System.Text;
using GrainKeeper.Platform.Native;
using Microsoft.Win32.SafeHandles;

namespace GrainKeeper.Silo.Commands.Demo;

/// <summary>
/// Reads the demo's commands from a terminal, a pipe or a file. It reads a terminal only as the foreground job, because
/// the system would otherwise suspend the demo and its servers. <see cref="Console.ReadLine"/> cannot do that.
/// </summary>
internal sealed class DemoInput
{
    private const string Prompt = "demo> ";
    private const int MaxLineBytes = 1_000;
    private const int PollMilliseconds = 200;

    // Keeps its value when the terminal is closed, so that a job which its shell has disowned continues.
    private bool _isInBackground;

    public static bool IsTerminal => !Console.IsInputRedirected;

    private static bool HasJobControl => IsTerminal && CurrentPlatform.IsUnix;

    /// <summary>Shows the prompt, and reads a line. A line from a pipe or file is printed after the prompt.</summary>
    /// <returns>Null at the end of the input, and if the input cannot be used.</returns>
    public async Task<string?> ReadLineAsync(CancellationToken token)
    {
        var line = await Task.Factory
            .StartNew(() => ReadLine(token), token, TaskCreationOptions.LongRunning, TaskScheduler.Default)
            .WaitAsync(token);
        if (!IsTerminal && line is not null)
        {
            Console.WriteLine(Prompt + string.Concat(line.Select(c => char.IsControl(c) ? ' ' : c)));
        }

        return line;
    }

    private string? ReadLine(CancellationToken token)
    {
        if (IsTerminal && !HasJobControl)
        {
            Console.Write(Prompt);
            return Console.ReadLine();
        }

        try
        {
            using var input = HasJobControl
                ? new FileStream(new SafeFileHandle(0, ownsHandle: false), FileAccess.Read, bufferSize: 0)
                : Console.OpenStandardInput();
            return ReadLine(input, token);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // nohup makes the input unreadable.
            return null;
        }
    }

    private string? ReadLine(Stream input, CancellationToken token)
    {
        List<byte> line = [];

        // A terminal limits its lines itself.
        while (IsTerminal || line.Count <= MaxLineBytes)
        {
            if (HasJobControl)
            {
                WaitForTerminal(isPrompted: line.Count > 0, token);
            }

            var next = input.ReadByte();
            if (next is -1 or '\n')
            {
                return next == -1 && line is [] ? null : Encoding.UTF8.GetString([.. line]).Trim('\r', '\uFEFF');
            }

            line.Add((byte)next);
        }

        Console.Error.WriteLine($"error: a line has over {MaxLineBytes} bytes, so the demo reads no more commands");
        return null;
    }

    private void WaitForTerminal(bool isPrompted, CancellationToken token)
    {
        for (var hasInput = false; ; token.ThrowIfCancellationRequested())
        {
            _isInBackground = StandardHandles.IsInBackground ?? _isInBackground;
            if (_isInBackground)
            {
                (isPrompted, hasInput) = (false, false);
                token.WaitHandle.WaitOne(PollMilliseconds);
            }
            else if (hasInput)
            {
                return;
            }
            else
            {
                Console.Write(isPrompted ? null : Prompt);
                (isPrompted, hasInput) = (true, StandardHandles.WaitForInput(PollMilliseconds));
            }
        }
    }
}
