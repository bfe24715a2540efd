namespace GrainKeeper.ClusterBank;

/// <summary>Writes the lines that the scripts read, to a file of this process.</summary>
internal static class Journal
{
    private static readonly Lock Gate = new();

    public static void Log(string line, string kind = "transfers")
    {
        lock (Gate)
        {
            File.AppendAllText($"{Environment.ProcessId}.{kind}", line + "\n");
        }
    }
}
