using System.Buffers;
using System.CommandLine;
using System.IO.Pipelines;
using System.Text;
using GrainKeeper.Console.Shell;
using GrainKeeper.Platform.Native;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace GrainKeeper.Console.Commands;

/// <summary>The input and output of a command. All text passes through <see cref="TerminalText"/>.</summary>
/// <param name="In">Standard input, for data.</param>
/// <param name="Out">Standard output, for results. It takes bytes, because the data of nodes may not be text.</param>
/// <param name="RawError">Standard error without the filter, for the progress bar.</param>
/// <param name="Interactive">Whether the results go to a screen.</param>
internal sealed record Terminal(Func<Stream> In, Stream Out, TextWriter RawError, bool Interactive)
{
    /// <summary>Wide enough that tables for scripts never wrap.</summary>
    private const int WidthForScripts = 400;

    internal static Terminal Standard => new(
        Utf8Console.OpenInput,
        PipeOutput.Standard ?? Utf8Console.OpenOutput(),
        System.Console.Error,
        !System.Console.IsOutputRedirected)
    {
        IsOutputClosed = StandardOutput.IsClosed,
        HasKeyboard = !System.Console.IsInputRedirected,
        ErrorIsScreen = !System.Console.IsErrorRedirected,
        Ask = System.Console.IsInputRedirected || System.Console.IsOutputRedirected ? null : TerminalLineReader.AskAsync,
        AskSecret = System.Console.IsInputRedirected ? null : TerminalLineReader.AskSecretAsync,
    };

    /// <summary>Standard error, for errors and remarks.</summary>
    internal TextWriter Error { get; } = TerminalText.Filter(RawError);

    /// <summary>Returns whether the output is a pipe that its reader has closed.</summary>
    internal Func<bool> IsOutputClosed { get; init; } = static () => false;

    /// <summary>Whether the input is a keyboard.</summary>
    internal bool HasKeyboard { get; init; }

    /// <summary>Whether standard error is a screen, so that progress can be shown.</summary>
    internal bool ErrorIsScreen { get; init; }

    /// <summary>The time after which a command explains why it has no session yet. A running server under load may take this long, too.</summary>
    internal TimeSpan LongWait { get; init; } = TimeSpan.FromSeconds(2);

    /// <summary>The clock for the timeout of an operation.</summary>
    internal TimeProvider Clock { get; init; } = TimeProvider.System;

    /// <summary>Prompts for a line; null when the terminal is not interactive.</summary>
    internal Func<string, CancellationToken, Task<string?>>? Ask { get; init; }

    /// <summary>Prompts for a password without echo; null when the input is not a keyboard.</summary>
    internal Func<string, CancellationToken, Task<string?>>? AskSecret { get; init; }

    /// <summary>The handler of Ctrl-C; null when there is no keyboard.</summary>
    internal SignalHandler? SignalHandler { get; init; }

    /// <summary>Characters per line.</summary>
    internal int Width => Interactive ? AnsiConsole.Profile.Width : WidthForScripts;

    /// <summary>Prints exactly one line.</summary>
    internal void Line(string text) => Lines([text]);

    /// <summary>Prints one line for each text. Scripts get paths exactly: those have no control characters.</summary>
    internal void Lines(IEnumerable<string> lines)
    {
        using var writer = new StreamWriter(Out, leaveOpen: true) { NewLine = "\n" };
        foreach (var line in lines)
        {
            writer.WriteLine(TerminalText.Escape(line, Interactive ? null : static rune => !Rune.IsControl(rune)));
        }
    }

    /// <summary>Prints a text of several lines.</summary>
    internal void Text(string text) => Lines(text.Split(["\r\n", "\n"], StringSplitOptions.None));

    /// <summary>Prints data: as text on a screen, and unchanged to a pipe or a file.</summary>
    internal void Bytes(ReadOnlySpan<byte> bytes)
    {
        var utf8 = Encoding.UTF8;
        Out.Write(Interactive ? utf8.GetBytes(TerminalText.EscapeLines(utf8.GetString(bytes))) : bytes);
        Out.Flush();
    }

    /// <summary>Prints a result as JSON.</summary>
    internal void Json(object result) => Text(ResultJson.Write(result, OutputFormat.Json));

    /// <summary>Prints a table, or a single line when the table has no rows.</summary>
    internal void Table(Table table, string empty)
    {
        if (table.Rows.Count == 0)
        {
            Line(empty);
        }
        else
        {
            Render(table);
        }
    }

