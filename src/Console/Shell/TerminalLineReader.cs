using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Console.Commands;
using GrainKeeper.Console.Completion;

namespace GrainKeeper.Console.Shell;

/// <summary>Reads lines that are typed at a terminal.</summary>
/// <param name="history">Earlier lines.</param>
/// <param name="prompt">Returns the prompt.</param>
/// <param name="complete">Completes the end of a line.</param>
/// <param name="notifications">Takes the pending messages, which are shown above the line.</param>
internal sealed class TerminalLineReader(ShellHistory history, Func<string> prompt, Func<string, LineCompletion> complete, Func<IReadOnlyList<string>> notifications) : ILineReader
{
    private const int MaxShown = 100;

    /// <summary>The polling interval of the keyboard: unnoticeable to the user, but long enough to need no processor time.</summary>
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(10);

    /// <summary>Prompts for one line, which is not added to the history.</summary>
    internal static Task<string?> AskAsync(string question, CancellationToken token) =>
        new TerminalLineReader(ShellHistory.Load(null), () => question, line => new LineCompletion(line.Length, []), () => []).ReadAsync(token);

    /// <summary>Prompts for a line without echo. The prompt goes to standard error, so that results can be redirected.</summary>
    internal static async Task<string?> AskSecretAsync(string question, CancellationToken token)
    {
        System.Console.Error.Write(question + " ");
        var typed = new StringBuilder();
        while (true)
        {
            if (!System.Console.KeyAvailable)
            {
                await Task.Delay(Pause, token);
                continue;
            }

            var key = System.Console.ReadKey(intercept: true);
            if (key.Key == ConsoleKey.Enter)
            {
                System.Console.Error.Write("\n");
                return typed.ToString();
            }

            if (key.Key == ConsoleKey.Backspace)
            {
                typed.Length = Math.Max(0, typed.Length - 1);
            }
            else if (!char.IsControl(key.KeyChar))
            {
                typed.Append(key.KeyChar);
            }
        }
    }

    public async Task<string?> ReadAsync(CancellationToken token)
    {
        // While a line is typed, Ctrl-C discards the line. While a command runs, it cancels the command.
        System.Console.TreatControlCAsInput = true;
        try
        {
            return await EditAsync(new LineEditor(history.Lines), token);
        }
        catch (OperationCanceledException)
        {
            return null;
        }
        finally
        {
            System.Console.TreatControlCAsInput = false;
        }
    }

    private async Task<string?> EditAsync(LineEditor line, CancellationToken token)
    {
        Show(line);
        while (true)
        {
            if (!System.Console.KeyAvailable)
            {
                if (notifications() is { Count: > 0 } lines)
                {
                    System.Console.Out.Write("\r\x1b[K" + TerminalText.EscapeLines(string.Join('\n', lines)) + "\n");
                    Show(line);
                }

                await Task.Delay(Pause, token);
                continue;
            }

            switch (line.Press(System.Console.ReadKey(intercept: true)))
            {
                case LineAction.Submit:
                    Show(line);
                    System.Console.Out.Write("\n");
                    return line.Text;
                case LineAction.Abandon:
                    Show(line);
                    System.Console.Out.Write("^C\n");
                    return string.Empty;
                case LineAction.End:
                    System.Console.Out.Write("\n");
                    return null;
                case LineAction.Complete:
                    Complete(line);
                    break;
                case LineAction.Clear:
                    System.Console.Out.Write("\x1b[H\x1b[2J");
                    break;
                default:
                    break;
            }

            // Redraws only once after pasted text.
            if (!System.Console.KeyAvailable)
            {
                Show(line);
            }
        }
    }

    /// <summary>Inserts the common prefix of all candidates. If it adds nothing, lists the candidates.</summary>
    private void Complete(LineEditor line)
    {
        var before = line.Text[..line.Cursor];
        var found = complete(before);
        if (found.Words.Count == 0)
        {
            return;
        }

        var common = found.Common();
        if (found.Words.Count == 1)
        {
            line.ReplaceBeforeCursor(found.Start, common.EndsWith('/') ? common : common + " ");
        }
        else if (common.Length > before.Length - found.Start)
        {
            line.ReplaceBeforeCursor(found.Start, common);
        }
        else
        {
            Show(line);
            var listed = string.Join("  ", found.Words.Take(MaxShown)) + (found.Words.Count > MaxShown ? $"  … {found.Words.Count - MaxShown} more" : string.Empty);
            System.Console.Out.Write($"\n{TerminalText.Escape(listed)}\n");
        }
    }

    /// <summary>Draws the prompt and the line in one row of the screen. Of a longer line only the part around the cursor is visible.</summary>
    private void Show(LineEditor line)
    {
        var before = TerminalText.Escape(prompt());
        var width = Math.Max(10, System.Console.WindowWidth - before.Length - 2);
        var from = Math.Max(0, line.Cursor - width);
        var seen = line.Text.Substring(from, Math.Min(width, line.Text.Length - from));
        var column = before.Length + 1 + (line.Cursor - from);
        System.Console.Out.Write(new StringBuilder("\r\x1b[32m").Append(before).Append("\x1b[0m ").Append(seen).Append("\x1b[K\r\x1b[").Append(column).Append('C').ToString());
    }
}

/// <summary>A source of lines for a shell.</summary>
internal interface ILineReader
{
    /// <summary>Reads the next line.</summary>
    /// <param name="token">Cancels the wait.</param>
    /// <returns>The line; null at the end of the input.</returns>
    Task<string?> ReadAsync(CancellationToken token);
}

/// <summary>Reads the lines of a file or a pipe.</summary>
internal sealed class StreamLineReader(Stream input, int maxLength = GrainKeeperClientOptions.MaxFrameLimit)
    : ILineReader, IDisposable
{
    private readonly StreamReader _reader = new(input);
    private readonly char[] _next = new char[1];

    public async Task<string?> ReadAsync(CancellationToken token)
    {
        var line = new StringBuilder();
        for (var previous = _next[0]; await _reader.ReadAsync(_next, token) > 0; previous = _next[0])
        {
            switch (_next[0])
            {
                case '\n' when previous == '\r':
                    break;
                case '\n' or '\r':
                    return line.ToString();
                case var _ when line.Length == maxLength:
                    throw new IOException($"a line of the input has more than {maxLength} characters: check the file");
                default:
                    line.Append(_next[0]);
                    break;
            }
        }

        return line.Length > 0 ? line.ToString() : null;
    }

    public void Dispose() => _reader.Dispose();
}
