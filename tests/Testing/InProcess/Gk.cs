using System.Text;
using GrainKeeper.Console.Commands;

namespace GrainKeeper.Testing.InProcess;

/// <summary>Runs <c>gk</c> command lines in the test process. They are not interactive unless a test requests it.</summary>
public static class Gk
{
    // Disables the messages that explain why a command has no session yet, because a busy machine would cause them.
    private static readonly TimeSpan _never = TimeSpan.MaxValue;

    /// <summary>Runs a command line.</summary>
    /// <param name="args">The arguments.</param>
    /// <param name="input">The standard input.</param>
    /// <param name="interactive">Whether the output is an interactive terminal.</param>
    /// <param name="token">Interrupts the command.</param>
    public static Task<(int Code, string Output, string Error)> RunAsync(string[] args, string input = "", bool interactive = false, CancellationToken token = default) =>
        RunAsync(args, Encoding.UTF8.GetBytes(input), interactive, token);

    /// <inheritdoc cref="RunAsync(string[], string, bool, CancellationToken)"/>
    public static async Task<(int Code, string Output, string Error)> RunAsync(string[] args, byte[] input, bool interactive = false, CancellationToken token = default)
    {
        using var output = new MemoryStream();
        await using var error = new StringWriter { NewLine = "\n" };
        var terminal = new Terminal(() => new MemoryStream(input), output, error, interactive) { LongWait = _never };
        var code = await GkConsole.RunAsync(args, terminal, token);
        return (code, Encoding.UTF8.GetString(output.ToArray()), error.ToString());
    }

    /// <summary>
    /// Runs a command line until it writes <paramref name="remark"/> to its error output. Then calls <paramref name="check"/>, and interrupts the command.
    /// </summary>
    /// <returns>The exit code.</returns>
    public static async Task<int> InterruptAsync(string[] args, string remark, Func<Task> check)
    {
        using var output = new MemoryStream();
        using var interrupt = new CancellationTokenSource();
        await using var error = new RemarkWriter(remark);
        var running = GkConsole.RunAsync(args, new Terminal(() => new MemoryStream(), output, error, Interactive: false) { LongWait = _never }, interrupt.Token);
        await Eventually.Is(() => error.HasRemark, remark);
        await check();
        await interrupt.CancelAsync();
        return await running;
    }

    /// <summary>Runs a command line at a terminal, and gives the same answer to every question.</summary>
    public static async Task<(int Code, string Output, string Error)> AnswerAsync(string answer, string[] args)
    {
        using var output = new MemoryStream();
        await using var error = new StringWriter { NewLine = "\n" };
        var terminal = new Terminal(() => new MemoryStream(), output, error, Interactive: false) { LongWait = _never, Ask = (_, _) => Task.FromResult<string?>(answer) };
        var code = await GkConsole.RunAsync(args, terminal, CancellationToken.None);
        return (code, Encoding.UTF8.GetString(output.ToArray()), error.ToString());
    }

    /// <summary>Runs a command line interactively. The command reports at once that it has to wait, instead of after the usual delay.</summary>
    /// <returns>The error output, which contains these reports.</returns>
    public static async Task<string> RemarksAsync(params string[] args)
    {
        await using var error = new StringWriter { NewLine = "\n" };
        await GkConsole.RunAsync(args, new Terminal(() => new MemoryStream(), new MemoryStream(), error, Interactive: true) { LongWait = TimeSpan.Zero, ErrorIsScreen = true }, CancellationToken.None);
        return error.ToString();
    }

    /// <summary>Runs a command line against a server.</summary>
    public static Task<(int Code, string Output, string Error)> RunAsync(TestSilo silo, string[] args, string input = "") => RunAsync(silo.Address(args), input);

    private sealed class RemarkWriter(string remark) : StringWriter
    {
        public bool HasRemark { get; private set; }

        public override Task WriteLineAsync(string? value)
        {
            HasRemark |= value == remark;
            return base.WriteLineAsync(value);
        }
    }
}