    internal void Render(IRenderable what) => OnConsole(console => console.Write(TerminalText.Filter(what)));

    /// <summary>Prints lines with colours on a screen, and without them otherwise.</summary>
    /// <param name="text">The lines, each with a line feed, including the last one.</param>
    /// <param name="styleOf">Returns the style of a line in Spectre's notation.</param>
    internal void Styled(string text, Func<string, string> styleOf)
    {
        text = TerminalText.EscapeLines(text);
        if (!Interactive)
        {
            Bytes(Encoding.UTF8.GetBytes(text));
            return;
        }

        OnConsole(console =>
        {
            foreach (var line in text.TrimEnd('\n').Split('\n'))
            {
                console.WriteLine(line, Style.Parse(styleOf(line)));
            }
        });
    }

    private void OnConsole(Action<IAnsiConsole> write)
    {
        using var writer = new StreamWriter(Out, leaveOpen: true) { NewLine = "\n" };
        var console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(writer), Ansi = Interactive ? AnsiSupport.Detect : AnsiSupport.No });
        if (!Interactive)
        {
            console.Profile.Width = WidthForScripts;
        }

        write(console);
    }
}

/// <summary>Asks for confirmation before a command deletes or replaces many nodes.</summary>
internal static class Confirmation
{
    internal static Option<bool> Option() => new("--yes", "-y") { Description = "Do not ask for confirmation" };

    /// <summary>Asks for confirmation.</summary>
    /// <param name="terminal">The terminal.</param>
    /// <param name="isSure">Whether the command line has already confirmed.</param>
    /// <param name="what">What the command will do, as the beginning of a sentence.</param>
    /// <param name="token">Cancels the question.</param>
    /// <returns>Whether to continue.</returns>
    /// <exception cref="UsageException">The terminal is not interactive.</exception>
    internal static Task<bool> AskAsync(Terminal terminal, bool isSure, string what, CancellationToken token) =>
        isSure ? Task.FromResult(true)
        : terminal.Ask is null ? throw new UsageException($"{what}: add --yes to confirm")
        : AskAsync(terminal, what, token);

    /// <summary>Asks for confirmation, but continues without it when the terminal is not interactive, so that existing scripts keep working.</summary>
    internal static Task<bool> AskIfPossibleAsync(Terminal terminal, bool isSure, string what, CancellationToken token) =>
        isSure || terminal.Ask is null ? Task.FromResult(true) : AskAsync(terminal, what, token);

    private static async Task<bool> AskAsync(Terminal terminal, string what, CancellationToken token)
    {
        await terminal.Error.WriteLineAsync($"gk: {what}");
        if ((await terminal.Ask!("continue? [y/N]", token))?.Trim().ToUpperInvariant() is "Y" or "YES")
        {
            return true;
        }

        await terminal.Error.WriteLineAsync("gk: nothing was changed");
        return false;
    }
}

/// <summary>Converts text from common encodings: some editors begin files with a byte order mark, and PowerShell redirects output in UTF-16.</summary>
internal static class TextTranscoder
{
    /// <summary>Returns the rest of a stream in UTF-8 without its byte order mark. The stream itself stays open.</summary>
    internal static async Task<Stream> AsUtf8Async(Stream input, CancellationToken token)
    {
        var pipe = PipeReader.Create(input, new StreamPipeReaderOptions(bufferSize: 64 * 1024, leaveOpen: true));
        var buffer = (await pipe.ReadAtLeastAsync(3, token)).Buffer;
        var start = buffer.Slice(0, Math.Min(3, buffer.Length)).ToArray();
        var encoding = LimitedFile.EncodingOf(start, out var mark);
        pipe.AdvanceTo(buffer.GetPosition(mark));
        return encoding is UTF8Encoding ? pipe.AsStream()
            : Encoding.CreateTranscodingStream(pipe.AsStream(), encoding, Encoding.UTF8);
    }
}

/// <summary>The file descriptor of the process's standard output.</summary>
internal static class StandardOutput
{
    private const int Descriptor = 1;
    private const short ErrorOrHangUp = 0x8 | 0x10;

    /// <summary>Returns whether its reader has closed it. Other systems than Linux learn that by a write.</summary>
    internal static bool IsClosed()
    {
        var request = new Libc.PollRequest { Descriptor = Descriptor };
        return CurrentPlatform.IsLinux
            ? Libc.Poll(ref request, 1, 0) == 1 && (request.Returned & ErrorOrHangUp) != 0
            : PipeOutput.Standard is { IsClosed: true };
    }
}
