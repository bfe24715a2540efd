using System.Net.Sockets;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Platform.Network;

/// <summary>
/// Limits the maximum segment size (MSS) of this process's new connections to servers, to work around path MTU black holes. If a network path has a
/// smaller MTU than its endpoints assume, and no ICMP message reports this, large packets are lost while small ones arrive. The servers then elect a
/// leader that cannot send its history to any follower, and a client requests a large response again and again. Therefore, once a server stops
/// responding, new connections use a segment size that every path supports, in both directions. Existing connections do not change. Linux only.
/// </summary>
internal static class TcpMssClamp
{
    // With headers this is the minimum MTU that IPv6 requires of every path.
    private const int MinSegmentSize = 1_220;

    // Linux's values of IPPROTO_TCP and TCP_MAXSEG.
    private const int Tcp = 6;
    private const int MaxSegment = 2;
    private static readonly Lock _lock = new();
    private static readonly HashSet<Socket> _listening = [];
    private static bool _isOn;

    /// <summary>Call before a socket connects to a server.</summary>
    public static void BeforeConnecting(Socket socket)
    {
        if (Volatile.Read(ref _isOn))
        {
            Bound(socket);
        }
    }

    /// <summary>Call before a server's socket listens for other servers.</summary>
    public static void BeforeListening(Socket socket)
    {
        lock (_lock)
        {
            _listening.Add(socket);
            BeforeConnecting(socket);
        }
    }

    /// <summary>Call when a socket no longer listens.</summary>
    public static void Forget(Socket socket)
    {
        lock (_lock)
        {
            _listening.Remove(socket);
        }
    }

    /// <summary>Call when a connected server has stopped responding.</summary>
    public static void Enable()
    {
        lock (_lock)
        {
            if (!_isOn && CurrentPlatform.IsLinux)
            {
                Volatile.Write(ref _isOn, true);
                foreach (var socket in _listening)
                {
                    Bound(socket);
                }
            }
        }
    }

    private static void Bound(Socket socket)
    {
        try
        {
            socket.SetRawSocketOption(Tcp, MaxSegment, BitConverter.GetBytes(MinSegmentSize));
        }
        catch (SocketException)
        {
            // Some sandboxes reject the option. The socket is used without the limit, because most paths support larger segments.
            return;
        }
    }
}
