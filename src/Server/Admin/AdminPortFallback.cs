using System.Globalization;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using GrainKeeper.Contracts.Platforms;

namespace GrainKeeper.Silo.Admin;

/// <summary>
/// Releases the administration port to another server of this machine that starts later and needs the port for its clients or peers. The
/// administration port is usually a default that was not chosen explicitly, and earlier versions did not use it. The servers communicate
/// over a Unix socket in Linux' abstract namespace, which exists per network namespace, like ports. Other systems have no such sockets:
/// there the port stays with the server that opened it first.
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
        if (!Platform.IsLinux)
        {
            return null;
        }

        var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            socket.Bind(NameOf(port));
            socket.Listen();
            return new AdminPortFallback(socket, release);
        }
        catch (SocketException)
        {
            socket.Dispose();
            return null;
        }
    }

    /// <summary>Requests the release of a port that is in use.</summary>
    /// <returns>Whether the port was used for administration and has been closed.</returns>
    public static bool RequestRelease(int port)
    {
        if (!Platform.IsLinux)
        {
            return false;
        }

        using var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified) { ReceiveTimeout = Timeout };
        try
        {
            socket.Connect(NameOf(port));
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

    private static UnixDomainSocketEndPoint NameOf(int port) => new(string.Create(CultureInfo.InvariantCulture, $"\0grainkeeper/lent/{port}"));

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
                if (IsOfSameUser(requester))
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
