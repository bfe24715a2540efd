using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Testing;

namespace GrainKeeper.Samples.Crash;

/// <summary>Runs a temporary GrainKeeper server, and restarts the bank after each kill.</summary>
internal static class Launcher
{
    private const int Starts = 3;

    public static async Task<int> RunAsync()
    {
        await using var server = await GrainKeeperTestServer.StartAsync();
        var (folder, port) = (Directory.CreateTempSubdirectory("grainkeeper-crash-"), FreePort());
        try
        {
            for (var start = 1; start <= Starts; start++)
            {
                Console.WriteLine(start == 1 ? "the bank starts" : "the bank restarts");
                using var bank = Process.Start(
                    Path.Combine(AppContext.BaseDirectory, typeof(Launcher).Assembly.GetName().Name!),
                    [server.ConnectString, Path.Combine(folder.FullName, "bank.db"), $"{port}", $"{start}"]);
                await bank.WaitForExitAsync();

                // A killed process has the first code on Linux, and the second on Windows.
                if (start < Starts ? bank.ExitCode is not (137 or -1) : bank.ExitCode != 0)
                {
                    await Console.Error.WriteLineAsync($"the bank has ended with the exit code {bank.ExitCode}");
                    return 1;
                }
            }

            return 0;
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    /// <summary>All starts use one port, so that each silo replaces its predecessor at once.</summary>
    private static int FreePort()
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        return ((IPEndPoint)listener.LocalEndpoint).Port;
    }
}
