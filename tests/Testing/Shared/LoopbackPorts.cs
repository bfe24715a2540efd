using System.Globalization;
using System.Net;
using System.Net.Sockets;

namespace GrainKeeper.Testing.Shared;

/// <summary>
/// Allocates ports for the servers of tests. The ports are below the range that the system assigns to outgoing connections, so that a
/// restarted server can bind its port again. A port is unbound while its server has not started yet or is restarting, and no other test must
/// take it then. Each test process therefore claims its own blocks of ports, and returns each port only once as long as blocks are available.
/// </summary>
public static class LoopbackPorts
{
    private const int Lowest = 11_000;
    private const int Blocks = 40;
    private const int BlockSize = 500;
    private static readonly Lock Gate = new();

    // One locked file per claimed block. The locks are held until the process ends, however it ends.
    private static readonly List<FileStream> Claims = [];
    private static int _first;
    private static int _next;

    /// <summary>Returns a free port.</summary>
    public static int Take() => TakeRange(1);

    /// <summary>Returns free ports, which are not always consecutive.</summary>
    public static int[] Take(int count) => [.. Enumerable.Range(0, count).Select(_ => Take())];

    /// <summary>Returns the first of <paramref name="count"/> consecutive free ports.</summary>
    public static int TakeRange(int count)
    {
        lock (Gate)
        {
            for (var tries = 0; tries < BlockSize; tries++)
            {
                if ((Claims.Count == 0 || _next + count > _first + BlockSize) && !TryClaim())
                {
                    _next = _first;
                }

                var first = _next;
                var taken = Enumerable.Range(first, count).FirstOrDefault(port => IsReserved(port) || !IsFree(port));
                _next = taken == 0 ? first + count : taken + 1;
                if (taken == 0)
                {
                    return first;
                }
            }
        }

        throw new InvalidOperationException($"no {count} consecutive free ports exist between {_first} and {_first + BlockSize}");
    }

    /// <returns>False if all blocks are taken, and this process already has one.</returns>
    private static bool TryClaim()
    {
        var directory = Directory.CreateDirectory(Path.Combine(Path.GetTempPath(), "gk-ports-" + Environment.UserName)).FullName;
        var start = Random.Shared.Next(Blocks);
        for (var i = 0; i < Blocks; i++)
        {
            var first = Lowest + ((start + i) % Blocks * BlockSize);
            try
            {
                Claims.Add(new FileStream(Path.Combine(directory, first.ToString(CultureInfo.InvariantCulture)), FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None));
                _first = _next = first;
                return true;
            }
            catch (IOException)
            {
                // This process or another test process already owns the block.
            }
        }

        return Claims.Count > 0 ? false : throw new InvalidOperationException($"{Blocks} test processes have all the ports: see {directory}");
    }

    // Orleans' default ports, which the manual's examples use as they are printed.
    private static bool IsReserved(int port) => port is 11_111 or 30_000;

    // Checks all addresses, because some servers listen on all of them.
    private static bool IsFree(int port)
    {
        try
        {
            using var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            socket.Bind(new IPEndPoint(IPAddress.Any, port));
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
