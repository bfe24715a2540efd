namespace GrainKeeper.Console.Commands;

/// <summary>Prints the warnings of commands that have succeeded.</summary>
internal static class TerminalWarnings
{
    /// <summary>Prints one line for each warning to standard error.</summary>
    internal static async Task WarnAsync(this Terminal terminal, IEnumerable<string> warnings)
    {
        foreach (var warning in warnings)
        {
            await terminal.Error.WriteLineAsync($"gk: warning: {warning}");
        }
    }
}
