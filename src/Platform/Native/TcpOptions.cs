using System.Net.Sockets;

namespace GrainKeeper.Platform.Native;

/// <summary>Options of TCP that each system has under another number.</summary>
internal static class TcpOptions
{
    private const int Tcp = 6;

    /// <summary>Sets an option that only tunes a connection. A system that lacks it keeps its default.</summary>
    public static void SetIfSupported(Socket socket, SocketOptionName option, int value)
    {
        try
        {
            socket.SetSocketOption(SocketOptionLevel.Tcp, option, value);
        }
        catch (SocketException)
        {
            // Systems differ in the error. If the connection has ended, its first read reports that.
        }
    }

    /// <summary>
    /// Makes the kernel close a connection whose peer leaves data unacknowledged for some seconds: TCP_USER_TIMEOUT on
    /// Linux, TCP_RXT_CONNDROPTIME on macOS, and TCP_MAXRT on Windows.
    /// </summary>
    /// <returns>False if the system lacks the option, or the connection has ended.</returns>
    public static bool TrySetLossTimeout(Socket socket, TimeSpan timeout)
    {
        var (option, value) = OperatingSystem.IsLinux() ? (18, timeout.TotalMilliseconds)
            : OperatingSystem.IsMacOS() ? (0x80, timeout.TotalSeconds)
            : OperatingSystem.IsWindows() ? (5, timeout.TotalSeconds)
            : default;
        try
        {
            if (option != 0)
            {
                socket.SetRawSocketOption(Tcp, option, BitConverter.GetBytes((int)value));
            }

            return option != 0;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}
