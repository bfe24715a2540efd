using System.Globalization;
using System.Net;
using System.Net.Sockets;

namespace GrainKeeper.Process.Tests.Harness;

/// <summary>
/// Finds the server that has opened a connection, using the system's connection tables. Concurrent callers share one read of the tables. With
/// a separate read for each connection, the servers' connection attempts would time out, and their continuous retries would never succeed.
/// </summary>
/// <param name="running">Returns the running servers and their processes.</param>
internal sealed class ConnectionOwners(Func<IEnumerable<(int Server, int Process)>> running)
{
    private const int MaxScans = 50;
    private readonly Lock _lock = new();
    private Task<Dictionary<(int Near, int Far), int>> _scan = Task.FromResult(new Dictionary<(int, int), int>());

    /// <summary>Finds the server at the other end of a connection; null when its process has died or closed the connection.</summary>
    /// <param name="accepted">The accepted end of the connection.</param>
    /// <param name="cancellationToken">Cancels the search.</param>
    public async Task<int?> FindAsync(Socket accepted, CancellationToken cancellationToken)
    {
        var ends = (((IPEndPoint)accepted.RemoteEndPoint!).Port, ((IPEndPoint)accepted.LocalEndPoint!).Port);

        // The tables may miss an entry while they change, so they are read several times.
        for (var scans = 0; scans < MaxScans && !HasEnded(accepted); scans++)
        {
            if ((await ScanAsync()).TryGetValue(ends, out var server))
            {
                return server;
            }

            await Task.Delay(20, cancellationToken);
        }

        return null;
    }

    private static bool HasEnded(Socket socket) => socket.Poll(0, SelectMode.SelectRead) && socket.Available == 0;

    private Task<Dictionary<(int Near, int Far), int>> ScanAsync()
    {
        lock (_lock)
        {
            return _scan = _scan.IsCompleted ? Task.Run(Scan) : _scan;
        }
    }

    private Dictionary<(int Near, int Far), int> Scan()
    {
        var owners = new Dictionary<string, int>();
        foreach (var (server, process) in running())
        {
            foreach (var socket in SocketsOf(process))
            {
                owners[socket] = server;
            }
        }

        var found = new Dictionary<(int, int), int>();
        foreach (var line in new[] { "/proc/net/tcp", "/proc/net/tcp6" }.SelectMany(table => File.ReadLines(table).Skip(1)))
        {
            var fields = line.Split(' ', StringSplitOptions.RemoveEmptyEntries);
            if (owners.TryGetValue($"socket:[{fields[9]}]", out var server))
            {
                found[(PortOf(fields[1]), PortOf(fields[2]))] = server;
            }
        }

        return found;
    }

    private static List<string> SocketsOf(int process)
    {
        var sockets = new List<string>();
        try
        {
            foreach (var file in Directory.EnumerateFiles($"/proc/{process}/fd"))
            {
                if (LinkOf(file) is { } link && link.StartsWith("socket:", StringComparison.Ordinal))
                {
                    sockets.Add(link);
                }
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The process has just ended.
            return sockets;
        }

        return sockets;
    }

    private static string? LinkOf(string file)
    {
        try
        {
            return new FileInfo(file).LinkTarget;
        }
        catch (IOException)
        {
            return null;
        }
    }

    private static int PortOf(string address) => int.Parse(address.AsSpan(address.LastIndexOf(':') + 1), NumberStyles.HexNumber, CultureInfo.InvariantCulture);
}
