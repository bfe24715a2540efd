using System.Globalization;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Admin;

/// <summary>
/// Releases the administration port to another server of this machine that starts later and needs the port for its clients or peers. The
/// administration port is usually a default that was not chosen explicitly, and earlier versions did not use it. The servers communicate
/// over a Unix socket in Linux' abstract namespace, which exists per network namespace, like ports. On other systems
/// the socket is a file in the user's temporary directory.
/// </summary>
internal sealed class AdminPortFallback : IAsyncDisposable
{
    private const int Timeout = 5_000;
    private const int LevelOfSocket = 1;
    private const int CredentialsOfPeer = 17;
    private readonly Socket _socket;
    private readonly CancellationTokenSource _ended = new();
    private readonly Task _waiting;

    private AdminPortFallback(Socket socket, Func<Task> release)
    {
        _socket = socket;
        _waiting = WaitAsync(release);
    }

    /// <summary>Offers to release a port, until disposed. Returns null if that is not possible.</summary>
    /// <param name="port">The port.</param>
    /// <param name="release">Closes the port. Called when another server of the same user requests it.</param>
    public static AdminPortFallback? Offer(int port, Func<Task> release)
    {
        if (NameOf(port) is not { } name)
        {
            return null;
        }

        var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            if (!CurrentPlatform.IsLinux)
            {
                // This process has the port, so a file is that of a killed server.
                File.Delete(name.ToString());
            }

            socket.Bind(name);
            socket.Listen();
            return new AdminPortFallback(socket, release);
        }
        catch (Exception e) when (e is SocketException or IOException or UnauthorizedAccessException)
        {
            socket.Dispose();
            return null;
        }
    }

    /// <summary>Requests the release of a port that is in use.</summary>
    /// <returns>Whether the port was used for administration and has been closed.</returns>
    public static bool RequestRelease(int port)
    {
        if (NameOf(port) is not { } name)
        {
            return false;
        }

        using var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified) { ReceiveTimeout = Timeout };
        try
        {
            socket.Connect(name);
            return socket.Receive(new byte[1]) == 1;
        }
        catch (SocketException)
        {
            return false;
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _ended.CancelAsync();
        _socket.Dispose();
        await _waiting;
        _ended.Dispose();
    }

    private static UnixDomainSocketEndPoint? NameOf(int port)
    {
        const int MaxBytes = 100;
        var prefix = CurrentPlatform.IsLinux
            ? "\0grainkeeper/lent/"
            : Path.Combine(Path.GetTempPath(), "grainkeeper-lent-");
        var name = prefix + port.ToString(CultureInfo.InvariantCulture);
        return Socket.OSSupportsUnixDomainSockets && Encoding.UTF8.GetByteCount(name) <= MaxBytes ? new(name) : null;
    }

    private static bool IsOfSameUser(Socket requester)
    {
        // pid, uid, gid
        var credentials = new byte[3 * sizeof(int)];
        return requester.GetRawSocketOption(LevelOfSocket, CredentialsOfPeer, credentials) == credentials.Length
            && MemoryMarshal.Cast<byte, uint>(credentials)[1] is var user && (user == 0 || user == Libc.GetUser());
    }

    private async Task WaitAsync(Func<Task> release)
    {
        try
        {
            while (true)
            {
                using var requester = await _socket.AcceptAsync(_ended.Token);
                // Elsewhere the permissions of the file and its directory exclude other users.
                if (!CurrentPlatform.IsLinux || IsOfSameUser(requester))
                {
                    await release();

                    // Closed before the response is sent, so that further requests are refused at once instead of waiting for a response
                    // that never comes.
                    _socket.Dispose();
                    await requester.SendAsync(new byte[1], _ended.Token);
                    return;
                }
            }
        }
        catch (Exception e) when (e is OperationCanceledException or SocketException or ObjectDisposedException)
        {
            // The offer has been withdrawn, or the other server has disconnected.
        }
    }
}
