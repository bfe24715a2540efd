using GrainKeeper.Console.Commands;
using Spectre.Console;

namespace GrainKeeper.Console.Transfer;

/// <summary>A progress bar on standard error. It is shown only on a screen.</summary>
internal sealed class ConsoleProgressBar
{
    private readonly ProgressTask? _task;

    private ConsoleProgressBar(ProgressTask? task) => _task = task;

    internal static async Task<T> ShowAsync<T>(Terminal terminal, string title, Func<ConsoleProgressBar, Task<T>> work)
    {
        if (!terminal.ErrorIsScreen)
        {
            return await work(new ConsoleProgressBar(null));
        }

        var console = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(terminal.RawError) });
        return await console.Progress()
            .AutoClear(false)
            .Columns(new TaskDescriptionColumn(), new ProgressBarColumn(), new PercentageColumn(), new RemainingTimeColumn(), new SpinnerColumn())
            .StartAsync(progress =>
                work(new ConsoleProgressBar(progress.AddTask(TerminalText.Cell(title), maxValue: 1))));
    }

    /// <summary>Reports the progress.</summary>
    /// <param name="done">The completed amount.</param>
    /// <param name="total">The total amount, which may change.</param>
    internal void Report(long done, long total)
    {
        if (_task is not null)
        {
            _task.MaxValue = Math.Max(Math.Max(done, total), 1);
            _task.Value = done;
        }
    }
}
